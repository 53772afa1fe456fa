//! Notices when the files are not checked on schedule. Lines that are erased meanwhile cannot be counted as lost.

use std::time::Duration;

use timestamps::MonotonicMs;

/// After a longer delay, a truncation can erase lines that were readable for 5 seconds.
const DELAY_MAX: Duration = Duration::from_secs(4);

/// The punctuality of the thread that reads files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks {
    next_at: Option<MonotonicMs>,
    /// Number of checks that began more than [`DELAY_MAX`] late.
    pub(crate) late_count: u64,
}

impl Checks {
    /// Records a check, and schedules the next one after `interval`.
    pub(crate) fn begin(&mut self, now: MonotonicMs, interval: Duration) {
        self.late_count += u64::from(self.overdue(now).is_some());
        self.next_at = Some(now + interval);
    }

    /// The delay of the next check, if it exceeds [`DELAY_MAX`].
    pub(crate) fn overdue(&self, now: MonotonicMs) -> Option<Duration> {
        Some(now.since(self.next_at?)).filter(|delay| *delay > DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_shows_while_it_lasts_and_is_counted_afterwards() {
        let at = MonotonicMs::new;
        let second = Duration::from_secs(1);
        let mut checks = Checks::default();
        checks.begin(at(60_000), second);
        checks.begin(at(63_000), second);
        assert_eq!(checks.overdue(at(70_000)), Some(6 * second));
        assert_eq!(checks.late_count, 0);

        checks.begin(at(70_000), second);
        assert_eq!(checks.overdue(at(71_000)), None);
        assert_eq!(checks.late_count, 1);
    }
}
