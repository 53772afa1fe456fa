//! Measures OTLP requests, beside only decoding them.

use std::hint::black_box;
use std::net::SocketAddr;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ::otlp::sample::{self, CUMULATIVE, Message, Request, counter, number};
use anyhow::{Result, ensure};
use testing::{free_port, http};

use super::programs::{ANY_PORTS, scrape, sum};
use crate::comparison::Case;
use crate::figures::Figures;
use crate::usage::{self, Memory};
use crate::{Bench, Program, Report, child};

const DECODING: &str = "decoding alone";
const METRICS: usize = 100;
const SERIES_PER_METRIC: usize = 100;
const SERIES: usize = METRICS * SERIES_PER_METRIC;
const EXPORTS: usize = 50;
const ROUNDS: usize = 5;

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    if bench.has_older_binary() {
        return Ok(());
    }
    report.note("For OTLP, one sender exports 10,000 cumulative counters with three attributes each, over HTTP \
         without compression. \"Decoding alone\" is the time that `prost` takes to turn the same requests into messages."
        .to_owned());

    let program = bench.images().remove(0);
    let mut results = [Figures::of(program.name), Figures::of(DECODING)];
    for _ in 0..bench.scaled(ROUNDS) {
        let [adapter, decoding] = &mut results;
        let requests = measure_adapter(bench, &program, adapter)?;
        let start = Instant::now();
        for request in &requests {
            black_box(Request::decode(&request[..])?);
        }
        decoding.add("cpu", micros_per_point(start.elapsed()));
    }

    let cpu = Case::cost("CPU time per OTLP point", "µs");
    report.record(cpu.ratio_goal(DECODING, Some(2.0)), &results, "cpu");
    let memory = Case::cost("Peak resident memory with 10,000 OTLP series", "MB");
    report.record(memory, &results[..1], "memory");
    Ok(())
}

/// Returns the measured requests.
fn measure_adapter(
    bench: &Bench,
    program: &Program,
    figures: &mut Figures,
) -> Result<Vec<Vec<u8>>> {
    let page = free_port();
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let arguments = format!(
        "{ANY_PORTS} --listen 127.0.0.1:{page} --statsd-listen 127.0.0.1:0 --otlp-listen {address}"
    );
    let mut process = child::start(&program.path, &arguments, &bench.layout.tested, bench.dir());
    child::await_listening(&mut process, address.port())?;

    let start = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos())?;
    send(address, &request(start, 0))?;
    let requests = Vec::from_iter((1..=EXPORTS).map(|export| request(start, export as u64)));
    let before = usage::cpu(process.pid())?;
    for request in &requests {
        send(address, request)?;
    }
    figures.add("cpu", micros_per_point(usage::cpu(process.pid())? - before));

    let total = sum(&scrape(page, &process)?, |line| line.starts_with("shop_"))?;
    ensure!(
        total == (SERIES * EXPORTS) as f64,
        "the counters add up to {total}"
    );
    figures.add_memory("memory", Memory::peak_of(process.pid())?);
    Ok(requests)
}

fn request(start: u64, export: u64) -> Vec<u8> {
    let point = |index| {
        let route = format!("/api/items/{index}");
        let attributes = [
            ("http.route", route.as_str()),
            ("http.request.method", "GET"),
            ("http.response.status_code", "200"),
        ];
        number(&attributes, start, start + export + 1, export as f64)
    };
    let metric = |index| {
        counter(
            &format!("shop.part{index}.requests"),
            CUMULATIVE,
            (0..SERIES_PER_METRIC).map(point).collect(),
        )
    };
    let resource = [("service.name", "shop"), ("service.instance.id", "1")];
    sample::request(&resource, (0..METRICS).map(metric).collect())
}

pub(super) fn send(address: SocketAddr, body: &[u8]) -> Result<()> {
    let head = format!(
        "POST /v1/metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: application/x-protobuf\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let stream = http::connect(address, Duration::from_secs(20))?;
    let response = http::exchange(stream, &[head.as_bytes(), body].concat())?;
    ensure!(
        response.status == 200,
        "the adapter responded with {}",
        response.head
    );
    Ok(())
}

fn micros_per_point(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6 / (SERIES * EXPORTS) as f64
}
