//! Records where the process spends its CPU time.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use axum::extract::{Extension, Query, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::on;
use clap::Args;
use http_server::Scope::Read;
use http_server::{Problem, Slot};
use lifecycle::Lifecycle;
use lifecycle::State::{Paused, Running, Starting};
use serde::Deserialize;

use super::threads::PROCESSES_MAX;
use super::{Call, Tool};
use crate::client::http::REQUEST_TIMEOUT;
use crate::client::output::Output;
use crate::client::text::{row, table};
use crate::client::{Ctl, Failure, note};
use crate::inspect::helper::{Format, ProfileJob};
use crate::inspect::report::ProfileReport;
use crate::inspect::{FLAME_GRAPH_BEGINNING, Inspector};
use crate::parts::Part;

pub(super) const TOOL: Tool = Tool {
    calls: &[
        Call::get(
            "/mgmt/v1/profile",
            Read,
            "Record a CPU profile: `?seconds=10&hz=99&format=pprof`. The other formats are `flamegraph`, \
         `folded` and `json`",
            |method| on(method, profile),
        ),
        Call::get(
            "/debug/pprof/profile",
            Read,
            "Alias of `/mgmt/v1/profile` for `go tool pprof`",
            |method| on(method, profile),
        ),
        Call::get(
            "/debug/pprof/",
            Read,
            "Status 501, with the path of the CPU profile",
            |method| on(method, other_profile),
        ),
        Call::get(
            "/debug/pprof/{kind}",
            Read,
            "Status 501 for other Go profiles, with alternatives",
            |method| on(method, other_profile),
        ),
    ],
    // A profile has its own time limit.
    slow_paths: &["/mgmt/v1/profile", "/debug/pprof/profile"],
    capabilities: &["profile"],
    ..Tool::EMPTY
};

const SECONDS_DEFAULT: f64 = 10.0;
const SECONDS_MAX: f64 = 60.0;
/// Samples per second. This is not a round number, so that the samples do not keep step with timers of the process.
const HZ_DEFAULT: u32 = 99;
const HZ_MAX: u32 = 999;
/// How many functions `profile` lists.
const FUNCTIONS_SHOWN: usize = 20;

/// The query of `/mgmt/v1/profile`. All values are read as texts, so that an error can name the wrong one.
#[derive(Deserialize)]
struct ProfileQuery {
    seconds: Option<String>,
    hz: Option<String>,
    format: Option<String>,
}

