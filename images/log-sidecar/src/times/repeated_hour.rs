//! Decides whether the instant of a line is certain in the hour that repeats at the end of summer time.
//!
//! The evidence is an abbreviation, a last write before the second instant, or a step back by at least half of the
//! repeated time. A smaller step may be a late line, and a quiet log or a new file shows no step at all.

use jiff::{SignedDuration, Timestamp};

use super::stamp::Twice;

/// How far the clocks of an application and a file system may differ.
const CLOCK_SKEW_MAX: SignedDuration = SignedDuration::from_mins(5);

/// The evidence in the lines of one file.
#[derive(Clone, Debug, Default)]
pub(super) struct RepeatedHour {
    /// The last line of a repeated hour, except those that may be late.
    previous: Option<Twice>,
    phase: Phase,
    /// The changes of the clocks whose step proves that all lines before it are of the first hour.
    proven_changes: Vec<Timestamp>,
    /// The first change of the clocks around which a line is still uncertain.
    doubt: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Phase {
    #[default]
    BeforeStep,
    /// The times have leapt forward, perhaps from the second hour to a late line of the first.
    AfterLeap,
    AfterStep,
}

impl RepeatedHour {
    /// The instant of the next line, if it is certain. `written` is the last write to the file.
    pub(super) fn judge(&mut self, line: Twice, written: Timestamp) -> Option<Timestamp> {
        let is_near_first = line.first.duration_since(written) <= CLOCK_SKEW_MAX
            && line.second.duration_since(written) > CLOCK_SKEW_MAX;
        let by_order = self.by_order(line, is_near_first);
        let instant = line
            .named
            .or(is_near_first.then_some(line.first))
            .or(by_order);
        if instant.is_none() {
            self.doubt.get_or_insert(line.change);
        }
        instant
    }

    fn by_order(&mut self, line: Twice, is_of_first_hour: bool) -> Option<Timestamp> {
        let previous = self.previous.filter(|it| it.change == line.change);
        if previous.is_none() {
            self.phase = Phase::BeforeStep;
        }
        let step = line.first.duration_since(previous.unwrap_or(line).first);
        let half = line.second.duration_since(line.first) / 2;
        if step > half && self.phase == Phase::AfterStep {
            return None;
        }

        self.previous = Some(line);
        if step > half {
            self.phase = Phase::AfterLeap;
        } else if step <= -half && !is_of_first_hour {
            if self.phase == Phase::BeforeStep && !self.proven_changes.contains(&line.change) {
                self.proven_changes.push(line.change);
                self.doubt.take_if(|it| *it == line.change);
            }
            self.phase = Phase::AfterStep;
        }
        match self.phase {
            Phase::BeforeStep => self
                .proven_changes
                .contains(&line.change)
                .then_some(line.first),
            Phase::AfterLeap => None,
            Phase::AfterStep => Some(line.second),
        }
    }

    /// Takes the evidence of a copy that has read further.
    pub(super) fn learn_from(&mut self, ahead: Self) {
        self.proven_changes = ahead.proven_changes;
    }

    /// Whether the instant of a line has stayed uncertain.
    pub(super) fn has_doubt(&self) -> bool {
        self.doubt.is_some()
    }
}
