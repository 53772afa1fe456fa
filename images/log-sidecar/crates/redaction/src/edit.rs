//! Replacements of byte ranges, and how those of several rules are combined.

use std::ops::Range;

/// The replacement of one byte range of a text.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Edit {
    /// Offset of the text that identified the secret, such as the name of its field.
    pub(crate) found_at: usize,
    pub(crate) start: usize,
    pub(crate) end: usize,
    pub(crate) text: Vec<u8>,
    /// Index of the rule among all rules.
    pub(crate) rule: usize,
}

impl Edit {
    pub(crate) fn new(found_at: usize, range: Range<usize>, text: Vec<u8>, rule: usize) -> Self {
        Self {
            found_at,
            start: range.start,
            end: range.end,
            text,
            rule,
        }
    }

    /// Returns this edit with `by` added to all its offsets.
    pub(crate) fn moved(self, by: usize) -> Self {
        Self {
            found_at: self.found_at + by,
            start: self.start + by,
            end: self.end + by,
            ..self
        }
    }

    pub(crate) fn overlaps(&self, range: &Range<usize>) -> bool {
        self.start < range.end && range.start < self.end
    }
}

/// Sorts edits by offset and merges those that overlap. A merged edit keeps the replacement text of the first.
pub(crate) fn merged(mut edits: Vec<Edit>) -> Vec<Edit> {
    edits.sort_by_key(|edit| (edit.start, edit.end));
    let mut merged = Vec::<Edit>::with_capacity(edits.len());
    for edit in edits {
        match merged.last_mut().filter(|last| edit.start < last.end) {
            Some(last) => {
                last.end = last.end.max(edit.end);
                last.found_at = last.found_at.min(edit.found_at);
            }
            None => merged.push(edit),
        }
    }
    merged
}

/// Returns the first of some [`merged`] edits that ends after the offset `at`.
pub(crate) fn next_from(merged: &[Edit], at: usize) -> Option<&Edit> {
    merged.get(merged.partition_point(|edit| edit.end <= at))
}

/// Adds those of the `further` edits that replace more than `edits` do.
pub(crate) fn add_uncovered(edits: &mut Vec<Edit>, mut further: Vec<Edit>) {
    if further.is_empty() {
        return;
    }
    let known = merged(edits.clone());
    further.retain(|edit| {
        next_from(&known, edit.start)
            .is_none_or(|known| edit.start < known.start || known.end < edit.end)
    });
    edits.append(&mut further);
}
