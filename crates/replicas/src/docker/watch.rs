//! Notices when a copy exits unexpectedly, and keeps its exit code and its last lines.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use reqwest::{RequestBuilder, Response};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::RESPONSE_BYTES_MAX;

/// A copy that exits within this time has failed to start. Its output is read only during this time, because a reader
/// that hangs would block the copy.
const START_TIME: Duration = Duration::from_secs(30);
/// How long to wait for the engine to confirm a request, or to send the rest of the output.
const ENGINE_WITHIN: Duration = Duration::from_secs(5);
/// How many bytes and lines from the end of the output are reported.
const TAIL_BYTES: usize = 1500;
const TAIL_LINES: usize = 5;
/// Without a terminal, each piece of the output has a header with its stream and its length.
const HEADER_BYTES: usize = 8;

/// Watches a copy until this value is dropped.
pub(super) struct Watch {
    started: Instant,
    /// Set if the copy has exited during its start.
    failure: Arc<OnceLock<String>>,
    task: AbortOnDropHandle<()>,
}

/// The end of the output of a container.
#[derive(Default)]
struct Tail {
    has_terminal: bool,
    header: Vec<u8>,
    /// Bytes of the current piece that have not come yet.
    missing: u32,
    text: Vec<u8>,
}

// === impl Watch ===

impl Watch {
    /// Sends the requests for the output and the exit code of a copy that is not started yet.
    pub(super) async fn begin(
        name: String,
        output: RequestBuilder,
        exit: RequestBuilder,
        has_terminal: bool,
    ) -> Self {
        // A copy also runs without its output being known.
        let output = timeout(ENGINE_WITHIN, output.send())
            .await
            .ok()
            .and_then(|response| response.ok()?.error_for_status().ok());

        // Docker confirms this request at once. Other engines may respond only when the copy has exited.
        let mut exit = Box::pin(exit.send());
        let confirmation = timeout(ENGINE_WITHIN, &mut exit).await;

        let started = Instant::now();
        let failure = Arc::new(OnceLock::new());
        let noted_failure = Arc::clone(&failure);
        #[expect(
            clippy::disallowed_methods,
            reason = "the task ends with its copy, or when the watch is dropped"
        )]
        let task = tokio::spawn(async move {
            let exit_code = async {
                match confirmation {
                    Ok(response) => read_exit_code(response.ok()?).await,
                    Err(_) => read_exit_code(exit.await.ok()?).await,
                }
            };
            let mut tail = Tail {
                has_terminal,
                ..Tail::default()
            };
            let Some(code) = read_until_exit(exit_code, output, &mut tail).await else {
                return;
            };

            if started.elapsed() < START_TIME {
                let last_lines = tail.last_lines();
                tracing::warn!(
                    container = name,
                    code,
                    last_lines,
                    "a copy of the container exited right after its start"
                );
                let _ = noted_failure.set(format!(
                    "the copy {name} exited right after its start with exit code {code}; its last lines: {last_lines}"
                ));
            } else if code != 0 {
                tracing::warn!(container = name, code, "a copy of the container has failed");
            }
        });
        Self {
            started,
            failure,
            task: AbortOnDropHandle::new(task),
        }
    }

    pub(super) fn age(&self) -> Duration {
        self.started.elapsed()
    }

    pub(super) fn is_starting(&self) -> bool {
        self.age() < START_TIME
    }

    pub(super) fn has_ended(&self) -> bool {
        self.task.is_finished()
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.get().cloned()
    }
}

/// Waits for the exit code, and reads the output during the start. Returns `None` if the engine has gone away.
async fn read_until_exit(
    exit_code: impl Future<Output = Option<i64>>,
    output: Option<Response>,
    tail: &mut Tail,
) -> Option<i64> {
    let mut exit_code = std::pin::pin!(exit_code);
    let mut reading = Box::pin(tail.read(output));
    tokio::select! {
        code = &mut exit_code => {
            let _ = timeout(ENGINE_WITHIN, reading).await;
            return code;
        }
        () = &mut reading => {}
        () = sleep(START_TIME) => {}
    }
    drop(reading);
    exit_code.await
}

async fn read_exit_code(response: Response) -> Option<i64> {
    let body = http_client::body(response, RESPONSE_BYTES_MAX).await.ok()?;
    serde_json::from_slice::<Value>(&body).ok()?["StatusCode"].as_i64()
}

// === impl Tail ===

impl Tail {
    async fn read(&mut self, output: Option<Response>) {
        let Some(mut output) = output else { return };
        while let Ok(Some(chunk)) = output.chunk().await {
            self.add(&chunk);
        }
    }

    fn add(&mut self, chunk: &[u8]) {
        for &byte in chunk {
            if self.has_terminal || self.missing > 0 {
                self.missing = self.missing.saturating_sub(1);
                self.text.push(byte);
                continue;
            }
            self.header.push(byte);
            if let Ok([_, _, _, _, length @ ..]) = <[u8; HEADER_BYTES]>::try_from(&self.header[..])
            {
                self.missing = u32::from_be_bytes(length);
                self.header.clear();
            }
        }
        self.text
            .drain(..self.text.len().saturating_sub(TAIL_BYTES));
    }

    fn last_lines(&self) -> String {
        let text = String::from_utf8_lossy(&self.text);
        let lines: Vec<&str> = text.lines().filter(|line| !line.is_empty()).collect();
        if lines.is_empty() {
            return "(no output)".to_owned();
        }
        lines[lines.len().saturating_sub(TAIL_LINES)..].join(" | ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_lines_have_no_headers_wherever_the_stream_is_cut() {
        let stream = b"\x01\0\0\0\0\0\0\x04one\n\x02\0\0\0\0\0\0\x0atwo\nthree\n";
        for size in 1..stream.len() {
            let mut tail = Tail::default();
            stream.chunks(size).for_each(|chunk| tail.add(chunk));
            assert_eq!(tail.last_lines(), "one | two | three");
        }
    }
}
