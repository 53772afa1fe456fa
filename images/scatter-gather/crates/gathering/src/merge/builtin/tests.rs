//! Each merger with responses that are right, odd or wrong.

use super::*;
use crate::merge::ranking::{Order, SortField, Texts};
use crate::merge::total::Total;
use crate::shard::ShardNumber;

fn record(shard: usize, body: &str) -> Record {
    Record {
        shard: ShardNumber(shard),
        status: Status::Ok,
        json: crate::record::check_json(body.as_bytes()).is_ok(),
        body: body.to_owned().into(),
        took: std::time::Duration::from_micros(100 - shard as u64),
        ..Record::default()
    }
}

fn merged(builtin: &Builtin, bodies: &[&str]) -> Result<String, MergeError> {
    let records: Vec<_> = (0..)
        .zip(bodies)
        .map(|(shard, body)| record(shard, body))
        .collect();
    builtin
        .merge(&records)
        .map(|it| String::from_utf8_lossy(&it.body).into_owned())
}

#[test]
fn each_merger_gives_the_expected_result() {
    let at = |text: &str| Pointer::parse(text).unwrap();
    let top = |n, offset, unique: Option<&str>| {
        Builtin::TopK(TopK {
            at: at("/hits"),
            by: vec![SortField::new(
                at("/s"),
                Order::Descending,
                Texts::ByMajority,
            )],
            n,
            offset,
            unique: unique.map(at),
            page: None,
            total: Total::Usual,
        })
    };
    let hits = [
        r#"{"hits":[{"s":3,"i":1},{"s":1,"i":2}]}"#,
        r#"{"hits":[{"s":3,"i":3},{"s":2,"i":1}]}"#,
    ];
    let group = Builtin::Group(Group {
        at: at(""),
        keys: vec![at("/k")],
        sums: vec![at("/n")],
        ..Group::default()
    });
    for (builtin, bodies, expected) in [
        (
            Builtin::Concat(TableHeader::ByContentType),
            &["[1, 2]", "", "[3]"][..],
            "[1,2,3]",
        ),
        (
            Builtin::Concat(TableHeader::ByContentType),
            &["a", "b\n"],
            "a\nb\n",
        ),
        (Builtin::First, &["slow", "fast"], "fast"),
        (
            Builtin::Object(EqualLists::Once),
            &[r#"{"a":{"x":1}}"#, r#"{"a":{"y":[2]},"b":3}"#],
            r#"{"a":{"x":1,"y":[2]},"b":3}"#,
        ),
        (
            top(3, 0, None),
            &hits,
            r#"{"hits":[{"s":3,"i":1},{"s":3,"i":3},{"s":2,"i":1}]}"#,
        ),
        (top(1, 1, None), &hits, r#"{"hits":[{"s":3,"i":3}]}"#),
        (
            top(9, 0, Some("/i")),
            &hits,
            r#"{"hits":[{"s":3,"i":1},{"s":3,"i":3},{"s":1,"i":2}]}"#,
        ),
        (
            Builtin::Sum(at("/n")),
            &[r#"{"n":9007199254740993}"#, r#"{"n":1}"#],
            r#"{"n":9007199254740994}"#,
        ),
        (
            Builtin::Sum(at("/n")),
            &[r#"{"n":0.5}"#, r#"{"n":1}"#],
            r#"{"n":1.5}"#,
        ),
        (Builtin::Min(at("")), &["3", "-1.5"], "-1.5"),
        (Builtin::Max(at("")), &["3", "-1.5"], "3"),
        (Builtin::Count(at("/hits")), &hits, r#"{"hits":4}"#),
        (
            Builtin::Average {
                sum: at("/s"),
                count: at("/c"),
            },
            &[r#"{"s":1,"c":1}"#, r#"{"s":8,"c":2}"#],
            r#"{"avg":3.0,"count":3,"sum":9}"#,
        ),
        (
            group,
            &[
                r#"[{"k":"a","n":1}]"#,
                r#"[{"k":"b","n":2},{"k":"a","n":3}]"#,
            ],
            r#"[{"k":"a","n":4},{"k":"b","n":2}]"#,
        ),
        (
            Builtin::Histogram(at("/h")),
            &[r#"{"h":{"1":2}}"#, r#"{"h":{"1":1,"5":1}}"#],
            r#"{"h":{"1":3,"5":1}}"#,
        ),
        (Builtin::Union(at("")), &["[1,2]", "[2,3]"], "[1,2,3]"),
        (
            Builtin::Vote(at("/a")),
            &[r#"{"a":1}"#, r#"{"a":2}"#, r#"{"a":2}"#],
            r#"{"value":2,"votes":2,"agreement":0.6666666666666666}"#,
        ),
    ] {
        assert_eq!(
            merged(&builtin, bodies).as_deref(),
            Ok(expected),
            "{builtin:?}"
        );
    }
}

/// Numbers that 64 bits cannot hold, and forms that a program would write in another way.
#[test]
fn copied_values_keep_their_original_text() {
    let at = |text: &str| Pointer::parse(text).unwrap();
    let top = |order| {
        Builtin::TopK(TopK {
            at: at("/r"),
            by: vec![SortField::new(at("/id"), order, Texts::ByMajority)],
            n: 1,
            offset: 0,
            unique: Some(at("/id")),
            page: None,
            total: Total::Usual,
        })
    };
    let group = |sums: &[&str]| {
        Builtin::Group(Group {
            at: at("/r"),
            keys: vec![at("/id")],
            sums: sums.iter().map(|sum| at(sum)).collect(),
            ..Group::default()
        })
    };
    let rows = [
        r#"{"r":[{"z":1.10,"id":12345678901234567890123,"n":{"a":1e0},"m":[2]}]}"#,
        r#"{"r":[{"z":1.1,"id":12345678901234567890124,"n":{"a":9007199254740993},"m":[0.1]},
                 {"z":1.1,"id":12345678901234567890123,"n":{"a":9007199254740993},"m":[0.1]}]}"#,
    ];
    let values = [
        r#"{"v":12345678901234567890123}"#,
        r#"{"v":12345678901234567890124}"#,
        r#"{"v":12345678901234567890124}"#,
    ];
    for (builtin, bodies, expected) in [
        (
            group(&["/n/a", "/m/0", "/n/a"]),
            &rows[..],
            r#"{"r":[{"z":1.10,"id":12345678901234567890123,"n":{"a":9007199254740994},"m":[2.1]},{"z":1.1,"id":12345678901234567890124,"n":{"a":9007199254740993},"m":[0.1]}]}"#,
        ),
        (top(Order::Ascending), &rows[..1], rows[0]),
        (
            top(Order::Descending),
            &rows[..],
            r#"{"r":[{"z":1.1,"id":12345678901234567890124,"n":{"a":9007199254740993},"m":[0.1]}]}"#,
        ),
        (Builtin::Min(at("/v")), &values, values[0]),
        (Builtin::Max(at("/v")), &values, values[1]),
        (Builtin::Max(at("")), &["1.10", "1E0"], "1.10"),
        (
            Builtin::Sum(at("/v")),
            &values,
            r#"{"v":37037036703703703670371}"#,
        ),
        (
            Builtin::Histogram(at("")),
            &values,
            r#"{"v":37037036703703703670371}"#,
        ),
        (
            Builtin::Average {
                sum: at("/v"),
                count: at("/v"),
            },
            &values[..1],
            r#"{"avg":1.0,"count":12345678901234567890123,"sum":12345678901234567890123}"#,
        ),
        (
            Builtin::Union(at("")),
            &[
                "[12345678901234567890123,1.10]",
                "[12345678901234567890124]",
            ],
            "[12345678901234567890123,1.10,12345678901234567890124]",
        ),
        (
            Builtin::Vote(at("/v")),
            &values,
            r#"{"value":12345678901234567890124,"votes":2,"agreement":0.6666666666666666}"#,
        ),
        (
            Builtin::Object(EqualLists::Once),
            &[
                r#"{"a":1.10}"#,
                r#"{"b":[12345678901234567890123],"a":1.10}"#,
            ],
            r#"{"a":1.10,"b":[12345678901234567890123]}"#,
        ),
    ] {
        let result = merged(&builtin, bodies);
        assert_eq!(result.as_deref(), Ok(expected), "{builtin:?}");
    }
    let error = merged(&Builtin::Object(EqualLists::Once), &values[..2])
        .unwrap_err()
        .to_string();
    assert!(error.contains("/v"), "{error}");
}

#[test]
fn conflicting_and_unusable_values_are_errors() {
    let error = merged(
        &Builtin::Object(EqualLists::Once),
        &[r#"{"a":{"x":1}}"#, r#"{"a":{"x":2}}"#],
    )
    .unwrap_err()
    .to_string();
    assert!(
        error.contains("shard 1") && error.contains("/a/x"),
        "{error}"
    );
    let at = |text: &str| Pointer::parse(text).unwrap();
    for (builtin, body) in [
        (Builtin::Sum(at("/n")), "{}"),
        (Builtin::Sum(at("/n")), r#"{"n":1e999}"#),
        (Builtin::Histogram(at("/n")), r#"{"n":{"a":1e-9999}}"#),
        (Builtin::Union(at("/hits")), r#"{"error":"no index"}"#),
        (Builtin::Object(EqualLists::Once), "[]"),
        (Builtin::Vote(at("/a")), "{}"),
        (Builtin::Histogram(at("")), r#"{"a":"b"}"#),
    ] {
        for body in [body, "<html>"] {
            assert!(builtin.check(&record(0, body)).is_err(), "{builtin:?}");
        }
    }
    assert!(merged(&Builtin::Sum(at("")), &["1.7e308", "1.7e308"]).is_err());
}
