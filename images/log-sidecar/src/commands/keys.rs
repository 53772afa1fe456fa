//! Reads the date and the host in the key of an object, by the placeholders of `store.url`.

use jiff::civil::Date;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use tailing::generation::unescaped;
use tailing::key_template::KeyTemplate;

/// Matches the keys that a prefix with placeholders produces.
pub(super) struct KeyPattern {
    template: KeyTemplate,
    /// Number of directories in the prefix.
    depth: usize,
    /// Whether `{host}` is the only placeholder of a directory. In `{host}-{pod}`, its end is unknown.
    has_separate_host: bool,
}

impl KeyPattern {
    pub(super) fn new(prefix: &str) -> Self {
        Self {
            template: KeyTemplate::new(prefix),
            depth: prefix.split('/').count(),
            has_separate_host: prefix
                .split('/')
                .any(|dir| dir.contains("{host}") && dir.matches('{').count() == 1),
        }
    }

    /// The value of a placeholder. `None` if it is ambiguous, as the host of `a-b-c` is for `{host}-{pod}`.
    fn value<'a>(&'a self, key: &'a str, name: &str) -> Option<&'a str> {
        let (end, _) = key.match_indices('/').nth(self.depth - 1)?;
        let matches = self.template.matches(&key[..end]);
        let value = matches.first()?.get(name)?;
        matches
            .iter()
            .all(|other| other.get(name) == Some(value))
            .then_some(value)
    }

    /// The end of the day that a key names, in UTC.
    pub(super) fn day_end(&self, key: &str) -> Option<Timestamp> {
        let year = self.value(key, "year")?.parse().ok()?;
        let month = self.value(key, "month")?.parse().ok()?;
        let day = self.value(key, "day")?.parse().ok()?;
        let date = Date::new(year, month, day).ok()?;
        let start = Offset::UTC.to_timestamp(date.into()).ok()?;
        start.checked_add(SignedDuration::from_hours(24)).ok()
    }

    pub(super) fn host(&self, key: &str) -> Option<String> {
        let host = self.value(key, "host").filter(|_| self.has_separate_host)?;
        Some(String::from_utf8_lossy(&unescaped(host)).into_owned())
    }
}
