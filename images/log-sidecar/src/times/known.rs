//! Recognises the timestamps of minutes that earlier lines have named, which is many times faster than parsing them.

mod candidate;
mod template;

use std::collections::VecDeque;
use std::ops::Range;

use jiff::{SignedDuration, Timestamp};

use super::stamp::{Stamp, from_epoch, may_continue_with};
use super::{json, position};
use crate::container;
use candidate::{Candidate, Minute};
use template::{Anchor, Templates};

/// Number of minutes that are remembered. Several writers, or slow requests, mix their lines.
const MINUTES_MAX: usize = 4;

/// The spellings of recent minutes.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownMinutes {
    /// The most recent one comes first.
    minutes: VecDeque<KnownMinute>,
    templates: Templates,
}

#[derive(Clone, Debug)]
pub(super) struct KnownMinute {
    spelling: Minute,
    pub(super) start: MinuteStart,
}

/// The meaning of one spelling of a minute.
#[derive(Clone, Copy, Debug)]
pub(super) struct MinuteStart {
    /// `None` for a number since the epoch, which is read whole.
    time: Option<Timestamp>,
    pub(super) has_zone: bool,
}

/// The result of comparing a line with the known minutes, without the parser.
pub(super) enum Recognition {
    /// Nothing in the line looks like a timestamp.
    Untimed,
    /// The line's own timestamp is of a known minute.
    Own(Sighting),
    /// The line's timestamp is of a known minute, if it has one. Only the parser can tell which date that is.
    AmongKnown,
    Unknown,
}

/// A timestamp of a known minute, with its places in the line.
pub(super) struct Sighting {
    pub(super) minute: MinuteStart,
    stamp: Range<usize>,
    seconds: Range<usize>,
}

// === impl KnownMinutes ===

impl KnownMinutes {
    /// Examines the line that fills the first `length` bytes of `text`.
    #[inline]
    pub(super) fn recognise(&mut self, text: &[u8], length: usize) -> Recognition {
        let line = &text[..length];
        match self.templates.find(text, Anchor::of(line)) {
            Some(sighting) => Recognition::Own(sighting),
            None => self.search(line),
        }
    }

    /// A line whose own timestamp is found becomes a template.
    #[inline(never)]
    fn search(&mut self, line: &[u8]) -> Recognition {
        let is_json = line.starts_with(b"{");
        let mut offset = container::time_offset(line);
        let mut is_first = true;
        while let Some(candidate) = Candidate::find(line, offset) {
            let at_candidate = |known| Some((known, KnownMinute::at(known, line, candidate)?));
            let Some((known, stamp)) = self.minutes.iter().find_map(at_candidate) else {
                return Recognition::Unknown;
            };
            let before = &line[..stamp.start];
            let is_own = if is_json {
                json::ends_with_usual_name(before)
            } else {
                position::is_plainly_usual(before, candidate.is_after_year(line))
            };
            if is_own && !is_json && !is_first {
                return Recognition::AmongKnown;
            }
            if is_own {
                let sighting = Sighting {
                    minute: known.start,
                    seconds: known.spelling.seconds_in(stamp.clone()),
                    stamp,
                };
                self.templates.add(line, &sighting, &known.spelling);
                return Recognition::Own(sighting);
            }
            offset = stamp.end;
            is_first = false;
        }
        match (is_first, is_json) {
            (false, _) => Recognition::AmongKnown,
            // JSON may spell a time with escapes or an exponent.
            (true, true) => Recognition::Unknown,
            (true, false) => Recognition::Untimed,
        }
    }

    pub(super) fn add(&mut self, minute: KnownMinute) {
        if !self
            .minutes
            .iter()
            .any(|known| known.spelling == minute.spelling)
        {
            self.minutes.truncate(MINUTES_MAX - 1);
            self.minutes.push_front(minute);
        }
    }
}

// === impl KnownMinute ===

impl KnownMinute {
    /// The minute of a timestamp in this line, which stands for `time`.
    pub(super) fn of_clock(line: &[u8], stamp: &Stamp, time: Timestamp) -> Option<Self> {
        Some(Self {
            spelling: Minute::of_clock(line, stamp)?,
            start: MinuteStart {
                time: Some(time.checked_sub(stamp.after_minute()).ok()?),
                has_zone: stamp.has_zone(),
            },
        })
    }

    /// Returns `None` unless the first long number of the line is `time`.
    pub(super) fn of_epoch(line: &[u8], time: Timestamp) -> Option<Self> {
        Some(Self {
            spelling: Minute::of_epoch(line, time)?,
            start: MinuteStart {
                time: None,
                has_zone: true,
            },
        })
    }

    fn at(&self, line: &[u8], candidate: Candidate) -> Option<Range<usize>> {
        self.spelling.at(line, candidate)
    }
}

// === impl Sighting ===

impl Sighting {
    /// The exact time. `None` if the parser might read the line differently.
    pub(super) fn time(&self, line: &[u8]) -> Option<Timestamp> {
        let is_json = line.starts_with(b"{");
        if is_json && !line.trim_ascii_end().ends_with(b"}") {
            return None;
        }
        let after = line.get(self.stamp.end..)?;
        let Some(minute) = self.minute.time else {
            // After a name, the parser checks whether such a number is plausible.
            let is_usual = is_json || self.stamp.start <= "[".len();
            return epoch(&line[self.stamp.clone()], after).filter(|_| is_usual);
        };
        if may_continue_with(after) || is_json && !after.starts_with(b"\"") {
            return None;
        }

        let (second, nanoseconds) = match &line[self.seconds.clone()] {
            [] => (0, 0),
            [b':', tens, ones] => (number(&[*tens, *ones])?, 0),
            [b':', tens, ones, b'.' | b',' | b':', digits @ ..] => {
                (number(&[*tens, *ones])?, fraction(digits)?)
            }
            _ => return None,
        };
        (second < 60).then(|| Timestamp::new(minute.as_second() + second, nanoseconds).ok())?
    }
}

fn epoch(digits: &[u8], after: &[u8]) -> Option<Timestamp> {
    let time = from_epoch(number(digits)?.into())?;
    let fraction_digits = match after {
        [b'.' | b',', rest @ ..] => {
            &rest[..rest.iter().take_while(|byte| byte.is_ascii_digit()).count()]
        }
        _ => &[],
    };
    let length = fraction_digits.len() + usize::from(!fraction_digits.is_empty());
    let goes_on = after
        .get(length)
        .is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    if goes_on || length > 0 && digits.len() != 10 {
        return None;
    }
    time.checked_add(SignedDuration::from_nanos(
        fraction(fraction_digits)?.into(),
    ))
    .ok()
}

fn number(digits: &[u8]) -> Option<i64> {
    digits.iter().try_fold(0_i64, |number, digit| {
        let digit = digit.is_ascii_digit().then(|| i64::from(digit - b'0'))?;
        number.checked_mul(10)?.checked_add(digit)
    })
}

/// Up to nine digits after the point, as nanoseconds.
fn fraction(digits: &[u8]) -> Option<i32> {
    let missing = 9_usize.checked_sub(digits.len())?;
    i32::try_from(number(digits)? * 10_i64.pow(missing as u32)).ok()
}
