//! Reacts to the loss of leadership: calls a webhook, sends a signal, or fails the liveness check.
//!
//! With a margin, the reaction starts that long before the deadline, so that the application can
//! stop in time. A signal is then followed by SIGKILL at the deadline.

use std::fs;
use std::path::Path;
use std::time::Duration;

use management::duration::millis;
use raft_leases::Boottime;
use retry_policy::RetryPolicy;
use rustix::process::{Pid, Signal, kill_process};
use serde::Serialize;
use tracing::{info, warn};

use super::Loss;

/// Time limit for a response of the webhook.
const WEBHOOK_TIMEOUT: Duration = Duration::from_secs(5);
/// For how long a webhook that fails is called again.
const WEBHOOK_RETRY_TIME: Duration = Duration::from_mins(1);
const WEBHOOK_RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(500),
    pause_max: Duration::from_secs(5),
};
/// Maximum number of processes that get a signal. If more have this name, the name is probably
/// wrong.
const PROCESSES_MAX: usize = 256;
const PROC: &str = "/proc";

/// Reaction to the loss of leadership.
#[derive(Clone, Debug, Default)]
pub enum Action {
    /// No reaction.
    #[default]
    None,
    /// Send a POST request that describes the loss.
    Webhook {
        /// URL of the webhook.
        url: String,
        /// Client that sends the request.
        client: reqwest::Client,
    },
    /// Send a signal to the application, whose process namespace the sidecar must share.
    Signal {
        signal: Signal,
        /// Name of the application's processes.
        process: String,
    },
    /// Let [`super::Agent::liveness`] fail.
    Liveness,
}

/// Why the reaction is impossible.
#[derive(Debug, thiserror::Error)]
pub enum ActionError {
    /// The HTTP client could not be set up.
    #[error("setting up the HTTP client for the webhook failed: {0}")]
    Client(#[from] http_client::Error),
    /// The list of processes cannot be read.
    #[error("reading the list of processes in /proc failed: {0}")]
    Proc(#[from] std::io::Error),
    /// There is no process of this name.
    #[error(
        "no process is called {0}; the sidecar must share the application's PID namespace, in Kubernetes with \
         shareProcessNamespace: true"
    )]
    Missing(String),
    /// Too many processes have this name, so it is probably not the application's name.
    #[error(
        "more than {PROCESSES_MAX} processes are called {0}; the name in --signal-process must be \
         more exact"
    )]
    Ambiguous(String),
}

/// Body of the request to the webhook.
#[derive(Serialize)]
struct WebhookPayload<'l> {
    /// `stopping` before the deadline, `lost` after it.
    event: &'static str,
    election: &'l str,
    holder: &'l str,
    token: u64,
    valid_for_ms: u64,
}

// === impl Action ===

impl Action {
    /// Creates the action that calls a webhook.
    ///
    /// # Errors
    /// [`ActionError::Client`].
    pub fn webhook(url: &str) -> Result<Self, ActionError> {
        let client = http_client::build(http_client::builder(&[url]).timeout(WEBHOOK_TIMEOUT))?;
        Ok(Self::Webhook {
            url: url.to_owned(),
            client,
        })
    }

    /// Reacts to a loss. With a `stop_margin` above zero, there was already a reaction before the deadline. Then
    /// the signal at the deadline is SIGKILL.
    pub(super) async fn run(&self, loss: &Loss, stop_margin: Duration) {
        match self {
            Self::None | Self::Liveness => {}
            Self::Webhook { url, client } => call_webhook(client, url, loss).await,
            Self::Signal { signal, process } => {
                let signal = if !stop_margin.is_zero() && loss.is_over {
                    Signal::KILL
                } else {
                    *signal
                };
                send_signal(signal, process, loss);
            }
        }
    }
}

/// Calls the webhook until it accepts the request, because only the webhook may be able to stop the
/// old leader.
async fn call_webhook(client: &reqwest::Client, url: &str, loss: &Loss) {
    let election = &*loss.election;
    let event = if loss.is_over { "lost" } else { "stopping" };
    let delivery = http_client::deliver(
        || client.post(url).json(&payload(event, loss)),
        WEBHOOK_RETRY,
        WEBHOOK_RETRY_TIME,
        |status| !status.is_client_error() || [408, 429].contains(&status.as_u16()),
        |error| {
            warn!(
                election,
                error, "failed to call the --on-lost webhook; retrying"
            );
        },
    );
    match delivery.await {
        Ok(()) => info!(election, event, "called the --on-lost webhook"),
        Err(error) => warn!(
            election,
            error = error.to_string(),
            "failed to call the --on-lost webhook; not retrying"
        ),
    }
}

