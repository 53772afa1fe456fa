//! The commands of `ctl` that change the lifecycle state of the process.

use std::time::Duration;

use clap::Args;
use lifecycle::LifecycleReport;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use settings::duration;

use super::{Pause, Preempt};
use crate::client::http::REQUEST_TIMEOUT;
use crate::client::text::or_dash;
use crate::client::{Ctl, Failure, note};

/// Start no new work for a time. Ports stay open
#[derive(Args, Debug)]
pub(crate) struct PauseArgs {
    /// Resume after this time, at most 10m
    #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    time: Duration,
}

pub(in crate::tools) async fn run_pause(ctl: &Ctl<'_>, args: PauseArgs) -> Result<(), Failure> {
    let PauseArgs { time } = args;
    let body = Pause {
        time: Some(duration::format(time)),
    };
    change(ctl, "pause", json!(body)).await
}

/// Ends a pause. If none is in effect, a note says so, because the operator may have relied on it.
pub(in crate::tools) async fn run_resume(ctl: &Ctl<'_>) -> Result<(), Failure> {
    let request = ctl.client.request(Method::POST, "lifecycle/resume");
    let request = request.timeout(REQUEST_TIMEOUT).json(&json!({}));
    let response = ctl.client.send(request).await?;
    let was_paused = response.status() == StatusCode::ACCEPTED;
    let report = ctl.client.read_json(response).await?;

    if !was_paused && !ctl.json {
        let since = or_dash(report["since"].as_str().unwrap_or_default());
        note(&format!(
            "no pause was in effect: any earlier pause had expired or was ended, and the process has been working since {since}"
        ));
    }
    ctl.print(report, lifecycle_text)
}

/// Save state, finish in-flight work and exit before a deadline
#[derive(Args, Debug)]
pub(crate) struct PreemptArgs {
    /// Time within which the process must exit, such as 20s
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    deadline: Duration,
    /// Reason to write to the log
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

pub(in crate::tools) async fn run_preempt(ctl: &Ctl<'_>, args: PreemptArgs) -> Result<(), Failure> {
    let PreemptArgs { deadline, reason } = args;
    let body = Preempt {
        deadline: None,
        deadline_ms: Some(duration::millis(deadline)),
        reason,
        by: None,
    };
    change(ctl, "preempt", json!(body)).await
}

/// Requests a change that has no parameters. `name` is the last part of its path.
pub(in crate::tools) async fn run_change(ctl: &Ctl<'_>, name: &str) -> Result<(), Failure> {
    change(ctl, name, json!({})).await
}

async fn change(ctl: &Ctl<'_>, change: &str, body: Value) -> Result<(), Failure> {
    let path = format!("lifecycle/{change}");
    let response = ctl.post(&path, body).await?;
    let report: LifecycleReport = serde_json::from_value(response.clone()).unwrap_or_default();
    if let Some(effect) = effect(&report).filter(|_| !ctl.json) {
        note(effect);
    }
    ctl.print(response, lifecycle_text)
}

pub(in crate::tools) fn lifecycle_text(lifecycle: &LifecycleReport) -> String {
    let state = or_dash(&lifecycle.state);
    if let Some(seconds) = lifecycle.resumes_in_s {
        return format!("{state}; resumes by itself in {seconds:.0}s");
    }
    match lifecycle.ends_within_s {
        Some(seconds) => format!("{state}; the process exits within {seconds:.1}s"),
        None => state.to_owned(),
    }
}

/// Returns the image's description of the current pause or drain, if it has one.
pub(in crate::tools) fn effect(lifecycle: &LifecycleReport) -> Option<&str> {
    match lifecycle.state.as_str() {
        "paused" => lifecycle.pause_effect.as_deref(),
        "draining" if !lifecycle.exiting => lifecycle.drain_effect.as_deref(),
        _ => None,
    }
}
