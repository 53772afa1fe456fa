//! Sorts the entries of all shards by some of their values.
//!
//! JSON has no type for timestamps, and some programs send numbers in quotes. The meaning of texts is therefore
//! decided once for all entries, before any two are compared. That keeps the order total.

mod possible;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::HashSet;
use std::ops::Range;

use super::error::MergeError;
use super::instant::Instant;
use crate::decimal::{Decimal, non_finite};
use crate::json::{Json, Pointer, canonical, entries, is_null, unquoted};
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

/// The rows that are sorted. A row is named by a number, which also decides ties.
pub(super) trait SortValues {
    /// The JSON that a row has for the sort field with this index.
    fn sort_value(&self, row: usize, field: usize) -> Option<Cow<'_, str>>;
}

/// The order of the rows of one merge: by the first field, with ties decided by the further fields.
///
/// All rows must be [counted](Ranking::count) before any are compared.
pub(super) struct Ranking<'r> {
    by: &'r [SortField],
    values: &'r dyn SortValues,
    /// Whether `values` has one more field, which identifies a row. Of rows with the same id, only the best one counts.
    has_ids: bool,
    /// One for each field.
    columns: Vec<Column>,
    entry_count: usize,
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
    Time(Instant),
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

impl<'r> Ranking<'r> {
    pub(super) fn new(by: &'r [SortField], values: &'r dyn SortValues) -> Self {
        Self {
            by,
            values,
            has_ids: false,
            columns: by.iter().map(|_| Column::default()).collect(),
            entry_count: 0,
        }
    }

    pub(super) fn with_ids(self, has_ids: bool) -> Self {
        Self { has_ids, ..self }
    }

    /// Notes the types of these rows' values.
    pub(super) fn count(&mut self, rows: impl Iterator<Item = usize>) {
        for row in rows {
            self.entry_count += 1;
            for (field, column) in self.columns.iter_mut().enumerate() {
                let value = self.values.sort_value(row, field);
                column.is_present |= value.is_some();
                if let Some(key) = key_of(value.as_deref()) {
                    column.count(&key);
                }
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

    /// Returns the first `count` of these rows in this order, and stores at most [`candidates_max`] on the way.
    pub(super) fn best(&self, rows: impl Iterator<Item = usize>, count: usize) -> Vec<usize> {
        let mut rows = rows.peekable();
        let mut best = Vec::new();
        while count > 0 && rows.peek().is_some() {
            // Once the result is full, most rows are dismissed by a comparison with its end.
            let end = best.get(count - 1).copied();
            let room = candidates_max(count) - best.len();
            self.with_ranks(end.as_slice(), |end_ranks| {
                let is_better =
                    |row: &usize| end.is_none() || self.compare_with(*row, end_ranks).is_lt();
                best.extend(rows.by_ref().filter(is_better).take(room));
            });
            best = self.sorted(&best);
            self.keep_unique(&mut best);
            best.truncate(count);
        }
        best
    }

    /// Compares two rows by their values.
    pub(super) fn compare(&self, one: usize, other: usize) -> Ordering {
        let compare =
            |field| self.with_rank(other, field, |other| self.compare_field(one, field, other));
        first_difference((0..self.by.len()).map(compare))
    }

    /// The first row that ranks behind the next one.
    pub(super) fn first_unsorted(&self, rows: Range<usize>) -> Option<usize> {
        let width = self.by.len();
        rows.clone().step_by(BATCH_ENTRIES).find_map(|begin| {
            let batch: Vec<usize> = (begin..rows.end).take(BATCH_ENTRIES + 1).collect();
            let position = self.with_ranks(&batch, |ranks| {
                let mut neighbours = ranks.chunks(width).zip(ranks.chunks(width).skip(1));
                neighbours.position(|(one, next)| self.compare_ranks(one, next).is_gt())
            });
            Some(begin + position?)
        })
    }

    fn keep_unique(&self, rows: &mut Vec<usize>) {
        if !self.has_ids {
            return;
        }
        let mut seen = HashSet::new();
        rows.retain(|&row| {
            let id = self.values.sort_value(row, self.by.len());
            let id = id.as_deref().map(Json::valid);
            // `null` identifies no entry, just as a missing value does not.
            id.is_none_or(|id| is_null(id) || seen.insert(canonical(id).into_owned()))
        });
    }

    /// The rows in this order. Equal ones keep their order.
    fn sorted(&self, rows: &[usize]) -> Vec<usize> {
        let width = self.by.len();
        let mut positions: Vec<usize> = (0..rows.len()).collect();
        self.with_ranks(rows, |ranks| {
            let ranks_at = |position: usize| &ranks[position * width..][..width];
            positions.sort_by(|&one, &other| self.compare_ranks(ranks_at(one), ranks_at(other)));
        });
        positions
            .into_iter()
            .map(|position| rows[position])
            .collect()
    }

    /// Calls `work` with the ranks of all fields of these rows. They borrow from values that exist only meanwhile.
    fn with_ranks<T>(&self, rows: &[usize], work: impl FnOnce(&[Rank<'_>]) -> T) -> T {
        let mut values = Vec::with_capacity(rows.len() * self.by.len());
        for &row in rows {
            values.extend((0..self.by.len()).map(|field| self.values.sort_value(row, field)));
        }
        let keys: Vec<_> = values
            .iter()
            .map(|value| key_of(value.as_deref()))
            .collect();

        let mut ranks = Vec::with_capacity(keys.len());
        let fields = self.by.iter().zip(&self.columns).cycle();
        for (key, (field, column)) in keys.iter().zip(fields) {
            ranks.push(column.rank(key.as_ref(), field.texts));
        }
        work(&ranks)
    }

    /// Like [`Ranking::with_ranks`] for a single value, which needs no allocation.
    fn with_rank<T>(&self, row: usize, field: usize, work: impl FnOnce(&Rank<'_>) -> T) -> T {
        let value = self.values.sort_value(row, field);
        let key = key_of(value.as_deref());
        work(&self.columns[field].rank(key.as_ref(), self.by[field].texts))
    }

    fn compare_field(&self, row: usize, field: usize, other: &Rank<'_>) -> Ordering {
        self.with_rank(row, field, |rank| self.by[field].compare(rank, other))
    }

    fn compare_with(&self, row: usize, others: &[Rank<'_>]) -> Ordering {
        let compare = |(field, other)| self.compare_field(row, field, other);
        first_difference(others.iter().enumerate().map(compare))
    }

    fn compare_ranks(&self, one: &[Rank<'_>], other: &[Rank<'_>]) -> Ordering {
        let fields = self.by.iter().zip(one.iter().zip(other));
        first_difference(fields.map(|(field, (one, other))| field.compare(one, other)))
    }
}

fn first_difference(mut orderings: impl Iterator<Item = Ordering>) -> Ordering {
    orderings
        .find(|ordering| ordering.is_ne())
        .unwrap_or(Ordering::Equal)
}

/// Maximum number of entries that [`Ranking::best`] stores to find the first `count`.
pub(super) fn candidates_max(count: usize) -> usize {
    count.saturating_add(count.max(BATCH_ENTRIES))
}

fn key_of(value: Option<&str>) -> Option<Key<'_>> {
    key(Json::valid(value?))
}

/// Reads a value. `None` for `null` and for objects, which have no order.
fn key(value: Json<'_>) -> Option<Key<'_>> {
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
