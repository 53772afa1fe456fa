//! Admin endpoints that look into the process: threads, CPU profiles and locks.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Extension, Query, State};
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::Value;
use stacks::ThreadDump;

use super::ApiState;
use crate::State::{Paused, Running, Starting};
use crate::core::Core;
use crate::inspect::helper::Format;
use crate::inspect::text;
use crate::settings::flag_value;
use crate::{Problem, Slot};

const SECONDS_DEFAULT: f64 = 10.0;
const SECONDS_MAX: f64 = 60.0;
/// Samples per second. This is not a round number, so that the samples do not keep step with timers of the process.
const HZ_DEFAULT: u32 = 99;
const HZ_MAX: u32 = 999;
/// Most processes of a wrapped program whose stacks are read. The tables of each take some megabytes.
const PROCESSES_MAX: usize = 16;

/// The query of `/mgmt/v1/threads`.
#[derive(Deserialize)]
pub(super) struct ThreadsQuery {
    format: Option<String>,
    stacks: Option<String>,
    /// Whether the threads of a wrapped program get stacks too.
    native: Option<String>,
}

/// The query of `/mgmt/v1/profile`. All values are read as texts, so that an error can name the wrong one.
#[derive(Deserialize)]
pub(super) struct ProfileQuery {
    seconds: Option<String>,
    hz: Option<String>,
    format: Option<String>,
}

pub(super) async fn threads(
    State(core): ApiState,
    Query(query): Query<ThreadsQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let as_text = match query.format.as_deref() {
        // Browsers ask for `text/html` first.
        None => headers
            .get(ACCEPT)
            .is_some_and(|it| it.as_bytes().starts_with(b"text/")),
        Some("json") => false,
        Some("text") => true,
        Some(_) => return Err(Problem::bad_request("format: expected json or text")),
    };
    let with_stacks = query.stacks.as_deref().map_or(Some(true), flag_value);
    let with_stacks = with_stacks.ok_or_else(|| Problem::bad_request("stacks: expected 1 or 0"))?;

    let is_native = query.native.as_deref().map_or(Some(false), flag_value);
    let is_native = is_native.ok_or_else(|| Problem::bad_request("native: expected 1 or 0"))?;

    let mut threads = Vec::new();
    for (index, pid) in wrapped_processes(&core).await.into_iter().enumerate() {
        // A process of the program may end at any time.
        let dump = dump(&core, pid, is_native && index < PROCESSES_MAX).await;
        threads.extend(dump.unwrap_or_default());
    }
    threads.extend(dump(&core, std::process::id(), with_stacks).await?);
    if as_text {
        return Ok(text::threads(&threads).into_response());
    }
    Ok(Json(threads).into_response())
}

async fn dump(core: &Core, pid: u32, with_stacks: bool) -> Result<Vec<ThreadDump>, Problem> {
    if with_stacks {
        return core.inspector.threads(pid).await;
    }
    let threads = tokio::task::spawn_blocking(move || stacks::threads(pid)).await;
    let threads = threads.map_err(|error| Problem::internal(error.to_string()))?;
    let threads = threads.map_err(|error| Problem::unsupported(error.to_string()))?;
    Ok(threads.into_iter().map(ThreadDump::from).collect())
}

async fn wrapped_processes(core: &Arc<Core>) -> Vec<u32> {
    if core.wrapped.get().is_none() {
        return Vec::new();
    }
    let core = Arc::clone(core);
    let processes = tokio::task::spawn_blocking(move || core.wrapped_processes());
    processes.await.unwrap_or_default()
}

pub(super) async fn profile(
    State(core): ApiState,
    Extension(slot): Extension<Slot>,
    method: Method,
    Query(query): Query<ProfileQuery>,
) -> Result<Response, Problem> {
    let seconds = query
        .seconds
        .map_or(Some(SECONDS_DEFAULT), |it| it.parse().ok());
    let seconds = seconds.filter(|seconds| (0.001..=SECONDS_MAX).contains(seconds));
    let seconds = seconds
        .ok_or_else(|| Problem::bad_request("seconds: expected a number from 0.001 to 60"))?;
    let hz = query.hz.map_or(Some(HZ_DEFAULT), |it| it.parse().ok());
    let hz = hz.filter(|hz| (1..=HZ_MAX).contains(hz));
    let hz = hz.ok_or_else(|| Problem::bad_request("hz: expected a whole number from 1 to 999"))?;
    let format = match query.format {
        None => Format::default(),
        Some(name) => serde_json::from_value(name.into()).map_err(|_| {
            Problem::bad_request("format: expected pprof, flamegraph, folded or json")
        })?,
    };
    if method == Method::HEAD {
        return Ok(headers(format).into_response());
    }

    // A shutdown does not wait for the end of a profile, even if the process was drained before.
    let _waiting = slot.wait_for_news();
    let duration = Duration::from_secs_f64(seconds);
    let mut pids = wrapped_processes(&core).await;
    pids.truncate(PROCESSES_MAX);
    pids.push(std::process::id());
    let mut states = core.state.subscribe();
    let shutdown = states.wait_for(|state| !matches!(state, Running | Paused | Starting));
    let has_begun = async {
        let is_ok = shutdown.await.is_ok();
        is_ok && core.with_machine(|machine, _| machine.ending())
    };
    let file = tokio::select! {
        file = core.inspector.profile(pids, duration, hz, format) => file?,
        true = has_begun => {
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the profile was given up, because the process shuts down"));
        }
    };
    Ok((headers(format), file).into_response())
}

fn headers(format: Format) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut add = |name, value| headers.insert(name, HeaderValue::from_static(value));
    add(CACHE_CONTROL, "no-store");
    match format {
        Format::Pprof => {
            add(CONTENT_TYPE, "application/octet-stream");
            add(
                CONTENT_DISPOSITION,
                "attachment; filename=\"profile.pb.gz\"",
            );
        }
        Format::Flamegraph => {
            add(CONTENT_TYPE, "text/html; charset=utf-8");
            add(
                CONTENT_SECURITY_POLICY,
                "default-src 'none'; style-src 'unsafe-inline'; img-src data:",
            );
        }
        Format::Folded => _ = add(CONTENT_TYPE, "text/plain; charset=utf-8"),
        Format::Json => _ = add(CONTENT_TYPE, "application/json"),
    }
    headers
}

pub(super) async fn other_profile() -> Problem {
    Problem::unsupported(
        "only the CPU profile /debug/pprof/profile exists; for stacks see /mgmt/v1/threads, for contention \
         /mgmt/v1/locks, and for memory the metric process_resident_memory_bytes",
    )
}

pub(super) async fn locks() -> Json<Value> {
    Json(crate::locks::report())
}
