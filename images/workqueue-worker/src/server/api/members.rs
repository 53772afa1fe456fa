//! Leaves members out of a response unless the client has requested them.
//!
//! Workers and commands of the first version refuse a whole list of items if a failed attempt has a member that they
//! do not know. Clients request members with a header, because older queues refuse unknown members and
//! parameters. The old commands send no `User-Agent`. Scripts send one, so their lists keep all members.

use axum::http::HeaderMap;
use axum::http::header::USER_AGENT;
use queue::Reply;
use queue::exact::hide_spelling;

use crate::protocol::calls::{BUCKETS, INCLUDE_HEADER, USAGE};

/// Removes the optional members that the client of a request may refuse.
pub(super) fn keep_requested(mut reply: Reply, headers: &HeaderMap, is_claim: bool) -> Reply {
    let is_script = !is_claim && headers.contains_key(USER_AGENT);
    if let Reply::Items(page) = &mut reply
        && !is_script
        && !is_requested(USAGE, headers)
    {
        for attempt in page.items.iter_mut().flat_map(|item| &mut item.attempts) {
            attempt.usage = None;
        }
    }

    // Our workers fill placeholders with the spelling of numbers. All versions that do so send this header.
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