async fn profile(
    State(inspector): Part<Inspector>,
    State(lifecycle): Part<Lifecycle>,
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
    let _waiting = slot.mark_long_poll();
    let mut pids = inspector.wrapped_processes().await;
    pids.truncate(PROCESSES_MAX);
    pids.push(std::process::id());
    let job = ProfileJob {
        pids,
        duration: Duration::from_secs_f64(seconds),
        hz,
        format,
    };
    let mut states = lifecycle.states();
    let shutdown = states.wait_for(|state| !matches!(state, Running | Paused | Starting));
    let has_begun = async {
        let is_ok = shutdown.await.is_ok();
        is_ok && lifecycle.is_ending()
    };
    let file = tokio::select! {
        file = inspector.profile(job) => file?,
        true = has_begun => {
            let detail = "the profile was cancelled because the process is shutting down";
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, detail));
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

async fn other_profile() -> Problem {
    Problem::unsupported(
        "only the CPU profile /debug/pprof/profile exists; for stacks see /mgmt/v1/threads, for contention \
         /mgmt/v1/locks, and for memory the metric process_resident_memory_bytes",
    )
}

/// Record a CPU profile and show the hottest functions
#[derive(Args, Debug)]
pub(crate) struct ProfileArgs {
    /// How long to record, at most 60
    #[arg(long, value_name = "N", default_value = "10", value_parser = seconds)]
    seconds: f64,
    /// Write the profile to a file (- for stdout): a flame graph if the name ends in .html, otherwise pprof
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

fn seconds(text: &str) -> anyhow::Result<f64> {
    text.trim_suffix('s')
        .parse()
        .ok()
        .filter(|seconds| (0.001..=SECONDS_MAX).contains(seconds))
        .context("expected a number of seconds, above 0 and at most 60")
}

pub(super) async fn run_profile(ctl: &Ctl<'_>, args: ProfileArgs) -> Result<(), Failure> {
    let ProfileArgs { seconds, output } = args;
    let path = output.as_deref();
    let extension = path.and_then(Path::extension).unwrap_or_default();
    let extension = extension.to_ascii_lowercase();
    if extension == "svg" {
        return Err(Failure::Usage(
            "a flame graph is a web page, not an SVG file; let the name end with .html".to_owned(),
        ));
    }
    let output = path.map(Output::create).transpose()?;
    let format = match &output {
        Some(_) if extension == "html" || extension == "htm" => "flamegraph",
        Some(_) if !ctl.json => "pprof",
        _ => "json",
    };
    note(&format!("recording a CPU profile for {seconds}s"));
    let request = ctl.client.request(
        Method::GET,
        &format!("profile?seconds={seconds}&format={format}"),
    );
    let request = request.timeout(REQUEST_TIMEOUT + Duration::from_secs_f64(seconds));
    let response = ctl.client.send(request).await?;
    match output {
        Some(output) => {
            let beginning: &[u8] = match format {
                "pprof" => b"\x1f\x8b",
                "json" => b"{",
                _ => FLAME_GRAPH_BEGINNING.as_bytes(),
            };
            ctl.download(response, beginning, output).await
        }
        None => ctl.print(ctl.client.read_json(response).await?, profile_text),
    }
}

/// The functions in which the most CPU time was spent.
fn profile_text(profile: &ProfileReport) -> String {
    // For each function: the time in the function itself, and the time including the functions that it calls.
    let mut functions: BTreeMap<&str, (f64, f64)> = BTreeMap::new();
    let mut total_ns = 0.0;
    for stack in &profile.stacks {
        let cpu_ns = stack.cpu_ns as f64;
        total_ns += cpu_ns;
        let frames: Vec<&str> = stack.frames.iter().map(String::as_str).collect();
        if let Some(innermost) = frames.first() {
            functions.entry(innermost).or_default().0 += cpu_ns;
        }
        // A function that calls itself counts once.
        for function in BTreeSet::from_iter(frames) {
            functions.entry(function).or_default().1 += cpu_ns;
        }
    }

    let mut busiest: Vec<_> = functions
        .into_iter()
        .filter(|(_, (own, _))| *own > 0.0)
        .collect();
    busiest.sort_by(|(_, (a, _)), (_, (b, _))| b.total_cmp(a));
    let percent = |cpu_ns: f64| format!("{:5.1} %", 100.0 * cpu_ns / total_ns);
    let mut rows = vec![row(["OWN TIME", "WITH CALLEES", "FUNCTION"])];
    for (name, (own, with_calls)) in busiest.into_iter().take(FUNCTIONS_SHOWN) {
        rows.push(row([&percent(own), &percent(with_calls), name]));
    }
    format!(
        "The process used {:.2}s of CPU time in {:.1}s.\n\n{}\n\nFor a flame graph, add -o profile.html.",
        total_ns / 1e9,
        profile.duration_s,
        table(&rows)
    )
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_function_that_calls_itself_counts_once() {
        let stacks = json!([{"frames": ["f", "f", "main"], "cpu_ns": 300_000_000}, {"frames": ["main"], "cpu_ns": 100_000_000}]);
        let text = profile_text(
            &serde_json::from_value(json!({"duration_s": 1, "stacks": stacks})).unwrap(),
        );
        assert!(
            text.contains(" 75.0 %    75.0 %       f\n 25.0 %   100.0 %       main"),
            "{text}"
        );
    }
}
