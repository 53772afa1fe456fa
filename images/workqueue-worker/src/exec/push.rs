//! Sends items to a server, with a request for each one.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use queue::Verdict;
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue};
use reqwest::{Response, StatusCode};
use tokio::fs::File;
use tokio::io::AsyncWriteExt;

use super::persistent::ItemResponse;
use super::{Ended, Stop, Task};
use crate::storage::blobs::chunks;

/// Maximum size of a response, unless its body is the output file.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// Sends an item and waits for the response.
///
/// The variables for commands, such as `WQ_IN`, are headers. With `stdin: in`, the body of the request is the
/// input; otherwise it is a description of the item as JSON. With `stdout: out`, the body of the response is
/// the output.
pub(crate) async fn push(
    client: &http_client::Client,
    url: &str,
    task: &Task,
    item: &serde_json::Value,
    stop: &Stop,
    retry_after: &Path,
) -> Result<Ended> {
    let client = match client.for_url(url) {
        Ok(client) => client,
        Err(error) => return Ok(Ended::Away(error.to_string())),
    };
    let mut request = client.post(url);
    for (name, value) in &task.spawn.env {
        let name = HeaderName::from_bytes(name.replace('_', "-").as_bytes());
        let value = HeaderValue::from_bytes(value.as_encoded_bytes());
        if let (Ok(name), Ok(value)) = (name, value) {
            request = request.header(name, value);
        }
    }
    let request = match &task.spawn.stdin {
        Some(input) => {
            let file = File::open(input)
                .await
                .context("opening the item's file for the request to the stage's `url` failed")?;
            // Many small servers cannot read a body in chunks.
            let request = request.header(CONTENT_LENGTH, file.metadata().await?.len());
            request.body(reqwest::Body::wrap_stream(chunks(file)))
        }
        None => request
            .header(CONTENT_TYPE, "application/json")
            .body(item.to_string()),
    };
    let exchange = async {
        match request.send().await.map_err(http_client::Error::from) {
            Ok(response) => judge(response, task.spawn.stdout.as_deref(), retry_after).await,
            // The server may be starting. This costs neither the item nor other stages an attempt.
            Err(http_client::Error::NotSent(reason)) => Ok(Ended::Away(format!(
                "the server at the `url` of this stage cannot be reached: {reason}"
            ))),
            Err(error) => Ok(Ended::Refused(error.to_string(), Verdict::Retry)),
        }
    };
    tokio::select! {
        ended = exchange => ended,
        () = stop.requested() => Ok(Ended::Stopped),
        () = tokio::time::sleep(task.timeout.unwrap_or(Duration::MAX)) => Ok(Ended::TimedOut),
    }
}

async fn judge(response: Response, output: Option<&Path>, retry_after: &Path) -> Result<Ended> {
    let status = response.status();
    if status.is_success()
        && let Some(output) = output
    {
        return save(response, output).await;
    }
    if let Some(after) = http_client::retry_after(response.headers()) {
        std::fs::write(retry_after, format!("{}s", after.as_secs()))?;
    }
    let body = match http_client::body(response, RESPONSE_BYTES_MAX).await {
        Ok(body) => body,
        Err(error) => return Ok(Ended::Refused(error.to_string(), Verdict::Retry)),
    };
    if status.is_success() {
        return Ok(match body.is_empty() {
            true => Ended::Exit(0),
            false => ItemResponse::read(&body).0,
        });
    }
    let again = status.is_server_error()
        || [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS].contains(&status);
    let body = String::from_utf8_lossy(&body);
    let excerpt: String = body.trim().chars().take(500).collect();
    let cause = format!("the server responded with status {status}: {excerpt}");
    let verdict = if again { Verdict::Retry } else { Verdict::Dead };
    Ok(Ended::Refused(cause, verdict))
}

/// Writes the body of a response to the output file.
async fn save(mut response: Response, output: &Path) -> Result<Ended> {
    if response.status() == StatusCode::NO_CONTENT {
        return Ok(Ended::Exit(0));
    }
    const FAILED: &str = "writing the response of the stage's `url` to the result file failed";
    let mut file = File::create(output).await.context(FAILED)?;
    loop {
        match response.chunk().await.map_err(http_client::Error::from) {
            Ok(Some(chunk)) => file.write_all(&chunk).await.context(FAILED)?,
            Ok(None) => break,
            Err(error) => {
                let cause = format!("the connection closed during the server's response: {error}");
                return Ok(Ended::Refused(cause, Verdict::Retry));
            }
        }
    }
    file.flush().await?;
    Ok(Ended::Exit(0))
}
