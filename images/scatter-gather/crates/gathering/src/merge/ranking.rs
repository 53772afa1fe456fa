//! Sorts the entries of all shards by some of their values.
//!
//! JSON has no type for timestamps, and some programs send numbers in quotes. The meaning of texts is therefore
//! decided once for all entries, before any two are compared. That keeps the order total.

mod possible;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::HashSet;

use serde_json::value::RawValue;

use super::error::MergeError;
use super::instant::Instant;
use crate::decimal::{Decimal, non_finite};
use crate::json::{Pointer, canonical, entries, is_null, unquoted};
use crate::omitted::{Column, Omitted};

/// Texts that stand for a missing value among numbers or timestamps.
const PLACEHOLDERS: [&str; 7] = ["", "-", "n/a", "na", "none", "null", "unknown"];
/// Texts are read as numbers if there are at least this many numbers for each other text. A few numbers prove
/// nothing, because titles and hashes can consist of digits too.
const NUMBERS_PER_WORD: usize = 3;
/// Minimum number of further entries that are collected before the candidates for a result are sorted again.
const BATCH_ENTRIES: usize = 256;

/// A place by which entries are sorted, with the rules for its values.
#[derive(Clone, Debug, PartialEq)]
pub struct SortField {
    /// Where an entry has the value.
    pub at: Pointer,
    /// Whether the highest or the lowest value comes first.
    pub order: Order,
    /// Where entries without a value are placed, whatever the order is.
    pub nulls: Nulls,
    /// How texts are compared.
    pub texts: Texts,
}

/// The order in which entries are sorted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Order {
    /// The highest value comes first.
    Descending,
    /// The lowest value comes first.
    Ascending,
}

/// The position of entries that have no value to sort by.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Nulls {
    /// Before all other entries.
    First,
    /// After all other entries.
    Last,
}

/// Decides when the texts at a place are compared as numbers or timestamps.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Texts {
    /// If most of them are numbers or timestamps. The others then count as missing.
    ByMajority,
    /// If all of them are numbers, or all are timestamps, because a column of SQL has one type.
    ByColumn,
    /// Never, because the route lists the field in `text`.
    Plain,
}

/// The order of the entries of one merge: by the first field, with ties decided by the further fields.
///
/// All entries must be [counted](Ranking::count) before any are compared.
pub(super) struct Ranking<'f> {
    by: &'f [SortField],
    /// One for each field.
    columns: Vec<Column>,
    entry_count: usize,
}

/// An entry that may belong to a result.
pub(super) struct Candidate<'v> {
    /// The position among all entries, which decides ties.
    pub(super) index: usize,
    pub(super) entry: Cow<'v, RawValue>,
}

