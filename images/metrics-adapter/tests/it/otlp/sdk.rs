//! OpenTelemetry's Python SDK sends metrics, from one process and from gunicorn's workers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use exposition::{Format, read};
use testing::python::{checked, programs};
use testing::rng::amount;
use testing::wait::until;
use testing::{Child, Signal, child, free_address, http};

use super::{start, status, values};
use crate::support::adapter::Adapter;

const PACKAGES: &str = "gunicorn==27.0.1 opentelemetry-distro==0.67b2 opentelemetry-exporter-otlp==1.46.2 \
     opentelemetry-exporter-prometheus==0.67b2";
const REQUESTS: usize = 1_000;

fn scripts() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/python")
}

fn with_exporter(mut command: Command, adapter: &Adapter, protocol: &str) -> Command {
    command
        .env("OTEL_SERVICE_NAME", "shop")
        .env(
            "OTEL_EXPORTER_OTLP_ENDPOINT",
            format!("http://{}", adapter.listener("otlp")),
        )
        .env("OTEL_EXPORTER_OTLP_PROTOCOL", protocol)
        .env("PYTHONDONTWRITEBYTECODE", "1");
    command
}

#[test]
fn recycled_workers_count_each_request_once() {
    let Some(programs) = programs(PACKAGES) else {
        return;
    };
    let mut cases = Vec::new();
    for protocol in ["grpc", "http/protobuf"] {
        for temporality in ["cumulative", "delta"] {
            cases.extend([false, true].map(|preloads| (protocol, temporality, preloads)));
        }
    }
    // The first and the last case differ in everything.
    for case in cases.iter().step_by(amount(cases.len() - 1, 1)) {
        println!("{case:?}");
        count_under_gunicorn(&programs, *case);
    }
}

fn count_under_gunicorn(programs: &Path, (protocol, temporality, preloads): (&str, &str, bool)) {
    let adapter = start(&[]);
    let address = free_address();
    let mut command = child::command(
        programs.join("opentelemetry-instrument"),
        &[programs.join("gunicorn")],
    );
    command
        .args([
            "--workers=3",
            "--max-requests=100",
            "--no-control-socket",
            &format!("--bind={address}"),
        ])
        .args(preloads.then_some("--preload"))
        .arg("otlp_shop")
        .current_dir(scripts())
        .env("OTEL_METRIC_EXPORT_INTERVAL", "200")
        .env(
            "OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE",
            temporality,
        );
    let mut gunicorn = Child::start(with_exporter(command, &adapter, protocol));
    until("gunicorn listens", || {
        std::net::TcpStream::connect(address).is_ok()
    });

    let mut shown = 0.0;
    for index in 0..REQUESTS {
        assert_eq!(http::get(address, "/").unwrap().status, 200);
        if index % 50 == 0 {
            let total = values(&adapter.metrics(), "orders_total").iter().sum();
            assert!(total >= shown, "the total fell from {shown} to {total}");
            shown = total;
        }
    }
    gunicorn.signal(Signal::SIGTERM);
    gunicorn.end();

    let page = adapter.metrics();
    let log = gunicorn.log().join("\n");
    assert!(
        log.matches("Booting worker").count() >= REQUESTS / 100,
        "{log}"
    );
    assert_eq!(values(&page, "orders_total"), [REQUESTS as f64], "{log}");
    assert_eq!(values(&page, "order_value_count"), [REQUESTS as f64]);
    assert!(values(&page, "target_info").len() >= REQUESTS / 100);
    assert!(!status(&adapter).contains("rejected"));
}

type Labels = BTreeMap<String, String>;

/// The shop's samples, without the labels that name the service and its instance.
fn comparable(samples: Vec<(String, Labels, f64)>) -> BTreeMap<String, f64> {
    let mut comparable = BTreeMap::new();
    for (name, mut labels, value) in samples {
        labels.retain(|name, value| !value.is_empty() && !name.starts_with("service_"));
        if let Some(bound) = labels.get_mut("le") {
            *bound = bound.parse::<f64>().unwrap().to_string();
        }
        if name.starts_with("shop") {
            comparable.insert(format!("{name} {labels:?}"), value);
        }
    }
    comparable
}

fn samples(page: &str) -> Vec<(String, Labels, f64)> {
    let families = read::page(Format::Text, page.as_bytes()).unwrap();
    let samples = families.into_iter().flat_map(|family| family.samples);
    samples
        .map(|it| (it.name, Labels::from_iter(it.labels), it.value))
        .collect()
}

#[test]
fn one_process_gets_the_names_and_values_of_the_sdks_own_exporter() {
    let Some(programs) = programs(PACKAGES) else {
        return;
    };
    for (protocol, compression) in [("grpc", "gzip"), ("http/protobuf", "gzip")] {
        let adapter = start(&[]);
        let command = child::command(
            programs.join("python"),
            &[scripts().join("otlp_instruments.py")],
        );
        let mut command = with_exporter(command, &adapter, protocol);
        let output = checked(command.env("OTEL_EXPORTER_OTLP_COMPRESSION", compression)).unwrap();

        let expected = comparable(serde_json::from_slice(&output.stdout).unwrap());
        assert!(expected.len() > 20, "{expected:?}");
        let page = adapter.metrics();
        assert_eq!(comparable(samples(&page)), expected, "{protocol}");
        assert_eq!(values(&page, "exponential_count"), [3.0]);

        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(
            errors.contains("UNIMPLEMENTED") || errors.contains("404"),
            "{errors}"
        );
        assert!(!errors.contains("etrying"), "{errors}");
    }
}

#[test]
fn large_requests_on_one_grpc_connection_succeed_one_after_another() {
    let Some(programs) = programs(PACKAGES) else {
        return;
    };
    let adapter = start(&[]);
    let mut command = child::command(programs.join("python"), &[scripts().join("otlp_large.py")]);
    checked(command.arg(adapter.listener("otlp").to_string())).unwrap();
    assert_eq!(values(&adapter.metrics(), "orders_total"), [10.0]);
}
