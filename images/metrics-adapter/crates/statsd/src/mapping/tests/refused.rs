//! Files that are refused.

use crate::mapping::Mapping;

/// Text; then line, key, and a piece of the message.
const REFUSED: &[(&str, u64, &str, &str)] = &[
    (
        "mappings:\n- match: a\n  nmae: x",
        3,
        "mappings[0]",
        "found `nmae`",
    ),
    (
        "mapping: []",
        1,
        "",
        "found `mapping`, expected one of defaults, mappings; did you mean mappings?",
    ),
    (
        "defaults:\n  summary_options:\n    age: 3",
        3,
        "defaults.summary_options",
        "found `age`, expected one of quantiles, max_age",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  name: y",
        4,
        "name",
        "second value",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  labels:\n    ab: 1\n    ab: 2",
        6,
        "ab",
        "second value",
    ),
    ("mappings: 3", 1, "mappings", "found `3`, expected a list"),
    ("mappings:\n- 3", 2, "mappings[0]", "expected a mapping"),
    (
        "mappings:\n- match: a\n  name: x\n-\n",
        4,
        "mappings[1]",
        "found nothing",
    ),
    (
        "mappings:\n- match: a",
        2,
        "mappings[0].name",
        "found nothing",
    ),
    (
        "mappings:\n- match: a\n  action: drop",
        2,
        "mappings[0].name",
        "found nothing",
    ),
    (
        "mappings:\n- match: a\n  name: ''",
        3,
        "mappings[0].name",
        "found nothing",
    ),
    (
        "mappings:\n- match: a\n  name: x-y",
        3,
        "mappings[0].name",
        "found `x-y`",
    ),
    (
        "mappings:\n- match: a\n  name: x:y",
        3,
        "mappings[0].name",
        "found `x:y`",
    ),
    (
        "mappings:\n- match: a\n  name: 1x",
        3,
        "mappings[0].name",
        "does not begin with a digit",
    ),
    (
        "mappings:\n- match: a\n  name: x$y",
        3,
        "mappings[0].name",
        "found `x$y`",
    ),
    (
        "mappings:\n- match: a\n  name: größe",
        3,
        "mappings[0].name",
        "letters",
    ),
    (
        "mappings:\n- name: x",
        2,
        "mappings[0].match",
        "found nothing",
    ),
    (
        "mappings:\n- name: x\n  match: ''",
        3,
        "mappings[0].match",
        "separated by dots",
    ),
    (
        "mappings:\n- name: x\n  match: a..b",
        3,
        "mappings[0].match",
        "`a..b`",
    ),
    (
        "mappings:\n- name: x\n  match: a.",
        3,
        "mappings[0].match",
        "`a.`",
    ),
    (
        "mappings:\n- name: x\n  match: 1a.b",
        3,
        "mappings[0].match",
        "`1a.b`",
    ),
    (
        "mappings:\n- name: x\n  match: a.-b",
        3,
        "mappings[0].match",
        "`a.-b`",
    ),
    (
        "mappings:\n- name: x\n  match: a.**",
        3,
        "mappings[0].match",
        "`a.**`",
    ),
    (
        "mappings:\n- name: x\n  match: a b",
        3,
        "mappings[0].match",
        "`a b`",
    ),
    (
        "mappings:\n- name: x\n  match_type: regex\n  match: a(b",
        4,
        "mappings[0].match",
        "unclosed group",
    ),
    (
        "mappings:\n- name: x\n  match_type: regex\n  match: a(?!b)",
        4,
        "mappings[0].match",
        "look-ar",
    ),
    (
        "mappings:\n- name: x\n  match_type: regex\n  match: '(\\pL{500}){500}'",
        4,
        "mappings[0].match",
        "1 MiB",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  labels:\n    p: 1",
        5,
        "mappings[0].labels.p",
        "two letters",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  labels:\n    a-b: 1",
        5,
        "mappings[0].labels.a-b",
        "letters",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  match_type: exact",
        4,
        "mappings[0].match_type",
        "glob or regex",
    ),
    (
        "defaults:\n  observer_type: timer",
        2,
        "defaults.observer_type",
        "summary or histogram",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  action: keep",
        4,
        "mappings[0].action",
        "map or drop",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  match_metric_type: set",
        4,
        "mappings[0].match_metric_type",
        "counter or gauge or observer",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  match_metric_type: ''",
        4,
        "mappings[0].match_metric_type",
        "counter",
    ),
    (
        "defaults:\n  glob_disable_ordering: maybe",
        2,
        "defaults.glob_disable_ordering",
        "true or false",
    ),
    ("defaults:\n  ttl: -5m", 2, "defaults.ttl", "found `-5m`"),
    (
        "mappings:\n- match: a\n  name: x\n  ttl: 1d",
        4,
        "mappings[0].ttl",
        "1h30m",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  scale: big",
        4,
        "mappings[0].scale",
        "a finite number",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  scale: .inf",
        4,
        "mappings[0].scale",
        "finite",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  observer_type: histogram\n  summary_options: {buf_cap: 1}",
        5,
        "mappings[0].summary_options",
        "histogram",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  observer_type: summary\n  histogram_options: {}",
        5,
        "mappings[0].histogram_options",
        "summary",
    ),
    (
        "defaults: {observer_type: histogram}\nmappings:\n- match: a\n  name: x\n  summary_options: {}",
        5,
        "mappings[0].summary_options",
        "histogram",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  quantiles: []\n  summary_options: {quantiles: []}",
        4,
        "mappings[0].quantiles",
        "summary_options",
    ),
    (
        "mappings:\n- match: a\n  name: x\n  buckets: []\n  histogram_options: {buckets: []}",
        4,
        "mappings[0].buckets",
        "histogram_options",
    ),
    (
        "defaults:\n  buckets: [1, 1]",
        2,
        "defaults.buckets[1]",
        "above the bound before",
    ),
    (
        "defaults:\n  histogram_options:\n    buckets:\n    - 1\n    - x",
        5,
        "defaults.histogram_options.buckets[1]",
        "a number",
    ),
    (
        "defaults:\n  buckets: [.nan]",
        2,
        "defaults.buckets[0]",
        "above the bound before",
    ),
    (
        "defaults:\n  quantiles: [{quantile: 99, error: 0.1}]",
        2,
        "defaults.quantiles[0].quantile",
        "from 0 to 1",
    ),
    (
        "defaults:\n  summary_options:\n    age_buckets: -1",
        3,
        "defaults.summary_options.age_buckets",
        "whole number",
    ),
    (
        "defaults:\n  summary_options:\n    age_buckets: 1.5",
        3,
        "defaults.summary_options.age_buckets",
        "whole number",
    ),
    (
        "defaults:\n  summary_options:\n    age_buckets: 4000000000",
        3,
        "defaults.summary_options.age_buckets",
        "1000",
    ),
];

#[test]
fn files_that_are_refused() {
    for (text, line, key, piece) in REFUSED {
        let error = match Mapping::parse("map.yml".as_ref(), text) {
            Err(error) => error,
            Ok(_) => panic!("{text}: taken"),
        };
        let error = error.to_string();
        let place = match *key {
            "" => format!("map.yml:{line}: "),
            key => format!("map.yml:{line}: {key}: "),
        };
        assert!(error.starts_with(&place), "{text}: {error}, not {place}");
        assert!(error.contains(piece), "{text}: {error}");
        assert!(
            !error.contains('\n') && error.len() < 400,
            "{text}: {error}"
        );
    }
}
