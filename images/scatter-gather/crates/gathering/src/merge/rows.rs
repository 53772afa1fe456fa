//! Finds the values that a route names in each entry of the leaves' lists, in one pass over the entry.

use std::borrow::Cow;
use std::ops::Range;

use super::error::MergeError;
use super::ranking::SortValues;
use crate::json::{Json, Pointer, entries, members};

/// The places that are read from each row. A column is named by its index.
pub(super) struct Columns<'p>(Vec<Column<'p>>);

struct Column<'p> {
    at: &'p Pointer,
    /// The first step of the pointer in a row that is an object. `None` if the column is the whole row.
    name: Option<Cow<'p, str>>,
    /// The first step of the pointer in a row that is a list.
    index: Option<usize>,
    rest: Pointer,
}

/// The entries of all shards, with the positions of their values.
pub(super) struct Rows<'v> {
    entries: Vec<Json<'v>>,
    /// For each row, one span for each column.
    spans: Vec<Span>,
    width: usize,
    /// The number of rows of each shard.
    pub(super) lengths: Vec<usize>,
}

/// The position of a value within its row. It is empty if the row lacks the value.
#[derive(Clone, Copy, Default)]
struct Span {
    begin: u32,
    end: u32,
}

// === impl Columns ===

impl<'p> Columns<'p> {
    pub(super) fn new(pointers: impl IntoIterator<Item = &'p Pointer>) -> Self {
        let column = |at: &'p Pointer| {
            let name = at.parts().next();
            Column {
                at,
                index: name.as_ref().and_then(|name| name.parse().ok()),
                name,
                rest: at.without_first_part(),
            }
        };
        Self(pointers.into_iter().map(column).collect())
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The index of a pointer that was passed to [`Columns::new`].
    pub(super) fn index_of(&self, at: &Pointer) -> usize {
        self.0
            .iter()
            .position(|column| column.at == at)
            .unwrap_or(0)
    }

    /// Sets `values` to those of a row, one for each column.
    pub(super) fn find<'v>(&self, row: Json<'v>, values: &mut Vec<Option<Json<'v>>>) {
        values.clear();
        values.extend(
            self.0
                .iter()
                .map(|column| column.name.is_none().then_some(row)),
        );
        if values.iter().all(Option::is_some) {
            return;
        }

        let mut note = |is_wanted: &dyn Fn(&Column<'_>) -> bool, found| {
            for (column, value) in self.0.iter().zip(values.iter_mut()) {
                if is_wanted(column) {
                    *value = column.rest.of(found);
                }
            }
        };
        for (name, member) in members(row) {
            note(&|column| column.name.as_ref() == Some(&name), member);
        }
        for (index, entry) in entries(row).enumerate() {
            note(&|column| column.index == Some(index), entry);
        }
    }
}

// === impl Rows ===

impl<'v> Rows<'v> {
    /// Memory for each row.
    pub(super) fn row_bytes(columns: &Columns<'_>) -> usize {
        size_of::<Json<'_>>() + columns.len() * size_of::<Span>()
    }

    /// # Errors
    /// A row is longer than 32 bits can count.
    pub(super) fn read(lists: &[Json<'v>], columns: &Columns<'_>) -> Result<Self, MergeError> {
        // A vector that grows would need up to three times the memory.
        let lengths: Vec<usize> = lists.iter().map(|list| entries(*list).count()).collect();
        let count = lengths.iter().sum();
        let mut rows = Self {
            entries: Vec::with_capacity(count),
            spans: Vec::with_capacity(count * columns.len()),
            width: columns.len(),
            lengths,
        };

        let mut values = Vec::new();
        for entry in lists.iter().copied().flat_map(entries) {
            if u32::try_from(entry.get().len()).is_err() {
                return Err(MergeError("a leaf sent an entry of over 4 GiB".to_owned()));
            }
            let span = |value: Json<'_>| {
                let begin = value.offset_in(entry) as u32;
                let end = begin + value.get().len() as u32;
                Span { begin, end }
            };
            columns.find(entry, &mut values);
            rows.spans
                .extend(values.iter().map(|value| value.map_or_default(span)));
            rows.entries.push(entry);
        }
        Ok(rows)
    }

    /// The numbers of all rows.
    pub(super) fn all(&self) -> Range<usize> {
        0..self.entries.len()
    }

    pub(super) fn entry(&self, row: usize) -> Json<'v> {
        self.entries[row]
    }

    /// The position of a value in the text of its row.
    pub(super) fn range(&self, row: usize, column: usize) -> Range<usize> {
        let span = self.spans[row * self.width + column];
        span.begin as usize..span.end as usize
    }

    pub(super) fn value(&self, row: usize, column: usize) -> Option<Json<'v>> {
        let text = &self.entries[row].get()[self.range(row, column)];
        (!text.is_empty()).then(|| Json::valid(text))
    }
}

/// Rows are sorted by their first columns.
impl SortValues for Rows<'_> {
    fn sort_value(&self, row: usize, field: usize) -> Option<Cow<'_, str>> {
        self.value(row, field).map(|value| value.get().into())
    }
}
