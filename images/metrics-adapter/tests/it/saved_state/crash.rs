//! A crash looks like an ordinary counter reset.

use std::fs;
use std::net::SocketAddr;

use serde_json::json;
use testing::wait::{until, until_some};
use testing::{Child, Signal, child, free_address, http, needs};

use super::{LINES, SaveDir, ctl_state, has, save, stop};
use crate::support::adapter::{Adapter, command};

fn crash(mut adapter: Adapter) {
    adapter.child.signal(Signal::SIGKILL);
    adapter.child.end();
}

fn assert_shows(adapter: &Adapter, lines: &[&str]) {
    let page = adapter.metrics();
    for line in lines {
        assert!(has(&page, line), "{line} is not in\n{page}");
    }
}

/// The samples of `orders` that Prometheus has stored.
fn samples(prometheus: SocketAddr) -> Option<Vec<f64>> {
    let response = http::get(prometheus, "/api/v1/query?query=orders%5B1h%5D").ok()?;
    let body = (response.status == 200).then(|| response.json())?;
    let values = body["data"]["result"][0]["values"].as_array()?;
    values
        .iter()
        .map(|it| it[1].as_str()?.parse().ok())
        .collect()
}

#[test]
fn prometheus_gets_the_true_increase_across_a_restart_and_a_crash() {
    let dir = SaveDir::new();
    let page = free_address();
    let web = free_address();
    let config = json!({
        "global": {"scrape_interval": "500ms"},
        "scrape_configs": [{"job_name": "shop", "static_configs": [{"targets": [page]}]}],
    });
    fs::write(dir.path("prometheus.yml"), config.to_string()).unwrap();
    let mut prometheus = needs::command("prometheus");
    prometheus.current_dir(dir.path("")).args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address={web}"),
    ]);
    let _prometheus = Child::start(prometheus);

    // Returns when Prometheus has stored the new total.
    let start_and_count = |orders: u32| {
        let listen = format!("--listen={page}");
        let mut command = command(&[&listen, "--statsd-listen=127.0.0.1:0", "--save-dir"]);
        command.arg(dir.path("state"));
        let adapter = Adapter::start(command);
        adapter.send(&format!("orders:{orders}|c"));
        until("Prometheus has the total", || {
            let last = samples(web).and_then(|mut all| all.pop());
            last.is_some_and(|last| has(&adapter.metrics(), &format!("orders {last}")))
        });
        adapter
    };
    stop(start_and_count(100_000));
    crash(start_and_count(50));
    let _adapter = start_and_count(1);

    let samples = until_some("the samples", || samples(web));
    let step = |pair: &[f64]| {
        let is_reset = pair[1] < pair[0];
        if is_reset { pair[1] } else { pair[1] - pair[0] }
    };
    let increase: f64 = samples.windows(2).map(step).sum();
    assert_eq!(increase, 51.0, "{samples:?}");
    assert!(samples.contains(&100_050.0), "{samples:?}");
}

#[test]
fn a_crash_resets_all_cumulative_series_and_keeps_the_gauges() {
    let dir = SaveDir::new();
    let mut adapter = dir.start();
    adapter.send(LINES);
    adapter.send("limit:7|g");
    assert!(save(&adapter));
    adapter.send("size:5|h");
    assert_shows(&adapter, &["size_count 4"]);

    // The file is still outdated at the second crash.
    for _ in 0..2 {
        crash(adapter);
        adapter = dir.start();
        assert_shows(
            &adapter,
            &[
                "orders{country=\"eu\"} 0",
                "size_bucket{le=\"1\"} 0",
                "size_sum 0",
                "size_count 0",
                "latency_sum 0",
                "latency_count 0",
                "limit 7",
            ],
        );
    }

    let output = ctl_state(&adapter, "restore", &dir.state_file());
    assert!(output.status.success(), "{output:?}");
    until("the pause has ended", || {
        adapter.get("/metrics").status == 200
    });
    assert_shows(&adapter, &["size_count 3"]);
    stop(adapter);
    assert_shows(&dir.start(), &["size_count 3"]);
}

#[test]
fn a_crash_keeps_the_totals_if_no_scrape_has_shown_newer_ones() {
    let dir = SaveDir::new();
    let mut adapter = dir.start();
    adapter.send("hits:3|c");
    assert!(save(&adapter));

    for _ in 0..2 {
        assert_shows(&adapter, &["hits 3"]);
        crash(adapter);
        adapter = dir.start();
    }
    assert_shows(&adapter, &["hits 3"]);
}

#[test]
fn a_read_only_directory_warns_and_keeps_the_scrape_and_the_restore() {
    const READ_ONLY: &str = r#"mount --bind -o ro "$0" "$0" && exec "$@""#;
    needs::namespaces(&["--mount"]);
    let dir = SaveDir::new();
    let adapter = dir.start();
    adapter.send("hits:3|c");
    stop(adapter);

    let path = dir.path("");
    let unshare = [
        "unshare",
        "--mount",
        "sh",
        "-c",
        READ_ONLY,
        path.to_str().unwrap(),
    ];
    let adapter = Adapter::start(child::through(&unshare, &dir.command()));
    adapter.send("hits:1|c");
    assert_shows(&adapter, &["hits 4"]);
    until("the failure is logged", || {
        let log = adapter.child.log();
        log.iter().any(|line| line.contains("as outdated failed"))
    });

    crash(adapter);
    assert_shows(&dir.start(), &["hits 3"]);
}
