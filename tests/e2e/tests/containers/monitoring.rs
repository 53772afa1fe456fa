//! Tests the alerts and the dashboard in `monitoring/`. The programs run on loopback, without containers.

mod prometheus;
mod system;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;
use testing::{needs, wait};

use self::prometheus::Prometheus;
use self::system::System;

const RULES: &str = "monitoring/alerts.yml";
const MANUAL: &str = "docs/alerts.md";

#[test]
fn the_rules_pass_their_unit_tests() -> Result<()> {
    let output = Command::new("promtool")
        .args(["test", "rules", "monitoring/alerts.test.yml"])
        .current_dir(e2e::root())
        .output()
        .context("run promtool, which `cargo xtask setup` installs")?;

    let report = String::from_utf8([output.stdout, output.stderr].concat())?;
    assert!(output.status.success(), "{report}");
    Ok(())
}

#[test]
fn each_alert_links_to_its_section_of_the_manual() -> Result<()> {
    let rules = read(RULES)?;
    let alerts = values_after("- alert: ", &rules);

    let link_to = |alert: &&str| format!("{MANUAL}#{}", alert.to_lowercase());
    let links: Vec<String> = alerts.iter().map(link_to).collect();
    assert_eq!(values_after("runbook_url: ", &rules), links);

    let manual = read(MANUAL)?;
    let (_, sections) = manual.split_once("\n## Alerts\n").context("no heading")?;
    assert_eq!(values_after("### ", sections), alerts);
    Ok(())
}

#[test]
fn the_manual_gives_plain_prometheus_the_patterns_of_the_pod_monitor() -> Result<()> {
    let monitor = read("kubernetes/components/pod-monitor/pod-monitor.yaml")?;
    let manual = read(MANUAL)?;
    for pattern in values_after("regex: ", &monitor) {
        assert!(manual.contains(&format!("regex: {pattern}")), "{pattern}");
    }
    Ok(())
}

#[test]
fn the_dashboard_has_a_row_for_each_image() -> Result<()> {
    let mut images = BTreeSet::new();
    for entry in fs::read_dir(e2e::root().join("images"))? {
        images.insert(entry?.file_name().to_string_lossy().into_owned());
    }

    let panels = panels()?;
    let titles = panels
        .iter()
        .filter(|panel| panel["type"] == "row")
        .filter_map(|row| row["title"].as_str().map(str::to_owned));
    assert_eq!(titles.collect::<BTreeSet<_>>(), images);
    Ok(())
}

