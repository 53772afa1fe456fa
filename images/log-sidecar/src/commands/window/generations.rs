//! Decides which generations a window needs, by their seals and their first and last objects.

use tailing::archive::Saved;
use tailing::store::Reader;

use super::{labels, uploads};
use crate::commands::request::Request;
use crate::commands::walk::{Archive, Entry, Need};
use crate::times::TimeFormat;

/// Decides from the seal whether a generation may have lines of the time window. One with missing or damaged objects
/// is always read, so that the damage is reported. [`widen`] adds those that are selected by their upload time.
pub(super) fn need(request: &Request<'_>, saved: &Saved) -> Need {
    match request.times {
        _ if saved.missing() > 0 || !saved.damaged.is_empty() => Need::Wanted,
        Some(TimeFormat::Upload) => Need::Outside,
        Some(TimeFormat::Auto) => labels::need(request, saved),
        _ => Need::Wanted,
    }
}

/// Adds the generations of a file that were uploaded in the window, and those into which a wanted record may reach.
pub(super) async fn widen(
    store: &impl Reader,
    archive: &Archive<'_>,
    request: &Request<'_>,
    file: &mut [Entry],
) {
    // Leaving out a generation that is in memory would save no request.
    if file
        .iter()
        .all(|it| it.need == Need::Wanted || archive.has_all_of(it.position))
    {
        for entry in file {
            entry.need = Need::Wanted;
        }
        return;
    }

    let has_timestamps = file.iter().any(|it| it.need != Need::Untimed);
    let ends: Vec<_> = file
        .iter()
        .map(|it| archive.catalog.ends(it.position).objects)
        .collect();
    let objects = Vec::from_iter(ends.iter().flatten());
    let mut uploads = uploads::in_window(store, &objects, request).await;
    // The first upload after the window can have lines from its end.
    let has_late_lines = uploads.end > 0
        || file.first().is_some_and(|it| it.need == Need::Untimed)
        || objects
            .first()
            .is_some_and(|first| uploads::may_have_banner(first, request));
    uploads.end += usize::from(has_late_lines && request.times == Some(TimeFormat::Auto));
    let mut start = 0;
    for (entry, objects) in file.iter_mut().zip(&ends) {
        let end = start + objects.len();
        if uploads.start < end && start < uploads.end {
            entry.need = Need::Wanted;
        } else if entry.need == Need::Untimed && uploads.end <= start && start < end {
            entry.need = Need::Unjudged;
        }
        start = end;
    }

    for _direction in 0..2 {
        let mut is_neighbour = false;
        for entry in file.iter_mut() {
            if entry.need == Need::Wanted {
                is_neighbour = true;
            } else if is_neighbour {
                is_neighbour = has_timestamps && entry.need != Need::Outside;
                entry.need = Need::Wanted;
            }
        }
        file.reverse();
    }
}
