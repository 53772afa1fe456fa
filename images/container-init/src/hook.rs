//! Hooks: commands and URLs with which the program is drained, and its state is saved and restored.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use management::duration;
use reqwest::Body;

use crate::commands::CommandError;
use crate::invalid_value::InvalidValue;
use crate::probe::{self, Probe};
use crate::program::Program;
use crate::scratch::HookInput;

/// Time between two tries to reach a program that is still starting.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How much of a request's body is read at once.
const CHUNK_BYTES: usize = 64 << 10;

/// A command to run, or a URL that gets a `POST` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Hook {
    Http(String),
    Command(String),
}

/// Why a hook has failed.
#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub(crate) struct Failure {
    reason: String,
    /// Whether no server was listening or the status was 502 or 503, so that the request can be sent again.
    pub(crate) is_too_early: bool,
}

impl Hook {
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidValue> {
        match Probe::parse(text) {
            Ok(Probe::Http(url)) => Ok(Self::Http(url)),
            Ok(Probe::Command(line)) => Ok(Self::Command(line)),
            _ => Err(InvalidValue(
                "expected exec:COMMAND, or a URL such as http://127.0.0.1:8080/path".to_owned(),
            )),
        }
    }

    /// The hook as messages name it, without secrets.
    fn short_name(&self) -> String {
        match self.clone() {
            Self::Http(url) => Probe::Http(url).short_name(),
            Self::Command(line) => Probe::Command(line).short_name(),
        }
    }
}

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        Self {
            reason: error.to_string(),
            is_too_early: false,
        }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Self {
        Self {
            reason: error.to_string(),
            is_too_early: false,
        }
    }
}

impl Program {
    /// Runs a hook for a program that has just started. A request is repeated until the program takes it.
    pub(crate) async fn run_hook_with_retries(
        &self,
        hook: &Hook,
        input: &HookInput,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let deadline = Instant::now() + timeout;
        loop {
            let time_left = deadline.saturating_duration_since(Instant::now());
            let result = self.run_hook(hook, Some(input), None, time_left).await;

            // The next try needs time for itself too. Otherwise its timeout would hide the real error.
            let has_time = Instant::now() + 2 * RETRY_PAUSE < deadline;
            let is_too_early = result.as_ref().is_err_and(|failure| failure.is_too_early);
            if !is_too_early || !has_time {
                return result;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs a hook once. `input` is the standard input of a command or the body of a request, and `output` gets the
    /// standard output or the body of the response.
    pub(crate) async fn run_hook(
        &self,
        hook: &Hook,
        input: Option<&HookInput>,
        output: Option<&File>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let input = input.map(HookInput::rewind).transpose();
        let input = input.map_err(anyhow::Error::from)?;
        let request = async {
            match hook {
                Hook::Http(url) => post(url, input, output).await,
                Hook::Command(line) => Ok(self.commands.run_hook(line, input, output).await?),
            }
        };
        let result = tokio::time::timeout(timeout, request)
            .await
            .unwrap_or_else(|_| {
                Err(anyhow!("not finished within {}", duration::format(timeout)).into())
            });
        result.map_err(|failure| Failure {
            reason: format!("{}: {failure}", hook.short_name()),
            ..failure
        })
    }
}

async fn post(url: &str, input: Option<&File>, mut output: Option<&File>) -> Result<(), Failure> {
    let (body, length) = match input {
        Some(input) => streamed_body(input).map_err(anyhow::Error::from)?,
        None => (Body::default(), 0),
    };
    // Simple servers need the length, even of an empty body.
    let request = probe::client(url)?
        .post(url)
        .header("Content-Length", length);
    let mut response = request.body(body).send().await.map_err(|error| {
        let error = http_client::Error::from(error);
        Failure {
            is_too_early: matches!(error, http_client::Error::NotSent(_)),
            reason: error.to_string(),
        }
    })?;
    if !response.status().is_success() {
        return Err(Failure {
            reason: format!("status {}", response.status()),
            // A proxy in front of a program that does not listen yet responds with 502.
            is_too_early: matches!(response.status().as_u16(), 502 | 503),
        });
    }

    let broken = |error| anyhow!(http_client::Error::from(error));
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        if let Some(output) = &mut output {
            output.write_all(&chunk).map_err(anyhow::Error::from)?;
        }
    }
    Ok(())
}

/// The body of a request that reads a file piece by piece, and its length.
fn streamed_body(file: &File) -> io::Result<(Body, u64)> {
    let file = file.try_clone()?;
    let length = file.metadata()?.len();
    // The body of an earlier try may still be read, so the shared offset of the file is not used.
    let chunks = (0..length).step_by(CHUNK_BYTES).map(move |offset| {
        let mut chunk = vec![0; (length - offset).min(CHUNK_BYTES as u64) as usize];
        file.read_exact_at(&mut chunk, offset).map(|()| chunk)
    });
    Ok((
        Body::wrap_stream(futures_util::stream::iter(chunks)),
        length,
    ))
}
