//! Hooks: commands and URLs with which the program is drained, and its state is saved and restored.

use std::fmt;
use std::fs::File;
use std::io::{Seek, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use management::duration;

use crate::probe::{self, Caller, Probe};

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
    /// Whether no server was listening, so that the request can be sent again.
    pub(crate) is_unsent: bool,
}

impl Hook {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match Probe::parse(text) {
            Ok(Probe::Http(url)) => Ok(Self::Http(url)),
            Ok(Probe::Command(line)) => Ok(Self::Command(line)),
            _ => {
                Err("expected exec:COMMAND, or a URL such as http://127.0.0.1:8080/path".to_owned())
            }
        }
    }
}

/// The hook as it is written, without secrets.
impl fmt::Display for Hook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.clone() {
            Self::Http(url) => Probe::Http(url).fmt(f),
            Self::Command(line) => Probe::Command(line).fmt(f),
        }
    }
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self {
            reason,
            is_unsent: false,
        }
    }
}

impl Caller {
    /// Runs a hook once. `input` is the standard input of a command or the body of a request, and `output` gets the
    /// standard output or the body of the answer.
    pub(crate) async fn call(
        &self,
        hook: &Hook,
        input: Option<&File>,
        output: Option<&File>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        if let Some(mut input) = input {
            input.rewind().map_err(|error| error.to_string())?;
        }
        let call = async {
            match hook {
                Hook::Http(url) => post(url, input, output).await,
                Hook::Command(line) => {
                    let commands = &self.program.commands;
                    Ok(commands
                        .run(line, input.map(File::as_fd), output.map(File::as_fd))
                        .await?)
                }
            }
        };
        let result = tokio::time::timeout(timeout, call).await;
        let result = result.unwrap_or_else(|_| {
            Err(format!("not finished within {}", duration::format(timeout)).into())
        });
        result.map_err(|failure| Failure {
            reason: format!("{hook}: {failure}"),
            ..failure
        })
    }
}

async fn post(url: &str, input: Option<&File>, mut output: Option<&File>) -> Result<(), Failure> {
    let mut body = Vec::new();
    if let Some(mut input) = input {
        std::io::copy(&mut input, &mut body).map_err(|error| error.to_string())?;
    }
    // Simple servers need the length, even of an empty body.
    let request = probe::client(url)?
        .post(url)
        .header("Content-Length", body.len());
    let mut answer = request.body(body).send().await.map_err(|error| {
        let error = http_client::Error::from(error);
        Failure {
            is_unsent: matches!(error, http_client::Error::NotSent(_)),
            reason: error.to_string(),
        }
    })?;
    if !answer.status().is_success() {
        return Err(format!("status {}", answer.status()).into());
    }

    let broken = |error| http_client::Error::from(error).to_string();
    while let Some(chunk) = answer.chunk().await.map_err(broken)? {
        if let Some(output) = &mut output {
            output
                .write_all(&chunk)
                .map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}
