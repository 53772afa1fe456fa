//! A result of `topk` is right, or has a warning.

use std::cmp::Reverse;

use serde_json::{Value, json};
use testing::Rng;

use super::*;
use crate::merge::documents::documents;
use crate::merge::ranking::{Order, Texts};
use crate::policy::Status;
use crate::shard::ShardNumber;

/// A merger for a page of the lists at `/hits`, whose entries are numbers.
fn page(offset: usize, n: usize) -> TopK {
    TopK {
        at: Pointer::parse("/hits").unwrap(),
        by: vec![SortField::new(
            Pointer::default(),
            Order::Descending,
            Texts::ByMajority,
        )],
        n,
        offset,
        unique: None,
        page: Some(Page {
            n: Parameter::Query("size".to_owned()),
            offset: None,
            max: 1000,
        }),
        total: Total::Usual,
    }
}

/// Returns the result, and whether it has a warning.
fn merge(topk: &TopK, responses: &[Value]) -> (Value, bool) {
    let record = |(shard, response): (usize, &Value)| Record {
        shard: ShardNumber(shard),
        status: Status::Ok,
        body: response.to_string().into(),
        ..Record::default()
    };
    let records: Vec<Record> = responses.iter().enumerate().map(record).collect();
    let documents = documents(&records);
    let mut warnings = Vec::new();
    let result = topk.merge(&documents, &records, &mut warnings).unwrap();
    (serde_json::from_str(&result).unwrap(), !warnings.is_empty())
}

fn has_warning(topk: &TopK, responses: &[Value]) -> bool {
    merge(topk, responses).1
}

#[test]
fn leaves_with_a_limit_cause_no_wrong_result_without_a_finding() {
    let mut rng = Rng::from_environment();
    let mut wrong_results = 0;
    for _ in 0..2000 {
        let mut topk = page(rng.below(12), 1 + rng.below(6));
        topk.unique = rng.one_in(3).then(Pointer::default);
        topk.page = topk.page.filter(|_| rng.one_in(2));

        let mut all = Vec::new();
        let mut responses = Vec::new();
        let mut is_any_cut_early = false;
        for _ in 0..=rng.below(4) {
            let mut hits: Vec<usize> = (0..rng.below(20)).map(|_| rng.below(40)).collect();
            hits.sort_by_key(|&hit| Reverse(hit));
            all.extend_from_slice(&hits);
            let total = hits.len();
            hits.truncate(topk.needed().min(rng.below(30)));
            is_any_cut_early |= hits.len() < total.min(topk.needed());
            responses.push(json!({"hits": hits, "total": total}));
        }
        all.sort_by_key(|&hit| Reverse(hit));
        if topk.unique.is_some() {
            all.dedup();
        }
        let expected: Vec<usize> = all.into_iter().skip(topk.offset).take(topk.n).collect();

        let (result, has_warning) = merge(&topk, &responses);
        if result["hits"] != json!(expected) {
            wrong_results += 1;
            assert!(has_warning, "{topk:?} {responses:?}");
        }
        if !is_any_cut_early && topk.unique.is_none() {
            assert!(!has_warning, "{topk:?} {responses:?}");
        }
    }
    assert!(wrong_results > 100, "{wrong_results}");
}

#[test]
fn a_total_is_found_under_its_usual_names() {
    for (response, expected) in [
        (json!({"hits": [2, 1], "total": 2}), false),
        (json!({"hits": [2, 1], "total": 3}), true),
        (json!({"hits": [2, 1], "count": 2, "totalHits": "3"}), true),
        (json!({"hits": [2, 1], "total": {"value": 3.0}}), true),
        (json!({"hits": [2, 1], "meta": {"total_count": 3}}), true),
        (json!({"hits": [2, 1], "has_more": true}), true),
        (json!({"hits": [2, 1], "has_more": false}), false),
        (json!({"hits": [2, 1], "took": 30, "total": 9.95}), false),
        (json!({"hits": null, "numFound": 3}), true),
    ] {
        let responses = [response];
        assert_eq!(
            has_warning(&page(0, 5), &responses),
            expected,
            "{responses:?}"
        );
    }

    let mut nested = page(0, 5);
    nested.at = Pointer::parse("/data/hits").unwrap();
    let beside = json!({"data": {"hits": [1], "total": 3}});
    let outside = json!({"data": {"hits": [1]}, "total": 3});
    assert!(has_warning(&nested, &[beside]));
    assert!(has_warning(&nested, &[outside]));
}

