//! Requests a number of replicas from the platform.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::on;
use clap::Args;
use http_server::Problem;
use http_server::Scope::Admin;
use serde_json::{Value, json};

use super::{Call, Tool, json_body, json_response};
use crate::client::text::or_dash;
use crate::client::{Ctl, Failure};
use crate::replicate::Replicator;
use crate::replicate::messages::{Replicas, Replicate};

pub(super) const TOOL: Tool = Tool {
    calls: &[Call::post(
        "/mgmt/v1/replicate",
        Admin,
        "Scale the `--replicate` target: `{\"replicas\":3}`. \
         `\"dry_run\":true` changes nothing",
        |method| on(method, replicate),
    )],
    // A request for replicas has its own time limit.
    slow_paths: &["/mgmt/v1/replicate"],
    ..Tool::EMPTY
};

async fn replicate(
    State(replicator): State<Option<Arc<Replicator>>>,
    body: Bytes,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let Some(replicator) = replicator else {
        return Err(Problem::unsupported(
            "this process may not start replicas; name the platform that starts them with --replicate",
        ));
    };
    let request = json_body(&body, r#"{"replicas":3}"#)?;
    let (status, response) = replicator.replicate(request).await?;
    Ok((status, json_response(&response)))
}

/// Scale the --replicate target to this number of containers
#[derive(Args, Debug)]
pub(crate) struct ReplicateArgs {
    /// Number of containers, including this one
    #[arg(value_name = "COUNT")]
    count: u64,
    /// Only check the request, and change nothing
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run_replicate(ctl: &Ctl<'_>, args: ReplicateArgs) -> Result<(), Failure> {
    let ReplicateArgs { count, dry_run } = args;
    let body = json!(Replicate {
        replicas: count,
        reason: None,
        dry_run
    });
    let response = ctl.post("replicate", body).await?;
    ctl.print(response, replicas_text)
}

fn replicas_text(response: &Replicas) -> String {
    let verb = if response.dry_run {
        "would ask"
    } else {
        "asked"
    };
    let noun = if response.to == 1 {
        "replica"
    } else {
        "replicas"
    };
    let before = response.from.map(|from| format!(" instead of {from}"));
    format!(
        "{verb} {} for {} {noun}{}",
        or_dash(&response.executor),
        response.to,
        before.unwrap_or_default()
    )
}
