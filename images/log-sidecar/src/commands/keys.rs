//! Reads the date and the host in the key of an object, by the placeholders of `store.url`.

use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use regex::Regex;
use tailing::generation::unescaped;

/// Matches the keys that a prefix with placeholders produces.
pub(super) struct KeyPattern(Regex);

impl KeyPattern {
    pub(super) fn new(prefix: &str) -> Result<Self, regex::Error> {
        let prefix = prefix.replace("{date}", "{year}-{month}-{day}");
        let mut pattern = String::from("^");
        for dir in prefix.split('/') {
            // In `{host}-{pod}`, it is not known where the host ends.
            let has_one_placeholder = dir.matches('{').count() == 1;
            let mut rest = dir;
            while let Some((literal, after_brace)) = rest.split_once('{')
                && let Some((name, after_name)) = after_brace.split_once('}')
            {
                let (value, is_read) = match name {
                    "year" => ("[0-9]{4}", true),
                    "month" | "day" => ("[0-9]{2}", true),
                    _ => ("[^/]+", name == "host" && has_one_placeholder),
                };
                let group = format!("(?<{name}>{value})");
                let is_captured = is_read && !pattern.contains(&group);
                pattern += &regex::escape(literal);
                pattern += if is_captured { &group } else { value };
                rest = after_name;
            }
            pattern += &regex::escape(rest);
            pattern.push('/');
        }
        Regex::new(&pattern).map(Self)
    }

    /// The end of the day that a key names, in UTC.
    pub(super) fn day_end(&self, key: &str) -> Option<Timestamp> {
        let values = self.0.captures(key)?;
        let year = values.name("year")?.as_str().parse().ok()?;
        let month = values.name("month")?.as_str().parse().ok()?;
        let day = values.name("day")?.as_str().parse().ok()?;
        let date = Date::new(year, month, day).ok()?;
        let start = Offset::UTC.to_timestamp(date.into()).ok()?;
        start.checked_add(SignedDuration::from_hours(24)).ok()
    }

    pub(super) fn host(&self, key: &str) -> Option<String> {
        let host = self.0.captures(key)?.name("host")?;
        Some(String::from_utf8_lossy(&unescaped(host.as_str())).into_owned())
    }
}
