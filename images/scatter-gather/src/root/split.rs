//! Divides a list in the body of a client's request among the shards, for routes with `split`.

use axum::body::Bytes;
use gathering::json::{Pointer, joined, list, without_bom};
use gathering::record::check_json;

use super::error_response::ErrorResponse;
use super::upload::reserve;
use crate::memory_budget::Reservation;

/// Returns `count` bodies, each with its part of the list at `pointer`. Their memory is added to `reservation`.
///
/// # Errors
/// The body has no list at that place, or the new bodies do not fit into the memory budget.
pub(super) async fn bodies(
    pointer: &Pointer,
    body: &Bytes,
    count: usize,
    reservation: &mut Reservation,
) -> Result<Vec<Bytes>, ErrorResponse> {
    let refuse = |reason: &str| {
        ErrorResponse::bad_request(format!(
            "this route divides the list at {pointer} in the body of a request, and {reason}"
        ))
    };
    let refuse_invalid = |error| refuse(&format!("this body cannot be read: {error}"));

    let body = without_bom(body);
    let document = check_json(&body).map_err(refuse_invalid)?;
    let no_list = || refuse("this body has no list there");
    let (before, value, after) = pointer.cut(document).ok_or_else(no_list)?;

    // Each shard gets its own copy of the text around the list.
    let repeated_bytes = before.len() + "[]".len() + after.len();
    reserve(reservation, count * repeated_bytes + value.get().len()).await?;

    let items = list(value).ok_or_else(no_list)?;
    let mut bodies = Vec::with_capacity(count);
    for index in 0..count {
        // The lengths of these parts differ by at most one.
        let begin = items.len() * index / count;
        let end = items.len() * (index + 1) / count;
        let part = joined(&items[begin..end]);
        bodies.push([before, &part, after].concat().into());
    }
    Ok(bodies)
}
