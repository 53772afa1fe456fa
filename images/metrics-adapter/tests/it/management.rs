//! Runs the conformance tests that all images share.

use std::path::Path;

use testing::conformance::{CANARY, Port, Setup, Subject};
use testing::free_address;

use crate::support::adapter::{Adapter, get};

testing::conformance!(Subject {
    program: env!("CARGO_BIN_EXE_metrics-adapter").into(),
    setup,
    resting: &[],
    misnamed: &[(
        "statsd_exporter_metrics_total",
        "a gauge of the original by this name"
    )],
});

fn setup(dir: &Path, host: &str) -> Setup {
    let [page, statsd, graphite] = std::array::from_fn(|_| free_address());
    let (file, secret) = (dir.join("adapter.yml"), dir.join("secret"));
    std::fs::write(secret, CANARY).unwrap();
    let inputs = format!(
        "inputs:\n\
         - {{type: statsd, udp: \"{statsd}\", tcp: \"{statsd}\", relay: \"udp://{host}:1\"}}\n\
         - {{type: graphite, udp: \"{graphite}\", tcp: \"{graphite}\"}}\n\
         - {{type: json, url: \"http://{host}:1/\", username: a, password: \"{CANARY}\"}}\n\
         - {{type: jmx, target: \"{host}:1\", username: a, password-file: secret}}\n"
    );
    std::fs::write(&file, inputs).unwrap();
    let healthy = "GET /-/healthy HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let port = |name, at, ask, answer| Port {
        name,
        at,
        ask,
        answer,
        closes: name == "page",
    };
    Setup {
        args: format!("--config {} --listen {page}", file.display()),
        ports: vec![
            port("page", page, healthy, "HTTP/1.1 200"),
            port("statsd", statsd, "a:1|c\n", ""),
            port("graphite", graphite, "a 1 1\n", ""),
        ],
        ..Setup::default()
    }
}

#[test]
fn each_chart_names_a_metric_that_exists() {
    let dir = tempfile::tempdir().unwrap();
    for adapter in [
        Adapter::statsd(&[]),
        Adapter::without_pushed_inputs(dir.path()),
    ] {
        let metrics = get(adapter.probe, "/metrics", &[]).text();
        let response = get(adapter.admin, "/mgmt/v1/charts", &[]).json();
        let charts = response["charts"].as_array().unwrap();
        assert_eq!(charts[0]["title"], "Scrapes");
        for chart in charts {
            let name = chart["metric"].as_str().unwrap();
            assert!(metrics.contains(&format!("# TYPE {name} ")), "{name}");
        }
    }
}
