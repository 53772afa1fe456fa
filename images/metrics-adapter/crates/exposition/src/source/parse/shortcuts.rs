//! Reads usual lines quickly, by what they share with the lines before. Every other line is left to the general parser.

use super::{Parser, StoredLabels};
use crate::source::{Part, Span, Type, labels, plain_labels};

const KNOWN_BOUNDS_MAX: usize = 1024;
/// A float holds each integer with so many digits.
const EXACT_DIGITS: usize = 15;

/// The line of a bucket or quantile, without its bound and its value.
#[derive(Clone, Copy)]
pub(super) struct BoundedLine<'a> {
    before_bound: &'a str,
    before_value: &'a str,
    position: usize,
    part: Part,
    labels: Span,
}

impl<'a> Parser<'a> {
    /// Returns whether the line was read.
    #[inline]
    pub(super) fn take_shortcut(&mut self, line: &'a str) -> bool {
        self.next_bound(line).is_some() || self.next_of_recent_name(line).is_some()
    }

    #[inline]
    fn next_bound(&mut self, line: &'a str) -> Option<()> {
        let known = self.bounded_line?;
        let (bound, rest) = until_quote(line.strip_prefix(known.before_bound)?)?;
        let value = number(rest.strip_prefix(known.before_value)?)?;
        let bound = self.store_bound(bound)?;
        self.push_sample(
            known.position,
            known.part,
            (known.labels, bound),
            value,
            None,
        );
        Some(())
    }

    fn next_of_recent_name(&mut self, line: &'a str) -> Option<()> {
        let &(name, position, part) = self.recent.iter().find(|(name, ..)| {
            line.as_bytes().get(name.len()) == Some(&b'{') && line.starts_with(name)
        })?;
        let r#type = self.source.families[position].r#type;
        if self.spelling.has_met_quotes || !r#type.parts().contains(&part) {
            return None;
        }
        let (head, value) = line.split_at(line.bytes().rposition(|byte| byte == b' ')? + 1);
        let text = head.get(name.len() + 1..)?.strip_suffix("} ")?;
        let value = number(value)?;
        let stored = self.store_plain_labels(text.trim_suffix(','), r#type, part)?;

        self.bounded_line = None;
        if part.bound_label().is_some() {
            let (series, labels) = self.series?;
            let (before_bound, rest) =
                head.split_at_checked(name.len() + 1 + series.bound_offset())?;
            let (_, before_value) = until_quote(rest)?;
            self.bounded_line = Some(BoundedLine {
                before_bound,
                before_value,
                position,
                part,
                labels,
            });
        }
        self.push_sample(position, part, stored, value, None);
        Some(())
    }

    /// A faster [`Self::store_labels`] for usual labels that fit their type.
    pub(super) fn store_plain_labels(
        &mut self,
        text: &'a str,
        r#type: Type,
        part: Part,
    ) -> Option<StoredLabels> {
        let reserved = r#type.reserved_label();
        let known = self
            .series
            .and_then(|(series, labels)| Some((labels, series.bound_in(text, reserved?)?)));
        let (labels, bound) = match known {
            Some(known) => known,
            None => {
                let (series, bound) = plain_labels::render(
                    text,
                    &self.added,
                    reserved,
                    &mut self.plain_pairs,
                    &mut self.rendered,
                )?;
                let labels = self.texts.store(&self.rendered);
                self.series = series.map(|series| (series, labels));
                (labels, bound)
            }
        };
        if part.bound_label().is_none() {
            return bound.is_empty().then_some((labels, Default::default()));
        }
        Some((labels, self.store_bound(bound)?))
    }

    #[inline]
    fn store_bound(&mut self, bound: &'a str) -> Option<(f64, Span)> {
        if let Some(stored) = self.bounds.get(bound) {
            return Some(*stored);
        }
        let stored = (labels::parse_bound(bound)?, self.texts.store(bound));
        if self.bounds.len() < KNOWN_BOUNDS_MAX {
            self.bounds.insert(bound, stored);
        }
        Some(stored)
    }
}

#[inline]
fn until_quote(text: &str) -> Option<(&str, &str)> {
    Some(text.split_at(text.bytes().position(|byte| byte == b'"')?))
}

#[inline]
fn number(text: &str) -> Option<f64> {
    let append = |number: i64, byte: u8| {
        byte.is_ascii_digit()
            .then(|| number * 10 + i64::from(byte - b'0'))
    };
    if (1..=EXACT_DIGITS).contains(&text.len())
        && let Some(number) = text.bytes().try_fold(0, append)
    {
        return Some(number as f64);
    }
    text.parse().ok()
}
