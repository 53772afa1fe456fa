//! Compares the mergers, as a route with default settings has them, with the undivided data. Most values are equal.

use std::collections::BTreeMap;
use std::path::Path;

use gathering::merge::error::MergeError;
use gathering::policy::Status;
use gathering::record::Record;
use gathering::shard::ShardNumber;
use serde_json::{Value, json};
use testing::rng::{Rng, amount, seeds};

use super::{MergeConfig, read};

const JSON: &str = "application/json";

fn merge(
    merger: &str,
    kind: &str,
    bodies: impl Iterator<Item = String>,
) -> Result<String, MergeError> {
    let text = format!("routes: [{{path: /, leaf: {{url: 'http://a'}}, merge: {merger}}}]");
    let route = read(Path::new("r.yml"), &text).unwrap().routes.remove(0);
    let MergeConfig::Builtin(builtin) = route.merge else {
        panic!("{merger} is not built in");
    };

    let mut records = Vec::new();
    for (shard, body) in bodies.enumerate() {
        let record = Record {
            shard: ShardNumber(shard),
            status: Status::Ok,
            kind: kind.to_owned(),
            json: kind == JSON,
            body: body.into(),
            ..Record::default()
        };
        builtin.check(&record)?;
        records.push(record);
    }
    let merged = builtin.merge(&records)?;
    Ok(String::from_utf8(merged.body.to_vec()).unwrap())
}

#[test]
fn no_merger_drops_equal_data() {
    for seed in seeds(amount(300, 20_000)) {
        let mut rng = Rng::new(seed);
        let mut shards: Vec<Vec<[usize; 2]>> = vec![Vec::new(); 2 + rng.below(3)];
        for rows in &mut shards {
            rows.extend((0..=rng.below(2)).map(|_| [rng.below(2), rng.below(2)]));
        }
        let all = shards.concat();
        let merged = |merger, wrap: fn(Value) -> Value| {
            let bodies = shards.iter().map(|rows| wrap(json!(rows)).to_string());
            merge(merger, JSON, bodies)
                .ok()
                .map(|text| text.parse::<Value>().unwrap())
        };
        let lists = |merger| merged(merger, |rows| rows);

        assert_eq!(lists("concat"), Some(json!(all)), "seed {seed}");
        let object = merged("object", |rows| json!({"a": {"rows": rows}}));
        assert_eq!(object, Some(json!({"a": {"rows": all}})), "seed {seed}");

        let mut sorted = all.clone();
        sorted.sort_by_key(|row| std::cmp::Reverse(row[1]));
        assert_eq!(
            lists("{topk: {by: /1, n: 2}}"),
            Some(json!(sorted[..2])),
            "seed {seed}"
        );

        let mut groups = BTreeMap::<usize, Vec<usize>>::new();
        for [key, value] in all.iter().copied() {
            groups.entry(key).or_default().push(value);
        }
        let sums: Vec<[usize; 2]> = groups
            .iter()
            .rev()
            .map(|(key, values)| [*key, values.iter().sum()])
            .collect();
        assert_eq!(
            lists("{group: {key: /0, sum: /1, by: /0}}"),
            Some(json!(sums)),
            "seed {seed}"
        );
        let is_uniform = groups
            .values()
            .all(|values| values.iter().all(|it| *it == values[0]));
        assert_eq!(
            lists("{group: {key: /0}}").is_some(),
            is_uniform,
            "seed {seed}"
        );

        let lines = |rows: &[[usize; 2]]| {
            rows.iter()
                .map(|[key, value]| format!("{key},{value}\n"))
                .collect::<String>()
        };
        let texts = |kind| merge("concat", kind, shards.iter().map(|rows| lines(rows))).ok();
        assert_eq!(texts("text/plain"), Some(lines(&all)), "seed {seed}");
        assert_eq!(
            texts("text/csv; header=absent"),
            Some(lines(&all)),
            "seed {seed}"
        );
        assert_eq!(texts("text/csv"), None, "seed {seed}");
    }
}
