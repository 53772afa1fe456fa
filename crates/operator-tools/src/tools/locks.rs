//! Shows how often and how long threads have waited for each named lock.

use axum::Json;
use axum::routing::on;
use http_server::Scope::Read;
use serde_json::Value;
use telemetry::locks::LocksReport;

use super::{Call, Tool, json_response};
use crate::client::text::{milliseconds, row, table};
use crate::client::{Ctl, Failure};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/locks",
        Read,
        "Lock contention: acquisitions and wait times",
        |method| on(method, locks),
    )],
    capabilities: &["locks"],
    section: Some(("locks.js", include_str!("locks.js"))),
    ..Tool::EMPTY
};

async fn locks() -> Json<Value> {
    json_response(&telemetry::locks::report())
}

pub(super) async fn run_locks(ctl: &Ctl<'_>) -> Result<(), Failure> {
    ctl.show("locks", locks_text).await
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
