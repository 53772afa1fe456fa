//! Looks into the body of a client's request, if the route depends on its content.
//!
//! Many servers read parameters from the body as well as from the URL. A body must therefore not contain the
//! parameters that the root sets in the URL of a leaf.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{StatusCode, header};
use gathering::decimal::Decimal;
use gathering::json::{object, without_bom};
use gathering::record::{ClientRequest, check_json};
use gathering::{media, query};

use super::ServedRoute;
use super::error_response::{ErrorCode, ErrorResponse};
use crate::decompress::{DecodeError, codings, decompress};
use crate::memory_budget::RequestMemory;

const FORM: &str = "application/x-www-form-urlencoded";
const MULTIPART_FORM: &str = "multipart/form-data";

/// The body of a request without its `Content-Encoding`.
///
/// # Errors
/// The body cannot be decompressed, or is then longer than the route or the memory budget allows.
pub(super) async fn decompressed(
    served: &ServedRoute,
    request: &ClientRequest,
    memory: &Arc<RequestMemory>,
) -> Result<Bytes, ErrorResponse> {
    let codings = codings(&request.headers);
    let bytes_max = served.route.request_bytes_max;
    let decoding = decompress(memory, request.body.clone(), &codings, bytes_max);
    decoding.await.map_err(|error| match error {
        DecodeError::TooLong => {
            let detail = format!(
                "the decompressed body of the request is longer than {bytes_max} bytes, the \
                 `request-max` of this route"
            );
            ErrorResponse::new(StatusCode::PAYLOAD_TOO_LARGE, ErrorCode::TooLarge, detail)
        }
        DecodeError::NoMemory(error) => ErrorResponse::no_memory_for_body(&error, memory),
        DecodeError::Other(_) => ErrorResponse::bad_request(format!(
            "this route has to read the body of the request, and decompressing it ({}) failed; send \
             it with gzip, deflate or no compression",
            codings.join(", ")
        )),
    })
}

/// Checks that the body of a request chooses neither a shard nor a page. `page_names` are the parameters with which
/// clients choose a page.
///
/// # Errors
/// The body has such a parameter, or cannot be read.
pub(super) async fn check_parameters(
    served: &ServedRoute,
    request: &ClientRequest,
    memory: &Arc<RequestMemory>,
    page_names: &[String],
) -> Result<(), ErrorResponse> {
    if request.body.is_empty() {
        return Ok(());
    }
    let content_type = request
        .headers
        .get(header::CONTENT_TYPE)
        .map(|value| String::from_utf8_lossy(value.as_bytes()));
    let kind = media::essence(&content_type.unwrap_or_default());
    let shard_names = match kind.as_str() {
        FORM | MULTIPART_FORM => served.leaves.reserved_parameters(),
        _ => Vec::new(),
    };
    if shard_names.is_empty() && page_names.is_empty() {
        return Ok(());
    }

    let body = decompressed(served, request, memory).await?;
    let mut fields = form_fields(&kind, &body);
    if let Some(name) = fields.iter().find(|it| query::is_among(it, &shard_names)) {
        return Err(ErrorResponse::bad_request(format!(
            "the form in the body of the request has the field `{name}`, with which this route \
             tells each leaf its shard; remove that field"
        )));
    }

    // The type does not matter for JSON, because `curl -d` labels it as a form.
    if !page_names.is_empty() {
        fields.extend(numeric_members(&body));
    }
    if let Some(name) = fields.iter().find(|it| query::is_among(it, page_names)) {
        return Err(ErrorResponse::bad_request(format!(
            "the body of the request has the parameter `{name}`, and this route reads the page only \
             from the URL; move the parameter there, as in ?{name}=10"
        )));
    }
    Ok(())
}

/// The names of the fields of a form. Bodies of other media types have none.
fn form_fields(kind: &str, body: &[u8]) -> Vec<String> {
    match kind {
        FORM => form_urlencoded::parse(body)
            .map(|(name, _)| name.into_owned())
            .collect(),
        MULTIPART_FORM => body
            .split(|byte| *byte == b'\n')
            .filter_map(part_name)
            .collect(),
        _ => Vec::new(),
    }
}

/// The name of a field, if this line of a multipart form is the field's `Content-Disposition`.
fn part_name(line: &[u8]) -> Option<String> {
    const HEADER: &[u8] = b"content-disposition:";
    let (name, value) = line.split_at_checked(HEADER.len())?;
    if !name.eq_ignore_ascii_case(HEADER) {
        return None;
    }
    media::parameter(&String::from_utf8_lossy(value), "name").map(str::to_owned)
}

/// The names of the members of a JSON object that are numbers, with or without quotes. Other members, such as
/// `"size": "XL"`, cannot choose a page.
fn numeric_members(body: &Bytes) -> Vec<String> {
    let body = without_bom(body);
    let mut members = check_json(&body).ok().and_then(object).unwrap_or_default();
    members.retain(|_, value| Decimal::of_quoted(*value).is_some());
    members.into_keys().map(String::from).collect()
}
