//! Compares the columns that `group` copies from the first row of a group with those of its other rows.

use std::ops::Range;

use super::Group;
use crate::json::{Json, Pointer, canonical, list, object};
use crate::merge::error::MergeError;
use crate::merge::partition::Partition;
use crate::merge::rows::{Columns, Rows};

/// The values of a column in the first row of a group and in another one. A row may lack the column.
type Values<'v> = [Option<Json<'v>>; 2];

/// The columns that must be equal within a group.
pub(super) struct CopiedColumns {
    /// The columns that the route aggregates, which may differ.
    aggregated: Vec<Pointer>,
    /// The indices of the sums and extremes among the columns.
    aggregated_columns: Vec<usize>,
}

impl CopiedColumns {
    pub(super) fn of(group: &Group, columns: &Columns<'_>) -> Self {
        let extremes = group.extremes.iter().map(|field| &field.at);
        let read = group.sums.iter().chain(extremes);
        Self {
            aggregated: group.aggregated().cloned().collect(),
            aggregated_columns: read.map(|at| columns.index_of(at)).collect(),
        }
    }

    /// # Errors
    /// The rows of a group differ in a column that is copied. The error names the first such column.
    pub(super) fn check(&self, rows: &Rows<'_>, partition: &Partition) -> Result<(), MergeError> {
        let mut ranges = Vec::new();
        let mut first_texts = Vec::new();
        for members in partition
            .groups()
            .filter(|members| members.iter().len() > 1)
        {
            first_texts.clear();
            first_texts.extend(self.copied_texts(rows, members.first(), &mut ranges));
            for other in members.iter().skip(1) {
                // Most rows are written alike, and need not be taken apart.
                if !self
                    .copied_texts(rows, other, &mut ranges)
                    .eq(first_texts.iter().copied())
                {
                    self.compare(rows.entry(members.first()), rows.entry(other))?;
                }
            }
        }
        Ok(())
    }

    /// The texts before, between and after the aggregated values of a row. `ranges` is reused to save an allocation.
    fn copied_texts<'v>(
        &self,
        rows: &Rows<'v>,
        row: usize,
        ranges: &mut Vec<Range<usize>>,
    ) -> impl Iterator<Item = &'v str> {
        let text = rows.entry(row).get();
        ranges.clear();
        ranges.extend(
            self.aggregated_columns
                .iter()
                .map(|&column| rows.range(row, column)),
        );
        ranges.push(text.len()..text.len());
        ranges.sort_unstable_by_key(|range| range.start);

        let mut begin = 0;
        ranges.iter().map(move |range| {
            let between = text.get(begin..range.start).unwrap_or_default();
            begin = begin.max(range.end);
            between
        })
    }

    fn compare(&self, first: Json<'_>, other: Json<'_>) -> Result<(), MergeError> {
        match self.difference(Pointer::default(), [Some(first), Some(other)]) {
            None => Ok(()),
            Some(column) => Err(MergeError(format!(
                "two rows with the same key differ at {column}; name that column in `key`, `sum`, \
                 `count`, `min`, `max` or `avg` of `group`, or remove it from the leaves' responses"
            ))),
        }
    }

    fn difference(&self, pointer: Pointer, [first, other]: Values<'_>) -> Option<Pointer> {
        if self.aggregated.contains(&pointer) {
            return None;
        }
        if let Some((first, other)) = first.zip(other) {
            let both_begin = |with| first.get().starts_with(with) && other.get().starts_with(with);
            if both_begin('{') {
                return self.in_members(&pointer, first, other);
            }
            if both_begin('[') && self.has_columns(&pointer) {
                return self.in_entries(&pointer, first, other);
            }
        }
        (first.map(canonical) != other.map(canonical)).then_some(pointer)
    }

    /// Whether the entries of a list are separate columns, as in a row. Any other list is a single value.
    fn has_columns(&self, pointer: &Pointer) -> bool {
        pointer.as_str().is_empty() || self.aggregated.iter().any(|field| field.overlaps(pointer))
    }

    fn in_members(&self, pointer: &Pointer, first: Json<'_>, other: Json<'_>) -> Option<Pointer> {
        let first = object(first).unwrap_or_default();
        let other = object(other).unwrap_or_default();
        first.keys().chain(other.keys()).find_map(|name| {
            let values = [&first, &other].map(|members| members.get(name).copied());
            self.in_child(pointer, name, values)
        })
    }

    fn in_entries(&self, pointer: &Pointer, first: Json<'_>, other: Json<'_>) -> Option<Pointer> {
        let first = list(first).unwrap_or_default();
        let other = list(other).unwrap_or_default();
        (0..first.len().max(other.len())).find_map(|index| {
            let values = [&first, &other].map(|columns| columns.get(index).copied());
            self.in_child(pointer, &index.to_string(), values)
        })
    }

    fn in_child(
        &self,
        parent: &Pointer,
        name: &str,
        [first, other]: Values<'_>,
    ) -> Option<Pointer> {
        // Most columns are spelled alike, and need no pointer.
        if first.map(Json::get) == other.map(Json::get) {
            return None;
        }
        self.difference(parent.child(name), [first, other])
    }
}
