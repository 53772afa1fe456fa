//! Builds HTTP responses.

use axum::body::Body;
use axum::extract::Query;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use management::Slot;

use super::encoding::Encoding;
use crate::memory::BUDGET;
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
    encoding: Encoding,
) -> Response {
    let count = std::sync::atomic::Ordering::Relaxed;
    app.counters.bytes_out.fetch_add(body.len() as u64, count);
    let body = match request.extensions.get::<Slot>() {
        Some(slot) => Body::from(BUDGET.count_until_sent(app.sending.send(body, slot.clone()))),
        None => Body::from(body),
    };
    with_headers(body, encoding)
}

pub(super) fn with_headers(body: Body, encoding: Encoding) -> Response {
    let headers = [
        (header::CONTENT_TYPE, encoding.format.content_type()),
        (header::VARY, "Accept, Accept-Encoding"),
    ];
    let gzip = encoding
        .gzip
        .then_some([(header::CONTENT_ENCODING, "gzip")]);
    (headers, gzip, body).into_response()
}

pub(super) fn busy(app: &AppState, text: impl IntoResponse) -> Response {
    Counters::count(&app.counters.busy);
    let retry = [(header::RETRY_AFTER, "1")];
    (StatusCode::SERVICE_UNAVAILABLE, retry, text).into_response()
}
