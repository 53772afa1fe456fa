//! Measures mappings with many regular expressions, and OTLP's exponential histograms.

use std::hint::black_box;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use ::otlp::sample::{self, Buckets, CUMULATIVE, Data, ExponentialPoint, Message, Request};
use anyhow::{Result, ensure};
use testing::free_port;

use super::otlp::send;
use super::programs::{ANY_PORTS, scrape, sum};
use crate::everyday::{Operation, Pair, Run};
use crate::{Bench, Program, Report, child, machine, until, usage, write_file};

const RULES: usize = 200;
/// How often each name or point is sent in one round.
const REPEATS: usize = 5;
const BUCKETS: usize = 100;

const REGEXES: Operation = Operation {
    label: "CPU time for five lines of each of SIZE names, with 200 regex mappings",
    small_size: 10_000,
    alternative: "the same rules as globs",
    aim: 2.0,
};
const EXPONENTIAL: Operation = Operation {
    label: "CPU time for five exports of SIZE exponential histograms",
    small_size: 1_000,
    alternative: "decoding alone",
    aim: 4.0,
};

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    REGEXES.measure(bench, report, |program, dir, names| {
        let regex =
            |rule| format!(r"match: '^shop\.part{rule}\.([^.]+)\.([^.]+)$', match_type: regex");
        let glob = |rule| format!("match: 'shop.part{rule}.*.*'");
        Ok(Pair {
            ours: mapped(bench, program, &dir.join("regexes.yml"), names, regex)?,
            alternative: mapped(bench, program, &dir.join("globs.yml"), names, glob)?,
        })
    })?;
    EXPONENTIAL.measure(bench, report, |program, _, points| {
        exponential(bench, program, points)
    })
}

fn mapped(
    bench: &Bench,
    program: &Program,
    file: &Path,
    names: usize,
    matcher: fn(usize) -> String,
) -> Result<Run<'static>> {
    let rule = |rule| {
        format!(
            "- {{{}, name: shop_part{rule}_total, labels: {{action: $1}}}}\n",
            matcher(rule)
        )
    };
    write_file(
        file,
        format!("mappings:\n{}", String::from_iter((0..RULES).map(rule))),
    )?;
    let line = |name| {
        format!(
            "shop.part{}.action{}.user{name}:1|c\n",
            name % RULES,
            name % 7
        )
    };
    let lines = String::from_iter((0..names).map(line)).repeat(REPEATS);

    let (page, port) = (free_port(), free_port());
    let arguments = format!(
        "{ANY_PORTS} statsd_exporter --web.listen-address=127.0.0.1:{page} --statsd.listen-udp= \
         --statsd.listen-tcp=127.0.0.1:{port} --statsd.mapping-config={}",
        file.display()
    );
    let mut process = child::start(&program.path, &arguments, &bench.layout.tested, bench.dir());
    child::await_listening(&mut process, port)?;
    let mut sent = 0;
    Ok(Box::new(move || {
        let before = usage::cpu(process.pid())?;
        let mut connection = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        connection.write_all(lines.as_bytes())?;
        sent += names * REPEATS;
        until("all lines to be counted", Duration::from_mins(1), || {
            // Scrapes cost CPU time too.
            machine::pause(Duration::from_millis(300));
            let counted = sum(&scrape(page, &process)?, |line| {
                line.starts_with("shop_part")
            })?;
            Ok((counted == sent as f64).then_some(()))
        })?;
        Ok(usage::cpu(process.pid())?.saturating_sub(before))
    }))
}

fn exponential(bench: &Bench, program: &Program, points: usize) -> Result<Pair<'static>> {
    let page = free_port();
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let arguments = format!(
        "{ANY_PORTS} --listen 127.0.0.1:{page} --statsd-listen 127.0.0.1:0 --otlp-listen {address}"
    );
    let mut process = child::start(&program.path, &arguments, &bench.layout.tested, bench.dir());
    child::await_listening(&mut process, address.port())?;
    let start = u64::try_from(jiff::Timestamp::now().as_nanosecond())?;
    send(address, &request(points, start, 1))?;

    let mut exports = 1;
    let decoded = request(points, start, 2);
    Ok(Pair {
        ours: Box::new(move || {
            let before = usage::cpu(process.pid())?;
            for _ in 0..REPEATS {
                exports += 1;
                send(address, &request(points, start, exports))?;
            }
            let cpu = usage::cpu(process.pid())?.saturating_sub(before);
            let total = sum(&scrape(page, &process)?, |line| {
                line.starts_with("shop_") && line.contains("_count")
            })?;
            ensure!(
                total == (points * BUCKETS) as f64 * exports as f64,
                "the histograms add up to {total}"
            );
            Ok(cpu)
        }),
        alternative: Box::new(move || {
            let start = Instant::now();
            for _ in 0..REPEATS {
                black_box(Request::decode(&decoded[..])?);
            }
            Ok(start.elapsed())
        }),
    })
}

fn request(points: usize, start: u64, export: u64) -> Vec<u8> {
    let metric = |index| {
        let point = ExponentialPoint {
            start,
            end: start + export,
            sum: export as f64,
            scale: 3,
            positive: Buckets {
                offset: -20,
                counts: vec![export; BUCKETS],
            },
        };
        sample::metric(
            &format!("shop.part{index}.wait"),
            Data::Exponential(sample::points(CUMULATIVE, vec![point])),
        )
    };
    let resource = [("service.name", "shop"), ("service.instance.id", "1")];
    sample::request(&resource, (0..points).map(metric).collect())
}
