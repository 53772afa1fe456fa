//! Shows how often and how long threads have waited for each named lock.

use axum::Json;
use axum::routing::on;
use http_server::Scope::Read;
use serde_json::Value;
use telemetry::locks::LocksReport;

use super::{Call, Tool, json_response};
use crate::client::CtlCommand;
use crate::client::text::{milliseconds, row, table};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/locks",
        Read,
        "Lock contention: acquisitions and wait times",
        |method| on(method, locks),
    )],
    commands: &[CtlCommand {
        name: "locks",
        describe: |command| command.about("Show lock contention"),
        run: |ctl, _| Box::pin(ctl.show("locks", locks_text)),
    }],
    capabilities: &["locks"],
    section: Some(("locks.js", include_str!("locks.js"))),
    ..Tool::EMPTY
};

async fn locks() -> Json<Value> {
    json_response(&telemetry::locks::report())
}

fn locks_text(report: &LocksReport) -> String {
    let mut rows = vec![row([
        "LOCK",
        "TAKEN",
        "WAITS",
        "TIME WAITED",
        "LONGEST WAIT",
        "WAITING NOW",
    ])];
    for lock in &report.locks {
        rows.push(vec![
            lock.name.clone(),
            lock.acquisitions.to_string(),
            lock.waits.to_string(),
            milliseconds(lock.wait_us),
            milliseconds(lock.wait_us_max),
            lock.waiting.to_string(),
        ]);
    }
    table(&rows)
}
