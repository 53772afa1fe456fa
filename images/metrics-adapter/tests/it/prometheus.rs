//! Tests inputs of the type `prometheus`: bad sources, the pod's sidecars, and a real Prometheus.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::SocketAddr;

use flate2::write::GzEncoder;
use testing::server::{Server, respond};
use testing::wait::{until, until_some};
use testing::{Child, free_address, http, needs, promtool, python};

use crate::support::adapter::{Adapter, command, get, run};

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

fn start(flags: &[String]) -> Adapter {
    let mut command = command(&["--listen=127.0.0.1:0", "--statsd-listen=127.0.0.1:0"]);
    command.args(flags);
    Adapter::start(command)
}

#[test]
fn a_bad_source_affects_only_itself() {
    let hanging = Server::start(|_| (200, String::new()));
    hanging.set_open(false);
    let server = Server::streaming(|request, stream| match &request.path[1..] {
        "html" => respond(stream, 200, "Content-Type: text/html\r\n", "<html>"),
        "without_eof" => respond(
            stream,
            200,
            "Content-Type: application/openmetrics-text\r\n",
            "x 1\n",
        ),
        "cut" => stream
            .write_all(b"HTTP/1.0 200 OK\r\n\r\nx 12")
            .and_then(|()| stream.shutdown(std::net::Shutdown::Both)),
        "endless" => {
            stream.write_all(b"HTTP/1.0 200 OK\r\n\r\n")?;
            (0..100_000).try_for_each(|_| stream.write_all(&[b'\n'; 1024]))
        }
        path => {
            let mut page = GzEncoder::new(Vec::new(), flate2::Compression::fast());
            page.write_all(
                "x 1\n"
                    .repeat(if path == "good" { 1 } else { 10_000 })
                    .as_bytes(),
            )?;
            let page = page.finish()?;
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\nContent-Length: {}\r\n\r\n",
                page.len()
            )?;
            stream.write_all(&page)
        }
    });
    let mut flags = ["good", "html", "without_eof", "cut", "endless", "inflating"]
        .map(|name| format!("--prometheus={name}=http://{}/{name}", server.address))
        .to_vec();
    flags.push(format!(
        "--prometheus=slow=http://{},down=http://{}",
        hanging.address,
        free_address()
    ));
    flags.push("--body-bytes-max=10000".to_owned());
    let adapter = start(&flags);

    let page = until_some("the good source is read in time", || {
        let page = get(
            adapter.page,
            "/metrics",
            &[("X-Prometheus-Scrape-Timeout-Seconds", "2")],
        )
        .text();
        page.contains("up{input=\"good\"} 1").then_some(page)
    });
    assert_eq!(
        page.lines()
            .filter(|line| line.starts_with('x'))
            .collect::<Vec<_>>(),
        ["x{input=\"good\"} 1"]
    );
    assert_eq!(page.matches("\"} 0\n").count(), 7, "{page}");
    until("the status counts them", || {
        get(adapter.admin, "/mgmt/v1/status", &[])
            .text()
            .contains("7 of 8 failing")
    });
}

#[test]
fn the_adapter_refuses_itself_under_any_address() {
    let output = run(&["--prometheus=http://localhost:9102/metrics", "check"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&output.stderr).contains("itself"));

    let page = free_address();
    let proxy = Server::streaming(move |request, stream| request.forward(page, stream));
    let adapter = Adapter::start(command(&[
        &format!("--listen={page}"),
        "--statsd-listen=127.0.0.1:0",
        &format!("--prometheus=own=http://{}/metrics", proxy.address),
    ]));
    assert!(
        adapter
            .get("/metrics")
            .text()
            .contains("up{input=\"own\"} 0")
    );
    assert!(
        get(adapter.admin, "/mgmt/v1/status", &[])
            .text()
            .contains("itself")
    );
}

#[test]
fn the_sidecars_of_the_pod_are_added_unless_they_need_a_token() {
    if !needs::is_in_own_network(
        "prometheus::the_sidecars_of_the_pod_are_added_unless_they_need_a_token",
    ) {
        return;
    }
    let adapter = start(&["--pod-metrics".to_owned()]);
    assert!(
        adapter
            .get("/metrics")
            .text()
            .contains("mgmt_live{input=\"metrics-adapter\"} 1")
    );

    let neighbour = start(&[]);
    let guarded = Server::start(|_| (401, "secret 1".to_owned()));
    let _announcement = management::pod::announce("guarded", guarded.address).unwrap();
    let page = adapter.get("/metrics").text();
    assert_eq!(
        page.matches("\nprocess_cpu_seconds_total{").count(),
        2,
        "{page}"
    );
    assert_eq!(
        page.matches("\nmetrics_adapter_input_up{").count(),
        2,
        "{page}"
    );
    assert!(matches!(promtool::check(&page), (Some(0 | 3), _)));

    neighbour.child.signal(testing::Signal::SIGKILL);
    let down = format!("up{{input=\"metrics-adapter@{}\"}} 0", neighbour.admin);
    until("the crash shows", || {
        adapter.get("/metrics").text().contains(&down)
    });
}

/// The series that Prometheus has stored for a job, without the labels of the target and the input.
fn stored(prometheus: SocketAddr, job: &str) -> Option<BTreeSet<String>> {
    let response = http::get(
        prometheus,
        &format!("/api/v1/query?query=%7Bjob=%22{job}%22%7D"),
    )
    .ok()
    .filter(|it| it.status == 200)?;
    let mut all = BTreeSet::new();
    for mut series in response.json()["data"]["result"]
        .as_array()?
        .iter()
        .cloned()
    {
        let name = series["metric"]["__name__"].as_str()?;
        if name.ends_with("up") || name.starts_with("scrape_") {
            continue;
        }
        series["metric"]
            .as_object_mut()?
            .retain(|name, _| !["job", "instance", "input"].contains(&name.as_str()));
        all.insert(format!("{} {}", series["metric"], series["value"][1]));
    }
    (!all.is_empty()).then_some(all)
}

#[test]
fn prometheus_stores_the_same_series_directly_and_through_the_adapter() {
    let Some(programs) = python::programs(python::PROMETHEUS_CLIENT) else {
        return;
    };
    let [source, web] = [free_address(), free_address()];
    let _application = Child::start(testing::child::command(
        programs.join("python").to_str().unwrap(),
        &[
            "-c",
            APPLICATION,
            &source.port().to_string(),
            &source.ip().to_string(),
        ],
    ));
    let adapter = start(&[format!("--prometheus=http://{source}/metrics")]);

    let dir = tempfile::tempdir().unwrap();
    let jobs = [("direct", source), ("merged", adapter.page)].map(|(job, target)| serde_json::json!({"job_name": job, "scrape_interval": "2s", "static_configs": [{"targets": [target]}]}));
    std::fs::write(
        dir.path().join("prometheus.yml"),
        serde_json::json!({"scrape_configs": jobs}).to_string(),
    )
    .unwrap();
    let mut prometheus = needs::command("prometheus");
    prometheus.current_dir(&dir).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address={web}"),
    ]);
    let _prometheus = Child::start(prometheus);

    let [direct, merged] =
        ["direct", "merged"].map(|job| until_some("a scrape", || stored(web, job)));
    assert_eq!(merged, direct);
    assert!(direct.len() > 20);
}
