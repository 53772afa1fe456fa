//! Searches the timelines in a generation's labels for the objects that may have lines of a window.

use std::ops::{Range, RangeInclusive};

use futures_util::{StreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use tailing::archive::{Object, REQUESTS, Saved};
use tailing::store::Reader;
use tailing::timeline::{FormatId, Span, SpanReaders, Timeline, WallSeconds};

use super::{CLOCK_SKEW_MAX, ZONE_DIFFERENCE_MAX, shifted};
use crate::commands::request::Request;
use crate::commands::walk::Need;
use crate::times::{abbreviation_error, whole_seconds};

/// Dividing fewer objects takes about as many requests as downloading them.
const DIVIDED_OBJECTS_MIN: usize = 3;
/// A generation of at most this many objects without timestamps may continue the last record of its predecessor.
const RECORD_OBJECTS_MAX: u32 = 16;

/// The position of an object's timestamps relative to the requested window.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Times {
    /// Some may be in the window.
    Near,
    /// All are before the window.
    Before,
    /// None is in the window, and some may be after it.
    After,
    /// The object has no timestamps.
    Absent,
}

/// The window as the labels of one log would record it.
struct Window {
    format: Option<FormatId>,
    /// For timestamps with a zone, for those with an abbreviation of the log's zone, which had its usual meaning,
    /// and for those without a zone, which were read as UTC.
    ranges: [RangeInclusive<WallSeconds>; 3],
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
    let window = Window::new(request, saved);
    let objects = &saved.objects[first..];
    let mut times = vec![Times::Near; objects.len()];
    let mut runs = vec![Run {
        objects: 0..objects.partition_point(|object| object.start < saved.seal.end),
        before: Timeline::default(),
        after: timeline(request, saved),
    }];
    while !runs.is_empty() {
        runs.retain(|run| {
            let verdict = run.verdict(&window);
            times[run.objects.clone()].fill(verdict.unwrap_or(Times::Near));
            verdict.is_none()
        });
        runs = stream::iter(runs)
            .map(|run| run.halves(store, objects, window.format))
            .buffered(REQUESTS)
            .flat_map(stream::iter)
            .collect()
            .await;
    }
    times
}

/// The timeline of a generation, unless it was recorded with another format.
pub(super) fn timeline(request: &Request<'_>, saved: &Saved) -> Option<Timeline> {
    saved
        .seal
        .timeline?
        .of(request.descriptions.format((&saved.seal.origin).into()))
}

/// Whether a log was written to in or after the window, although its timestamps end earlier. Its last object may then
/// end with lines that have none, and shows whether a `time-format` has stopped matching.
pub(super) fn ends_early(request: &Request<'_>, saved: &Saved) -> bool {
    let window = Window::new(request, saved);
    let written_at: WallSeconds = saved.seal.modified_at.convert();
    let span = timeline(request, saved).and_then(|it| it.since(&Timeline::default()));
    written_at >= whole_seconds(shifted(request.since, -CLOCK_SKEW_MAX))
        && span.is_some_and(|span| window.ranges.iter().any(|it| span.latest < *it.end()))
}

/// The evidence in the seal of a generation about its records in the window.
pub(super) fn need(request: &Request<'_>, saved: &Saved) -> Need {
    let whole = Run {
        objects: 0..saved.objects.len(),
        before: Timeline::default(),
        after: timeline(request, saved),
    };
    match whole.verdict(&Window::new(request, saved)) {
        _ if ends_early(request, saved) => Need::Wanted,
        Some(Times::Before | Times::After) => Need::Outside,
        Some(Times::Absent)
            if saved.seal.origin.follows.is_none() || saved.seal.objects > RECORD_OBJECTS_MAX =>
        {
            Need::Untimed
        }
        _ => Need::Wanted,
    }
}

// === impl Window ===

impl Window {
    fn new(request: &Request<'_>, saved: &Saved) -> Self {
        let log = (&saved.seal.origin).into();
        let described_zone = request.descriptions.of(log).zone.as_ref();
        let zone = described_zone.or(request.is_zone_named.then_some(&request.zone));
        // The earliest and the latest time that a clock may show. Summer time may begin or end nearby.
        let clocks = |time: Timestamp| {
            let mut clocks = [-1, 1].map(|sign| {
                let offset = zone.map_or(ZONE_DIFFERENCE_MAX * sign, |zone| {
                    let nearby = shifted(time, SignedDuration::from_hours(3) * sign);
                    SignedDuration::from_secs(zone.to_offset(nearby).seconds().into())
                });
                whole_seconds(shifted(time, offset))
            });
            clocks.sort();
            clocks
        };
        let misread = |time| {
            let error = described_zone.map(|zone| abbreviation_error(zone, time));
            whole_seconds(shifted(time, error.unwrap_or_default()))
        };
        let Request { since, until, .. } = *request;
        Self {
            format: request.descriptions.format(log),
            ranges: [
                whole_seconds(since)..=whole_seconds(until),
                misread(since)..=misread(until),
                clocks(since)[0]..=clocks(until)[1],
            ],
        }
    }
}

// === impl Run ===

impl Run {
    /// Returns `None` if the run must be divided.
    fn verdict(&self, window: &Window) -> Option<Times> {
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
        let ranges = if lacks_zone {
            &window.ranges[..]
        } else {
            &window.ranges[..2]
        };
        if ranges
            .iter()
            .all(|it| latest < *it.start() || *it.end() < earliest)
        {
            let is_before = ranges.iter().all(|it| latest < *it.start());
            return Some(if is_before {
                Times::Before
            } else {
                Times::After
            });
        }
        let is_within = ranges
            .iter()
            .any(|it| it.contains(&earliest) && it.contains(&latest));
        // Reading every other label of a log whose objects are all unknown would only add requests.
        let is_hopeless = after.ends_unknown() && self.before.ends_unknown();
        (is_within || is_hopeless || self.objects.len() < DIVIDED_OBJECTS_MIN)
            .then_some(Times::Near)
    }

    async fn halves(
        self,
        store: &impl Reader,
        objects: &[Object],
        format: Option<FormatId>,
    ) -> [Self; 2] {
        let Range { start, end } = self.objects;
        let middle = start.midpoint(end);
        let listed = &objects[middle - 1].listed;
        // A label that cannot be read proves nothing. The download reports the failure.
        let timeline = match store.label(&listed.key, listed.bytes).await {
            Ok(Some(label)) if label.is_at(&listed.key) => {
                label.timeline.and_then(|it| it.of(format))
            }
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
