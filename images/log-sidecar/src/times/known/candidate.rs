//! Recognises timestamps of a known minute by their text, without parsing them.

use std::ops::Range;

use jiff::Timestamp;
use memchr::memchr_iter;

use crate::times::stamp::{Stamp, from_epoch};

/// Seconds since the epoch have this many digits, and smaller units have more.
const EPOCH_DIGITS: usize = 10;
/// The first digits of a time since the epoch, which change every 100 seconds.
const KNOWN_DIGITS: usize = 8;

/// A place in a line that may be a timestamp. Every format has a time of day or a long number.
#[derive(Clone, Copy)]
pub(in crate::times) enum Candidate {
    /// A colon between digits.
    Clock { colon: usize },
    /// A number of at least [`EPOCH_DIGITS`].
    Epoch { start: usize, end: usize },
}

/// The text that the timestamps of about one minute have in common.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::times) enum Minute {
    Clock {
        /// The date, the hour and the minute.
        head: Vec<u8>,
        /// Offset of the candidate in `head`.
        colon: usize,
        /// The rest of the timestamp after the seconds, such as its time zone.
        tail: Vec<u8>,
    },
    Epoch {
        head: [u8; KNOWN_DIGITS],
        digits: usize,
    },
}

/// Skips the seconds and their fraction, which begin at `offset`.
fn after_seconds(line: &[u8], mut offset: usize) -> usize {
    while let [b':' | b'.' | b',', b'0'..=b'9', ..] = line[offset..] {
        offset = number_end(line, offset + 1);
    }
    offset
}

fn number_end(line: &[u8], offset: usize) -> usize {
    offset
        + line[offset..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit())
            .count()
}

fn is_word_at(line: &[u8], offset: Option<usize>) -> bool {
    offset
        .and_then(|offset| line.get(offset))
        .is_some_and(u8::is_ascii_alphanumeric)
}

// === impl Candidate ===

impl Candidate {
    /// The first candidate at or after `offset`.
    pub(in crate::times) fn find(line: &[u8], offset: usize) -> Option<Self> {
        let colon = memchr_iter(b':', &line[offset..])
            .map(|colon| offset + colon)
            .find(|colon| {
                matches!(
                    line[colon.saturating_sub(1)..],
                    [b'0'..=b'9', b':', b'0'..=b'9', b'0'..=b'9', ..]
                )
            });
        let before_colon = &line[..colon.unwrap_or(line.len())];
        Self::find_epoch(before_colon, offset).or(colon.map(|colon| Self::Clock { colon }))
    }

    /// Finds a long number that is not part of a word, such as a hexadecimal id.
    pub(in crate::times) fn find_epoch(line: &[u8], mut start: usize) -> Option<Self> {
        while let Some(window) = line.get(start..start + EPOCH_DIGITS) {
            if let Some(other) = window.iter().rposition(|byte| !byte.is_ascii_digit()) {
                start += other + 1;
                continue;
            }
            let end = number_end(line, start);
            if !is_word_at(line, start.checked_sub(1)) && !is_word_at(line, Some(end)) {
                return Some(Self::Epoch { start, end });
            }
            start = end;
        }
        None
    }

    /// Whether the colon follows a year, as in `22/Dec/2026:07:00:00`.
    pub(in crate::times) fn is_after_year(self, line: &[u8]) -> bool {
        matches!(self, Self::Clock { colon } if matches!(line[..colon], [.., b'a'..=b'z', b'/', _, _, _, _]))
    }
}

// === impl Minute ===

impl Minute {
    pub(in crate::times) fn of_clock(line: &[u8], stamp: &Stamp) -> Option<Self> {
        let minute_end = stamp.minute_end?;
        let head = &line[stamp.start..minute_end];
        let Candidate::Clock { colon } = Candidate::find(head, 0)? else {
            return None;
        };
        Some(Self::Clock {
            head: head.to_vec(),
            colon,
            tail: line
                .get(after_seconds(line, minute_end)..stamp.end)?
                .to_vec(),
        })
    }

    /// Returns `None` unless the first long number of the line is `time`.
    pub(in crate::times) fn of_epoch(line: &[u8], time: Timestamp) -> Option<Self> {
        let Candidate::Epoch { start, end } = Candidate::find_epoch(line, 0)? else {
            return None;
        };
        let digits = &line[start..end];
        let named = from_epoch(std::str::from_utf8(digits).ok()?.parse().ok()?)?;
        // With other lengths, the known digits would change less often.
        let is_usual = matches!(digits.len(), 10 | 13 | 16 | 19);
        (is_usual && named.as_second() == time.as_second()).then_some(Self::Epoch {
            head: *digits.first_chunk()?,
            digits: digits.len(),
        })
    }

    /// The part of a timestamp that changes within this minute.
    pub(in crate::times) fn seconds_in(&self, stamp: Range<usize>) -> Range<usize> {
        match self {
            Self::Clock { head, tail, .. } => stamp.start + head.len()..stamp.end - tail.len(),
            Self::Epoch { .. } => stamp.start + KNOWN_DIGITS..stamp.end,
        }
    }

    /// The place of the timestamp around a candidate, if it is one of this minute.
    pub(in crate::times) fn at(&self, line: &[u8], candidate: Candidate) -> Option<Range<usize>> {
        match (self, candidate) {
            (Self::Epoch { head, digits }, Candidate::Epoch { start, end }) => {
                (end - start == *digits && line[start..].starts_with(head)).then_some(start..end)
            }
            (Self::Clock { head, colon, tail }, Candidate::Clock { colon: found }) => {
                let start = found.checked_sub(*colon)?;
                if !line[start..].starts_with(head) || is_word_at(line, start.checked_sub(1)) {
                    return None;
                }
                let rest =
                    line[after_seconds(line, start + head.len())..].strip_prefix(&tail[..])?;
                let end = line.len() - rest.len();
                // `+05` is not `+05:30`, and a year may follow the time.
                let goes_on =
                    is_word_at(line, Some(end)) || matches!(rest, [b':', b'0'..=b'9', ..]);
                let has_year = matches!(
                    rest,
                    [b' ', b'1' | b'2', b'9' | b'0', b'0'..=b'9', b'0'..=b'9', ..]
                ) && !head[..4].iter().all(u8::is_ascii_digit);
                (!goes_on && !has_year).then_some(start..end)
            }
            _ => None,
        }
    }
}
