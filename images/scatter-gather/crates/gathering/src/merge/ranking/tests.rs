//! The order of values of each type.

use super::*;
use crate::json::{list, parsed};

impl SortValues for Vec<Json<'_>> {
    fn sort_value(&self, row: usize, _: usize) -> Option<Cow<'_, str>> {
        Some(self[row].get().into())
    }
}

fn sorted<'v>(entries: &[Json<'v>], by: &Pointer, order: Order) -> Vec<Json<'v>> {
    let by = [SortField::new(by.clone(), order, Texts::ByMajority)];
    let entries = entries.to_vec();
    let mut ranking = Ranking::new(&by, &entries);
    ranking.count(0..entries.len());
    let best = ranking.best(0..entries.len(), usize::MAX);
    best.into_iter().map(|row| entries[row]).collect()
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
        let list: Json<'_> = parsed(values);
        let entries = crate::json::list(list).unwrap();
        let top = Pointer::default();
        let falling = sorted(&entries, &top, Order::Descending);
        assert_eq!(crate::json::joined(&falling), expected);

        let last = sorted(&entries, &top, Order::Ascending)
            .last()
            .map(|value| value.get());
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
    let entries = list(parsed(values)).unwrap();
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
        let text = |one: &[&str], other: &[&str]| format!("[{}]", [one, other].concat().join(","));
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
    let values =
        r#"[1,"2","10","b","",true,null,{},[],[1],[1,null],[1,"a"],[null],[[2]],["2026-01-01"]]"#;
    let entries = list(parsed(values)).unwrap();
    let rows = 0..entries.len();

    for (order, nulls, texts) in [
        (Order::Ascending, Nulls::Last, Texts::ByMajority),
        (Order::Descending, Nulls::Last, Texts::ByMajority),
        (Order::Ascending, Nulls::First, Texts::ByColumn),
        (Order::Descending, Nulls::First, Texts::Plain),
    ] {
        let mut field = SortField::new(Pointer::default(), order, texts);
        field.nulls = nulls;
        let mut ranking = Ranking::new(std::slice::from_ref(&field), &entries);
        ranking.count(rows.clone());
        for one in rows.clone() {
            for other in rows.clone() {
                let ordering = ranking.compare(one, other);
                assert_eq!(ordering, ranking.compare(other, one).reverse());
                for third in rows.clone() {
                    if ranking.compare(other, third) == ordering {
                        assert_eq!(ranking.compare(one, third), ordering);
                    }
                }
            }
        }
    }
}
