//! Shows the level and the findings of all our processes in the pod.

use axum::Json;
use axum::extract::State;
use axum::routing::on;
use http_server::Problem;
use http_server::Scope::Read;
use serde_json::{Value, json};

use super::{Call, Tool, json_response};
use crate::client::text::{row, table};
use crate::client::{Ctl, Failure, print_response};
use crate::parts::ApiParts;
use crate::pod::overview::{self, OK, Overview, OwnStatus};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/pod",
        Read,
        "Level and findings of each process in the pod",
        |method| on(method, pod),
    )],
    ..Tool::EMPTY
};

async fn pod(State(parts): State<ApiParts>) -> Result<Json<Value>, Problem> {
    let own = OwnStatus {
        image: parts.process.image.name,
        admin: parts.process.admin_addr,
        facts: crate::verdict::assess(&parts).await,
    };
    Ok(json_response(&overview::collect(Some(own)).await?))
}

pub(super) async fn run_pod(ctl: &Ctl<'_>) -> Result<(), Failure> {
    show(ctl.get("pod").await?, ctl.json)
}

/// Runs `ctl pod` without the process of this container, which may hang or have no admin interface.
pub(crate) async fn run_here(as_json: bool) -> Result<(), Failure> {
    let overview = overview::collect(None)
        .await
        .map_err(|problem| Failure::Refused(problem.detail().to_owned()))?;
    show(json!(overview), as_json)
}

fn show(overview: Value, as_json: bool) -> Result<(), Failure> {
    let is_ok = overview["level"] == OK;
    let is_empty = overview["processes"][0].is_null();
    let printed = print_response(overview, as_json, overview_text);
    if is_ok {
        return printed;
    }

    let reason = if is_empty {
        "no process was found; run this command in a container of the pod"
    } else {
        "not all processes are ok"
    };
    Err(Failure::Refused(reason.to_owned()))
}

fn overview_text(overview: &Overview) -> String {
    let mut rows = vec![row(["LEVEL", "PROCESS", "ADMIN", "FINDINGS"])];
    for process in &overview.processes {
        let name = match process.subject.as_str() {
            "" => process.image.clone(),
            subject => format!("{} ({subject})", process.image),
        };
        let mut lines = process.findings.iter().flat_map(|it| {
            [
                format!("{}: {}", it.name, it.cause),
                format!("  remedy: {}", it.remedy),
            ]
        });
        let first = lines.next();
        rows.push(row([
            &process.level,
            &name,
            &process.admin,
            first.as_deref().unwrap_or("-"),
        ]));
        rows.extend(lines.map(|line| row(["", "", "", &line])));
    }
    table(&rows)
}
