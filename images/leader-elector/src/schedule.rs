//! The due times of a cron expression, with the meaning that it has in Debian's cron.

pub(crate) mod planner;

use std::fmt;

use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

/// Noon on 1 January and 1 July 2030, at which a zone has its standard and its daylight saving time.
const SEASONS: [Timestamp; 2] = [
    Timestamp::constant(1_893_499_200, 0),
    Timestamp::constant(1_909_137_600, 0),
];

/// A cron expression in a time zone.
#[derive(Clone, Debug)]
pub struct Schedule {
    text: String,
    cron: Cron,
    zone: TimeZone,
}

/// Why a text is not a schedule. Each message describes the expected value.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    #[error(
        "five fields in one argument, such as \"0 3 * * *\", six with seconds first, or a name such as @daily"
    )]
    FieldCount,
    #[error("@yearly, @annually, @monthly, @weekly, @daily, @midnight or @hourly")]
    UnknownName,
    #[error(
        "numbers, three-letter names of days and months, `*`, `,`, `-` and `/`, as in cron; the field {0} has something else"
    )]
    Syntax(String),
    #[error("valid fields for minute, hour, day of month, month and day of week ({0})")]
    Field(CronError),
    #[error("a date that exists; this schedule is never due")]
    NeverDue,
}

impl Schedule {
    /// Reads five fields, six fields with seconds first, or a name such as `@daily`.
    ///
    /// # Errors
    /// Debian's cron would reject the text, or would never run its job.
    pub fn parse(text: &str, zone: TimeZone) -> Result<Self, ScheduleError> {
        let fields: Vec<&str> = text.split_whitespace().collect();
        let text = fields.join(" ");
        let cron = match fields[..] {
            [name] if name.starts_with('@') => CronParser::new()
                .parse(name)
                .map_err(|_| ScheduleError::UnknownName)?,
            [minute, hour, day, _, weekday] | [_, minute, hour, day, _, weekday] => {
                if let Some(field) = fields.iter().find(|field| !has_cron_syntax(field)) {
                    return Err(ScheduleError::Syntax((*field).to_owned()));
                }
                debian_parser([minute, hour], [day, weekday])
                    .parse(&text)
                    .map_err(ScheduleError::Field)?
            }
            _ => return Err(ScheduleError::FieldCount),
        };

        let schedule = Self { text, cron, zone };
        match schedule.next_after(Timestamp::UNIX_EPOCH) {
            Some(_) => Ok(schedule),
            None => Err(ScheduleError::NeverDue),
        }
    }

    /// The first due time that is later than `time`.
    #[must_use]
    pub fn next_after(&self, time: Timestamp) -> Option<Timestamp> {
        let whole_second = Timestamp::from_second(time.as_second()).ok()?;
        let start = self.local(whole_second);
        let next = self.cron.find_next_occurrence(&start, false).ok()?;
        Some(next.timestamp())
    }

    /// A time in the zone of this schedule.
    pub(crate) fn local(&self, time: Timestamp) -> ZonedDateTime {
        time.to_zoned_datetime(self.zone.clone())
    }
}

/// Writes the expression and the offsets of its zone. Zones with several names, such as UTC, give one text.
impl fmt::Display for Schedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [january, july] = SEASONS.map(|time| self.zone.to_offset(time));
        write!(f, "{} at UTC{january}", self.text)?;
        if july != january {
            write!(f, "/{july}")?;
        }
        Ok(())
    }
}

/// Whether a field lacks the extensions of other schedulers, such as `L`, `#` and `?`. Those schedulers also number
/// the days of the week differently.
fn has_cron_syntax(field: &str) -> bool {
    field.split([',', '-', '/']).all(|part| {
        let is_number = part.bytes().all(|byte| byte.is_ascii_digit());
        let is_name = part.len() == 3 && part.bytes().all(|byte| byte.is_ascii_alphabetic());
        part == "*" || is_number || is_name
    })
}

/// Debian's cron treats a field as unrestricted if it begins with `*`, even if a step follows.
fn debian_parser(time_fields: [&str; 2], day_fields: [&str; 2]) -> CronParser {
    let has_star = |fields: [&str; 2]| fields.iter().any(|field| field.starts_with('*'));
    let fixed_time_rule = if has_star(time_fields) {
        // By this rule, no field with a `*` is a fixed time.
        FixedTimeRule::NoWildcard
    } else {
        FixedTimeRule::All
    };
    CronParser::builder()
        .dom_and_dow(has_star(day_fields))
        .fixed_time_rule(fixed_time_rule)
        .build()
}

#[cfg(test)]
mod tests;
