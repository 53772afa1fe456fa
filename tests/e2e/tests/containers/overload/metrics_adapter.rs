//! metrics-adapter with many series and concurrent scrapes.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use e2e::metrics::value_of;
use e2e::wait;
use testing::http;

use super::project::Project;
use super::{DONE_WITHIN, at_once};

/// Number of counters, and of timers.
const SERIES_PER_KIND: usize = 100_000;
const SCRAPERS: usize = 10;

const COMPOSE: &str = r#"
services:
  pod:
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::9102", "127.0.0.1::9125", "127.0.0.1::9631"]
  metrics-adapter:
    extends: {file: recipes/sidecars/metrics-adapter.yml, service: metrics-adapter}
"#;

/// The usual input is 100 series and one scraper, and the benchmark of memory has 10,000 counters or timers. Here
/// 100,000 counters and 100,000 timers arrive, and ten scrapers read them at once. Each series is either exported or
/// counted as over the limit.
#[test]
fn exports_ten_times_the_series() -> Result<()> {
    let project = Project::new(COMPOSE, &[])?;
    project.run(&["metrics-adapter"], || {
        let scrape_address = project.compose.address("pod", 9102)?;
        let probe = project.compose.address("pod", 9631)?;
        let sent = 2 * SERIES_PER_KIND;

        // TCP, because UDP may lose lines.
        let mut statsd = http::connect(project.compose.address("pod", 9125)?, DONE_WITHIN)?;
        for (kind, value) in [("counter", "7|c"), ("timer", "20|ms")] {
            let line = |number| format!("load_{kind}_{number}:{value}\n");
            let lines: String = (0..SERIES_PER_KIND).map(line).collect();
            statsd.write_all(lines.as_bytes())?;
        }

        let own_metrics = wait::until("all lines to be read", DONE_WITHIN, || {
            let page = http::get(probe, "/metrics")?.text();
            let is_done = value_of(&page, "statsd_exporter_lines_total") == Some(sent as f64);
            Ok(is_done.then_some(page))
        })?;
        let refused = value_of(&own_metrics, "metrics_adapter_events_over_limit_total");
        let refused = refused.context("the count of refused values is missing")? as usize;
        println!("{refused} of {sent} series were over the limit");
        ensure!(refused <= SERIES_PER_KIND, "not even the counters fit");

        at_once(SCRAPERS, |_| {
            let page = http::get(scrape_address, "/metrics")?.text();
            let exported = page.lines().filter(|line| is_correct_sample(line)).count();
            ensure!(
                exported + refused == sent,
                "{exported} series were exported"
            );
            Ok(())
        })?;
        Ok(())
    })
}

/// Whether a line has the expected value of a counter, or the expected count of a timer.
fn is_correct_sample(line: &str) -> bool {
    let is_counter = line.starts_with("load_counter_") && line.ends_with(" 7");
    let is_timer = line.starts_with("load_timer_") && line.ends_with("_count 1");
    is_counter || is_timer
}
