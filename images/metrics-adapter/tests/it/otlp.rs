//! OpenTelemetry metrics over HTTP. `sdk` has the tests with a real SDK, also over gRPC.

mod large_page;
mod sdk;

use std::io::Write as _;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use ::otlp::sample::{self, CUMULATIVE, DELTA, counter, number};
use flate2::Compression;
use flate2::write::GzEncoder;
use testing::Signal;
use testing::http::{self, Response};
use testing::wait::{LONGEST, until};

use crate::support::adapter::{Adapter, command, get};

const PROTOBUF: &str = "Content-Type: application/x-protobuf\r\n";
const GZIP: &str = "Content-Type: application/x-protobuf\r\nContent-Encoding: gzip\r\n";

fn start(flags: &[&str]) -> Adapter {
    let addresses = [
        "--listen=127.0.0.1:0",
        "--statsd-listen=127.0.0.1:0",
        "--otlp-listen=127.0.0.1:0",
        "--grace=1m",
    ];
    Adapter::start(command(&[&addresses, flags].concat()))
}

fn start_saving(dir: &Path) -> Adapter {
    start(&["--save-dir", dir.to_str().unwrap()])
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_nanos() as u64
}

fn orders(instance: &str, temporality: i32, start: u64, value: f64) -> Vec<u8> {
    let resource = [("service.name", "shop"), ("service.instance.id", instance)];
    let point = number(&[], start, now().max(start + 1), value);
    sample::request(&resource, vec![counter("orders", temporality, vec![point])])
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn post(adapter: &Adapter, path: &str, headers: &str, body: &[u8]) -> Response {
    let length = body.len();
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n"
    );
    let stream = http::connect(adapter.listener("otlp"), LONGEST).unwrap();
    http::exchange(stream, &[head.as_bytes(), body].concat()).unwrap()
}

fn send(adapter: &Adapter, request: &[u8]) {
    let response = post(adapter, "/v1/metrics", PROTOBUF, request);
    assert_eq!((response.status, response.text().as_str()), (200, ""));
}

/// The values of the lines that begin with `prefix`.
fn values(page: &str, prefix: &str) -> Vec<f64> {
    let lines = page.lines().filter(|line| line.starts_with(prefix));
    lines
        .map(|line| line.rsplit(' ').next().unwrap().parse().unwrap())
        .collect()
}

fn status(adapter: &Adapter) -> String {
    get(adapter.admin, "/mgmt/v1/status", &[]).text()
}

#[test]
fn nothing_listens_by_default() {
    let adapter = Adapter::start(command(&[
        "--listen=127.0.0.1:0",
        "--statsd-listen=127.0.0.1:0",
    ]));
    assert!(
        !get(adapter.admin, "/mgmt/v1/network", &[])
            .text()
            .contains("otlp")
    );
}

#[test]
fn a_repeated_request_counts_once_with_or_without_gzip_and_during_a_pause() {
    let adapter = start(&[]);
    let request = orders("a", DELTA, now(), 3.0);
    let pause = http::post(adapter.admin, "/mgmt/v1/lifecycle/pause", "{}").unwrap();
    assert_eq!(pause.status, 202);
    until("the pause has begun", || {
        adapter.get("/metrics").status == 503
    });
    assert_eq!(
        post(&adapter, "/v1/metrics", GZIP, &gzip(&request)).status,
        200
    );
    let resume = http::post(adapter.admin, "/mgmt/v1/lifecycle/resume", "").unwrap();
    assert_eq!(resume.status, 202);
    until("the pause has ended", || {
        adapter.get("/metrics").status == 200
    });
    assert_eq!(values(&adapter.metrics(), "orders_total"), [3.0]);

    send(&adapter, &request);
    assert_eq!(
        values(&adapter.metrics(), "orders_total{service_name=\"shop\"}"),
        [3.0]
    );
}

