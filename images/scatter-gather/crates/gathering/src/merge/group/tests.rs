//! A result of `group` is right, or has a warning.

use super::*;
use crate::json::{list, parsed};
use crate::merge::ranking::{Order, Texts};
use crate::shard::ShardNumber;

fn at(pointer: &str) -> Pointer {
    Pointer::parse(pointer).unwrap()
}

/// A merger for lists at the top level whose entries have their key at `/k`.
fn group(sums: &[&str]) -> Group {
    Group {
        keys: vec![at("/k")],
        sums: sums.iter().map(|pointer| at(pointer)).collect(),
        ..Group::default()
    }
}

/// Checks and merges the responses. Returns the result with its last warning.
fn merge(group: &Group, responses: &[&str]) -> Result<(String, Option<MergeWarning>), MergeError> {
    let documents: Vec<Document<'_>> = ShardNumber::all(responses.len())
        .zip(responses)
        .map(|(shard, text)| (shard, parsed(text)))
        .collect();
    for list in lists(&documents, &group.at) {
        group.check(list)?;
    }
    let mut warnings = Vec::new();
    let result = group.merge(&documents, &mut warnings)?;
    Ok((result, warnings.pop()))
}

#[test]
fn copied_fields_of_any_type_that_differ_fail_the_merge() {
    let sums = r#""n":0,"a/b":[0]"#;
    for (first, second, expected) in [
        (r#""max":10"#, r#""max":99"#, Some("/max")),
        (r#""max":10"#, r#""max":1e1"#, None),
        (r#""max":"9.89""#, r#""max":"9.92""#, Some("/max")),
        (r#""max":null"#, r#""max":99"#, Some("/max")),
        (r#""max":10"#, r#""max":null"#, Some("/max")),
        (r#""unit":"kg""#, r#""max":99"#, Some("/unit")),
        (r#""s":{"p":[1,2]}"#, r#""s":{"p":[1,3]}"#, Some("/s/p")),
        (r#""at":"2026-01-09""#, r#""at":"2026-01-10""#, Some("/at")),
        (r#""max":"1""#, r#""max":"+Inf""#, Some("/max")),
        (r#""name":"Köln""#, r#""name":"Cologne""#, Some("/name")),
        (r#""name":"Köln""#, r#""name":"K\u00f6ln""#, None),
        (r#""late":false"#, r#""late":true"#, Some("/late")),
        (r#""ids":[1,2]"#, r#""ids":[]"#, Some("/ids")),
        (r#""s":{"a":1,"b":[2]}"#, r#""s":{"b":[2.0], "a":1}"#, None),
        (r#""s":{}"#, r#""s":[]"#, Some("/s")),
        (r#""a/b":[1,5]"#, r#""a/b":[2,6]"#, Some("/a~1b/1")),
        (r#""n":1,"a/b":[1,5]"#, r#""n":2,"a/b":[2,5]"#, None),
    ] {
        let text = format!(
            r#"[{{{sums},"k":1,{first}}},{{{sums},"k":2,"max":0}},{{{sums},"k":1.0,{second}}}]"#
        );
        let result = merge(&group(&["/n", "/a~1b/0"]), &[&text]);

        let error = result.err().map(|error| error.to_string());
        let column = error
            .as_deref()
            .and_then(|it| it.split_once("differ at ")?.1.split(';').next());
        assert_eq!(column, expected, "{text}");
    }
}

#[test]
fn keys_of_several_parts_are_equal_only_if_all_parts_are() {
    let mut group = group(&[]);
    group.keys = vec![at("/0"), at("/1")];
    let different = r#"[[1,23],[12,3],["a,b","c"],["a","b,c"],[1,null],[1],[null,1],["1",23]]"#;
    let same = r#"[[1.0,2.3e1],[1,null],["\u0061","b,c"]]"#;
    assert_eq!(merge(&group, &[different, same]).unwrap().0, different);

    group.keys.push(at("/2"));
    let error = merge(&group, &[different]).unwrap_err().to_string();
    assert!(error.contains("no entry has a key at /2"), "{error}");
}

#[test]
fn the_highest_value_follows_the_type_of_its_column() {
    for (values, texts, expected) in [
        (r#"["9.50",null,"10.25"]"#, Texts::ByColumn, r#""10.25""#),
        (r#"["9","10"]"#, Texts::Plain, r#""9""#),
        (r#"["7","8","9","10",""]"#, Texts::ByColumn, r#""9""#),
        (r#"["7","8","9","b"]"#, Texts::ByColumn, r#""b""#),
        (
            r#"[9,"9007199254740993",10]"#,
            Texts::ByColumn,
            r#""9007199254740993""#,
        ),
        (r#"["Infinity","NaN",1]"#, Texts::ByColumn, r#""NaN""#),
        (r#"[5,""]"#, Texts::ByColumn, r#""""#),
        (
            r#"["2026-01-01 12:00+05","2026-01-01 08:00+00"]"#,
            Texts::ByColumn,
            r#""2026-01-01 08:00+00""#,
        ),
        (
            r#"["2026-01-01","infinity"]"#,
            Texts::ByColumn,
            r#""infinity""#,
        ),
        ("[false,true,null]", Texts::ByColumn, "true"),
        ("[null,null]", Texts::ByColumn, "null"),
    ] {
        let mut group = group(&[]);
        group.extremes = vec![SortField::new(at("/v"), Order::Descending, texts)];
        let values = list(parsed(values)).unwrap();
        let response = |value: &str| format!(r#"[{{"k":1,"v":{value}}}]"#);
        let responses: Vec<String> = values.iter().map(|value| response(value.get())).collect();
        let responses: Vec<&str> = responses.iter().map(String::as_str).collect();
        assert_eq!(merge(&group, &responses), Ok((response(expected), None)));
    }
}

#[test]
fn values_that_cannot_be_merged_are_errors() {
    let mut group = group(&["/sum", "/count"]);
    group.extremes = vec![SortField::new(
        at("/min"),
        Order::Ascending,
        Texts::ByColumn,
    )];
    group.averages = vec![Average {
        at: at("/avg/all"),
        sum: at("/sum"),
        count: at("/count"),
    }];
    group.by = vec![SortField::new(
        at("/rank"),
        Order::Ascending,
        Texts::ByColumn,
    )];
    for (members, expected) in [
        (r#""sum":"1,5""#, "no number at /sum"),
        (r#""sum":"N/A""#, "no number at /sum"),
        (r#""sum":"1e999""#, "too large"),
        (r#""sum":null,"count":"2""#, "/count is not 0"),
        (r#""sum":1,"count":1"#, "at /min: found nothing"),
        (r#""sum":1,"count":1,"min":{}"#, "at /min: found an object"),
        (
            r#""sum":1,"count":1,"min":1,"rank":1,"avg":1"#,
            "cannot write the result to /avg/all",
        ),
        (r#""sum":1,"count":1,"min":1"#, "to sort by at /rank"),
    ] {
        let error = merge(&group, &[&format!(r#"[{{"k":1,{members}}}]"#)])
            .unwrap_err()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn shards_that_may_have_left_out_groups_are_reported() {
    let named = Total::At(at("/groups"));
    for (n, total, members, expected) in [
        (None, &Total::Usual, r#""truncated":true"#, true),
        (None, &Total::Usual, r#""total":474"#, false),
        (None, &named, r#""groups":3"#, true),
        (Some(1), &Total::Usual, r#""total":474"#, true),
        (Some(1), &Total::Usual, r#""ms":474"#, false),
        // The first shard has sent just `n` groups, and lacks the one of the second shard.
        (Some(2), &Total::Usual, r#""ms":474"#, true),
        (Some(2), &named, r#""groups":2"#, false),
        (Some(2), &Total::Unchecked, r#""ms":474"#, false),
    ] {
        let group = Group {
            at: at("/rows"),
            n,
            total: total.clone(),
            ..group(&[])
        };
        let first = format!(r#"{{"rows":[{{"k":1}},{{"k":2}}],{members}}}"#);
        let (_, warning) = merge(&group, &[&first, r#"{"rows":[{"k":3}],"groups":1}"#]).unwrap();
        assert_eq!(warning.is_some(), expected, "{n:?} {total:?} {members}");
    }
}

#[test]
fn nan_and_infinity_affect_only_the_sum_and_average_of_their_group() {
    let mut group = group(&["/s", "/c"]);
    group.averages = vec![Average {
        at: at("/a"),
        sum: at("/s"),
        count: at("/c"),
    }];
    for (one, other, expected) in [
        ("NaN", "1", "NaN"),
        ("1", "+Inf", "+Inf"),
        ("-Infinity", "-Infinity", "-Infinity"),
        ("+Inf", "-Inf", "NaN"),
        ("NaN", "+Inf", "NaN"),
    ] {
        let response = |sum| format!(r#"[{{"k":1,"s":"{sum}","c":1}},{{"k":2,"s":"2","c":1}}]"#);
        let expected = format!(
            r#"[{{"k":1,"s":"{expected}","c":2,"a":"{expected}"}},{{"k":2,"s":"4","c":2,"a":2.0}}]"#
        );
        let result = merge(&group, &[&response(one), &response(other)]);
        assert_eq!(result, Ok((expected, None)));
    }
}
