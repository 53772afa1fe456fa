//! Sorts the entries of all shards by some of their values.
//!
//! JSON has no type for timestamps, and some programs send numbers in quotes. The meaning of texts is therefore
//! decided once for all entries, before any two are compared. That keeps the order total.

use std::cmp::Ordering;

use serde_json::value::RawValue;

use super::builtin::Order;
use super::instant::Instant;
use crate::decimal::Decimal;
use crate::json::{Pointer, list};

/// Texts that stand for a missing value among numbers or timestamps.
const PLACEHOLDERS: [&str; 7] = ["", "-", "n/a", "na", "none", "null", "unknown"];
/// Texts are read as numbers if there are at least this many numbers for each other text. A few numbers prove
/// nothing, because titles and hashes can consist of digits too.
const NUMBERS_PER_WORD: usize = 3;

/// A place by which entries are sorted, with the rules for its values.
#[derive(Clone, Debug, PartialEq)]
pub struct SortField {
    /// Where an entry has the value.
    pub at: Pointer,
    /// Whether the highest or the lowest value comes first.
    pub order: Order,
    /// Where entries without a value stand, whatever the order is.
    pub nulls: Nulls,
    /// How texts are compared.
    pub texts: Texts,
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
    /// Never, because the route says that the place has plain texts.
    Plain,
}

