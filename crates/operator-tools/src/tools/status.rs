//! Reports the identity of the process, and the status of the process and its service.

use std::io::IsTerminal;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, State};
use axum::routing::on;
use http_server::Scope::Read;
use http_server::security::Granted;
use lifecycle::{LifecycleReport, ReadinessReport};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use settings::{Environment, ProcessEnvironment};
use telemetry::rfc3339;

use super::capabilities;
use super::lifecycle::commands::{effect, lifecycle_text};
use super::log::level::{LogLevel, level_text, log_level};
use super::{Call, Tool, json_response};
use crate::client::output::print;
use crate::client::text::{MISSING, count, or_dash, printable, row, table};
use crate::client::{Ctl, Failure};
use crate::facts::{Facts, Level, Table, rough_duration};
use crate::parts::ApiParts;
use crate::process_info::API_VERSION;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/status",
            Read,
            "Service status, lifecycle state, health and log level",
            |method| on(method, status),
        ),
        Call::get(
            "/mgmt/v1/info",
            Read,
            "Image name, version, start time, host, PID and addresses",
            |method| on(method, info),
        ),
    ],
    ..Tool::EMPTY
};

/// Marks the facts and rows of [`Level::Trouble`].
const TROUBLE: &str = "TROUBLE";

/// The response of `/mgmt/v1/status`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Status {
    info: Info,
    service: Facts,
    lifecycle: LifecycleReport,
    live: Liveness,
    ready: ReadinessReport,
    log_level: LogLevel,
    /// The scope of the client's token.
    scope: String,
}

/// The response of `/mgmt/v1/info`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Info {
    image: String,
    version: String,
    git: String,
    pattern: String,
    about: String,
    /// When the process started, as in RFC 3339.
    started: String,
    uptime_s: u64,
    /// The host name of the machine, container or pod.
    host: String,
    pid: u32,
    /// The version of the management contract.
    api: String,
    /// The address of the probe listener.
    probe: String,
    /// The address of the admin listener.
    admin: String,
    capabilities: Vec<String>,
}

/// The result of `/livez`, within the status.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Liveness {
    /// `pass` or `fail`.
    status: String,
    errors: Vec<String>,
}

async fn status(
    State(parts): State<ApiParts>,
    Extension(Granted(scope)): Extension<Granted>,
) -> Json<Value> {
    let service = crate::verdict::assess(&parts).await;
    let errors = parts.health.stalled(tokio::time::Instant::now());
    let live_status = if errors.is_empty() { "pass" } else { "fail" };
    json_response(&Status {
        info: process_info(&parts),
        service,
        lifecycle: parts.lifecycle.report(),
        live: Liveness {
            status: live_status.to_owned(),
            errors,
        },
        ready: parts.health.readiness_report().1,
        log_level: log_level(&parts.logs.logging),
        scope: scope.as_str().to_owned(),
    })
}

async fn info(State(parts): State<ApiParts>) -> Json<Value> {
    json_response(&process_info(&parts))
}

fn process_info(parts: &ApiParts) -> Info {
    let process = &parts.process;
    let mut capabilities = capabilities();
    capabilities.extend(parts.store.is_kept().then_some("state"));
    capabilities.extend(parts.replicator.as_ref().map(|_| "replicate"));
    Info {
        image: process.image.name.to_owned(),
        version: process.image.version.to_owned(),
        git: process.git.to_owned(),
        pattern: process.image.pattern.to_owned(),
        about: process.image.about.to_owned(),
        started: rfc3339(parts.lifecycle.started_at()),
        uptime_s: parts.lifecycle.now().as_secs(),
        host: rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned(),
        pid: std::process::id(),
        api: API_VERSION.to_owned(),
        probe: process.probe_addr.to_string(),
        admin: process.admin_addr.to_string(),
        capabilities: capabilities.into_iter().map(str::to_owned).collect(),
    }
}

pub(super) async fn run_status(ctl: &Ctl<'_>) -> Result<(), Failure> {
    let response = ctl.get("status").await?;
    let refuses_colour = ProcessEnvironment
        .get("NO_COLOR")
        .is_some_and(|it| !it.is_empty());
    let has_colour = !ctl.json && !refuses_colour && std::io::stdout().is_terminal();
    if has_colour && let Ok(status) = serde_json::from_value::<Status>(response.clone()) {
        let text = printable(&status_text(&status));
        return print(&with_red_trouble(&text));
    }
    ctl.print(response, status_text)
}

/// Makes the lines red that report trouble.
fn with_red_trouble(text: &str) -> String {
    let mut lines = Vec::new();
    for line in text.lines() {
        if line.contains(TROUBLE) {
            lines.push(format!("\x1b[31m{line}\x1b[0m"));
        } else {
            lines.push(line.to_owned());
        }
    }
    lines.join("\n")
}

