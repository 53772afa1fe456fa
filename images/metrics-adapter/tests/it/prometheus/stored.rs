//! Compares what a real Prometheus stores directly and through the adapter.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::json;
use testing::server::{Server, respond};
use testing::wait::until_some;
use testing::{Child, free_address, http, needs, promtool, python};

use super::start;

/// An application with each type of Python's client.
const APPLICATION: &str = "
import sys, time
from prometheus_client import *
registry = CollectorRegistry()
Counter('orders', 'Orders', ['shop'], registry=registry).labels('a\"\\\\\\n').inc(3, {'trace': '7'})
Gauge('größe', 'Size', registry=registry).set(-1.5e-9)
Histogram('wait', 'Wait', registry=registry).observe(0.3, {'trace': '8'})
Summary('work', 'Work', registry=registry).observe(2)
Info('build', 'Build', registry=registry).info({'version': '1'})
Enum('mode', 'Mode', states=['on', 'off'], registry=registry)
start_http_server(int(sys.argv[1]), sys.argv[2], registry)
time.sleep(600)
";

/// Pages that have the application's names without types, with other types, and with percentiles in a histogram.
const PAGES: [&str; 3] = [
    "orders_total 1\nbuild_info 1\nwork{quantile=\"1\"} 2\nwork_sum 3\nwork_count 4\n",
    "# TYPE orders gauge\norders 5\n# TYPE mode counter\nmode 6\n# TYPE wait_count counter\nwait_count 7\n",
    "wait_sum 0.7\n# TYPE wait histogram\nwait{quantile=\"0.99\",} 0.4\nwait_bucket{le=\"1\",} 2.0\n\
     wait_bucket{le=\"+Inf\",} 3.0\nwait_bucket{vmrange=\"1...2\"} 1\nwait_count 3.0\n",
];

/// The series that Prometheus has stored for a job, without the labels of the target. `None` while an input is missing.
fn stored(prometheus: SocketAddr, job: &str) -> Option<BTreeSet<String>> {
    let path = format!("/api/v1/query?query=%7Bjob=%22{job}%22%7D");
    let response = http::get(prometheus, &path)
        .ok()
        .filter(|it| it.status == 200)?;
    let mut all = BTreeSet::new();
    let mut inputs = BTreeSet::new();
    for series in response.json()["data"]["result"].as_array_mut()? {
        let name = series["metric"]["__name__"].as_str()?;
        if name.ends_with("up") || name.starts_with("scrape_") {
            continue;
        }
        series["metric"]
            .as_object_mut()?
            .retain(|name, _| name != "job" && name != "instance");
        inputs.insert(series["metric"]["input"].to_string());
        all.insert(format!("{} {}", series["metric"], series["value"][1]));
    }
    (inputs.len() > PAGES.len()).then_some(all)
}

#[test]
fn prometheus_stores_the_same_series_directly_and_through_the_adapter() {
    let Some(programs) = python::programs(python::PROMETHEUS_CLIENT) else {
        return;
    };
    let [source, web] = [free_address(), free_address()];
    let _application = Child::start(testing::child::command(
        programs.join("python"),
        &[
            "-c",
            APPLICATION,
            &source.port().to_string(),
            &source.ip().to_string(),
        ],
    ));
    let servers = PAGES.map(|page| {
        Server::streaming(move |request, stream| match &*request.path {
            "/metrics" => respond(stream, 307, "Location: /metrics/\r\n", ""),
            _ => respond(stream, 200, "Content-Type: text/plain\r\n", page),
        })
    });

    let mut flags = Vec::new();
    let mut targets = Vec::new();
    for address in servers.iter().map(|server| server.address).chain([source]) {
        flags.push(format!("--prometheus={address}=http://{address}/metrics"));
        targets.push(json!({"targets": [address], "labels": {"input": address}}));
    }
    let forward = start(&flags);
    flags.reverse();
    let backward = start(&flags);

    let dir = tempfile::tempdir().unwrap();
    let config = json!({
        "global": {"scrape_interval": "2s"},
        "scrape_configs": [
            {"job_name": "direct", "static_configs": targets},
            {"job_name": "forward", "static_configs": [{"targets": [forward.page]}]},
            {"job_name": "backward", "static_configs": [{"targets": [backward.page]}]},
        ],
    });
    std::fs::write(dir.path().join("prometheus.yml"), config.to_string()).unwrap();
    let mut prometheus = needs::command("prometheus");
    prometheus.current_dir(&dir).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address={web}"),
    ]);
    let _prometheus = Child::start(prometheus);

    let direct = until_some("a scrape", || stored(web, "direct"));
    assert!(direct.len() > 34);
    for job in ["forward", "backward"] {
        assert_eq!(until_some("a scrape", || stored(web, job)), direct);
    }
    assert!(matches!(
        promtool::check(&forward.metrics()),
        (Some(0 | 3), _)
    ));
}
