//! Decides what a candidate does next. Time is an argument, so that tests can replay it.

use std::time::Duration;

use raft_leases::Boottime;
use retry_policy::{Backoff, RetryPolicy};

#[cfg(test)]
mod tests;

/// A lease is renewed after this part of its time to live.
const RENEW_PARTS: u32 = 3;
/// Part of the time to live that passes at least between two renewals. A failed one is repeated after this pause.
const RETRY_PARTS: u32 = 10;
/// First pause after a failed attempt. Each further pause is twice as long, up to the pause between two attempts
/// to renew, so that a backend that recovers soon has a leader.
const BACK_OFF: Duration = Duration::from_millis(100);

/// The next step of a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Acquire the lease.
    Acquire,
    /// Renew the lease.
    Renew,
    /// Release the lease.
    Resign,
    /// Do nothing until this moment, or until something changes.
    Wait(Option<Boottime>),
}

/// The state of a candidate.
#[derive(Debug)]
pub struct Campaign {
    ttl: Duration,
    is_candidate: bool,
    phase: Phase,
    backoff: Backoff,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The candidate has no lease, and may acquire one from this moment on.
    Free { from: Boottime },
    /// The candidate has the lease, and renews it at this moment.
    Leads { renew: Boottime },
}

/// Whether the application is healthy, according to the last checks.
#[derive(Debug)]
pub struct Health {
    failures_max: u32,
    failures: u32,
    is_healthy: bool,
}

// === impl Campaign ===

impl Campaign {
    /// Creates a candidate that does not take part yet. Its leases have this time to live.
    #[must_use]
    pub fn new(ttl: Duration) -> Self {
        let phase = Phase::Free {
            from: Boottime::default(),
        };
        let policy = RetryPolicy {
            first_pause: BACK_OFF,
            pause_max: ttl / RETRY_PARTS,
        };
        Self {
            ttl,
            is_candidate: false,
            phase,
            backoff: policy.backoff(),
        }
    }

    /// Sets whether the candidate takes part in the election.
    pub fn set_candidate(&mut self, now: Boottime, is_candidate: bool) {
        if is_candidate && !self.is_candidate && matches!(self.phase, Phase::Free { .. }) {
            // After a recovery, the application does not wait because of earlier failures.
            self.phase = Phase::Free { from: now };
            self.backoff.reset();
        }
        self.is_candidate = is_candidate;
    }

    /// Returns the next step.
    #[must_use]
    pub fn next(&self, now: Boottime) -> Step {
        match (self.phase, self.is_candidate) {
            (Phase::Free { .. }, false) => Step::Wait(None),
            (Phase::Free { from }, true) if from <= now => Step::Acquire,
            (Phase::Free { from }, true) => Step::Wait(Some(from)),
            (Phase::Leads { .. }, false) => Step::Resign,
            (Phase::Leads { renew }, true) if renew <= now => Step::Renew,
            (Phase::Leads { renew }, true) => Step::Wait(Some(renew)),
        }
    }

    /// Stores that the lease was acquired or renewed. The lease lasts from `sent_at`, the time at which the request was
    /// sent. After a slow response, the next renewal is therefore sooner.
    pub fn elected(&mut self, sent_at: Boottime, now: Boottime) {
        let next_renewal = sent_at + self.ttl / RENEW_PARTS;
        self.phase = Phase::Leads {
            renew: next_renewal.max(now + self.ttl / RETRY_PARTS),
        };
        self.backoff.reset();
    }

    /// Stores that a renewal failed. The candidate may still hold the lease.
    pub fn not_renewed(&mut self, now: Boottime) {
        self.phase = Phase::Leads {
            renew: now + self.ttl / RETRY_PARTS,
        };
    }

    /// Stores that the candidate has waited in the queue without getting the lease. It joins the queue again at
    /// once.
    pub fn not_elected(&mut self) {
        self.phase = Phase::Free {
            from: Boottime::default(),
        };
    }

    /// Stores that an attempt to acquire the lease has failed. The next one comes after a pause.
    pub fn failed(&mut self, now: Boottime) {
        self.phase = Phase::Free {
            from: now + self.backoff.next_pause(),
        };
    }

    /// Stores that the lease was lost. The next attempt comes after a pause, because the reason for the loss may
    /// still exist.
    pub fn lost(&mut self, now: Boottime) {
        self.failed(now);
    }

    /// Stores that the lease was released.
    pub fn resigned(&mut self) {
        self.phase = Phase::Free {
            from: Boottime::default(),
        };
    }
}

// === impl Health ===

impl Health {
    /// The application counts as unhealthy until the first check passes, and after `failures_max`
    /// failures in a row.
    #[must_use]
    pub fn new(failures_max: u32) -> Self {
        Self {
            failures_max,
            failures: 0,
            is_healthy: false,
        }
    }

    /// Stores the result of a check. Returns whether the application is healthy.
    pub fn observe(&mut self, has_passed: bool) -> bool {
        if has_passed {
            self.failures = 0;
            self.is_healthy = true;
        } else {
            self.failures = self.failures.saturating_add(1);
            self.is_healthy &= self.failures < self.failures_max;
        }
        self.is_healthy
    }
}
