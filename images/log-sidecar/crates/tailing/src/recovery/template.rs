//! Matches the names of directories in the store with the segments of `store.url`, and reads their dates.

use std::ops::RangeInclusive;

use jiff::Timestamp;
use jiff::tz::Offset;
use timestamps::WallNs;

use crate::key_template::{KeyTemplate, TIME_FIELDS};

/// Year, month, day and hour in UTC. A field that a directory does not name has the highest value, so the directory
/// sorts at the end of the time that it may cover.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Hour([i16; 4]);

impl Hour {
    pub(super) const UNKNOWN: Self = Self([i16::MAX; 4]);

    /// The hour of a time.
    pub(super) fn at(time: WallNs) -> Self {
        let time = Offset::UTC
            .to_datetime(Timestamp::from_nanosecond(time.ticks().into()).unwrap_or_default());
        Self([
            time.year(),
            time.month().into(),
            time.day().into(),
            time.hour().into(),
        ])
    }

    /// The latest value of the same day.
    pub(super) fn end_of_day(mut self) -> Self {
        self.0[3] = i16::MAX;
        self
    }

    /// Takes the numbers in a name of unknown form for the next fields, as in `dt=2023-11-14`, `20231114` or `month=11`.
    pub(super) fn refined_by_numbers(mut self, name: &str) -> Option<Self> {
        const VALID: [RangeInclusive<i16>; 4] = [1970..=2999, 1..=12, 1..=31, 0..=23];

        let digits: String = name.chars().filter(char::is_ascii_digit).collect();
        let mut rest = digits.as_str();
        loop {
            let field = self.0.iter().position(|value| *value == i16::MAX)?;
            let number;
            (number, rest) = rest.split_at_checked(TIME_FIELDS[field].1)?;
            self.0[field] = number
                .parse()
                .ok()
                .filter(|value| VALID[field].contains(value))?;
            if rest.is_empty() {
                return Some(self);
            }
        }
    }

    /// Adds the fields that the name of a directory has. `None` if the name does not match the segment.
    pub(super) fn refined(mut self, segment: &str, name: &str) -> Option<Self> {
        let template = KeyTemplate::new(segment);
        let values = template.matches(name).into_iter().next()?;
        for (field, (placeholder, _)) in self.0.iter_mut().zip(TIME_FIELDS) {
            if let Some(digits) = values.get(placeholder) {
                *field = digits.parse().ok()?;
            }
        }
        Some(self)
    }
}

/// Whether each pod has its own name for this segment.
pub(super) fn names_pod(segment: &str) -> bool {
    segment.contains("{pod}") || segment.contains("{host}")
}

/// The template of a stream's directories for all pods. `prefix` is that of `store.url`, from which `place` was made.
pub(super) fn of_all_pods(place: &str, prefix: &str) -> String {
    let mut unfilled = prefix.split('/');
    place
        .split('/')
        .map(|filled| unfilled.next().filter(|it| names_pod(it)).unwrap_or(filled))
        .collect::<Vec<_>>()
        .join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_read_from_names_that_match() {
        let hour = Hour::at(WallNs::new(1_700_000_000_000_000_000));
        for (segment, name, expected) in [
            ("dt={date}", "dt=2023-11-14", Some(hour.end_of_day())),
            ("{file}-{date}T{hour}", "a-1.log-2023-11-14T22", Some(hour)),
            ("{hour}.{day}{month}{year}", "22.14112023", Some(hour)),
            ("{pod}", "é", Some(Hour::UNKNOWN)),
            ("dt={date}", ".probe", None),
            ("{date}", "2023-11-14x", None),
        ] {
            assert_eq!(Hour::UNKNOWN.refined(segment, name), expected, "{name}");
        }
    }
}