/// A value by which entries are sorted.
enum Key<'v> {
    Number(Decimal<'v>),
    Text(Cow<'v, str>),
    Boolean(bool),
    List(Vec<Option<Key<'v>>>),
}

/// The place of a value among the others.
enum Rank<'k> {
    /// There is no value to sort by.
    Missing,
    Scalar(Scalar<'k>),
    List(Vec<Rank<'k>>),
}

/// A single value. Values of different types are in the order of these variants.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
enum Scalar<'k> {
    Boolean(bool),
    Text(&'k str),
    Time(Instant<'k>),
    NegativeInfinity,
    Number(Decimal<'k>),
    Infinity,
    /// `NaN` in a column of SQL, where PostgreSQL and DuckDB have it.
    NotANumber,
    /// A text in a column of SQL. SQLite allows numbers in the same column, and sorts them first.
    ColumnText(&'k str),
}

// === impl SortField ===

impl SortField {
    /// A field whose entries without a value come last.
    pub fn new(at: Pointer, order: Order, texts: Texts) -> Self {
        Self {
            at,
            order,
            nulls: Nulls::Last,
            texts,
        }
    }

    /// Which of two values comes first in the result. Lists are compared element by element.
    fn compare(&self, one: &Rank<'_>, other: &Rank<'_>) -> Ordering {
        let missing_to_present = match self.nulls {
            Nulls::First => Ordering::Less,
            Nulls::Last => Ordering::Greater,
        };
        let rising = match (one, other) {
            (Rank::Scalar(one), Rank::Scalar(other)) => one.cmp(other),
            (Rank::Missing, Rank::Missing) => return Ordering::Equal,
            (Rank::Missing, _) => return missing_to_present,
            (_, Rank::Missing) => return missing_to_present.reverse(),
            (Rank::Scalar(_), Rank::List(_)) => Ordering::Less,
            (Rank::List(_), Rank::Scalar(_)) => Ordering::Greater,
            (Rank::List(one), Rank::List(other)) => {
                for (element, other_element) in one.iter().zip(other) {
                    let ordering = self.compare(element, other_element);
                    if ordering.is_ne() {
                        return ordering;
                    }
                }
                one.len().cmp(&other.len())
            }
        };
        match self.order {
            Order::Ascending => rising,
            Order::Descending => rising.reverse(),
        }
    }
}

// === impl Ranking ===

impl<'f> Ranking<'f> {
    pub(super) fn new(by: &'f [SortField]) -> Self {
        Self {
            by,
            columns: by.iter().map(|_| Column::default()).collect(),
            entry_count: 0,
        }
    }

    /// Notes the types of an entry's values.
    pub(super) fn count(&mut self, entry: &RawValue) {
        self.entry_count += 1;
        for (field, column) in self.by.iter().zip(&mut self.columns) {
            let value = field.at.of(entry);
            column.is_present |= value.is_some();
            if let Some(key) = value.and_then(key) {
                column.count(&key);
            }
        }
    }

    /// Counts all entries that a list had before it was reduced.
    pub(super) fn count_original(&mut self, omitted: &Omitted) {
        self.entry_count += omitted.sent;
        for (column, other) in self.columns.iter_mut().zip(&omitted.columns) {
            column.add(other);
        }
    }

    pub(super) fn into_columns(self) -> Vec<Column> {
        self.columns
    }

    /// Fails if some of the entries must be chosen, and none has a place of `by`, which is then probably misspelt. If
    /// all entries fit into the result, or have `null` there, they may simply lack an optional value.
    pub(super) fn check_pointers(&self, chosen: usize) -> Result<(), MergeError> {
        for (SortField { at, .. }, column) in self.by.iter().zip(&self.columns) {
            if self.entry_count > chosen && !column.is_present {
                return Err(MergeError(format!(
                    "no entry has a value to sort by at {at}; compare `by` in `merge` with a response of a \
                     leaf"
                )));
            }
        }
        Ok(())
    }

    /// Returns the first `count` entries in this order, and stores at most [`candidates_max`] on the way. Of several
    /// entries with the same value at `unique`, only the first one counts.
    pub(super) fn best<'v>(
        &self,
        entries: impl Iterator<Item = Cow<'v, RawValue>>,
        count: usize,
        unique: Option<&Pointer>,
    ) -> Vec<Candidate<'v>> {
        let mut candidates = Vec::new();
        for (index, entry) in entries.enumerate() {
            candidates.push(Candidate { index, entry });
            if candidates.len() == candidates_max(count) {
                candidates = self.keep_best(candidates, count, unique);
            }
        }
        self.keep_best(candidates, count, unique)
    }

    /// Compares two entries.
    pub(super) fn compare(&self, one: &RawValue, other: &RawValue) -> Ordering {
        let one: Vec<_> = self.keys(one).collect();
        let other: Vec<_> = self.keys(other).collect();
        self.compare_ranks(&self.ranks(&one), &self.ranks(&other))
    }

    /// Whether the entries are in this order already.
    pub(super) fn is_sorted<'v>(&self, entries: impl Iterator<Item = &'v RawValue>) -> bool {
        self.first_unsorted(entries).is_none()
    }

    /// The position of the first entry that ranks behind the next one.
    pub(super) fn first_unsorted<'v>(
        &self,
        entries: impl Iterator<Item = &'v RawValue>,
    ) -> Option<usize> {
        let mut keys = entries.map(|entry| self.keys(entry).collect::<Vec<_>>());
        let mut previous = keys.next()?;
        keys.position(|next| {
            let ordering = self.compare_ranks(&self.ranks(&previous), &self.ranks(&next));
            previous = next;
            ordering.is_gt()
        })
    }

    fn keep_best<'v>(
        &self,
        candidates: Vec<Candidate<'v>>,
        count: usize,
        unique: Option<&Pointer>,
    ) -> Vec<Candidate<'v>> {
        let mut positions = self.sorted_positions(&candidates);
        if let Some(unique) = unique {
            let mut seen = HashSet::new();
            positions.retain(|&position| {
                let id = unique.of(&candidates[position].entry);
                // `null` identifies no entry, just as a missing value does not.
                id.is_none_or(|id| is_null(id) || seen.insert(canonical(id)))
            });
        }
        positions.truncate(count);

        let mut candidates: Vec<_> = candidates.into_iter().map(Some).collect();
        positions
            .into_iter()
            .filter_map(|position| candidates[position].take())
            .collect()
    }

    /// The positions of the candidates in this order. Equal ones keep their order.
    fn sorted_positions(&self, candidates: &[Candidate<'_>]) -> Vec<usize> {
        let width = self.by.len();
        let mut keys = Vec::with_capacity(candidates.len() * width);
        for candidate in candidates {
            keys.extend(self.keys(&candidate.entry));
        }
        let ranks = self.ranks(&keys);
        let ranks_at = |position: usize| &ranks[position * width..][..width];

        let mut positions: Vec<usize> = (0..candidates.len()).collect();
        positions.sort_by(|&one, &other| self.compare_ranks(ranks_at(one), ranks_at(other)));
        positions
    }

    /// The value of an entry for each field.
    fn keys<'v>(&self, entry: &'v RawValue) -> impl Iterator<Item = Option<Key<'v>>> {
        self.by.iter().map(move |field| key(field.at.of(entry)?))
    }

    /// The ranks of the keys of one entry, or of several entries in a row.
    fn ranks<'k>(&self, keys: &'k [Option<Key<'_>>]) -> Vec<Rank<'k>> {
        let mut ranks = Vec::with_capacity(keys.len());
        let fields = self.by.iter().zip(&self.columns).cycle();
        for (key, (field, column)) in keys.iter().zip(fields) {
            ranks.push(column.rank(key.as_ref(), field.texts));
        }
        ranks
    }

    fn compare_ranks(&self, one: &[Rank<'_>], other: &[Rank<'_>]) -> Ordering {
        for (field, (one, other)) in self.by.iter().zip(one.iter().zip(other)) {
            let ordering = field.compare(one, other);
            if ordering.is_ne() {
                return ordering;
            }
        }
        Ordering::Equal
    }
}

