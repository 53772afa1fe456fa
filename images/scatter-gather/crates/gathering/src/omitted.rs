//! Describes the entries that `topk` has removed from a response, as far as they still influence the merge.

use crate::json::Pointer;

/// Describes a list as the leaf has sent it, before entries were removed.
#[derive(Clone, Debug)]
pub struct Omitted {
    /// Where the response has the list.
    pub(crate) at: Pointer,
    /// Number of entries that the leaf has sent.
    pub(crate) sent: usize,
    /// The types in all these entries, for each sort field.
    pub(crate) columns: Vec<Column>,
    /// Bytes by which the response has become shorter.
    pub bytes: usize,
}

/// Counts the types of the values that are compared with each other.
#[derive(Clone, Debug, Default)]
pub(crate) struct Column {
    /// Whether any entry has the place, even if only with `null`.
    pub(crate) is_present: bool,
    pub(crate) numbers: usize,
    pub(crate) quoted_numbers: usize,
    pub(crate) timestamps: usize,
    pub(crate) placeholders: usize,
    /// Texts that are neither numbers, timestamps nor placeholders such as `n/a`.
    pub(crate) words: usize,
    /// For values that are lists, a column for each position.
    pub(crate) elements: Vec<Column>,
}

impl Column {
    /// Adds the counts of further values.
    pub(crate) fn add(&mut self, other: &Self) {
        self.is_present |= other.is_present;
        self.numbers += other.numbers;
        self.quoted_numbers += other.quoted_numbers;
        self.timestamps += other.timestamps;
        self.placeholders += other.placeholders;
        self.words += other.words;
        if self.elements.len() < other.elements.len() {
            self.elements
                .resize_with(other.elements.len(), Self::default);
        }
        for (element, other_element) in self.elements.iter_mut().zip(&other.elements) {
            element.add(other_element);
        }
    }
}
