//! Summarises the timestamps in a generation's lines, so that a reader can skip objects without downloading them.
//!
//! Each label has the [`Timeline`] of all objects up to its own. Two labels bound the times of every object between
//! them, whatever the order of the lines, so a binary search over labels finds a time window.

use std::time::Duration;

use memchr::memrchr2;
use serde::{Deserialize, Serialize};
use timestamps::{Time, Wall, WallNs};

use crate::disk::File;

/// How far back the beginning of a line is sought if an object begins in its middle.
const BEGUN_LINE_BYTES_MAX: u64 = 64 * 1024;

/// Wall-clock time in whole seconds.
pub type WallSeconds = Time<Wall, 1>;

/// Identifies a timestamp format that the user has described.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct FormatId(pub u32);

/// The names by which both the writer and the reader of an object find the settings of its log.
#[derive(Clone, Copy)]
pub struct LogName<'a> {
    /// Name of the stream.
    pub stream: &'a str,
    /// Name of the first file, with the escapes that a key has.
    pub file: &'a str,
}

/// Knows how the timestamps of each log are read.
pub trait SpanReaders: Sync {
    /// `None` if the timestamps of this log are detected.
    fn format(&self, log: LogName<'_>) -> Option<FormatId>;

    /// Returns a reader for one object of a log that was last written to at this time.
    fn reader(&self, log: LogName<'_>, modified_at: WallNs) -> Box<dyn SpanReader>;
}

/// Finds the [`Span`] of an object while it is compressed.
pub trait SpanReader {
    /// Takes the next bytes, which may end within a line.
    fn read(&mut self, text: &[u8]);

    /// Returns `None` if no line has a timestamp.
    fn finish(self: Box<Self>) -> Option<Span>;
}

/// Inclusive bounds of the timestamps in some lines.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Span {
    /// No line is earlier.
    #[serde(rename = "from_s")]
    pub earliest: WallSeconds,
    /// No line is later.
    #[serde(rename = "to_s")]
    pub latest: WallSeconds,
    /// Whether a timestamp had no time zone, and was read as UTC.
    pub lacks_zone: bool,
}

/// The timestamps of the first objects of a generation. The default is that of objects without timestamps.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub struct Timeline {
    /// The span of the last object that has timestamps. Its `lacks_zone` also covers the earlier objects.
    last: Option<Span>,
    /// The earliest time in any object.
    #[serde(rename = "from_s")]
    earliest: WallSeconds,
    /// The sum of the seconds by which a bound went back from one object to the next.
    #[serde(rename = "back_s")]
    seconds_back: u64,
}

/// The timelines in a label. A timeline holds only for the format with which its lines were read.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Timelines {
    /// Older versions read only this one, so objects with a described format are unknown in it.
    #[serde(flatten)]
    detected: Timeline,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    described: Option<(FormatId, Timeline)>,
}

/// The first part of the line that continues at `offset`, which is empty between two lines. `None` if it is unknown.
pub(crate) fn begun_line(file: &impl File, offset: u64) -> Option<Vec<u8>> {
    // Most objects begin with a new line, which one byte shows.
    for length in [1, BEGUN_LINE_BYTES_MAX] {
        let length = length.min(offset);
        let mut bytes = vec![0; usize::try_from(length).ok()?];
        if length > 0 && file.read_at(&mut bytes, offset - length).ok()? < bytes.len() {
            return None;
        }
        // NUL bytes are the hole that `copytruncate` leaves.
        if let Some(line_end) = memrchr2(b'\n', 0, &bytes) {
            return Some(bytes.split_off(line_end + 1));
        }
        if length == offset {
            return Some(bytes);
        }
    }
    None
}

// === impl Span ===

impl Span {
    /// The span of lines that were not read: from 1970 to the end of the year 9999.
    pub const UNKNOWN: Self = Self {
        earliest: WallSeconds::ZERO,
        latest: WallSeconds::new(253_402_300_800),
        lacks_zone: false,
    };

    /// The smallest span that contains both.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            earliest: self.earliest.min(other.earliest),
            latest: self.latest.max(other.latest),
            lacks_zone: self.lacks_zone || other.lacks_zone,
        }
    }
}

// === impl Timelines ===

impl Timelines {
    /// Adds an object whose `span` was read with `format`.
    pub(crate) fn extended(
        before: Option<Self>,
        objects: u32,
        format: Option<FormatId>,
        span: Option<Span>,
    ) -> Option<Self> {
        let extend =
            |format, span| Timeline::extended(before.and_then(|it| it.of(format)), objects, span);
        Some(match format {
            None => Self {
                detected: extend(None, span)?,
                described: None,
            },
            Some(id) => Self {
                detected: extend(None, Some(Span::UNKNOWN))?,
                described: Some((id, extend(format, span)?)),
            },
        })
    }

