//! Shows the threads of the process and of a wrapped program, with their stacks.

use axum::Json;
use axum::extract::{Query, State};
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Method};
use axum::response::{IntoResponse, Response};
use axum::routing::on;
use clap::Args;
use http_server::Problem;
use http_server::Scope::Read;
use serde::Deserialize;
use serde_json::Value;
use settings::flag_value;
use stacks::ThreadDump;

use super::{Call, Tool};
use crate::client::{Ctl, Failure};
use crate::inspect::{Inspector, text};
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/threads",
            Read,
            "Thread dump with states, CPU times and stacks. Options: `?format=text`, `?stacks=0`",
            |method| on(method, threads),
        ),
        Call::get(
            "/debug/threads",
            Read,
            "Alias of `/mgmt/v1/threads`",
            |method| on(method, threads),
        ),
    ],
    capabilities: &["threads"],
    section: Some(("threads.js", include_str!("threads.js"))),
    ..Tool::EMPTY
};

/// Most processes of a wrapped program whose stacks are read. The tables of each take some megabytes.
pub(super) const PROCESSES_MAX: usize = 16;

/// The query of `/mgmt/v1/threads`.
#[derive(Deserialize)]
struct ThreadsQuery {
    format: Option<String>,
    stacks: Option<String>,
    /// Whether the threads of a wrapped program get stacks too.
    native: Option<String>,
}

async fn threads(
    State(inspector): Part<Inspector>,
    Query(query): Query<ThreadsQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let as_text = match query.format.as_deref() {
        // Browsers list `text/html` first.
        None => headers
            .get(ACCEPT)
            .is_some_and(|it| it.as_bytes().starts_with(b"text/")),
        Some("json") => false,
        Some("text") => true,
        Some(_) => return Err(Problem::bad_request("format: expected json or text")),
    };
    let with_stacks = query
        .stacks
        .as_deref()
        .map_or(Some(true), flag_value)
        .ok_or_else(|| Problem::bad_request("stacks: expected 1 or 0"))?;

    let is_native = query
        .native
        .as_deref()
        .map_or(Some(false), flag_value)
        .ok_or_else(|| Problem::bad_request("native: expected 1 or 0"))?;

    let mut threads = Vec::new();
    for (index, pid) in inspector.wrapped_processes().await.into_iter().enumerate() {
        // A process of the program may exit at any time.
        let dump = dump(&inspector, pid, is_native && index < PROCESSES_MAX).await;
        threads.extend(dump.unwrap_or_default());
    }
    threads.extend(dump(&inspector, std::process::id(), with_stacks).await?);
    if as_text {
        return Ok(text::threads(&threads).into_response());
    }
    Ok(Json(threads).into_response())
}

async fn dump(
    inspector: &Inspector,
    pid: u32,
    with_stacks: bool,
) -> Result<Vec<ThreadDump>, Problem> {
    if with_stacks {
        return inspector.threads(pid).await;
    }
    Ok(tokio::task::spawn_blocking(move || stacks::threads(pid))
        .await?
        .map_err(|error| Problem::unsupported(error.to_string()))?
        .into_iter()
        .map(ThreadDump::from)
        .collect())
}

/// Show each thread with its CPU time and its stack
#[derive(Args, Debug)]
pub(crate) struct ThreadsArgs {
    /// In container-init: also read the program's native stacks
    #[arg(long)]
    native: bool,
    /// In container-init: send --dump-signal to the program, and show what it prints
    #[arg(long, conflicts_with = "native")]
    dump: bool,
}

pub(super) async fn run_threads(ctl: &Ctl<'_>, args: ThreadsArgs) -> Result<(), Failure> {
    let ThreadsArgs { native, dump } = args;
    if dump {
        let response = ctl.client.json(Method::POST, "threads/dump", None).await?;
        return ctl.print(response, |dump: &Value| {
            dump["output"].as_str().unwrap_or_default().to_owned()
        });
    }
    let path = format!("threads?native={native}");
    ctl.show(&path, |threads: &Vec<_>| text::threads(threads))
        .await
}
