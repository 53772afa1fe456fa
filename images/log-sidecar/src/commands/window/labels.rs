//! Searches the timelines in a generation's labels for the objects that may have lines of a window.

use std::ops::Range;

use futures_util::{StreamExt, stream};
use tailing::archive::{Object, REQUESTS, Saved};
use tailing::store::Reader;
use tailing::timeline::{Span, Timeline};

use super::ZONE_DIFFERENCE_MAX;
use crate::commands::request::Request;
use crate::times::whole_seconds;

/// Dividing fewer objects takes about as many requests as downloading them.
const DIVIDED_OBJECTS_MIN: usize = 3;

/// The position of an object's timestamps relative to the requested window.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Times {
    /// Some may be in the window.
    Near,
    /// None is in the window.
    Outside,
    /// The object has no timestamps.
    Absent,
}

/// Consecutive objects, with the timelines before the first and after the last one.
struct Run {
    objects: Range<usize>,
    before: Timeline,
    after: Option<Timeline>,
}

/// Classifies the objects of a generation from the index `first` on.
pub(super) async fn classify(
    store: &impl Reader,
    request: &Request<'_>,
    saved: &Saved,
    first: usize,
) -> Vec<Times> {
    let objects = &saved.objects[first..];
    let mut times = vec![Times::Near; objects.len()];
    let mut runs = vec![Run {
        objects: 0..objects.partition_point(|object| object.start < saved.seal.end),
        before: Timeline::default(),
        after: saved.seal.timeline,
    }];
    while !runs.is_empty() {
        runs.retain(|run| {
            let verdict = run.verdict(request);
            times[run.objects.clone()].fill(verdict.unwrap_or(Times::Near));
            verdict.is_none()
        });
        runs = stream::iter(runs)
            .map(|run| run.halves(store, objects))
            .buffered(REQUESTS)
            .flat_map(stream::iter)
            .collect()
            .await;
    }
    times
}

// === impl Run ===

impl Run {
    /// Returns `None` if the run must be divided.
    fn verdict(&self, request: &Request<'_>) -> Option<Times> {
        let Some(after) = &self.after else {
            return Some(Times::Near);
        };
        let Some(Span {
            earliest,
            latest,
            lacks_zone,
        }) = after.since(&self.before)
        else {
            return Some(Times::Absent);
        };
        let margin = ZONE_DIFFERENCE_MAX.unsigned_abs() * u32::from(lacks_zone);
        let since = whole_seconds(request.since) - margin;
        let until = whole_seconds(request.until) + margin;
        if latest < since || until < earliest {
            return Some(Times::Outside);
        }
        let is_within = since <= earliest && latest <= until;
        // Reading every other label of a log whose objects are all unknown would only add requests.
        let is_hopeless = after.ends_unknown() && self.before.ends_unknown();
        (is_within || is_hopeless || self.objects.len() < DIVIDED_OBJECTS_MIN)
            .then_some(Times::Near)
    }

    async fn halves(self, store: &impl Reader, objects: &[Object]) -> [Self; 2] {
        let Range { start, end } = self.objects;
        let middle = start.midpoint(end);
        let listed = &objects[middle - 1].listed;
        // A label that cannot be read proves nothing. The download reports the failure.
        let timeline = match store.label(&listed.key, listed.bytes).await {
            Ok(Some(label)) if label.is_at(&listed.key) => label.timeline,
            _ => None,
        };
        [
            Self {
                objects: start..middle,
                before: self.before,
                after: timeline,
            },
            Self {
                objects: middle..end,
                before: timeline.unwrap_or(self.before),
                after: self.after,
            },
        ]
    }
}
