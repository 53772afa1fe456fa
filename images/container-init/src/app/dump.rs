//! Captures the stack dump that a JVM, Go or Python prints after a signal.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Json;
use axum::extract::State;
use axum::routing::on;
use management::{AdminCall, Problem, Scope};
use rustix::process::{Pid, kill_process};
use serde_json::{Value, json};

use crate::output::Tee;
use crate::process_tree;
use crate::program::Program;
use crate::signal::{self, Signal};

/// The dump is complete when the program has printed nothing for this time.
const SILENCE: Duration = Duration::from_millis(300);
/// Longest time for a dump.
const TIME_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The admin endpoints that only this image has.
pub(super) const CALLS: &[AdminCall<Dumper>] = &[AdminCall::post(
    "/mgmt/v1/threads/dump",
    Scope::Operate,
    "Send `--dump-signal` to the program and return its thread dump",
    |method| on(method, dump),
)];

/// The program, and the signal and output with which its stack dump is captured.
#[derive(Clone)]
pub(super) struct Dumper {
    pub(super) program: Arc<Program>,
    /// `None` without `--dump-signal`.
    pub(super) signal_and_output: Option<(Signal, Arc<Tee>)>,
}

/// Ends a capture, also if the client has disconnected.
struct Capture<'t>(&'t Tee);

async fn dump(State(dumper): State<Dumper>) -> Result<Json<Value>, Problem> {
    let Some((signal, tee)) = &dumper.signal_and_output else {
        return Err(Problem::unsupported(
            "thread dumps are not configured; set --dump-signal, such as QUIT for a JVM",
        ));
    };
    let pid = dumper
        .program
        .pid()
        .filter(|_| !dumper.program.is_paused())
        .ok_or_else(|| Problem::conflict("the program is paused or not running"))?;
    let name = signal::name(*signal);
    let receiver = receiver(&dumper.program, pid, *signal).ok_or_else(|| {
        Problem::conflict(format!(
            "{name} was not sent, because no process of the program has a handler for it, and the signal could end \
             the program; check --dump-signal"
        ))
    })?;
    if !tee.begin_capture() {
        return Err(Problem::conflict(
            "another dump is being captured; try again in a few seconds",
        ));
    }
    let capture = Capture(tee);
    kill_process(receiver, *signal)
        .map_err(|error| Problem::conflict(format!("sending {name} failed: {error}")))?;

    let start = Instant::now();
    let mut last_growth = start;
    let mut length = 0;
    // A Go program exits after its dump, and this process with it.
    let is_running = || dumper.program.pid() == Some(pid);
    while start.elapsed() < TIME_MAX
        && (length == 0 || last_growth.elapsed() < SILENCE)
        && is_running()
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        if tee.captured_bytes() != length {
            length = tee.captured_bytes();
            last_growth = Instant::now();
        }
    }

    let output = String::from_utf8_lossy(&capture.0.end_capture()).into_owned();
    if output.is_empty() {
        return Err(Problem::conflict(format!(
            "the program printed nothing after {name}; check --dump-signal"
        )));
    }
    Ok(Json(json!({"signal": name, "output": output})))
}

/// Chooses a process that has a handler for the signal. A shell is never chosen: it has no stacks to print, and bash
/// with a trap for `EXIT` has handlers that terminate the script.
fn receiver(program: &Program, first: Pid, signal: Signal) -> Option<Pid> {
    if !process_tree::are_visible() {
        return Some(first);
    }
    let mut candidates = program.processes();
    candidates.retain(|process| process.handles(signal) && !process.is_shell());
    candidates.sort_by_key(|process| process.pid != first);
    candidates.first().map(|process| process.pid)
}

impl Drop for Capture<'_> {
    fn drop(&mut self) {
        self.0.end_capture();
    }
}
