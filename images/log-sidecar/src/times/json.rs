//! Finds the time in a line of JSON: the member whose name and value are those of a timestamp.

use std::borrow::Cow;
use std::fmt;

use jiff::Timestamp;
use memchr::memrchr;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::Value;

use super::stamp::{Stamp, from_epoch, stamps};

/// The names that logging libraries give to the time of a line.
const NAMES: [&str; 4] = ["@timestamp", "timestamp", "time", "ts"];
/// Parts of names that other libraries use, such as `dateTime` and `timeMillis`.
const LIKELY_PARTS: [&str; 2] = ["time", "instant"];
/// Parts of names that may refer to the time of another event, such as `started_at` and `updateDate`.
const POSSIBLE_PARTS: [&str; 2] = ["date", "_at"];

/// A time in a line of JSON.
pub(super) enum JsonTime {
    Instant(Timestamp),
    Text(Stamp),
}

/// How likely a member holds the time of its line, judged by its name.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Likelihood {
    None,
    /// The name suggests a time, but perhaps that of another event.
    Possible,
    /// The name has a part that means time.
    Likely,
    /// Logging libraries use this name.
    Usual,
}

/// The name of a member, which is borrowed from the line unless it has escapes.
#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Visits the members of an object, and keeps only the likeliest time.
struct TimeVisitor;

/// The time of a line that is a JSON object, if it has one.
///
/// # Errors
/// The line is not a JSON object.
pub(super) fn time(line: &[u8]) -> serde_json::Result<Option<JsonTime>> {
    let mut deserializer = serde_json::Deserializer::from_slice(line);
    let time = deserializer.deserialize_map(TimeVisitor)?;
    deserializer.end()?;
    Ok(time)
}

/// Whether the beginning of a line ends with the name of a top-level member that no later member can outrank.
pub(super) fn ends_with_usual_name(beginning: &[u8]) -> bool {
    let beginning = beginning.trim_suffix(b"\"");
    let Some(beginning) = beginning.trim_ascii_end().strip_suffix(b"\":") else {
        return false;
    };
    let has_name = NAMES.iter().any(|name| {
        matches!(
            beginning.strip_suffix(name.as_bytes()),
            Some([.., b'{' | b',' | b' ', b'"'])
        )
    });
    has_name && memrchr(b'{', beginning) == Some(0)
}

fn read(value: &Value) -> Option<JsonTime> {
    match value {
        Value::Number(number) => read_number(&number.to_string()).map(JsonTime::Instant),
        Value::String(text) => {
            if let Some(time) = read_number(text) {
                return Some(JsonTime::Instant(time));
            }
            // Text that only mentions a time is a message.
            let stamp = stamps(text.as_bytes()).next()?;
            let is_whole = stamp.start <= "Tue, ".len() && text.len() - stamp.end <= 1;
            is_whole.then_some(JsonTime::Text(stamp))
        }
        // MongoDB writes {"$date": …}, Log4j 2 {"epochSecond": …}, and Google {"seconds": …}.
        Value::Object(members) => {
            let names = ["$date", "epochSecond", "seconds"];
            let time = read(names.iter().find_map(|name| members.get(*name))?)?;
            let fraction = ["nanoOfSecond", "nanos"]
                .iter()
                .find_map(|name| members.get(*name)?.as_i64());
            match (time, fraction) {
                (JsonTime::Instant(time), Some(nanos @ 0..1_000_000_000)) => time
                    .checked_add(jiff::SignedDuration::from_nanos(nanos))
                    .ok()
                    .map(JsonTime::Instant),
                (time, _) => Some(time),
            }
        }
        _ => None,
    }
}

/// Reads a number of seconds, or of smaller units, since the epoch.
fn read_number(text: &str) -> Option<Timestamp> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let time = from_epoch(whole.parse().ok()?)?;
    if fraction.is_empty() || whole.len() > 10 {
        return Some(time);
    }
    let digits: String = fraction
        .chars()
        .chain("000000000".chars())
        .take(9)
        .collect();
    let nanoseconds = jiff::SignedDuration::from_nanos(digits.parse().ok()?);
    time.checked_add(nanoseconds).ok()
}

impl Likelihood {
    fn of(name: &str) -> Self {
        if NAMES.contains(&name) {
            return Self::Usual;
        }
        let name = name.to_ascii_lowercase();
        let has_one_of = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
        if ["t", "@t"].contains(&&*name) || has_one_of(&LIKELY_PARTS) {
            Self::Likely
        } else if has_one_of(&POSSIBLE_PARTS) {
            Self::Possible
        } else {
            Self::None
        }
    }
}

impl<'de> Visitor<'de> for TimeVisitor {
    type Value = Option<JsonTime>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut members: M) -> Result<Self::Value, M::Error> {
        let mut best_time = None;
        let mut best_likelihood = Likelihood::None;
        while let Some(Name(name)) = members.next_key()? {
            let likelihood = Likelihood::of(&name);
            if likelihood <= best_likelihood {
                members.next_value::<IgnoredAny>()?;
            } else if let Some(time) = read(&members.next_value()?) {
                best_time = Some(time);
                best_likelihood = likelihood;
            }
        }
        Ok(best_time)
    }
}
