//! Recognises lines that begin like an earlier line, up to the seconds of its timestamp.
//!
//! Nearly all lines of a busy log do, and one comparison of fixed length is much cheaper than a search.

use std::ops::{Range, RangeInclusive};

use memchr::memchr3;

use super::candidate::{Candidate, Minute};
use super::{MinuteStart, Sighting};
use crate::container;

/// Length of a template. The compiler turns a comparison into a few vector instructions.
const TEMPLATE_BYTES: usize = 80;
/// Number of templates that are remembered. Each level before the timestamp needs its own.
const TEMPLATES_MAX: usize = 4;
/// A space and a year, which is the most text after a timestamp that can change its meaning.
const YEAR_BYTES: usize = 5;

/// The place in a line where a template begins. The text before it does not affect the time of the line.
#[derive(Clone, Copy)]
pub(super) struct Anchor {
    kind: AnchorKind,
    offset: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum AnchorKind {
    LineStart,
    /// The last member in a line of Docker's `json-file`.
    DockerTime,
    /// The space and the bracket after the client in an access log.
    Bracket,
}

/// The templates of the latest lines that had a known minute.
#[derive(Clone, Debug, Default)]
pub(super) struct Templates(Vec<Template>);

/// A range of allowed values for each byte after an anchor.
#[derive(Clone, Debug)]
struct Template {
    kind: AnchorKind,
    minute: MinuteStart,
    /// The place of the timestamp after the anchor, and that of its seconds.
    stamp: Range<usize>,
    seconds: Range<usize>,
    lowest: [u8; TEMPLATE_BYTES],
    /// The highest value minus the lowest.
    width: [u8; TEMPLATE_BYTES],
}

// === impl Anchor ===

impl Anchor {
    pub(super) fn of(line: &[u8]) -> Self {
        let (kind, offset) = if line.starts_with(b"{") {
            (AnchorKind::DockerTime, container::time_offset(line))
        } else {
            (AnchorKind::Bracket, bracket_offset(line).unwrap_or(0))
        };
        let kind = if offset > 0 {
            kind
        } else {
            AnchorKind::LineStart
        };
        Self { kind, offset }
    }
}

/// Finds ` [` if neither a quote nor a candidate comes before it.
fn bracket_offset(line: &[u8]) -> Option<usize> {
    let first = memchr3(b'[', b'"', b':', line)?;
    let before = line[..=first].strip_suffix(b" [")?;
    Candidate::find_epoch(before, 0)
        .is_none()
        .then_some(before.len())
}

// === impl Templates ===

impl Templates {
    /// Finds the template that matches the first line of `text`. Later lines only serve as padding.
    #[inline]
    pub(super) fn find(&self, text: &[u8], anchor: Anchor) -> Option<Sighting> {
        let rest = &text[anchor.offset..];
        let mut padded = [0; TEMPLATE_BYTES];
        let bytes = rest.first_chunk().unwrap_or_else(|| {
            padded[..rest.len()].copy_from_slice(rest);
            &padded
        });
        let template = self
            .0
            .iter()
            .find(|template| template.kind == anchor.kind && template.allows(bytes))?;
        let in_line = |range: &Range<usize>| range.start + anchor.offset..range.end + anchor.offset;
        Some(Sighting {
            minute: template.minute,
            stamp: in_line(&template.stamp),
            seconds: in_line(&template.seconds),
        })
    }

    /// Remembers a line with its own timestamp, if that is near the anchor.
    pub(super) fn add(&mut self, line: &[u8], sighting: &Sighting, minute: &Minute) {
        if let Some(template) = Template::new(line, sighting, minute) {
            self.0.truncate(TEMPLATES_MAX - 1);
            self.0.insert(0, template);
        }
    }
}

// === impl Template ===

impl Template {
    fn new(line: &[u8], sighting: &Sighting, minute: &Minute) -> Option<Self> {
        let Anchor { kind, offset } = Anchor::of(line);
        let text = &line[offset..];
        let stamp = sighting.stamp.start.checked_sub(offset)?..sighting.stamp.end - offset;
        if stamp.end + YEAR_BYTES > TEMPLATE_BYTES {
            return None;
        }

        let mut template = Self {
            kind,
            minute: sighting.minute,
            stamp: stamp.clone(),
            seconds: minute.seconds_in(stamp.clone()),
            lowest: [0; TEMPLATE_BYTES],
            width: [u8::MAX; TEMPLATE_BYTES],
        };
        template.require(text.get(..=stamp.end)?);
        if matches!(minute, Minute::Clock { .. }) {
            // After a separator, only a digit can continue a timestamp.
            let next = stamp.end + 1;
            match text.get(next) {
                Some(..b'0') => template.allow(next, 0..=b'/'),
                Some(b'0'..=b'9') => template.require(text.get(..stamp.end + YEAR_BYTES)?),
                Some(_) => template.allow(next, b':'..=u8::MAX),
                None => {}
            }
        }
        for index in minute.seconds_in(stamp) {
            if text[index].is_ascii_digit() {
                template.allow(index, b'0'..=b'9');
            }
        }
        Some(template)
    }

    fn require(&mut self, beginning: &[u8]) {
        self.lowest[..beginning.len()].copy_from_slice(beginning);
        self.width[..beginning.len()].fill(0);
    }

    fn allow(&mut self, index: usize, values: RangeInclusive<u8>) {
        self.lowest[index] = *values.start();
        self.width[index] = values.end() - values.start();
    }

    fn allows(&self, bytes: &[u8; TEMPLATE_BYTES]) -> bool {
        // An early return would prevent vectorisation.
        let mut excess = 0;
        for ((byte, lowest), width) in bytes.iter().zip(&self.lowest).zip(&self.width) {
            excess |= byte.wrapping_sub(*lowest).saturating_sub(*width);
        }
        excess == 0
    }
}
