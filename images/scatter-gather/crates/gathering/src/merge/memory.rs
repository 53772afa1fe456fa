//! Estimates the memory that a merge needs beside the responses, so that the caller can reserve it or refuse the
//! request.
//!
//! The estimates follow the data structures of the mergers, and assume the worst case, such as that all keys differ.

use super::builtin::Builtin;
use super::documents::{Document, all_entries, documents};
use super::group::Group;
use super::members;
use super::partition::Partition;
use super::ranking::candidates_max;
use super::rows::{Columns, Rows};
use super::topk::TopK;
use crate::json::{Json, Pointer, entries, raw_members};
use crate::record::Record;

/// Memory for a value that is sorted, or that is stored in a map.
const VALUE_BYTES: usize = 224;
/// Memory for an entry in a growing list of candidates.
const CANDIDATE_BYTES: usize = 64;
/// Copies of its text that exist while a value is compared with another one.
const TEXT_COPIES: usize = 2;
/// Bytes by which a sum or an average makes a row longer, apart from the name of its field.
const NUMBER_BYTES: usize = 24;

/// Bytes that a merger needs.
#[derive(Default)]
struct Need {
    /// Freed when the merger has finished.
    working: usize,
    result: usize,
}

/// The sizes of a set of items, of which only a limited number is in memory at once.
#[derive(Default)]
struct Sizes {
    count: usize,
    total: usize,
    largest: usize,
}

/// The sizes of the entries of all shards.
#[derive(Default)]
struct Lists {
    texts: Sizes,
    /// Memory for an entry while it is sorted.
    candidates: Sizes,
    /// Memory for an entry while all its values are compared.
    compared: Sizes,
}

// === impl Builtin ===

impl Builtin {
    /// Bytes that [`Builtin::merge`] needs for these records, including its result.
    pub fn memory_needed(&self, records: &[Record]) -> usize {
        match self {
            Self::First => 0,
            Self::Concat(_) => records.iter().map(|record| record.body.len() + 1).sum(),
            _ => {
                let need = self.need(&documents(records));
                need.working + need.result
            }
        }
    }

    fn need(&self, documents: &[Document<'_>]) -> Need {
        match self {
            Self::First
            | Self::Concat(_)
            | Self::Count(_)
            | Self::Sum(_)
            | Self::Average { .. } => Need::default(),
            Self::Min(at)
            | Self::Max(at)
            | Self::Vote(at)
            | Self::Keep(at)
            | Self::KeepPage { at, .. } => {
                // One value after the other is taken apart, and only its text is kept.
                let mut need = Need::default();
                for value in documents
                    .iter()
                    .filter_map(|(_, document)| at.of(*document))
                {
                    need.working = need.working.max(parsed_bytes(value));
                    need.result += value.get().len();
                }
                need
            }
            Self::Histogram(at) => {
                let mut need = Need::default();
                for value in documents
                    .iter()
                    .filter_map(|(_, document)| at.of(*document))
                {
                    // The text of the result grows, and is copied into its document.
                    need.working += nested_bytes(value) + value.get().len() * TEXT_COPIES;
                    need.result += value.get().len();
                }
                need
            }
            Self::Object(_) => {
                let mut need = Need::default();
                for (_, document) in documents {
                    need.working += nested_bytes(*document);
                    need.result += document.get().len();
                }
                need
            }
            Self::Union(at) => {
                let columns = Columns::new([]);
                let lists = Lists::measure(documents, at, &columns);
                let entry_bytes = Rows::row_bytes(&columns) + Partition::ROW_BYTES;
                Need {
                    working: lists.texts.count * entry_bytes + lists.compared.of(2),
                    result: lists.texts.total,
                }
            }
            Self::TopK(topk) => topk_need(topk, documents),
            Self::Group(group) => group_need(group, documents),
            Self::Several(mergers) => {
                let mut all = Need::default();
                for need in mergers.iter().map(|merger| merger.need(documents)) {
                    all.working = all.working.max(need.working);
                    all.result += need.result;
                }
                // The results are copied into one object.
                all.working = all.working.max(all.result);
                all
            }
        }
    }
}

/// Bytes that `topk` needs to find the best of these rows.
pub(super) fn sorting_bytes(topk: &TopK, rows: &Rows<'_>) -> usize {
    let width = topk.columns().len();
    let mut candidates = Sizes::default();
    for row in rows.all() {
        candidates.add(candidate_bytes(
            (0..width).map(|column| rows.value(row, column)),
        ));
    }
    candidates.of(candidates_max(topk.needed()))
}

fn candidate_bytes<'v>(values: impl Iterator<Item = Option<Json<'v>>>) -> usize {
    let value_bytes = values.map(|value| value.map_or(VALUE_BYTES, parsed_bytes));
    CANDIDATE_BYTES + value_bytes.sum::<usize>()
}

