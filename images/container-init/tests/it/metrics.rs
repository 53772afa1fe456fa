//! Tests the metrics of the program's processes, and `--metrics-from`.

use std::fs;
use std::process::Command;

use tempfile::tempdir;
use testing::server::Server;
use testing::{free_port, http, promtool, python, wait};

use crate::wrapped::{Wrapped, pid_in};

const MEASURED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/programs/measured.py");
/// Prints the names of all series in a file, which it reads with the strict parser for `OpenMetrics`.
const PRINT_SERIES: &str = "
import sys
from prometheus_client.openmetrics.parser import text_string_to_metric_families
with open(sys.argv[1], encoding='utf-8', newline='') as page:
    for family in text_string_to_metric_families(page.read()):
        print(*(sample.name for sample in family.samples))
";

#[test]
fn merged_metrics_pass_promtool_and_the_openmetrics_parser() {
    let Some(programs) = python::programs(python::PROMETHEUS_CLIENT) else {
        return;
    };
    let python = programs.join("python");
    let dir = tempdir().unwrap();
    let port = free_port().to_string();
    let url = format!("http://127.0.0.1:{port}/metrics");
    let args = [
        "--ready",
        &url,
        "--metrics-from",
        &url,
        "--",
        python.to_str().unwrap(),
        MEASURED,
        &port,
    ];
    let wrapped = Wrapped::ready(dir.path(), &args);

    for (series, value) in [
        ("container_init_metrics_from_up", 1.0),
        ("container_init_processes", 1.0),
        (r#"shop_orders_total{item="a \"b\" } \\ é\n"}"#, 3.0),
        (r#"shop_order_seconds_bucket{le="0.5"}"#, 1.0),
        ("shop_balance", -1.5),
    ] {
        assert_eq!(wrapped.metric(series), Some(value), "{series}");
    }
    for series in ["process_open_fds", r#"process_open_fds{source="child"}"#] {
        assert!(wrapped.metric(series) > Some(0.0), "{series}");
    }
    assert_eq!(
        promtool::check(&wrapped.metrics()),
        (Some(0), String::new())
    );

    let accept = [("Accept", "application/openmetrics-text; version=1.0.0")];
    let page = http::call(wrapped.probe, "GET", "/metrics", &accept, "").unwrap();
    let file = dir.path().join("page");
    fs::write(&file, page.body).unwrap();
    let parsed =
        python::checked(Command::new(python).args(["-c", PRINT_SERIES]).arg(file)).unwrap();
    let names = String::from_utf8(parsed.stdout).unwrap();
    for name in [
        "shop_orders_total",
        "shop_order_bytes_sum",
        "container_init_threads",
    ] {
        assert!(names.contains(name), "{name}: {names}");
    }
}

#[test]
fn a_page_that_is_not_metrics_is_left_out() {
    let dir = tempdir().unwrap();
    let server = Server::start(|_| (200, "<html>Welcome</html>".to_owned()));
    let flag = format!("--metrics-from=http://{}/", server.address);
    let wrapped = Wrapped::ready(dir.path(), &[&flag, "--", "sleep", "600"]);

    assert_eq!(wrapped.metric("container_init_metrics_from_up"), Some(0.0));
    assert_eq!(
        promtool::check(&wrapped.metrics()),
        (Some(0), String::new())
    );
    wrapped
        .child
        .logged("reading --metrics-from failed; serving only container-init's metrics");
}

/// This is the case of tini#130.
#[test]
fn a_zombie_whose_parent_lives_is_counted_and_named() {
    testing::needs::program("python3");
    let dir = tempdir().unwrap();
    let script = "import os, time\nprint(os.spawnlp(os.P_NOWAIT, 'true', 'true'), file=open('zombie', 'w'), flush=True)\ntime.sleep(600)";
    let wrapped = Wrapped::ready(dir.path(), &["--", "python3", "-c", script]);
    let zombie = pid_in(dir.path(), "zombie");

    wait::until("the zombie is counted", || {
        wrapped.metric("container_init_zombies") == Some(1.0)
    });
    assert_eq!(wrapped.metric("container_init_processes"), Some(1.0));
    let threads = wrapped.ctl("threads");
    let line = format!("true (thread {zombie} of process {zombie}): ended, waits for its parent");
    assert!(threads.contains(&line), "{threads}");
}
