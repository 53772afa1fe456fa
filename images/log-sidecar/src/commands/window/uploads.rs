//! Finds the objects that were uploaded within a window. The listing of a copied archive has only the time of the copy.

use std::ops::Range;

use jiff::Timestamp;
use tailing::archive::Object;
use tailing::store::Reader;

use super::first_uploaded_since;
use crate::commands::margins::{BANNER_AGE_MAX, shifted};
use crate::commands::read::{stored, uploaded};
use crate::commands::request::Request;

/// The positions of these objects among those of one file.
pub(super) async fn in_window(
    store: &impl Reader,
    objects: &[&Object],
    request: &Request<'_>,
) -> Range<usize> {
    let end = first_since(store, objects, request.until).await;
    first_since(store, &objects[..end], request.since).await..end
}

/// The position of the first object that was uploaded at `time` or later.
async fn first_since(store: &impl Reader, objects: &[&Object], time: Timestamp) -> usize {
    if time == Timestamp::MIN {
        return 0;
    }
    let Range { mut start, mut end } = first_uploaded_since(objects, time)..objects.len();
    // In the original archive, the first label confirms the listing.
    let mut position = start;
    while start < end {
        let object = objects[position];
        let upload = match store.label(&object.listed.key, object.listed.bytes).await {
            Ok(Some(label)) => uploaded(object, &label),
            // If the object is needed, its download reports the failure.
            _ => stored(object),
        };
        if upload < time {
            start = position + 1;
        } else {
            end = position;
        }
        position = start.midpoint(end);
    }
    start
}

/// Whether the first object of a file may begin with lines from the window, although its timestamps are later.
pub(super) fn may_have_banner(first: &Object, request: &Request<'_>) -> bool {
    stored(first) < shifted(request.until, BANNER_AGE_MAX)
}
