//! Changes the number of replicas of a container through a platform: the Docker Engine, Kubernetes, or a webhook.

mod docker;
mod kubernetes;
mod webhook;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use reqwest::RequestBuilder;
use serde_json::Value;

pub use docker::{Copies, CopyRules};
pub use kubernetes::{ApiServer, Kind, Workload};
pub use webhook::Webhook;

/// Time limit for one request to a platform.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Longest response of a platform.
const RESPONSE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Longest part of a platform's error that is shown.
const MESSAGE_CHARS_MAX: usize = 500;

/// Error: the platform has responded with this status and message.
#[derive(Debug, thiserror::Error)]
#[error("status {status}: {message}")]
struct Refused {
    status: u16,
    message: String,
}

/// Whether the platform has refused a request with one of these statuses.
fn has_status(error: &anyhow::Error, statuses: &[u16]) -> bool {
    let refusal = error.downcast_ref::<Refused>();
    refusal.is_some_and(|refusal| statuses.contains(&refusal.status))
}

/// Sends a request, and returns the body of a successful response.
async fn send(request: RequestBuilder) -> Result<Vec<u8>> {
    let response = request
        .timeout(REQUEST_TIMEOUT)
        .send()
        .await
        .map_err(http_client::Error::from)?;
    let status = response.status();
    let body = http_client::body(response, RESPONSE_BYTES_MAX).await?;
    if status.is_success() {
        return Ok(body);
    }

    let problem: Value = serde_json::from_slice(&body).unwrap_or_default();
    let message = problem["message"].as_str().or(problem["detail"].as_str());
    let text = String::from_utf8_lossy(&body);
    let first_line = text.lines().next().unwrap_or("no reason");
    bail!(Refused {
        status: status.as_u16(),
        message: message
            .unwrap_or(first_line)
            .chars()
            .take(MESSAGE_CHARS_MAX)
            .collect(),
    })
}

/// Sends a request, and returns its response in JSON. An empty response is `null`.
async fn call(request: RequestBuilder) -> Result<Value> {
    let body = send(request).await?;
    if body.is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_slice(&body)
        .context("the response from the Docker or Kubernetes API is not JSON")
}

/// Whether a text can be the name of a container or of a Kubernetes object. Such a name cannot change the meaning of
/// a URL in which it stands.
#[must_use]
pub fn is_name(text: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
}
