//! Builds HTTP responses.

use axum::body::Body;
use axum::extract::Query;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use management::Slot;

use super::render;
use crate::state::{AppState, Counters};

/// Returns the decoded parameters of a query in their order. An invalid query has none.
pub(super) fn query(request: &Parts) -> Vec<(String, String)> {
    Query::try_from_uri(&request.uri).map_or_else(|_| Vec::new(), |query| query.0)
}

/// Builds the response to a scrape.
pub(super) fn response(
    app: &AppState,
    request: &Parts,
    body: Vec<u8>,
    encoding: render::Encoding,
) -> Response {
    let count = std::sync::atomic::Ordering::Relaxed;
    app.counters.bytes_out.fetch_add(body.len() as u64, count);
    let body = match request.extensions.get::<Slot>() {
        Some(slot) => Body::from(app.sending.send(body, slot.clone())),
        None => Body::from(body),
    };
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        header::HeaderValue::from_static(encoding.format.content_type()),
    );
    headers.insert(
        header::VARY,
        header::HeaderValue::from_static("Accept, Accept-Encoding"),
    );
    if encoding.gzip {
        headers.insert(
            header::CONTENT_ENCODING,
            header::HeaderValue::from_static("gzip"),
        );
    }
    response
}

pub(super) fn busy(app: &AppState, text: &'static str) -> Response {
    Counters::count(&app.counters.busy);
    (
        StatusCode::SERVICE_UNAVAILABLE,
        [(header::RETRY_AFTER, "1")],
        text,
    )
        .into_response()
}