fn topk_need(topk: &TopK, documents: &[Document<'_>]) -> Need {
    let columns = topk.columns();
    let lists = Lists::measure(documents, &topk.at, &columns);
    Need {
        working: lists.texts.count * Rows::row_bytes(&columns)
            + lists.candidates.of(candidates_max(topk.needed())),
        result: lists.texts.of(topk.n),
    }
}

fn group_need(group: &Group, documents: &[Document<'_>]) -> Need {
    let sorted_by = Columns::new(group.by.iter().map(|field| &field.at));
    let lists = Lists::measure(documents, &group.at, &sorted_by);

    // A row is no longer than the entries of its group together, apart from its averages.
    let added_bytes: usize = group
        .averages
        .iter()
        .map(|it| it.at.as_str().len() + NUMBER_BYTES)
        .sum();
    let entries_per_row = 1 + group.sums.len() + group.extremes.len();
    let row_bytes = |rows: usize| {
        let rows = rows.min(lists.texts.count);
        lists.texts.of(rows * entries_per_row) + rows * added_bytes
    };

    let chosen = group.n.unwrap_or(usize::MAX);
    let candidates = candidates_max(chosen);
    Need {
        working: lists.texts.count * (Rows::row_bytes(&group.columns()) + Partition::ROW_BYTES)
            + lists.compared.of(2)
            + lists.candidates.of(candidates)
            + row_bytes(chosen.max(1)),
        result: row_bytes(chosen),
    }
}

/// Memory for a value that is taken apart completely.
fn parsed_bytes(value: Json<'_>) -> usize {
    let text = value.get();
    let mut values = 1;
    if text.starts_with(['[', '{']) {
        // One of these precedes each inner value. Those within strings only make the estimate higher.
        let is_before_value = |byte: &u8| u8::from(matches!(byte, b',' | b'[' | b'{'));
        // The compiler counts many bytes at once if the count fits into a byte.
        for chunk in text.as_bytes().chunks(128) {
            values += usize::from(chunk.iter().map(is_before_value).sum::<u8>());
        }
    }
    values * VALUE_BYTES + text.len() * TEXT_COPIES
}

/// Memory for a value of the merger `object`. It sorts the members of an object and then joins one member after the
/// other, and it compares lists entry by entry.
fn nested_bytes(value: Json<'_>) -> usize {
    if value.get().starts_with('{') {
        let mut sorted = 0;
        let mut largest = 0;
        for (name, member) in raw_members(value) {
            sorted += members::bytes_for(name);
            largest = largest.max(nested_bytes(member));
        }
        return sorted + largest;
    }
    entries(value).map(parsed_bytes).max().unwrap_or(0)
}

// === impl Lists ===

impl Lists {
    /// Measures the lists at `at`, whose entries are sorted by these columns.
    fn measure(documents: &[Document<'_>], at: &Pointer, sorted_by: &Columns<'_>) -> Self {
        let mut lists = Self::default();
        let mut values = Vec::new();
        for entry in all_entries(documents, at) {
            sorted_by.find(entry, &mut values);
            lists
                .candidates
                .add(candidate_bytes(values.iter().copied()));
            lists.texts.add(entry.get().len() + 1);
            lists.compared.add(parsed_bytes(entry));
        }
        lists
    }
}

// === impl Sizes ===

impl Sizes {
    fn add(&mut self, bytes: usize) {
        self.count += 1;
        self.total += bytes;
        self.largest = self.largest.max(bytes);
    }

    /// An upper bound for the size of any `count` of the items.
    fn of(&self, count: usize) -> usize {
        self.total.min(self.largest.saturating_mul(count))
    }
}
