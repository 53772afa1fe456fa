//! Writes the text that patterns are compared with, and searches it for patterns that can match.

use std::fmt::Write;

use crate::flatten::{BeanText, Scalar, ScalarPath};
use crate::names::snake_case;
use crate::prefilter::{Prefilter, Scan};

/// Replaces the value in the text that a rule with `cache` is compared with.
const CACHED_VALUE: &str = "<cache>";
/// More patterns than a file can have.
const ALL_PATTERNS: usize = 1 << 14;

/// The match string and prefilter that all rules with the same `attrNameSnakeCase` and `cache` share.
#[derive(Debug, Default)]
pub(super) struct Variant {
    pub(super) snake: bool,
    pub(super) cache: bool,
    pub(super) prefilter: Option<Prefilter>,
    pub(super) text: String,
    /// Offset in `text` at which the value begins.
    pub(super) split: usize,
    pub(super) one_line: bool,
    pub(super) scan: Scan,
}

// === impl Variant ===

impl Variant {
    /// Writes the match string.
    pub(super) fn write(&mut self, bean: &BeanText, place: &ScalarPath<'_>, scalar: Scalar<'_>) {
        let text = &mut self.text;
        text.clear();
        text.push_str(&bean.angled);
        text.push('<');
        for (index, key) in place.keys.iter().enumerate() {
            if index > 0 {
                text.push_str(", ");
            }
            text.push_str(key);
        }
        text.push('>');
        if self.snake {
            text.push_str(&snake_case(place.attribute));
        } else {
            text.push_str(place.attribute);
        }
        text.push_str(": ");
        self.split = text.len();
        if self.cache {
            text.push_str(CACHED_VALUE);
        } else {
            let _ = write!(text, "{scalar}");
        }
        self.one_line = !text.contains(['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}']);
    }

    pub(super) fn search(&mut self, for_any_value: bool) {
        match &mut self.prefilter {
            Some(prefilter) => {
                prefilter.scan(&self.text, self.split, for_any_value, &mut self.scan)
            }
            None => self.scan.assume_all(ALL_PATTERNS),
        }
    }
}
