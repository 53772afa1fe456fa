//! Compares merges of reduced responses with merges of the whole ones.

use testing::rng::{Rng, amount, seeds};

use super::*;
use crate::merge::ranking::{Nulls, Order, SortField, Texts};
use crate::policy::Status;
use crate::record::Record;
use crate::shard::ShardNumber;

const SEEDS: u64 = 600;
const TYPES: usize = 8;

fn pointer(text: &str) -> Pointer {
    Pointer::parse(text).unwrap()
}

/// A value of one of the [`TYPES`]. Quoted numbers and timestamps have another order as plain texts.
fn value(kind: usize, number: usize) -> String {
    match kind {
        0 => number.to_string(),
        1 => format!("\"{number}\""),
        2 => format!("\"2024-01-01T00:00:00+00:{number:02}\""),
        3 => format!("\"word{number}\""),
        4 => (number > 9).to_string(),
        5 => ["null", "\"n/a\"", "\"\""][number % 3].to_owned(),
        6 => format!("[\"{number}\",1]"),
        _ => format!("[\"word{number}\"]"),
    }
}

fn response(rng: &mut Rng, shard: ShardNumber) -> Record {
    let usual_kind = rng.below(TYPES);
    let second_kind = rng.below(TYPES);
    let is_regular = rng.one_in(2);
    let mut rows = Vec::new();
    for position in 0..*rng.pick(&[0, 3, 10, 15, 50]) {
        let number = if is_regular { position } else { rng.below(60) };
        let kind = if is_regular || !rng.one_in(5) {
            usual_kind
        } else {
            rng.below(TYPES)
        };
        let first = value(kind, number);
        let second = value(second_kind, rng.below(20));
        let id = rng.below(12);
        rows.push(format!(r#"{{"a":{first},"b":{second},"id":{id}}}"#));
    }
    let total = rows.len() + rng.below(3);
    Record {
        shard,
        status: Status::Ok,
        json: true,
        body: format!(r#"{{"rows":[{}],"total":{total}}}"#, rows.join(",")).into(),
        ..Record::default()
    }
}

fn merger(rng: &mut Rng) -> Builtin {
    let mut by = Vec::new();
    for at in rng.pick(&["/a", "/a", "/a /b", "/a /b", "/c"]).split(' ') {
        by.push(SortField {
            at: pointer(at),
            order: *rng.pick(&[Order::Ascending, Order::Descending]),
            nulls: *rng.pick(&[Nulls::First, Nulls::Last]),
            texts: *rng.pick(&[Texts::ByMajority, Texts::ByColumn, Texts::Plain]),
        });
    }
    let topk = Builtin::TopK(TopK {
        at: pointer("/rows"),
        by,
        n: rng.below(5),
        offset: rng.below(3),
        unique: rng.one_in(3).then(|| pointer("/id")),
        page: None,
        total: if rng.one_in(9) {
            Total::At(pointer("/rows/4/id"))
        } else {
            Total::Usual
        },
    });
    Builtin::Several(vec![topk, Builtin::Sum(pointer("/total"))])
}

#[test]
fn reduced_responses_give_the_same_result_and_warnings() {
    let mut saved_bytes = 0;
    let seeds = seeds(amount(SEEDS, 20_000));
    for seed in seeds.clone() {
        let mut rng = Rng::new(seed);
        let merger = merger(&mut rng);
        let merge = |records: &[Record]| merger.merge(records).map(|it| (it.body, it.warnings));
        let mut records: Vec<_> = ShardNumber::all(3)
            .map(|shard| response(&mut rng, shard))
            .collect();
        let expected = merge(&records);

        for record in &mut records {
            if let Some(reduced) = merger.reduce(&record.body, |_| !rng.one_in(20)) {
                saved_bytes += record.body.len() - reduced.body.len();
                record.body = reduced.body.into();
                record.omitted = reduced.omitted;
            }
        }
        assert_eq!(merge(&records), expected, "seed {seed}");
    }

    // A single seed may have no list that can be shortened.
    if seeds.count() as u64 >= SEEDS {
        assert!(saved_bytes > 0, "no response was reduced");
    }
}
