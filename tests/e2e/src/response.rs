//! Reads the body of a successful HTTP response.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use testing::http::Response;

/// The body as text. Any status but 200 is an error.
pub(crate) fn text(response: &Response) -> Result<String> {
    ensure!(
        response.status == 200,
        "expected the HTTP status 200, but got {}: {}",
        response.status,
        response.text()
    );
    Ok(response.text())
}

/// The body as JSON. Any status but 200 is an error.
pub(crate) fn json<T: for<'a> Deserialize<'a>>(response: &Response) -> Result<T> {
    let text = text(response)?;
    serde_json::from_str(&text)
        .with_context(|| format!("the HTTP response is not the expected JSON: {text:?}"))
}
