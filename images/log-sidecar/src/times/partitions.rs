//! Supplies the timestamps of lines to the uploads, for `date-from: lines`.

use std::collections::HashSet;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use tailing::period::{LineClock, Timestamps};
use tailing::timeline::LogName;
use timestamps::{WallMs, WallNs};

use super::{Descriptions, LineTimes, TimeFormat};
use crate::container::Entry;

/// The last day that the name of a prefix can have, 9999-12-30.
const LATEST: WallMs = WallMs::new(253_402_128_000_000);

/// Reads timestamps as `cat --times auto` does.
impl Timestamps for Descriptions {
    fn clock(&self, log: LogName<'_>, first_lines: &[u8], modified_at: WallNs) -> LineClock {
        let written = Timestamp::from_nanosecond(modified_at.ticks().into())
            .ok()
            .filter(|_| !matches!(modified_at, WallNs::ZERO | WallNs::NEVER));
        let mut times = LineTimes::described(TimeFormat::Auto, &TimeZone::system(), self.of(log));
        // Reading from memory cannot fail.
        let _ = times.begin_part(first_lines, written.unwrap_or_else(Timestamp::now));

        let mut unfinished_outputs = HashSet::new();
        Box::new(move |line| {
            // The parts of a line that a container runtime has split stay in one object.
            let is_continuation = !unfinished_outputs.is_empty();
            match container_entry(line) {
                Some(entry) if !entry.is_complete => drop(unfinished_outputs.insert(entry.output)),
                Some(entry) if is_continuation => drop(unfinished_outputs.remove(&entry.output)),
                _ => {}
            }
            if is_continuation {
                return None;
            }

            let time = times.own_time(line)?;
            times.last = Some(time);
            let time = WallMs::new(u64::try_from(time.as_millisecond()).ok()?);
            (time <= LATEST).then_some(time)
        })
    }
}

/// Reads a line of a container runtime, without parsing the JSON of other programs.
fn container_entry(line: &[u8]) -> Option<Entry<'_>> {
    if line.starts_with(b"{") && !line.starts_with(br#"{"log":"#) {
        return None;
    }
    Entry::parse(line)
}