fn payload<'l>(event: &'static str, loss: &'l Loss) -> WebhookPayload<'l> {
    let lease = &loss.held_lease.lease;
    let remaining = if loss.is_over {
        Duration::ZERO
    } else {
        loss.held_lease.valid_for(Boottime::now())
    };
    WebhookPayload {
        event,
        election: &loss.election,
        holder: &lease.holder,
        token: lease.token.0,
        valid_for_ms: millis(remaining),
    }
}

/// Sends a signal to all processes of the application.
fn send_signal(signal: Signal, process: &str, loss: &Loss) {
    let election = &*loss.election;
    let number = signal.as_raw();
    let pids = match processes(Path::new(PROC), std::process::id(), process) {
        // The application has exited before it had to be killed.
        Err(ActionError::Missing(_)) if signal == Signal::KILL => return,
        Err(error) => {
            warn!(
                election,
                %error,
                "failed to find the process for the --on-lost signal"
            );
            return;
        }
        Ok(pids) => pids,
    };
    for pid in pids {
        let result = kill_process(pid, signal);
        let pid = pid.as_raw_pid();
        match result {
            Ok(()) => info!(
                election,
                pid,
                signal = number,
                "sent the --on-lost signal to the application"
            ),
            Err(error) => {
                warn!(
                    election,
                    pid,
                    signal = number,
                    %error,
                    "failed to send the --on-lost signal to the application"
                )
            }
        }
    }
}

/// Finds the processes called `name` in the directory `proc`, without the process `own`.
fn processes(proc: &Path, own: u32, name: &str) -> Result<Vec<Pid>, ActionError> {
    let mut pids = Vec::new();
    for entry in fs::read_dir(proc)? {
        let entry = entry?;
        let Some(pid) = entry
            .file_name()
            .to_str()
            .and_then(|name| name.parse::<i32>().ok())
            .and_then(Pid::from_raw)
        else {
            continue;
        };
        if pid.as_raw_nonzero().get().unsigned_abs() == own {
            continue;
        }
        // The process has exited in the meantime.
        let Ok(comm) = fs::read_to_string(entry.path().join("comm")) else {
            continue;
        };
        // The kernel keeps the first 15 bytes of a name.
        if comm.trim_end() == name || has_program_name(&entry.path(), name) {
            pids.push(pid);
        }
        if pids.len() > PROCESSES_MAX {
            return Err(ActionError::Ambiguous(name.to_owned()));
        }
    }
    if pids.is_empty() {
        Err(ActionError::Missing(name.to_owned()))
    } else {
        Ok(pids)
    }
}

/// Whether the program of a process has this name, without its directory.
fn has_program_name(process: &Path, name: &str) -> bool {
    let Ok(line) = fs::read(process.join("cmdline")) else {
        return false;
    };
    let program = line.split(|byte| *byte == 0).next().unwrap_or_default();
    program.rsplit(|byte| *byte == b'/').next() == Some(name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proc(entries: &[(&str, &str, &str)]) -> tempfile::TempDir {
        let proc = tempfile::tempdir().unwrap();
        for (pid, comm, cmdline) in entries {
            let process = proc.path().join(pid);
            fs::create_dir(&process).unwrap();
            fs::write(process.join("comm"), format!("{comm}\n")).unwrap();
            fs::write(process.join("cmdline"), cmdline.replace(' ', "\0")).unwrap();
        }
        proc
    }

    fn find(proc: &tempfile::TempDir, name: &str) -> Result<Vec<i32>, ActionError> {
        let processes = processes(proc.path(), 7, name)?;
        let mut pids: Vec<i32> = processes
            .iter()
            .map(|pid| pid.as_raw_nonzero().get())
            .collect();
        pids.sort_unstable();
        Ok(pids)
    }

    #[test]
    fn a_process_is_found_by_either_of_its_names() {
        let proc = proc(&[
            ("1", "pause", "/pause"),
            ("7", "leader-elector", "/leader-elector"),
            ("9", "java", "/usr/bin/java -jar app.jar"),
            (
                "10",
                "very-long-name-",
                "/opt/very-long-name-of-a-program --fast",
            ),
            ("net", "java", "java"),
        ]);
        assert_eq!(find(&proc, "java").unwrap(), [9]);
        assert_eq!(find(&proc, "very-long-name-of-a-program").unwrap(), [10]);
        assert!(
            find(&proc, "python")
                .unwrap_err()
                .to_string()
                .contains("no process is called python")
        );
        assert!(find(&proc, "leader-elector").is_err(), "never itself");
    }
}
