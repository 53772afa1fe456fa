//! Keeps what a user's command has printed out of the responses that everybody can get.
//!
//! The reason for a failed check or hook ends with the command's output, which can have passwords and tokens.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::Response;
use http_server::security::Stranger;
use serde_json::Value;

/// In the reason for a failure, everything after these words is the output of a command.
pub const COMMAND_OUTPUT: &str = "; output: ";

/// Cuts the output off each text in a JSON value.
pub(crate) fn remove(value: &mut Value) {
    match value {
        Value::String(text) => text.truncate(text.find(COMMAND_OUTPUT).unwrap_or(text.len())),
        Value::Array(items) => items.iter_mut().for_each(remove),
        Value::Object(members) => members.values_mut().for_each(remove),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// The middleware that applies [`remove`] to the responses of the admin port for a [`Stranger`].
pub(crate) async fn hide_from_strangers(request: Request, next: Next) -> Response {
    let is_stranger = request.extensions().get::<Stranger>().is_some();
    let response = next.run(request).await;
    let media_type = response.headers().get(CONTENT_TYPE);
    if !is_stranger || media_type.is_none_or(|it| it != "application/json") {
        return response;
    }

    let (mut head, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let mut value = serde_json::from_slice(&bytes).unwrap_or_default();
    remove(&mut value);
    head.headers.remove(CONTENT_LENGTH);
    Response::from_parts(head, Body::from(value.to_string()))
}
