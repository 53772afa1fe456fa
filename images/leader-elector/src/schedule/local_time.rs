//! Lets croner search over the zoned times of jiff.

use std::cmp::Ordering;

use croner::errors::CronError;
use croner::time::{CivilDate, CivilDateTime, CivilTime, CronDateTime, Resolution, Weekday};
use jiff::tz::AmbiguousOffset;
use jiff::{SignedDuration, Zoned, civil};

/// An instant with its time zone.
#[derive(Clone)]
pub(super) struct LocalTime(pub(super) Zoned);

impl CronDateTime for LocalTime {
    fn to_civil(&self) -> CivilDateTime {
        let unsigned = |field: i8| u32::from(field.unsigned_abs());
        let local = &self.0;
        let date = CivilDate::from_parts_unchecked(
            local.year().into(),
            unsigned(local.month()),
            unsigned(local.day()),
        );
        let time = CivilTime::from_parts_unchecked(
            unsigned(local.hour()),
            unsigned(local.minute()),
            unsigned(local.second()),
        );
        CivilDateTime::new(date, time)
    }

    fn civil_weekday(&self) -> Weekday {
        let days = self.0.weekday().to_sunday_zero_offset();
        Weekday::from_days_from_sunday(days.unsigned_abs().into())
    }

    fn resolve_civil(&self, civil: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let local = to_jiff(civil).ok_or(CronError::InvalidDate)?;
        let candidates = self.0.time_zone().to_ambiguous_zoned(local);
        let checked = |result: Result<Zoned, _>| result.map(Self).or(Err(CronError::InvalidDate));
        Ok(match candidates.offset() {
            AmbiguousOffset::Gap { .. } => Resolution::Gap,
            AmbiguousOffset::Unambiguous { .. } => {
                Resolution::Single(checked(candidates.earlier())?)
            }
            AmbiguousOffset::Fold { .. } => Resolution::Ambiguous(
                checked(candidates.clone().earlier())?,
                checked(candidates.later())?,
            ),
        })
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        let sum = self.0.checked_add(SignedDuration::from_secs(seconds));
        sum.ok().map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.timestamp().cmp(&other.0.timestamp())
    }
}

fn to_jiff(time: CivilDateTime) -> Option<civil::DateTime> {
    let local = civil::DateTime::new(
        time.year().try_into().ok()?,
        time.month().try_into().ok()?,
        time.day().try_into().ok()?,
        time.hour().try_into().ok()?,
        time.minute().try_into().ok()?,
        time.second().try_into().ok()?,
        0,
    );
    local.ok()
}
