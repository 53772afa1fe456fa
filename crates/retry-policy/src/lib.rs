//! Computes how long to wait before a retry: exponential backoff with an upper limit.
//!
//! This crate has no clock and no random numbers, so cores can use it. The caller waits, and adds jitter if it needs
//! any.

use std::time::Duration;

/// Pauses that double with each failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The pause after the first failure.
    pub first_pause: Duration,
    /// The longest pause.
    pub pause_max: Duration,
}

/// Counts the failures in a row, and gives the pause after each.
#[derive(Clone, Debug)]
pub struct Backoff {
    policy: RetryPolicy,
    failures: u32,
}

// === impl RetryPolicy ===

impl RetryPolicy {
    /// The pause after a failure, if this many failures in a row came before it.
    #[must_use]
    pub fn pause(self, earlier_failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier_failures);
        self.first_pause.saturating_mul(factor).min(self.pause_max)
    }

    /// Begins to count failures.
    #[must_use]
    pub fn backoff(self) -> Backoff {
        Backoff {
            policy: self,
            failures: 0,
        }
    }
}

// === impl Backoff ===

impl Backoff {
    /// Counts a failure, and returns the pause after it.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.policy.pause(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Begins again with the first pause, as after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: RetryPolicy = RetryPolicy {
        first_pause: Duration::from_millis(100),
        pause_max: Duration::from_millis(500),
    };

    #[test]
    fn pauses_double_up_to_the_limit_and_begin_again_after_a_reset() {
        let mut backoff = POLICY.backoff();
        let pauses = [(); 5].map(|()| backoff.next_pause().as_millis());
        assert_eq!(pauses, [100, 200, 400, 500, 500]);

        backoff.reset();
        assert_eq!(backoff.next_pause(), POLICY.first_pause);
    }

    #[test]
    fn any_number_of_failures_gives_the_longest_pause() {
        for failures in [31, 32, 64, u32::MAX] {
            assert_eq!(POLICY.pause(failures), POLICY.pause_max);
        }
    }
}
