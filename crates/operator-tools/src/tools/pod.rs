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
use crate::pod::overview::{self, Level, Overview, OwnStatus};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::get(
        "/mgmt/v1/pod",
        Read,
        "Level and findings of each process in the pod",
        |method| on(method, pod),
    )],
    ..Tool::EMPTY
};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PodArgs {
    /// Images that must run, separated by commas. Repeat a name for several processes
    #[arg(long, value_name = "IMAGES", value_delimiter = ',')]
    expect: Vec<String>,
    /// Exit with 0 despite warnings, such as those of a pod without traffic
    #[arg(long)]
    allow_warnings: bool,
}

async fn pod(State(parts): State<ApiParts>) -> Result<Json<Value>, Problem> {
    let own = OwnStatus {
        image: parts.process.image.name,
        admin: parts.process.admin_addr,
        facts: crate::verdict::assess(&parts).await,
    };
    Ok(json_response(&overview::collect(Some(own)).await?))
}

pub(super) async fn run_pod(ctl: &Ctl<'_>, args: &PodArgs) -> Result<(), Failure> {
    let overview = serde_json::from_value(ctl.get("pod").await?).map_err(|error| {
        Failure::Refused(format!("the response is not an overview of a pod: {error}"))
    })?;
    show(overview, args, ctl.json)
}

/// Runs `ctl pod` without the process of this container, which may hang or have no admin interface.
pub(crate) async fn run_here(args: &PodArgs, as_json: bool) -> Result<(), Failure> {
    let overview = overview::collect(None)
        .await
        .map_err(|problem| Failure::Refused(problem.detail().to_owned()))?;
    show(overview, args, as_json)
}

fn show(mut overview: Overview, args: &PodArgs, as_json: bool) -> Result<(), Failure> {
    overview.expect(&args.expect);
    let is_ok =
        overview.level == Level::Ok || args.allow_warnings && overview.level == Level::Warning;
    let is_empty = overview.processes.is_empty();
    let printed = print_response(json!(overview), as_json, overview_text);
    if is_ok {
        return printed;
    }

    let reason = if is_empty {
        "no process was found; run this command in a container of the pod, and recreate the others if the `pod` service was replaced"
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
            process.level.as_str(),
            &name,
            &process.admin,
            first.as_deref().unwrap_or("-"),
        ]));
        rows.extend(lines.map(|line| row(["", "", "", &line])));
    }
    format!("{}\n{}", headline(overview), table(&rows))
}

fn headline(overview: &Overview) -> String {
    let all = overview.processes.len();
    match (
        all,
        overview
            .processes
            .iter()
            .filter(|it| it.level != Level::Ok)
            .count(),
    ) {
        (0, _) => "No process was found".to_owned(),
        (1, 0) => "1 process is ok".to_owned(),
        (_, 0) => format!("{all} processes are ok"),
        (1, _) => "The only process needs attention".to_owned(),
        (_, 1) => format!("1 of {all} processes needs attention"),
        (_, others) => format!("{others} of {all} processes need attention"),
    }
}
