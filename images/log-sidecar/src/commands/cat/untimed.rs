//! Decides whether a line without a timestamp may lie between `--since` and `--until`.
//!
//! Such a line was written between the timestamps of its neighbours, and before the upload of its object. It is
//! selected if any of that time is in the range, so its verdict can depend on a later line.

use jiff::{SignedDuration, Timestamp};

use crate::commands::margins::{BANNER_AGE_MAX, shifted};
use crate::commands::read::Part;
use crate::commands::request::Request;

/// Maximum size of the lines that wait for the next timestamp. Beyond it, they are selected.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;
/// An upload takes the lines that the last check of the file has seen, which is at most this much earlier.
const CHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(1);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    Selected,
    Skipped,
    /// The line is skipped if the next timestamp is before the range.
    Waiting,
}

/// The time bounds of the lines without a timestamp in one file, and the lines that wait for a verdict.
#[derive(Default)]
pub(super) struct UntimedLines {
    /// Whether an earlier line of the file has a timestamp.
    has_previous: bool,
    /// Whether any line of the current object has a timestamp, or continues a record.
    has_times: bool,
    uploaded: Timestamp,
    /// A time at which the file ended before the current object.
    written_after: Option<Timestamp>,
    /// The same for the next object.
    next_written_after: Option<Timestamp>,
    /// Each waiting line, with the time by which it is sorted.
    waiting: Vec<(Vec<u8>, Timestamp)>,
    waiting_bytes: usize,
}

impl UntimedLines {
    pub(super) fn begin_part(&mut self, part: &Part<'_>, has_times: bool, request: &Request<'_>) {
        self.has_times = has_times;
        self.uploaded = part.uploaded();
        self.written_after = self.next_written_after;
        if !request.may_be_of_backlog(part.end().saturating_sub(part.object.start)) {
            let checked = shifted(self.uploaded, -CHECK_INTERVAL);
            self.next_written_after = Some(checked.max(part.written().min(self.uploaded)));
        }
    }

    /// Judges a line. `nearest` is the previous timestamp of the file, or else the first one of the current object.
    pub(super) fn judge(&self, nearest: Option<Timestamp>, request: &Request<'_>) -> Verdict {
        if self.has_times && nearest.is_some_and(|time| request.contains(time)) {
            return Verdict::Selected;
        }
        let earliest = match nearest {
            _ if !self.has_times => {
                // A timestamp that is later than the upload was read in a wrong zone.
                let previous = nearest.filter(|time| *time <= self.uploaded);
                previous.max(self.written_after)
            }
            Some(first) if !self.has_previous => Some(shifted(first, -BANNER_AGE_MAX)),
            previous => previous,
        };
        let earliest = earliest.unwrap_or(Timestamp::MIN);

        if self.uploaded < request.since || earliest >= request.until {
            Verdict::Skipped
        } else if earliest >= request.since || self.waiting_bytes > WAITING_BYTES_MAX {
            Verdict::Selected
        } else {
            Verdict::Waiting
        }
    }

    pub(super) fn wait(&mut self, line: &[u8], time: Timestamp) {
        self.waiting_bytes += line.len() + size_of::<(Vec<u8>, Timestamp)>();
        self.waiting.push((line.to_vec(), time));
    }

    /// Takes the time of a line that has one, which decides about the waiting lines.
    pub(super) fn note_timestamp(&mut self, time: Timestamp, request: &Request<'_>) {
        self.has_previous = true;
        self.waiting_bytes = 0;
        if time < request.since {
            self.waiting.clear();
        }
    }

    /// Returns the waiting lines, which count as selected.
    pub(super) fn take_waiting(&mut self) -> Vec<(Vec<u8>, Timestamp)> {
        std::mem::take(&mut self.waiting)
    }
}