    /// The timeline for a reader with this format.
    #[must_use]
    pub fn of(self, format: Option<FormatId>) -> Option<Timeline> {
        let Some(wanted) = format else {
            return Some(self.detected);
        };
        self.described
            .filter(|(id, _)| *id == wanted)
            .map(|(_, timeline)| timeline)
    }
}

// === impl Timeline ===

impl Timeline {
    /// Adds an object to the timeline of the `objects` before it. Older versions recorded none, and drop it after a
    /// rollback. Returns `None` if the sum overflows.
    fn extended(before: Option<Self>, objects: u32, span: Option<Span>) -> Option<Self> {
        let before = match before {
            _ if objects == 0 => Self::default(),
            Some(before) => before,
            // Each object counts with the largest step, so the sum exceeds that of every earlier label.
            None => Self {
                last: Some(Span::UNKNOWN),
                earliest: WallSeconds::ZERO,
                seconds_back: Span::UNKNOWN.latest.ticks().checked_mul(objects.into())?,
            },
        };
        let Some(span) = span else {
            return Some(before);
        };
        let Some(last) = before.last else {
            return Some(Self {
                last: Some(span),
                earliest: span.earliest,
                seconds_back: 0,
            });
        };

        let step_back = Ord::max(
            last.earliest.since(span.earliest),
            last.latest.since(span.latest),
        );
        Some(Self {
            last: Some(Span {
                lacks_zone: last.lacks_zone || span.lacks_zone,
                ..span
            }),
            earliest: before.earliest.min(span.earliest),
            seconds_back: before.seconds_back.checked_add(step_back.as_secs())?,
        })
    }

    /// Whether the timestamps of the last object are unknown.
    #[must_use]
    pub fn ends_unknown(&self) -> bool {
        self.last
            .is_some_and(|span| span.latest == Span::UNKNOWN.latest)
    }

    /// Bounds the objects that were added since `earlier`. Returns `None` only if they have no timestamps.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Option<Span> {
        let last = self.last?;
        let Some(seconds_back) = self.seconds_back.checked_sub(earlier.seconds_back) else {
            return Some(Span::UNKNOWN);
        };
        let back = Duration::from_secs(seconds_back);
        let earliest = earlier
            .last
            .map_or(WallSeconds::ZERO, |span| span.earliest - back);
        Some(Span {
            earliest: earliest.max(self.earliest),
            latest: last.latest + back,
            lacks_zone: last.lacks_zone,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{Span, Timeline, WallSeconds};

    fn span(earliest: u64, latest: u64) -> Span {
        Span {
            earliest: WallSeconds::new(earliest),
            latest: WallSeconds::new(latest),
            lacks_zone: false,
        }
    }

    /// The timeline before the first object and after each. An older version saves the object `old`.
    fn timelines(spans: &[Option<Span>], old: u32) -> Vec<Option<Timeline>> {
        let mut all = vec![Some(Timeline::default())];
        for (number, span) in (0..).zip(spans) {
            let next = Timeline::extended(all[all.len() - 1], number, *span);
            all.push(next.filter(|_| number != old));
        }
        all
    }

    #[test]
    fn two_labels_bound_every_object_between_them() {
        let kinds = [
            None,
            Some(Span::UNKNOWN),
            Some(span(10, 20)),
            Some(span(15, 90)),
            Some(span(30, 40)),
            Some(span(70, 80)),
        ];
        for (digits, old) in
            (0..6_usize.pow(5)).flat_map(|digits| (0..6).map(move |old| (digits, old)))
        {
            let spans = [1, 6, 36, 216, 1296].map(|place| kinds[digits / place % 6]);
            let all = timelines(&spans, old);
            for (start, end) in (1..=5).flat_map(|end| (0..end).map(move |start| (start, end))) {
                let actual = spans[start..end]
                    .iter()
                    .flatten()
                    .copied()
                    .reduce(Span::union);
                if let (Some(timeline), Some(actual)) = (all[end], actual) {
                    let bound = timeline.since(&all[start].unwrap_or_default()).unwrap();
                    assert_eq!(bound.union(actual), bound, "{spans:?} {old} {start}..{end}");
                }
            }
        }
    }

    #[test]
    fn a_stray_line_does_not_widen_the_bounds_of_later_objects() {
        let spans = [span(10, 20), span(0, 900), span(30, 40), span(40, 50)];
        let all = timelines(&spans.map(Some), u32::MAX);
        assert_eq!(all[4].unwrap().since(&all[3].unwrap()), Some(span(30, 50)));
    }
}
