//! Compares the columns that `group` copies from the first row of a group with those of its other rows.

use serde_json::value::RawValue;

use super::error::MergeError;
use crate::json::{Pointer, canonical, list, object};

/// The values of a column in the first row of a group and in another one. A row may lack the column.
type Values<'v> = [Option<&'v RawValue>; 2];

/// The columns that must be equal within a group.
pub(super) struct CopiedColumns {
    /// The columns that the route aggregates, which may differ.
    aggregated: Vec<Pointer>,
}

impl CopiedColumns {
    pub(super) fn all_but(aggregated: Vec<Pointer>) -> Self {
        Self { aggregated }
    }

    /// Compares two rows of a group.
    ///
    /// # Errors
    /// The rows differ in a column that is copied. The error names the first such column.
    pub(super) fn compare(&self, first: &RawValue, other: &RawValue) -> Result<(), MergeError> {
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

    fn in_members(&self, pointer: &Pointer, first: &RawValue, other: &RawValue) -> Option<Pointer> {
        let first = object(first).unwrap_or_default();
        let other = object(other).unwrap_or_default();
        first.keys().chain(other.keys()).find_map(|name| {
            let values = [&first, &other].map(|members| members.get(name).copied());
            self.in_child(pointer, name, values)
        })
    }

    fn in_entries(&self, pointer: &Pointer, first: &RawValue, other: &RawValue) -> Option<Pointer> {
        let first = list(first).unwrap_or_default();
        let other = list(other).unwrap_or_default();
        (0..first.len().max(other.len())).find_map(|index| {
            let values = [&first, &other].map(|columns| columns.get(index).copied());
            self.in_child(pointer, &index.to_string(), values)
        })
    }

    fn in_child(&self, parent: &Pointer, name: &str, [first, other]: Values<'_>) -> Option<Pointer> {
        // Most columns are spelled alike, and need no pointer.
        if first.map(RawValue::get) == other.map(RawValue::get) {
            return None;
        }
        self.difference(parent.child(name), [first, other])
    }
}
