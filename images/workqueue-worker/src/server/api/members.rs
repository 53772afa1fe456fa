//! Leaves the spelling of numbers out of a response, unless the client is one of our workers.

use axum::http::HeaderMap;
use queue::Reply;
use queue::exact::hide_spelling;

use crate::protocol::calls::{BUCKETS, INCLUDE_HEADER};

/// Removes the spelling of numbers from the metadata of items, unless the client needs it.
pub(super) fn hide_spellings(mut reply: Reply, headers: &HeaderMap, is_claim: bool) -> Reply {
    // Our workers fill placeholders with the spelling of numbers. They all send this header.
    let needs_spelling = is_claim && is_requested(BUCKETS, headers);
    match &mut reply {
        Reply::Items(page) if !needs_spelling => {
            for item in &mut page.items {
                hide_spelling(&mut item.meta);
            }
        }
        Reply::Item(item) => hide_spelling(&mut item.meta),
        _ => {}
    }
    reply
}

pub(super) fn is_requested(member: &str, headers: &HeaderMap) -> bool {
    headers
        .get_all(INCLUDE_HEADER)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|list| list.split(','))
        .any(|name| name.trim() == member)
}
