//! Shows each setting in use, and where it was set.

use axum::extract::{Extension, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::on;
use http_server::Scope::Read;
use http_server::{Problem, Slot};
use serde_json::Value;
use settings::ConfigReport;

use super::{Call, Tool};
use crate::client::text::{MISSING, or_dash, plain, row, table};
use crate::client::{Ctl, Failure};
use crate::config_endpoint::ConfigEndpoint;
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/config",
        Read,
        "Effective settings and their sources, with secrets redacted",
        |method| on(method, config),
    )],
    capabilities: &["config"],
    section: Some(("config.js", include_str!("config.js"))),
    ..Tool::EMPTY
};

async fn config(
    State(config): Part<ConfigEndpoint>,
    Extension(slot): Extension<Slot>,
) -> Result<impl IntoResponse, Problem> {
    let body = config.respond(slot).await?;
    Ok(([(CONTENT_TYPE, "application/json")], body))
}

pub(super) async fn run_config(ctl: &Ctl<'_>) -> Result<(), Failure> {
    ctl.show("config", config_text).await
}

fn config_text(config: &ConfigReport) -> String {
    let mut rows = vec![row(["SETTING", "SET BY", "VALUE"])];
    for (name, entry) in &config.values {
        let value = if entry.secret && entry.set == Some(true) {
            "(hidden)".to_owned()
        } else {
            plain(entry.value.as_ref().unwrap_or(&Value::Null))
        };
        let source = match entry.line {
            Some(line) => format!("{}:{line}", config.file.as_deref().unwrap_or(MISSING)),
            None => or_dash(&entry.source).to_owned(),
        };
        rows.push(row([name, &source, &value]));
    }
    table(&rows)
}
