//! Reads single values of a stage, such as conditions, rates and commands.

use management::duration::millis;
use management::settings::values::Time;
use management::settings::{Expected, scalar, words};
use queue::pipeline::{Condition, Property};
use serde::Deserialize;

use crate::config::store::http_url;

pub(crate) const NAME: &str = "a name of at most 64 letters, digits, - and _";
const CONDITION: &str = "a condition such as name=*.png|*.jpg or meta.size!=small";
const URL: &str = "a URL such as http://127.0.0.1:8080/";
const PROPERTY: &str = "name, root, run or meta.NAME";
pub(super) const COMMAND: &str = "a program and its arguments, such as [cp, \"{in}\", \"{out}\"]";
const RATE: &str = "a number of items per second such as 0.5, or with a time such as 10/m";
const CPUS: &str = "a number of CPUs, such as 0.5";

/// A command is a list. Any other value gives an error that says how to write the list.
#[derive(Deserialize)]
pub(super) enum CommandValue {
    List(Vec<String>),
    Text(NotAList),
}

scalar!(pub(super) NotAList(!), |text| Err(Expected(as_list(text))));
scalar!(pub(super) ConditionValue(Condition), CONDITION, parse_condition);
scalar!(pub(super) PropertyValue(Property), PROPERTY, parse_property);
scalar!(pub(super) Url(String), URL, |text| http_url(text).ok());
scalar!(pub(super) Rate(f64), RATE, rate);
scalar!(pub(super) Cpus(u64), CPUS, cpu);
scalar!(pub(super) TimeLimit(Option<u64>), time_limit);
words!(pub(super) Stdin(()), [("in", ())]);
words!(pub(super) Stdout(()), [("out", ())]);
words!(#[derive(Default)] pub(super) KeepLog(bool), [("keep", true), ("end", false)]);

/// Returns the name of a stage or port, if the text is a valid one.
pub(crate) fn name(text: &str) -> Option<String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let is_valid = !text.is_empty() && text.len() <= 64 && text.chars().all(is_allowed);
    is_valid.then(|| text.to_owned())
}

/// Explains how to write a command as a list, if it was written as a single text.
fn as_list(command: &str) -> String {
    let needs_shell = |c: char| "|&;<>()$`\\\"'*?~#\n".contains(c);
    if command.trim().is_empty() {
        return COMMAND.to_owned();
    }
    if command.contains(needs_shell) {
        return format!("a list: {COMMAND}; if the command needs a shell, [sh, -c, \"…\"]");
    }
    let mut words = Vec::new();
    for word in command.split_whitespace() {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./=".contains(c);
        words.push(match word.chars().all(is_plain) {
            true => word.to_owned(),
            false => format!("\"{word}\""),
        });
    }
    format!("a list: [{}]", words.join(", "))
}

/// Reads the longest time for a command, in milliseconds. `0` means no limit, as for `timeout` of coreutils.
fn time_limit(text: &str) -> Result<Option<u64>, Expected> {
    if text == "none" {
        return Ok(None);
    }
    let limit = Time::parse(text)?;
    Ok((!limit.is_zero()).then(|| millis(limit)))
}

fn parse_property(text: &str) -> Option<Property> {
    Some(match text {
        "name" => Property::Name,
        "root" => Property::Root,
        "run" => Property::Run,
        text => Property::Meta(text.strip_prefix("meta.")?.to_owned()),
    })
}

fn parse_condition(text: &str) -> Option<Condition> {
    let (left, patterns) = text.split_once('=')?;
    // The operator is `=` or `!=`.
    let property = left.strip_suffix('!');
    let patterns = patterns.split('|').map(|it| it.trim().to_owned());
    Some(Condition {
        of: parse_property(property.unwrap_or(left).trim())?,
        not: property.is_some(),
        patterns: patterns.collect(),
    })
}

/// Reads a number of items per second, such as `0.5` or `30/m`.
fn rate(text: &str) -> Option<f64> {
    let (count, time) = text.split_once('/').unwrap_or((text, "s"));
    let seconds = match time.trim() {
        "s" | "sec" | "second" => 1.0,
        "m" | "min" | "minute" => 60.0,
        "h" | "hour" => 3600.0,
        "d" | "day" => 86_400.0,
        _ => return None,
    };
    let count: f64 = count.trim().parse().ok()?;
    let rate = count / seconds;
    (0.000_01..=1_000_000.0).contains(&rate).then_some(rate)
}

/// Reads a number of CPUs, such as `0.5` or, as in Kubernetes, `500m`. Returns thousandths.
fn cpu(text: &str) -> Option<u64> {
    let thousandths: f64 = match text.strip_suffix('m') {
        Some(thousandths) => thousandths.parse().ok()?,
        None => text.parse::<f64>().ok()? * 1000.0,
    };
    let is_possible = (0.0..=10_000_000.0).contains(&thousandths);
    is_possible.then_some(thousandths.round() as u64)
}