/// Maximum number of entries that [`Ranking::best`] stores to find the first `count`.
pub(super) fn candidates_max(count: usize) -> usize {
    count.saturating_add(count.max(BATCH_ENTRIES))
}

/// Reads a value. `None` for `null` and for objects, which have no order.
fn key(value: &RawValue) -> Option<Key<'_>> {
    if let Some(number) = Decimal::of(value) {
        return Some(Key::Number(number));
    }
    match value.get() {
        "true" => Some(Key::Boolean(true)),
        "false" => Some(Key::Boolean(false)),
        text if text.starts_with('[') => Some(Key::List(entries(value).map(key).collect())),
        _ => unquoted(value).map(Key::Text),
    }
}

// === impl Column ===

impl Column {
    fn count(&mut self, key: &Key<'_>) {
        match key {
            Key::Number(_) => self.numbers += 1,
            Key::Text(text) if is_number(text) => self.quoted_numbers += 1,
            Key::Text(text) if Instant::parse(text).is_some() => self.timestamps += 1,
            Key::Text(text) if is_placeholder(text) => self.placeholders += 1,
            Key::Text(_) => self.words += 1,
            Key::Boolean(_) => {}
            Key::List(elements) => {
                if self.elements.len() < elements.len() {
                    self.elements.resize_with(elements.len(), Self::default);
                }
                for (column, element) in self.elements.iter_mut().zip(elements) {
                    if let Some(element) = element {
                        column.count(element);
                    }
                }
            }
        }
    }