#[test]
fn a_real_prometheus_fills_the_dashboard_and_alerts_on_real_failures() -> Result<()> {
    // `--pod-metrics` must not find the processes of other tests.
    if !needs::is_in_own_network(
        "monitoring::a_real_prometheus_fills_the_dashboard_and_alerts_on_real_failures",
    ) {
        return Ok(());
    }
    let rules = read(RULES)?;
    let mut system = System::start()?;
    let prometheus = Prometheus::start(&shortened(&rules), system.targets())?;

    let mut empty_queries = dashboard_queries()?;
    let mut items = 0;
    let is_filled = wait::came(|| {
        items += 1;
        system
            .submit(&format!("good-{items}"))
            .expect("the queue accepts an item");
        system.send_requests();
        empty_queries.retain(|query| !prometheus.has_data(query));
        empty_queries.is_empty()
    });
    assert!(is_filled, "no data for {empty_queries:#?}");

    // Alerts with these short times may fire while the programs start. Afterwards, none may even be pending.
    let is_quiet = wait::came(|| {
        system.send_requests();
        prometheus.has_data("min(sum_over_time(up[5m])) > 5 and absent_over_time(ALERTS[4s])")
    });
    assert!(is_quiet, "all is well, but: {:#?}", prometheus.alerts());

    let mut fired = BTreeSet::new();
    let mut expect = |system: &System, alert: &'static str, summary: &str| {
        let fires = wait::came(|| {
            system.send_requests();
            prometheus.is_firing(alert, summary)
        });
        assert!(fires, "{alert} is not among {:#?}", prometheus.alerts());
        fired.insert(alert);
    };

    let merge_fails = wait::came(|| {
        system.send_unmergeable_request();
        prometheus.is_firing("ScatterGatherMergeFails", "for /unmergeable.")
    });
    assert!(merge_fails, "{:#?}", prometheus.alerts());
    expect(&system, "ServiceInTrouble", "in search-0 ");

    system.break_scheduled_job()?;
    expect(&system, "LeaderElectorJobFailed", "job backup of backup ");

    system.kill("app-1");
    expect(&system, "LeaderElectorVoterDown", "of app has");
    system.kill("app-2");
    system.kill("leaf-1");
    system.kill_second_redis();
    system.break_store();
    system.fill_audit_log()?;
    system.break_routes()?;
    system.submit("bad")?;
    expect(&system, "ConfigurationNotInUse", "in search-0 ");
    expect(&system, "WorkqueueItemsGivenUp", "queue: 1.");

    wait::until("log-sidecar has seen the lines", || {
        prometheus.has_data("log_sidecar_unsaved_bytes >= 18e6")
    });
    system.empty_audit_log()?;
    system.kill("worker-0");
    system.submit("good-but-late")?;
    expect(&system, "LeaderElectorNoQuorum", "in app-0 ");
    expect(&system, "LeaderElectorNoLeader", "of app leads");
    expect(&system, "AmbassadorProxyServerDown", "server second ");
    expect(&system, "ScatterGatherShardDown", "in search-0 ");
    expect(&system, "MetricsAdapterInputDown", "the input leaf.");
    expect(&system, "LogSidecarLogsNotSaved", "in web-0 ");
    expect(&system, "LogSidecarLinesLost", "in audit-0 ");
    expect(&system, "WorkqueueStalled", "stage check wait in queue");

    system.kill("queue-0");
    system.start_worker();
    system.start_second_group();
    expect(&system, "LeaderElectorSplitBrain", "of app have detected");
    expect(&system, "WorkqueueWorkerGetsNoWork", "in worker-0.");

    system.kill("cache-0");
    system.restart_adapter_with_pod_metrics();
    expect(&system, "SidecarDown", "ambassador-proxy in mailer-0 ");

    fired.insert("ScatterGatherMergeFails");
    let alerts = values_after("- alert: ", &rules);
    assert_eq!(fired, BTreeSet::from_iter(alerts));
    Ok(())
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(e2e::root().join(path)).with_context(|| format!("read {path}"))
}

/// The rest of each line that begins with `prefix`, whatever its indentation.
fn values_after<'a>(prefix: &str, text: &'a str) -> Vec<&'a str> {
    text.lines()
        .filter_map(|line| line.trim_start().strip_prefix(prefix))
        .collect()
}

/// The rules with seconds in place of the minutes for which they wait.
fn shortened(rules: &str) -> String {
    let mut rules = rules.replace("[2m]", "[4s]");
    for time in ["2m", "3m", "5m", "10m"] {
        rules = rules.replace(&format!("for: {time}"), "for: 1s");
    }
    rules
}

fn panels() -> Result<Vec<Value>> {
    let mut dashboard: Value = serde_json::from_str(&read("monitoring/dashboard.json")?)?;
    Ok(serde_json::from_value(dashboard["panels"].take())?)
}

/// The queries of all panels, with the values that Grafana puts in for the variables.
fn dashboard_queries() -> Result<Vec<String>> {
    let mut queries = Vec::new();
    for panel in panels()?.iter().filter(|panel| panel["type"] != "row") {
        for target in panel["targets"].as_array().context("a panel is empty")? {
            let query = target["expr"].as_str().context("a target has no query")?;
            let query = query
                .replace("$__rate_interval", "1m")
                .replace("$namespace", prometheus::NAMESPACE)
                .replace("$job", ".*");
            queries.push(query);
        }
    }
    Ok(queries)
}