#[test]
fn the_strongest_sign_of_further_entries_counts() {
    for (mut response, expected) in [
        (json!({"count": 2}), false),
        (json!({"count": 2, "totalRecords": 3}), true),
        (json!({"@odata.count": 3}), true),
        (json!({"total": 2, "has_next": true}), true),
        (json!({"count": 2, "nextPageToken": "x"}), true),
        (json!({"links": {"next": "/2"}}), true),
        (json!({"next": null, "nextPageToken": ""}), false),
        (json!({"next_cursor": "x", "has_more": false}), false),
    ] {
        response["hits"] = json!([2, 1]);
        let responses = [response];
        assert_eq!(
            has_warning(&page(0, 5), &responses),
            expected,
            "{responses:?}"
        );
    }

    let mut nested = page(0, 5);
    nested.at = Pointer::parse("/data/hits").unwrap();
    let response = json!({"data": {"hits": [1], "total": 1}, "total": 3});
    assert!(has_warning(&nested, &[response]));
}

#[test]
fn only_an_exact_total_prevents_a_finding_for_lists_that_look_truncated() {
    let hits: Vec<usize> = (0..20).rev().collect();
    for (name, value, expected) in [
        ("count", json!(20), true),
        ("total", json!({"value": 20, "relation": "gte"}), true),
        ("total", json!({"value": 20, "relation": "eq"}), false),
        ("total", json!(20), false),
        ("next", json!(null), false),
    ] {
        let responses = vec![json!({"hits": hits, name: value}); 2];
        assert_eq!(
            has_warning(&page(40, 5), &responses),
            expected,
            "{responses:?}"
        );
    }
}

#[test]
fn the_route_can_say_where_the_total_is() {
    let mut topk = page(0, 5);
    topk.total = Total::At(Pointer::parse("/n").unwrap());
    assert!(has_warning(&topk, &[json!({"hits": [1], "n": 2})]));
    assert!(has_warning(&topk, &[json!({"hits": [1]})]));
    let other_total = [json!({"hits": [1], "n": 1, "total": 500})];
    assert!(!has_warning(&topk, &other_total));

    topk.total = Total::Unchecked;
    assert!(!has_warning(&topk, &other_total));
}

#[test]
fn without_a_total_only_lists_that_look_truncated_cause_a_finding() {
    let hits = |best: usize, length: usize| {
        let hits: Vec<usize> = (0..length).map(|rank| best - rank).collect();
        json!({"hits": hits})
    };
    assert!(has_warning(&page(20, 5), &[hits(200, 20), hits(100, 20)]));
    assert!(!has_warning(&page(15, 5), &[hits(200, 20), hits(100, 20)]));
    assert!(!has_warning(&page(20, 5), &[hits(200, 20), hits(100, 7)]));
    assert!(!has_warning(&page(20, 5), &[hits(200, 13), hits(100, 13)]));

    let mut unique = page(0, 3);
    unique.unique = Some(Pointer::default());
    let repeated = [json!({"hits": [9, 9, 8]}), json!({"hits": [1]})];
    assert!(has_warning(&unique, &repeated));
}

#[test]
fn an_incomplete_list_in_another_order_causes_a_finding() {
    assert!(has_warning(
        &page(0, 2),
        &[json!({"hits": [1, 2], "total": 9})]
    ));
    assert!(!has_warning(
        &page(0, 2),
        &[json!({"hits": [1, 2], "total": 2})]
    ));
}

#[test]
fn a_list_of_just_the_needed_length_in_another_order_causes_a_finding() {
    let mut topk = page(0, 3);
    topk.page = None;
    // PostgreSQL sorts so with DESC, and LIMIT has then cut off the third number.
    assert!(has_warning(&topk, &[json!({"hits": [null, 9, 8]})]));
    assert!(!has_warning(&topk, &[json!({"hits": [9, 8, null]})]));
    assert!(!has_warning(&topk, &[json!({"hits": [null, 9]})]));
    assert!(!has_warning(&topk, &[json!({"hits": [null, 9, 8, 10]})]));
}

#[test]
fn long_lists_give_the_result_of_sorting_all_entries() {
    let mut rng = Rng::from_environment();
    for _ in 0..20 {
        let mut topk = page(rng.below(300), 1 + rng.below(20));
        topk.by[0].at = Pointer::parse("/0").unwrap();
        topk.unique = Pointer::parse("/1").filter(|_| rng.one_in(2));
        // An entry has a score, an ID, and its position, which shows the order of ties.
        let entry = |position| [rng.below(50), rng.below(900), position];
        let mut all: Vec<[usize; 3]> = (0..2000).map(entry).collect();
        let responses: Vec<Value> = all.chunks(700).map(|hits| json!({"hits": hits})).collect();

        all.sort_by_key(|&[score, ..]| Reverse(score));
        let mut seen = std::collections::HashSet::new();
        all.retain(|&[_, id, _]| topk.unique.is_none() || seen.insert(id));
        let expected = &all[topk.offset..topk.needed()];
        assert_eq!(merge(&topk, &responses).0["hits"], json!(expected));
    }
}
