//! Estimates the memory that a merge needs beside the responses, so that the caller can reserve it or refuse the
//! request.
//!
//! The estimates follow the data structures of the mergers, and assume the worst case, such as that all keys differ.

use serde_json::value::RawValue;

use super::builtin::Builtin;
use super::documents::{Document, all_entries, documents};
use super::group::Group;
use super::members;
use super::partition::Partition;
use super::ranking::candidates_max;
use super::topk::TopK;
use crate::json::{Pointer, entries, raw_members};
use crate::record::Record;
use crate::shard::ShardNumber;

/// Memory for a value that is sorted, or that is stored in a map.
const VALUE_BYTES: usize = 192;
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
                // With invalid JSON, the merge fails before it needs memory.
                let need = self.need(&documents(records).unwrap_or_default());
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
                for value in documents.iter().filter_map(|(_, document)| at.of(document)) {
                    need.working = need.working.max(parsed_bytes(value));
                    need.result += value.get().len();
                }
                need
            }
            Self::Histogram(at) => {
                let mut need = Need::default();
                for value in documents.iter().filter_map(|(_, document)| at.of(document)) {
                    // The text of the result grows, and is copied into its document.
                    need.working += nested_bytes(value) + value.get().len() * TEXT_COPIES;
                    need.result += value.get().len();
                }
                need
            }
            Self::Object(_) => {
                let mut need = Need::default();
                for (_, document) in documents {
                    need.working += nested_bytes(document);
                    need.result += document.get().len();
                }
                need
            }
            Self::Union(at) => {
                let lists = Lists::measure(documents, at, &[]);
                let entry_bytes = Partition::ENTRY_BYTES + size_of::<&RawValue>();
                Need {
                    working: lists.texts.count * entry_bytes + lists.compared.of(2),
                    result: lists.texts.total,
                }
            }
            Self::TopK(topk) => topk_need(topk, documents, &topk.at),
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

/// Bytes that `topk` needs to find the best entries of one list.
pub(super) fn sorting_bytes(topk: &TopK, list: &RawValue) -> usize {
    topk_need(topk, &[(ShardNumber(0), list)], &Pointer::default()).working
}

fn topk_need(topk: &TopK, documents: &[Document<'_>], at: &Pointer) -> Need {
    let pointers: Vec<&Pointer> = topk
        .by
        .iter()
        .map(|field| &field.at)
        .chain(&topk.unique)
        .collect();
    let lists = Lists::measure(documents, at, &pointers);
    Need {
        working: lists.candidates.of(candidates_max(topk.needed())),
        result: lists.texts.of(topk.n),
    }
}

fn group_need(group: &Group, documents: &[Document<'_>]) -> Need {
    let pointers: Vec<&Pointer> = group
        .by
        .iter()
        .chain(&group.extremes)
        .map(|field| &field.at)
        .collect();
    let lists = Lists::measure(documents, &group.at, &pointers);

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
        working: lists.texts.count * Partition::ENTRY_BYTES
            + lists.compared.of(2)
            + lists.candidates.of(candidates)
            + row_bytes(candidates),
        result: row_bytes(chosen),
    }
}

/// Memory for a value that is taken apart completely.
fn parsed_bytes(value: &RawValue) -> usize {
    let text = value.get();
    let mut values = 1;
    if text.starts_with(['[', '{']) {
        // One of these precedes each inner value. Those within strings only make the estimate higher.
        values += text.bytes().filter(|byte| b",[{".contains(byte)).count();
    }
    values * VALUE_BYTES + text.len() * TEXT_COPIES
}

/// Memory for a value of the merger `object`. It sorts the members of an object and then joins one member after the
/// other, and it compares lists entry by entry.
fn nested_bytes(value: &RawValue) -> usize {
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
    /// Measures the lists at `at`, whose entries are sorted by their values at `pointers`.
    fn measure(documents: &[Document<'_>], at: &Pointer, pointers: &[&Pointer]) -> Self {
        let mut lists = Self::default();
        for entry in all_entries(documents, at) {
            let value_bytes: usize = pointers
                .iter()
                .map(|pointer| pointer.of(entry))
                .map(|it| it.map_or(VALUE_BYTES, parsed_bytes))
                .sum();
            lists.candidates.add(CANDIDATE_BYTES + value_bytes);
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
