//! Tests inputs of the type `prometheus`: bad sources, omitted series and the pod's sidecars.

mod fetching;
mod memory_limit;
mod replicas;
mod stored;

use std::io::Write;

use flate2::write::GzEncoder;
use management::pod::memory;
use testing::server::{Server, respond};
use testing::wait::{until, until_some};
use testing::{free_address, needs, promtool};

use crate::support::adapter::{Adapter, command, get, run};

fn findings(adapter: &Adapter) -> String {
    get(adapter.admin, "/mgmt/v1/status", &[]).json()["service"]["findings"].to_string()
}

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

#[test]
fn a_sidecar_that_fails_at_its_start_is_down() {
    if !needs::is_in_own_network("prometheus::a_sidecar_that_fails_at_its_start_is_down") {
        return;
    }
    let adapter = start(&["--pod-metrics".to_owned()]);
    until("the adapter misses both neighbours and data", || {
        let has_own_metrics = adapter.metrics().contains("mgmt_live");
        let findings = findings(&adapter);
        has_own_metrics
            && findings.contains("finds no other process")
            && findings.contains("no input has any data")
    });

    memory::report_failed_start("log-sidecar", memory::Absence::Misconfigured);
    until("the failure shows", || {
        adapter
            .metrics()
            .contains("sidecar_up{input=\"log-sidecar\"} 0")
    });
    assert!(findings(&adapter).contains("its configuration is invalid"));
    assert!(!findings(&adapter).contains("no other process"));
}

#[test]
fn an_expected_sidecar_is_down_although_the_pod_does_not_remember_it() {
    if !needs::is_in_own_network(
        "prometheus::an_expected_sidecar_is_down_although_the_pod_does_not_remember_it",
    ) {
        return;
    }
    let expect = "--pod-expect=metrics-adapter,metrics-adapter";
    assert_eq!(run(&[expect, "check"]).status.code(), Some(2));
    let adapter = start(&["--pod-metrics", expect].map(str::to_owned));
    let shows = |name: &str, value: u8| {
        let page = adapter.metrics();
        page.contains(&format!(
            "sidecar_up{{input=\"metrics-adapter@{name}\"}} {value}"
        )) && page.matches("sidecar_up{").count() == 2
    };
    until("the second process is missed", || shows("2", 0));

    let neighbour = start(&[]);
    let name = neighbour.admin.to_string();
    until("it runs", || shows(&name, 1));
    neighbour.child.signal(testing::Signal::SIGTERM);
    until("it is missed under the same name", || {
        shows(&name, 0) && findings(&adapter).contains("is expected, but not running")
    });
}

#[test]
fn pushed_metrics_keep_their_types_and_omitted_series_are_named() {
    let server = Server::start(|_| {
        (
            200,
            "# TYPE carts counter\ncarts 7\ntwice 1\ntwice 2\nwait 3\n".to_owned(),
        )
    });
    let adapter = start(&[format!("--prometheus=shop=http://{}", server.address)]);
    adapter.send("carts:2|g\nwait:5|ms");

    let page = adapter.metrics();
    assert!(
        page.contains("# TYPE carts gauge\ncarts 2\ncarts{input=\"shop\"} 7\n"),
        "{page}"
    );
    assert!(page.contains("# TYPE wait summary\n"), "{page}");
    let findings = findings(&adapter);
    assert!(
        findings.contains(": twice of the input shop, wait of the input shop"),
        "{findings}"
    );
}
