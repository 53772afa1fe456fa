//! Delays timeouts until the worker has read the replies that wait for it.
//!
//! The process can be frozen or starved at any instruction, so the events of a turn may be older than its clock, and a
//! request may not even have been written. A worker that finds a deadline overdue therefore first goes on for as long
//! as it is late. A punctual worker only polls once more.

use std::time::Duration;

use timestamps::MonotonicUs;

/// Longest delay. It allows for the few round trips that complete a new connection or a large reply.
const CATCH_UP_MAX: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(super) enum Expiry {
    /// No deadline has been found overdue since timeouts were last handled.
    Waiting { since: MonotonicUs },
    /// The timeouts that were due at `cutoff` are handled at `until`.
    CatchingUp {
        cutoff: MonotonicUs,
        until: MonotonicUs,
    },
}

// === impl Expiry ===

impl Expiry {
    pub(super) fn new() -> Expiry {
        Expiry::Waiting {
            since: MonotonicUs::ZERO,
        }
    }

    /// When the worker has to call [`Expiry::advance`], if the core's next timeout is due at `deadline`.
    #[inline]
    pub(super) fn next_check(self, deadline: MonotonicUs) -> MonotonicUs {
        match self {
            Expiry::Waiting { .. } => deadline,
            Expiry::CatchingUp { until, .. } => until,
        }
    }

    /// Called once in each turn, after reading. Returns the time up to which timeouts are to be handled.
    #[inline]
    pub(super) fn advance(
        &mut self,
        now: MonotonicUs,
        deadline: MonotonicUs,
    ) -> Option<MonotonicUs> {
        if now < self.next_check(deadline) {
            return None;
        }
        match *self {
            Expiry::Waiting { since } => {
                // The previous delay is not lateness. Otherwise each delay would cause another of the same length.
                let lateness = now.since(deadline.max(since));
                *self = Expiry::CatchingUp {
                    cutoff: now,
                    until: now + lateness.min(CATCH_UP_MAX),
                };
                None
            }
            Expiry::CatchingUp { cutoff, .. } => {
                *self = Expiry::Waiting { since: now };
                Some(cutoff)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> MonotonicUs {
        MonotonicUs::after_origin(Duration::from_millis(millis))
    }

    #[test]
    fn a_punctual_worker_handles_a_timeout_in_its_next_turn() {
        let mut expiry = Expiry::new();
        assert_eq!(expiry.advance(ms(399), ms(400)), None);
        assert_eq!(expiry.advance(ms(400), ms(400)), None);
        assert_eq!(expiry.advance(ms(400), ms(400)), Some(ms(400)));
    }

    #[test]
    fn a_freeze_delays_timeouts_once() {
        let mut expiry = Expiry::new();
        assert_eq!(expiry.advance(ms(5000), ms(400)), None);
        assert_eq!(expiry.next_check(ms(400)), ms(5250));
        assert_eq!(expiry.advance(ms(5249), ms(400)), None);
        assert_eq!(expiry.advance(ms(5250), ms(400)), Some(ms(5000)));

        assert_eq!(expiry.advance(ms(5250), ms(5001)), None);
        assert_eq!(expiry.next_check(ms(5001)), ms(5250));
    }

    #[test]
    fn a_freeze_during_the_delay_expires_no_later_deadline() {
        let mut expiry = Expiry::new();
        assert_eq!(expiry.advance(ms(401), ms(400)), None);
        assert_eq!(expiry.advance(ms(5000), ms(400)), Some(ms(401)));
    }
}
