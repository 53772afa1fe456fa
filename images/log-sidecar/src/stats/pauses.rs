//! Remembers when uploads were paused, so that the health check `saving` does not count this time as a delay.

use std::ops::Range;
use std::time::Duration;

use timestamps::MonotonicMs;

/// The pauses of the process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pauses {
    /// When the current pause began; `None` if uploads are not paused.
    since: Option<MonotonicMs>,
    /// Pauses that have ended. Each one is kept until the lines that it has delayed are saved.
    ended: Vec<Range<MonotonicMs>>,
}

impl Pauses {
    pub(crate) fn is_paused(&self) -> bool {
        self.since.is_some()
    }

    pub(crate) fn begin(&mut self, now: MonotonicMs) {
        self.since.get_or_insert(now);
    }

    pub(crate) fn end(&mut self, now: MonotonicMs) {
        if let Some(since) = self.since.take() {
            self.ended.push(since..now);
        }
    }

    /// Returns how much of the last `overdue` was outside of pauses. Forgets the pauses before that time.
    pub(crate) fn subtract_from(&mut self, overdue: Duration, now: MonotonicMs) -> Duration {
        let due_at = now - overdue;
        self.ended.retain(|pause| pause.end > due_at);

        let current = self.since.map(|since| since..now);
        let mut paused = Duration::ZERO;
        for pause in self.ended.iter().chain(&current) {
            paused += pause.end.since(pause.start.max(due_at));
        }
        overdue.saturating_sub(paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_outside_of_pauses_counts() {
        let at = MonotonicMs::new;
        let millis = Duration::from_millis;
        let mut pauses = Pauses::default();
        pauses.begin(at(100));
        assert_eq!(pauses.subtract_from(millis(50), at(200)), millis(0));
        assert_eq!(pauses.subtract_from(millis(130), at(200)), millis(30));

        pauses.end(at(200));
        pauses.begin(at(210));
        pauses.end(at(300));
        assert_eq!(pauses.subtract_from(millis(155), at(305)), millis(15));

        assert_eq!(pauses.subtract_from(millis(20), at(400)), millis(20));
        assert!(pauses.ended.is_empty());
    }
}
