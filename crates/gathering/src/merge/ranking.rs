//! Sorts the entries of all shards by one of their values.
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

/// A value by which entries are sorted.
enum Key<'v> {
    Number(Decimal<'v>),
    Text(String),
    Boolean(bool),
    List(Vec<Option<Key<'v>>>),
}

/// The place of a value among the others.
enum Rank<'k> {
    /// There is no value to sort by. Such entries come last, whatever the order.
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
}

/// Counts the types of the values that are compared with each other.
#[derive(Default)]
struct Column {
    numbers: usize,
    quoted_numbers: usize,
    timestamps: usize,
    /// Texts that are neither numbers, timestamps nor [`PLACEHOLDERS`].
    words: usize,
    /// For values that are lists, a column for each position.
    elements: Vec<Column>,
}

/// Returns the indexes of the entries in the order of their values at a place. Entries without a value there come
/// last, whatever the order. Equal entries keep the order of their shards.
pub(super) fn ranked(entries: &[&RawValue], by: &Pointer, order: Order) -> Vec<usize> {
    let keys: Vec<Option<Key<'_>>> = entries.iter().map(|entry| key(by.of(entry)?)).collect();
    let mut column = Column::default();
    for key in keys.iter().flatten() {
        column.count(key);
    }

    let ranks = keys.iter().map(|key| column.rank(key.as_ref()));
    let mut ranked: Vec<(Rank<'_>, usize)> = ranks.zip(0..).collect();
    ranked.sort_by(|(one, _), (other, _)| compare(one, other, order));
    ranked.into_iter().map(|(_, index)| index).collect()
}

/// Fails if some of the entries must be chosen, and none has the place `by`, which is then probably misspelt. If all
/// entries fit into the result, or have `null` there, they may simply lack an optional value.
pub(super) fn check_place(
    entries: &[&RawValue],
    by: &Pointer,
    chosen: usize,
) -> Result<(), String> {
    if entries.len() <= chosen || entries.iter().any(|entry| by.of(entry).is_some()) {
        return Ok(());
    }
    Err(format!(
        "no entry has a value to sort by at {by}; compare `by` of `topk` with an answer of a leaf"
    ))
}

/// Which of two values comes first in the result. Lists are compared element by element.
fn compare(one: &Rank<'_>, other: &Rank<'_>, order: Order) -> Ordering {
    let rising = match (one, other) {
        (Rank::Scalar(one), Rank::Scalar(other)) => one.cmp(other),
        (Rank::Missing, Rank::Missing) => return Ordering::Equal,
        (Rank::Missing, _) => return Ordering::Greater,
        (_, Rank::Missing) => return Ordering::Less,
        (Rank::Scalar(_), Rank::List(_)) => Ordering::Less,
        (Rank::List(_), Rank::Scalar(_)) => Ordering::Greater,
        (Rank::List(one), Rank::List(other)) => {
            for (element, other_element) in one.iter().zip(other) {
                let ordering = compare(element, other_element, order);
                if ordering.is_ne() {
                    return ordering;
                }
            }
            one.len().cmp(&other.len())
        }
    };
    match order {
        Order::Ascending => rising,
        Order::Descending => rising.reverse(),
    }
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
            Key::Text(text) if is_placeholder(text) => {}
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
    fn rank<'k>(&self, key: Option<&'k Key<'_>>) -> Rank<'k> {
        let scalar = match key {
            None => None,
            Some(Key::Number(number)) => Some(Scalar::Number(*number)),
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
                let ranks = columns.map(|(column, element)| column.rank(element.as_ref()));
                return Rank::List(ranks.collect());
            }
        };
        scalar.map_or(Rank::Missing, Rank::Scalar)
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
        let ranking = ranked(entries, by, order);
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
        let mut column = Column::default();
        keys.iter().flatten().for_each(|key| column.count(key));
        let ranks: Vec<_> = keys.iter().map(|key| column.rank(key.as_ref())).collect();

        for order in [Order::Ascending, Order::Descending] {
            for one in &ranks {
                for other in &ranks {
                    let ordering = compare(one, other, order);
                    assert_eq!(ordering, compare(other, one, order).reverse());
                    for third in &ranks {
                        if compare(other, third, order) == ordering {
                            assert_eq!(compare(one, third, order), ordering);
                        }
                    }
                }
            }
        }
    }
}
