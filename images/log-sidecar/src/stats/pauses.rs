//! Remembers when uploads were paused, so that the health check `saving` does not count this time as a delay.

use std::ops::Range;

/// The pauses of the process. All times are milliseconds of the monotonic clock.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pauses {
    /// When the current pause began; `None` if uploads are not paused.
    since_ms: Option<u64>,
    /// Pauses that have ended. Each one is kept until the lines that it has delayed are saved.
    ended: Vec<Range<u64>>,
}

impl Pauses {
    pub(crate) fn is_paused(&self) -> bool {
        self.since_ms.is_some()
    }

    pub(crate) fn begin(&mut self, now_ms: u64) {
        self.since_ms.get_or_insert(now_ms);
    }

    pub(crate) fn end(&mut self, now_ms: u64) {
        if let Some(since_ms) = self.since_ms.take() {
            self.ended.push(since_ms..now_ms);
        }
    }

    /// Returns how much of the last `overdue_ms` was outside of pauses. Forgets the pauses before that time.
    pub(crate) fn subtract_from(&mut self, overdue_ms: u64, now_ms: u64) -> u64 {
        let due_ms = now_ms.saturating_sub(overdue_ms);
        self.ended.retain(|pause| pause.end > due_ms);

        let current = self.since_ms.map(|since_ms| since_ms..now_ms);
        let mut paused_ms = 0;
        for pause in self.ended.iter().chain(&current) {
            paused_ms += pause.end.saturating_sub(pause.start.max(due_ms));
        }
        overdue_ms.saturating_sub(paused_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_time_outside_of_pauses_counts() {
        let mut pauses = Pauses::default();
        pauses.begin(100);
        assert_eq!(pauses.subtract_from(50, 200), 0);
        assert_eq!(pauses.subtract_from(130, 200), 30);

        pauses.end(200);
        pauses.begin(210);
        pauses.end(300);
        assert_eq!(pauses.subtract_from(155, 305), 15);

        assert_eq!(pauses.subtract_from(20, 400), 20);
        assert!(pauses.ended.is_empty());
    }
}
