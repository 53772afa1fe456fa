//! Sends the requests of `ctl` commands to the admin interface, and prints their responses.

use std::io::Write;

use reqwest::Method;
use serde::de::DeserializeOwned;
use serde_json::Value;
use settings::Image;

mod command;
pub(crate) mod http;
pub(crate) mod options;
pub(crate) mod output;
pub(crate) mod text;

pub use command::{CommandFuture, ImageCommand, NoCommand};
use http::{Client, REQUEST_TIMEOUT};
use output::{Output, print};
use text::printable;

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The process has refused the request, or a file could not be written.
    #[error("{0}")]
    Refused(String),
    /// The command line names a file or an address that cannot be used.
    #[error("{0}")]
    Usage(String),
    /// No admin interface responds.
    #[error("{0}")]
    Unreachable(String),
    /// The token is missing or wrong, or has too few permissions.
    #[error("{0}")]
    Forbidden(String),
    /// The program that reads the standard output has closed it, as `head` does.
    #[error("the standard output is closed")]
    OutputClosed,
    /// A signal has interrupted the command. The value is the exit code that shells use for that.
    #[error("interrupted")]
    Interrupted(u8),
}

/// A command that is being run, with its client of the admin interface. Paths are relative to `/mgmt/v1/`.
pub struct Ctl<'r> {
    pub(crate) image: &'r Image,
    pub(crate) client: Client,
    /// Whether responses are printed as the endpoint sends them.
    pub(crate) json: bool,
}

/// Prints a message for the user to standard error.
pub(crate) fn note(text: &str) {
    // The exit code does not depend on a closed stream.
    let _ = writeln!(std::io::stderr(), "{}", printable(text));
}

/// Does the work of [`Ctl::print`], which needs no client.
pub(crate) fn print_response<T: DeserializeOwned>(
    response: Value,
    as_json: bool,
    render: fn(&T) -> String,
) -> Result<(), Failure> {
    let json = response.to_string();
    if as_json {
        return print(&json);
    }
    let text = serde_json::from_value(response).map_or(json, |typed| render(&typed));
    print(&printable(text.trim_end()))
}

impl Ctl<'_> {
    /// Sends `GET`, and returns the response.
    ///
    /// # Errors
    /// The process cannot be reached, refuses the request, or does not respond in JSON.
    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        self.client.json(Method::GET, path, None).await
    }

    /// Sends `POST` with a JSON body, and returns the response.
    ///
    /// # Errors
    /// The process cannot be reached, refuses the request, or does not respond in JSON.
    pub async fn post(&self, path: &str, body: Value) -> Result<Value, Failure> {
        self.client.json(Method::POST, path, Some(body)).await
    }

    /// Sends `DELETE`, and ignores the body of the response.
    ///
    /// # Errors
    /// The process cannot be reached, or refuses the request.
    pub async fn delete(&self, path: &str) -> Result<(), Failure> {
        self.send_empty(Method::DELETE, path).await
    }

    /// Sends `POST` without a body, and ignores the body of the response.
    ///
    /// # Errors
    /// The process cannot be reached, or refuses the request.
    pub async fn post_empty(&self, path: &str) -> Result<(), Failure> {
        self.send_empty(Method::POST, path).await
    }

    async fn send_empty(&self, method: Method, path: &str) -> Result<(), Failure> {
        let request = self.client.request(method, path);
        self.client
            .send(request.timeout(REQUEST_TIMEOUT))
            .await
            .map(drop)
    }

    /// Sends `GET`, and prints the response as [`Ctl::print`] does.
    ///
    /// # Errors
    /// [`Ctl::get`] or [`Ctl::print`] fails.
    pub async fn show<T: DeserializeOwned>(
        &self,
        path: &str,
        render: fn(&T) -> String,
    ) -> Result<(), Failure> {
        self.print(self.get(path).await?, render)
    }

    /// Prints a response as human-readable text. With `--json`, or if a member has an unexpected type, prints the JSON.
    ///
    /// # Errors
    /// The standard output cannot be written.
    pub fn print<T: DeserializeOwned>(
        &self,
        response: Value,
        render: fn(&T) -> String,
    ) -> Result<(), Failure> {
        print_response(response, self.json, render)
    }

    /// Writes a response to a file. A response with another beginning, such as the login page of a proxy, must not
    /// replace a good file.
    pub(crate) async fn download(
        &self,
        mut response: reqwest::Response,
        beginning: &[u8],
        mut output: Output,
    ) -> Result<(), Failure> {
        let broken = |error| self.client.unreachable(error);
        let mut first_bytes = Vec::new();
        while first_bytes.len() < beginning.len()
            && let Some(chunk) = response.chunk().await.map_err(broken)?
        {
            first_bytes.extend_from_slice(&chunk);
        }
        if !first_bytes.starts_with(beginning) {
            return Err(self.client.unexpected_response("another kind of file"));
        }

        output.write(&first_bytes)?;
        while let Some(chunk) = response.chunk().await.map_err(broken)? {
            output.write(&chunk)?;
        }
        output.finish()
    }
}
