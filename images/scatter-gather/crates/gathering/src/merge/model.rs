//! Compares the mergers with a plain model: whole numbers of 128 bits and Rust's own texts, written to JSON in many
//! ways.

use std::collections::{BTreeMap, BTreeSet};

use testing::Rng;

use super::builtin::Builtin;
use super::group::Group;
use super::ranking::{Order, SortField, Texts};
use super::topk::TopK;
use super::total::Total;
use crate::json::Pointer;
use crate::policy::Status;
use crate::record::Record;
use crate::shard::ShardNumber;

/// A value of the model.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Value {
    Null,
    Text(String),
    /// In thousandths.
    Number(i128),
}

// === impl Value ===

impl Value {
    fn draw(rng: &mut Rng) -> Self {
        const TEXTS: [&str; 8] = ["", "a", "b", "é", "/", "\"", "😀", "a\nb"];
        match rng.below(8) {
            0 => Self::Null,
            1 | 2 => Self::Text((*rng.pick(&TEXTS)).to_owned()),
            _ => Self::Number(draw_number(rng)),
        }
    }

    /// Writes the value in one of the ways in which programs do.
    fn write(&self, rng: &mut Rng) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Text(text) => write_text(text, rng),
            Self::Number(number) => write_number(*number, rng),
        }
    }
}

/// A small number, or one that 64 bits cannot hold.
fn draw_number(rng: &mut Rng) -> i128 {
    let digits = rng.below(30) as u32;
    let number = i128::from(rng.draw()) * i128::from(rng.draw() >> 1) % 10_i128.pow(digits);
    match rng.one_in(2) {
        true => number,
        false => -number,
    }
}

fn write_text(text: &str, rng: &mut Rng) -> String {
    let mut written = String::from("\"");
    for c in text.chars() {
        if rng.one_in(3) || c < ' ' || c == '"' || c == '\\' {
            let mut units = [0; 2];
            for unit in c.encode_utf16(&mut units) {
                written.push_str(&format!("\\u{unit:04x}"));
            }
        } else if c == '/' && rng.one_in(2) {
            written.push_str("\\/");
        } else {
            written.push(c);
        }
    }
    written + "\""
}

fn write_number(thousandths: i128, rng: &mut Rng) -> String {
    let sign = if thousandths < 0 { "-" } else { "" };
    let size = thousandths.unsigned_abs();
    match rng.below(4) {
        0 => format!("{thousandths}e-3"),
        1 => format!("{sign}{}.{:03}00", size / 1000, size % 1000),
        2 if size.is_multiple_of(1000) => format!("{sign}{}", size / 1000),
        _ => format!("{sign}{}.{:03}", size / 1000, size % 1000),
    }
}

