//! Sends a signal to the program, for `ctl signal`.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::routing::on;
use management::{AdminCall, Problem, Scope};
use rustix::io::Errno;
use rustix::process::kill_process;
use serde_json::{Value, json};

use super::context::Context;
use crate::process_tree::Process;
use crate::signal::{self, Signal};

/// The admin endpoint of `ctl signal`.
pub(super) const CALLS: &[AdminCall<Arc<Context>>] = &[AdminCall::post(
    "/mgmt/v1/signal",
    Scope::Operate,
    r#"Send a signal to the program: `{"signal":"HUP"}`"#,
    |method| on(method, send),
)];

async fn send(State(context): State<Arc<Context>>, body: Bytes) -> Result<Json<Value>, Problem> {
    let signal = requested_signal(&body)?;
    let name = signal::name(signal);
    let not_sent = |reason: &str| Problem::conflict(format!("{name} was not sent: {reason}"));

    let program = &context.program;
    let pid = program
        .pid()
        .ok_or_else(|| not_sent("the program is not running"))?;
    if program.is_paused() {
        return Err(not_sent("the program is paused; run `ctl resume` first"));
    }
    // The kernel discards such a signal without an error.
    if pid.is_init() && Process::read(pid).is_some_and(|process| !process.handles(signal)) {
        return Err(not_sent(
            "the program is PID 1, which only receives signals that it handles",
        ));
    }

    // The members are listed first, because the signal may terminate the process that connects them.
    let members = if context.args.group {
        program.other_group_members()
    } else {
        Vec::new()
    };
    kill_process(pid, signal).map_err(|error| match error {
        Errno::PERM => not_sent("the program belongs to another user; add the capability KILL"),
        error => not_sent(&error.to_string()),
    })?;
    members.iter().for_each(|member| member.signal(signal));

    tracing::info!(signal = name, "a signal was sent to the program on request");
    Ok(Json(json!({"signal": name, "pid": pid.as_raw_pid()})))
}

fn requested_signal(body: &[u8]) -> Result<Signal, Problem> {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    let has_one_member = body.as_object().is_some_and(|members| members.len() == 1);
    let text = match &body["signal"] {
        Value::String(name) if has_one_member => name.clone(),
        Value::Number(number) if has_one_member => number.to_string(),
        _ => {
            return Err(Problem::bad_request(
                r#"expected a body such as {"signal":"HUP"}"#,
            ));
        }
    };
    signal::parse(&text)
        .map_err(|expected| Problem::bad_request(format!("signal: found {text:?}, {expected}")))
}
