//! Decides on the number of workers: more at once, fewer only after a while.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

/// Remembers how many workers were needed, so that a short pause in the work stops none.
pub(super) struct Policy {
    limits: RangeInclusive<u64>,
    down_after: Duration,
    /// Numbers of workers that were needed within `down_after`, with their times. Each is larger than the later ones.
    peaks: VecDeque<(Instant, u64)>,
    has_decided: bool,
}

impl Policy {
    pub(super) fn new(limits: RangeInclusive<u64>, down_after: Duration) -> Self {
        Self {
            limits,
            down_after,
            peaks: VecDeque::new(),
            has_decided: false,
        }
    }

    /// Returns the number of workers that should run. `needed` is `None` if the queue did not respond.
    pub(super) fn decide(&mut self, needed: Option<u64>, current: u64, now: Instant) -> u64 {
        // The workers that run at the start may have been needed a moment ago.
        if !self.has_decided {
            self.has_decided = true;
            self.peaks.push_back((now, current));
        }
        self.peaks
            .retain(|(time, _)| now.duration_since(*time) < self.down_after);

        let needed = needed.unwrap_or(current);
        self.peaks.retain(|(_, peak)| *peak > needed);
        self.peaks.push_back((now, needed));

        // A peak keeps workers that run, and starts none.
        let peak = self.peaks.front().map_or(needed, |(_, peak)| *peak);
        let target = needed.max(peak.min(current));
        target.clamp(*self.limits.start(), *self.limits.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of workers after each response of the queue, which is asked once a second.
    fn follow(mut current: u64, responses: &[Option<u64>]) -> Vec<u64> {
        let mut policy = Policy::new(1..=10, Duration::from_secs(3));
        let start = Instant::now();
        let mut numbers = Vec::new();
        for (second, needed) in (0..).zip(responses) {
            current = policy.decide(*needed, current, start + Duration::from_secs(second));
            numbers.push(current);
        }
        numbers
    }

    #[test]
    fn workers_start_at_once_and_stop_after_a_while() {
        let responses = [4, 50, 2, 6, 0, 0, 0, 0].map(Some);
        assert_eq!(follow(1, &responses), [4, 10, 10, 10, 6, 6, 1, 1]);
    }

    #[test]
    fn no_worker_stops_while_the_queue_does_not_respond() {
        let responses = [Some(5), None, None, None, None, Some(0), Some(0), Some(0)];
        assert_eq!(follow(1, &responses), [5, 5, 5, 5, 5, 5, 5, 1]);
    }

    #[test]
    fn a_restart_of_the_scaler_stops_no_worker_at_once() {
        assert_eq!(follow(7, &[Some(0); 4]), [7, 7, 7, 1]);
    }
}
