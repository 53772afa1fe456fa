//! Reads the body of a successful HTTP answer.

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use testing::http::Response;

/// The body as text. Any status but 200 is an error.
pub(crate) fn text(answer: &Response) -> Result<String> {
    ensure!(
        answer.status == 200,
        "expected the HTTP status 200, but got {}: {}",
        answer.status,
        answer.text()
    );
    Ok(answer.text())
}

/// The body as JSON. Any status but 200 is an error.
pub(crate) fn json<T: for<'a> Deserialize<'a>>(answer: &Response) -> Result<T> {
    let text = text(answer)?;
    serde_json::from_str(&text)
        .with_context(|| format!("the HTTP answer is not the expected JSON: {text:?}"))
}