#[test]
fn what_cannot_be_counted_is_refused_for_good_with_a_remedy() {
    let adapter = start(&["--body-bytes-max=100K"]);
    let good = orders("a", DELTA, now(), 1.0);
    let large = good.repeat(3_000);
    for (path, headers, body, code, remedy) in [
        (
            "/v1/traces",
            PROTOBUF,
            &large[..],
            404,
            "OTEL_TRACES_EXPORTER=none",
        ),
        ("/v1/logs", PROTOBUF, &good, 404, "OTEL_LOGS_EXPORTER=none"),
        ("/", PROTOBUF, &good, 404, "/v1/metrics"),
        (
            "/v1/metrics",
            "Content-Type: application/json\r\n",
            b"{}",
            415,
            "http/protobuf",
        ),
        (
            "/v1/metrics",
            PROTOBUF,
            &good[..good.len() - 1],
            400,
            "protobuf",
        ),
        ("/v1/metrics", GZIP, &good, 400, "gzip"),
        ("/v1/metrics", PROTOBUF, &large, 413, "--body-bytes-max"),
        ("/v1/metrics", GZIP, &gzip(&large), 413, "--body-bytes-max"),
    ] {
        let response = post(&adapter, path, headers, body);
        assert_eq!(response.status, code, "{path} {headers}");
        assert!(response.text().contains(remedy), "{}", response.text());
    }

    assert!(!adapter.metrics().contains("orders"));
    assert!(status(&adapter).contains("OTLP requests were refused"));
    adapter
        .child
        .logged("refusing OpenTelemetry traces and logs");
    let hints = adapter
        .child
        .log()
        .into_iter()
        .filter(|line| line.contains("OTEL_TRACES_EXPORTER"));
    assert_eq!(hints.count(), 1);
}

#[test]
fn a_rejected_point_is_a_partial_success_and_a_finding() {
    let adapter = start(&[]);
    let request = orders("", CUMULATIVE, now(), -2.0);
    let response = post(&adapter, "/v1/metrics", PROTOBUF, &request);

    assert_eq!(response.status, 200);
    // After the key and the length of `partial_success`, its field 1 has the number of points.
    assert_eq!(response.body[2..4], [8, 1]);
    assert!(
        response
            .text()
            .contains("orders_total: the point is invalid")
    );
    assert!(status(&adapter).contains("were invalid"));
    let own = get(adapter.probe, "/metrics", &[]).text();
    assert_eq!(
        values(
            &own,
            "metrics_adapter_otlp_rejected_points_total{reason=\"invalid\"}"
        ),
        [1.0]
    );
}

#[test]
fn totals_continue_exactly_after_a_restart_and_count_no_past_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut adapter = start_saving(dir.path());
    let start = now();
    let delta = orders("b", DELTA, now(), 100.0);
    send(&adapter, &orders("a", CUMULATIVE, start, 5.0));
    send(&adapter, &delta);
    adapter.child.signal(Signal::SIGTERM);
    assert_eq!(adapter.child.end().code(), Some(0));

    let during_downtime = now();
    let mut adapter = start_saving(dir.path());
    send(&adapter, &orders("a", CUMULATIVE, start, 7.0));
    send(&adapter, &delta);
    send(&adapter, &orders("c", CUMULATIVE, during_downtime, 20.0));
    let page = adapter.metrics();
    assert_eq!(values(&page, "orders_total"), [127.0]);
    assert!(!page.contains("saved_otlp"), "{page}");
    adapter.child.kill();

    let adapter = start_saving(dir.path());
    send(&adapter, &orders("a", CUMULATIVE, start, 8.0));
    send(&adapter, &orders("a", CUMULATIVE, start, 9.0));
    assert_eq!(values(&adapter.metrics(), "orders_total"), [1.0]);
}

#[test]
fn an_input_in_the_file_forgets_a_sender_after_its_ttl() {
    let dir = tempfile::tempdir().unwrap();
    let adapter = Adapter::configured(
        dir.path(),
        "inputs: [{type: otlp, listen: '127.0.0.1:0', ttl: 1s}]",
    );
    send(&adapter, &orders("a", CUMULATIVE, now(), 5.0));
    let sender_bytes = || {
        values(
            &get(adapter.probe, "/metrics", &[]).text(),
            "metrics_adapter_otlp_sender_bytes",
        )[0]
    };
    let used = sender_bytes();

    until("the sender is forgotten", || sender_bytes() < used);
    until("its series expires", || {
        !adapter.metrics().contains("target_info")
    });
    assert_eq!(values(&adapter.metrics(), "orders_total"), [5.0]);
}