    /// The rank of a value that was counted in this column.
    fn rank<'k>(&self, key: Option<&'k Key<'_>>, texts: Texts) -> Rank<'k> {
        let scalar = match key {
            None => None,
            Some(Key::Number(number)) => Some(Scalar::Number(*number)),
            Some(Key::Text(text)) if texts == Texts::Plain => Some(Scalar::ColumnText(text)),
            Some(Key::Text(text)) if texts == Texts::ByColumn => Some(self.column_value(text)),
            Some(Key::Text(text)) if self.has_quoted_numbers() => number(text),
            Some(Key::Text(text)) if self.has_timestamps() => {
                Instant::parse(text).map(Scalar::Time)
            }
            Some(Key::Text(text)) => Some(Scalar::Text(text)),
            // PHP writes `false` for a missing value, so `false` among other values comes last.
            Some(Key::Boolean(_)) if self.has_numbers_or_texts() => None,
            Some(Key::Boolean(boolean)) => Some(Scalar::Boolean(*boolean)),
            Some(Key::List(elements)) => {
                let ranks = self
                    .elements
                    .iter()
                    .zip(elements)
                    .map(|(column, element)| column.rank(element.as_ref(), texts));
                return Rank::List(ranks.collect());
            }
        };
        scalar.map_or(Rank::Missing, Rank::Scalar)
    }

    /// The meaning of a text by the rule [`Texts::ByColumn`].
    fn column_value<'k>(&self, text: &'k str) -> Scalar<'k> {
        let plain_texts = self.words + self.placeholders;
        if plain_texts + self.timestamps == 0 {
            return number(text).unwrap_or(Scalar::NotANumber);
        }
        if plain_texts + self.quoted_numbers + self.numbers == 0
            && let Some(instant) = Instant::parse(text)
        {
            return Scalar::Time(instant);
        }
        Scalar::ColumnText(text)
    }

    /// Whether the texts of this column are read as numbers.
    fn has_quoted_numbers(&self) -> bool {
        let others = self.words + self.timestamps;
        self.quoted_numbers > 0 && self.quoted_numbers + self.numbers >= NUMBERS_PER_WORD * others
    }

    /// Whether the texts of this column are read as timestamps.
    fn has_timestamps(&self) -> bool {
        self.timestamps > 0 && self.timestamps >= self.words + self.quoted_numbers
    }

    fn has_numbers_or_texts(&self) -> bool {
        self.numbers + self.quoted_numbers + self.timestamps + self.words > 0
    }
}

fn is_placeholder(text: &str) -> bool {
    let text = text.trim();
    PLACEHOLDERS.iter().any(|it| it.eq_ignore_ascii_case(text))
}

fn is_number(text: &str) -> bool {
    Decimal::of_text(text).is_some() || non_finite(text).is_some()
}

/// The rank of a number that was sent as text; none for `NaN`, which is neither more nor less than others.
fn number(text: &str) -> Option<Scalar<'_>> {
    match non_finite(text) {
        None => Decimal::of_text(text).map(Scalar::Number),
        Some(number) if number.is_nan() => None,
        Some(number) if number < 0.0 => Some(Scalar::NegativeInfinity),
        Some(_) => Some(Scalar::Infinity),
    }
}

#[cfg(test)]
mod tests;