/// A value by which entries are sorted.
enum Key<'v> {
    Number(Decimal<'v>),
    Text(String),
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

/// Counts the types of the values that are compared with each other.
#[derive(Default)]
struct Column {
    numbers: usize,
    quoted_numbers: usize,
    timestamps: usize,
    placeholders: usize,
    /// Texts that are neither numbers, timestamps nor [`PLACEHOLDERS`].
    words: usize,
    /// For values that are lists, a column for each position.
    elements: Vec<Column>,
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

    fn keys<'v>(&self, entries: &[&'v RawValue]) -> Vec<Option<Key<'v>>> {
        let values = entries.iter().map(|entry| self.at.of(entry));
        values.map(|value| key(value?)).collect()
    }

    fn ranks<'k>(&self, keys: &'k [Option<Key<'_>>]) -> Vec<Rank<'k>> {
        let mut column = Column::default();
        for key in keys.iter().flatten() {
            column.count(key);
        }
        let ranks = keys.iter().map(|key| column.rank(key.as_ref(), self.texts));
        ranks.collect()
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

/// Returns the indexes of the entries in the order of the first field. Each further field decides the ties of those
/// before it. Equal entries keep the order of their shards.
pub(super) fn ranked(entries: &[&RawValue], by: &[SortField]) -> Vec<usize> {
    let keys: Vec<_> = by.iter().map(|field| field.keys(entries)).collect();
    let mut columns = Vec::with_capacity(by.len());
    for (field, keys) in by.iter().zip(&keys) {
        columns.push((field, field.ranks(keys)));
    }

    let mut ranking: Vec<usize> = (0..entries.len()).collect();
    ranking.sort_by(|&one, &other| {
        for (field, ranks) in &columns {
            let ordering = field.compare(&ranks[one], &ranks[other]);
            if ordering.is_ne() {
                return ordering;
            }
        }
        Ordering::Equal
    });
    ranking
}

/// The rank of each entry, from the result of [`ranked`].
pub(super) fn rank_of_each(ranking: &[usize]) -> Vec<usize> {
    let mut ranks = vec![0; ranking.len()];
    for (rank, &entry) in ranking.iter().enumerate() {
        ranks[entry] = rank;
    }
    ranks
}

/// Fails if some of the entries must be chosen, and none has a place of `by`, which is then probably misspelt. If all
/// entries fit into the result, or have `null` there, they may simply lack an optional value.
pub(super) fn check_places(
    entries: &[&RawValue],
    by: &[SortField],
    chosen: usize,
) -> Result<(), String> {
    for SortField { at, .. } in by {
        if entries.len() > chosen && entries.iter().all(|entry| at.of(entry).is_none()) {
            return Err(format!(
                "no entry has a value to sort by at {at}; compare `by` in `merge` with an answer of a \
                 leaf"
            ));
        }
    }
    Ok(())
}

/// Reads a value. `None` for `null` and for objects, which have no order.
fn key(value: &RawValue) -> Option<Key<'_>> {
    if let Some(number) = Decimal::of(value) {
        return Some(Key::Number(number));
    }
    match value.get() {
        "true" => Some(Key::Boolean(true)),
        "false" => Some(Key::Boolean(false)),
        text if text.starts_with('[') => {
            let elements = list(value)?.into_iter().map(key);
            Some(Key::List(elements.collect()))
        }
        text => serde_json::from_str(text).ok().map(Key::Text),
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
                let columns = self.elements.iter().zip(elements);
                let ranks = columns.map(|(column, element)| column.rank(element.as_ref(), texts));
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
    number(text).is_some() || text.eq_ignore_ascii_case("nan")
}

/// The rank of a number that was sent as text; none for `NaN`, which is neither more nor less than others.
fn number(text: &str) -> Option<Scalar<'_>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.eq_ignore_ascii_case("inf") && !unsigned.eq_ignore_ascii_case("infinity") {
        return Decimal::of_text(text).map(Scalar::Number);
    }
    match text.starts_with('-') {
        true => Some(Scalar::NegativeInfinity),
        false => Some(Scalar::Infinity),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted<'v>(entries: &[&'v RawValue], by: &Pointer, order: Order) -> Vec<&'v RawValue> {
        let ranking = ranked(
            entries,
            &[SortField::new(by.clone(), order, Texts::ByMajority)],
        );
        ranking.into_iter().map(|index| entries[index]).collect()
    }

    #[test]
    fn values_are_sorted_by_meaning_and_not_by_spelling() {
        for (values, expected) in [
            (r#"["543","1806502","2"]"#, r#"["1806502","543","2"]"#),
            (
                r#"["NaN","-Inf","1e+06","+Inf","0.5"]"#,
                r#"["+Inf","1e+06","0.5","-Inf","NaN"]"#,
            ),
            (r#"["9",10,"11"]"#, r#"["11",10,"9"]"#),
            // With this many other texts, the digits may be names.
            (r#"["9","10","b"]"#, r#"["b","9","10"]"#),
            (
                r#"["2026-01-09","2026-01-10"]"#,
                r#"["2026-01-10","2026-01-09"]"#,
            ),
            (r#"[null,1,{},3,true]"#, r#"[3,1,null,{},true]"#),
        ] {
            let list: &RawValue = serde_json::from_str(values).unwrap();
            let entries = crate::json::list(list).unwrap();
            let top = Pointer::default();
            let falling = sorted(&entries, &top, Order::Descending);
            assert_eq!(crate::json::joined(&falling), expected);

            let rising = sorted(&entries, &top, Order::Ascending);
            let last = rising.last().map(|value| value.get());
            let has_others = values.contains("null") || values.contains("NaN");
            let expected_last = if has_others {
                falling.last()
            } else {
                falling.first()
            };
            assert_eq!(last, expected_last.map(|value| value.get()), "{values}");
        }
    }

    fn sorted_text(values: &str, order: Order) -> String {
        let entries = list(serde_json::from_str(values).unwrap()).unwrap();
        crate::json::joined(&sorted(&entries, &Pointer::default(), order))
    }

    #[test]
    fn timestamps_lists_and_booleans_have_their_own_order() {
        // Each case has values in rising order, and values that come last in both orders.
        for (rising, last) in [
            (
                &[
                    r#""2026-01-01T12:00:00+05:00""#,
                    r#""2026-01-01T12:00:00Z""#,
                    r#""2026-01-01T12:00:00.1Z""#,
                    r#""2026-01-01T12:00:00.15Z""#,
                    r#""2026-01-02""#,
                ][..],
                &[r#""never""#, r#""""#][..],
            ),
            (&[r#""95""#, r#""1000""#], &[r#""""#, r#""N/A""#]),
            (&[r#""95""#, r#""900""#, r#""1000""#], &[r#""error""#]),
            (&[r#""1984""#, r#""300""#, r#""Alien""#], &[]),
            (&["false", "true"], &["null"]),
            (
                &["[9]", r#"[9,"a"]"#, r#"[9.0,"b"]"#, r#"[1e2,"a"]"#],
                &[r#"[null,"a"]"#, "null"],
            ),
            (
                &[
                    r#"["9","2026-01-01T12:00:00Z"]"#,
                    r#"["9","2026-01-01T12:00:00.1Z"]"#,
                    r#"["10","2025-01-01T12:00:00Z"]"#,
                ],
                &[],
            ),
        ] {
            let falling: Vec<&str> = rising.iter().rev().copied().collect();
            let text =
                |one: &[&str], other: &[&str]| format!("[{}]", [one, other].concat().join(","));
            assert_eq!(
                sorted_text(&text(last, &falling), Order::Ascending),
                text(rising, last)
            );
            assert_eq!(
                sorted_text(&text(last, rising), Order::Descending),
                text(&falling, last)
            );
        }
    }

    #[test]
    fn the_order_of_mixed_values_is_total() {
        let values = r#"[1,"2","10","b","",true,null,{},[],[1],[1,null],[1,"a"],[null],[[2]],["2026-01-01"]]"#;
        let entries = list(serde_json::from_str(values).unwrap()).unwrap();
        let keys: Vec<_> = entries.into_iter().map(key).collect();

        for (order, nulls, texts) in [
            (Order::Ascending, Nulls::Last, Texts::ByMajority),
            (Order::Descending, Nulls::Last, Texts::ByMajority),
            (Order::Ascending, Nulls::First, Texts::ByColumn),
            (Order::Descending, Nulls::First, Texts::Plain),
        ] {
            let mut field = SortField::new(Pointer::default(), order, texts);
            field.nulls = nulls;
            let ranks = field.ranks(&keys);
            for one in &ranks {
                for other in &ranks {
                    let ordering = field.compare(one, other);
                    assert_eq!(ordering, field.compare(other, one).reverse());
                    for third in &ranks {
                        if field.compare(other, third) == ordering {
                            assert_eq!(field.compare(one, third), ordering);
                        }
                    }
                }
            }
        }
    }
}