/// The facts of the service, its tables, and then the state of the process.
fn status_text(status: &Status) -> String {
    let mut facts = vec![row(["host", or_dash(&status.info.host)])];
    for fact in &status.service.facts {
        let value = match fact.level {
            Level::Ok => fact.value.clone(),
            level => format!("{}: {}", level_name(level), fact.value),
        };
        facts.push(row([&fact.name, &value]));
        let findings = &status.service.findings;
        if let Some(finding) = findings
            .iter()
            .find(|it| it.name == fact.name && it.cause == fact.value)
        {
            facts.push(row(["", &format!("remedy: {}", finding.remedy)]));
        }
    }

    let mut sections = vec![table(&facts)];
    sections.extend(status.service.tables.iter().map(fact_table));
    sections.push(process(status));
    sections.join("\n\n")
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::Trouble => TROUBLE,
        Level::Warning => "WARNING",
        Level::Ok => "ok",
    }
}

fn fact_table(facts: &Table) -> String {
    let mut headings = vec![String::new()];
    headings.extend(
        facts
            .columns
            .iter()
            .map(|column| column.title.to_ascii_uppercase()),
    );
    let width = headings.len();

    let mut rows = vec![headings];
    for fact_row in &facts.rows {
        let mut cells = vec![level_name(fact_row.level).to_owned()];
        cells.extend_from_slice(&fact_row.cells);
        cells.resize(width, MISSING.to_owned());
        rows.push(cells);
    }
    let text = format!("{}:\n{}", facts.title, table(&rows));
    match facts.omitted {
        0 => text,
        omitted => format!("{text}\nand {omitted} more"),
    }
}

fn process(status: &Status) -> String {
    let Status {
        info, live, ready, ..
    } = status;
    let uptime = rough_duration(Duration::from_secs(info.uptime_s));
    let mut rows = vec![
        row([
            "image",
            &format!("{} {}", or_dash(&info.image), or_dash(&info.version)),
        ]),
        row(["process", &format!("{}, started {uptime} ago", info.pid)]),
        row(["state", &lifecycle_text(&status.lifecycle)]),
        row(["live", &health(&live.status, &live.errors)]),
        row(["ready", &health(&ready.status, &ready.errors)]),
    ];
    if let Some(effect) = effect(&status.lifecycle) {
        rows.push(row(["effect", effect]));
    }
    for (name, check) in &ready.checks {
        let error = check.error.as_deref().unwrap_or(MISSING);
        let result = match check.status.as_str() {
            "pass" => "passes".to_owned(),
            "fail" if check.critical => format!("fails: {error}"),
            "fail" => format!("fails (not critical): {error}"),
            _ => "has no result yet".to_owned(),
        };
        rows.push(row([&format!("check {name}"), &result]));
    }
    rows.push(row(["work in flight", &count(status.lifecycle.in_flight)]));
    rows.push(row(["log level", &level_text(&status.log_level)]));
    rows.push(row(["page", &format!("http://{}/", or_dash(&info.admin))]));
    table(&rows)
}

fn health(status: &str, errors: &[String]) -> String {
    match status {
        "" => "unknown".to_owned(),
        "fail" if errors.is_empty() => "no".to_owned(),
        "fail" => format!("no: {}", errors.join("; ")),
        _ => "yes".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_of_another_version_may_lack_members_and_have_unknown_ones() {
        let response = json!({
            "info": {"image": "example", "pid": 7, "zone": "a"},
            "lifecycle": {"state": "hibernating"},
            "ready": {"status": "fail", "checks": {"store": {"status": "fail"}}},
        });
        let text = status_text(&serde_json::from_value(response).unwrap());
        let expected = [
            "host  -",
            "",
            "image           example -",
            "process         7, started 0s ago",
            "state           hibernating",
            "live            unknown",
            "ready           no",
            "check store     fails (not critical): -",
            "work in flight  -",
            "log level       -",
            "page            http://-/",
        ];
        assert_eq!(text, expected.join("\n"));
    }

    #[test]
    fn the_status_begins_with_the_service_and_names_trouble_in_words() {
        let response = json!({
            "info": {"host": "web-1"},
            "service": {
                "facts": [{"name": "servers", "value": "1 of 9 failing", "level": "trouble"}],
                "tables": [{
                    "title": "Servers",
                    "columns": [{"title": "Server"}, {"title": "State"}],
                    "rows": [{"level": "trouble", "cells": ["b", "ejected"]}, {"cells": ["a"]}],
                    "omitted": 7,
                }],
            },
        });
        let text = status_text(&serde_json::from_value(response).unwrap());
        let expected = [
            "host     web-1",
            "servers  TROUBLE: 1 of 9 failing",
            "",
            "Servers:",
            "         SERVER  STATE",
            "TROUBLE  b       ejected",
            "ok       a       -",
            "and 7 more",
        ];
        assert!(text.starts_with(&expected.join("\n")), "{text}");
        assert_eq!(with_red_trouble(&text).matches("\x1b[31m").count(), 2);
    }
}