/// Reads a value that a merger has written.
fn read(text: &str) -> Value {
    if text == "null" {
        return Value::Null;
    }
    if text.starts_with('"') {
        return Value::Text(serde_json::from_str(text).unwrap());
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = exponent.parse::<i32>().unwrap() + 3 - fraction.len() as i32;
    let digits: i128 = [whole, fraction].concat().parse().unwrap();
    let factor = 10_i128.pow(exponent.unsigned_abs());
    Value::Number(match exponent {
        0.. => digits * factor,
        _ => digits / factor,
    })
}

fn merge(builtin: &Builtin, bodies: Vec<String>) -> String {
    let records = bodies.into_iter().enumerate().map(|(shard, body)| {
        let record = Record {
            shard: ShardNumber(shard),
            status: Status::Ok,
            json: true,
            body: body.into(),
            ..Record::default()
        };
        assert_eq!(builtin.check(&record), Ok(()), "{record:?}");
        record
    });
    let merged = builtin.merge(&records.collect::<Vec<_>>()).unwrap();
    String::from_utf8(merged.body.to_vec()).unwrap()
}

/// The values of a list.
fn entries(list: &str) -> Vec<Value> {
    let entries: Vec<&serde_json::value::RawValue> = serde_json::from_str(list).unwrap();
    entries.into_iter().map(|entry| read(entry.get())).collect()
}

#[test]
fn mergers_agree_with_exact_numbers() {
    let mut rng = Rng::from_environment();
    let top = Pointer::default();
    for _ in 0..3000 {
        let shards: Vec<Vec<Value>> = (0..1 + rng.below(4))
            .map(|_| (0..rng.below(6)).map(|_| Value::draw(&mut rng)).collect())
            .collect();
        let all: Vec<Value> = shards.iter().flatten().cloned().collect();
        let mut bodies = || {
            let lists = shards.iter().map(|values| {
                let written: Vec<String> = values.iter().map(|it| it.write(&mut rng)).collect();
                match values.is_empty() && rng.one_in(2) {
                    true => "null".to_owned(),
                    false => format!("[{}]", written.join(" , ")),
                }
            });
            lists.collect::<Vec<String>>()
        };

        assert_eq!(
            entries(&merge(
                &Builtin::Concat(crate::merge::builtin::TableHeader::ByContentType),
                bodies()
            )),
            all
        );
        let count = merge(&Builtin::Count(top.clone()), bodies());
        assert_eq!(count, all.len().to_string());

        let mut seen = BTreeSet::new();
        let once: Vec<Value> = all.iter().filter(|it| seen.insert(*it)).cloned().collect();
        assert_eq!(
            entries(&merge(&Builtin::Union(top.clone()), bodies())),
            once
        );

        // Texts come before numbers, unless all of them are numbers, which these texts never are.
        for order in [Order::Ascending, Order::Descending] {
            let mut sorted = all.clone();
            sorted.sort_by(|one, other| match (one, other) {
                (Value::Null, Value::Null) => std::cmp::Ordering::Equal,
                (Value::Null, _) => std::cmp::Ordering::Greater,
                (_, Value::Null) => std::cmp::Ordering::Less,
                _ if order == Order::Ascending => one.cmp(other),
                _ => other.cmp(one),
            });
            let n = sorted.len() / 2 + 1;
            sorted.truncate(n);
            let topk = Builtin::TopK(TopK {
                at: top.clone(),
                by: vec![SortField::new(top.clone(), order, Texts::ByMajority)],
                n,
                offset: 0,
                unique: None,
                page: None,
                total: Total::Usual,
            });
            assert_eq!(entries(&merge(&topk, bodies())), sorted);
        }
    }
}

#[test]
fn sums_agree_with_exact_numbers() {
    let mut rng = Rng::from_environment();
    let [key, number] = ["/k", "/n"].map(|pointer| Pointer::parse(pointer).unwrap());
    for _ in 0..3000 {
        let rows: Vec<(String, i128)> = (0..1 + rng.below(8))
            .map(|_| {
                (
                    (*rng.pick(&["é", "a/b", ""])).to_owned(),
                    draw_number(&mut rng),
                )
            })
            .collect();
        let mut body = |row: &(String, i128)| {
            let name = write_text(&row.0, &mut rng);
            let number = write_number(row.1, &mut rng);
            match rng.one_in(2) {
                true => format!("{{\"k\": {name}, \"n\": {number}}}"),
                false => format!("{{\"n\":{number},\"k\":{name}}}"),
            }
        };
        let bodies: Vec<String> = rows.iter().map(&mut body).collect();
        let lists = bodies.iter().map(|body| format!("[{body}]")).collect();

        let expected: i128 = rows.iter().map(|(_, number)| number).sum();
        let sum = merge(&Builtin::Sum(number.clone()), bodies);
        let sum = sum
            .strip_prefix("{\"n\":")
            .unwrap()
            .strip_suffix('}')
            .unwrap();
        assert_eq!(read(sum), Value::Number(expected));

        let group = Builtin::Group(Group {
            keys: vec![key.clone()],
            sums: vec![number.clone()],
            ..Group::default()
        });
        let mut expected = BTreeMap::<String, i128>::new();
        for (name, number) in &rows {
            *expected.entry(name.clone()).or_default() += number;
        }
        let groups = merge(&group, lists);
        let groups: Vec<BTreeMap<String, &serde_json::value::RawValue>> =
            serde_json::from_str(&groups).unwrap();
        let found = groups.iter().map(|row| {
            let Value::Text(name) = read(row["k"].get()) else {
                panic!("a key is a text");
            };
            let Value::Number(number) = read(row["n"].get()) else {
                panic!("a sum is a number");
            };
            (name, number)
        });
        assert_eq!(found.collect::<BTreeMap<String, i128>>(), expected);
    }
}
