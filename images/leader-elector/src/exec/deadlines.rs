//! When the processes of a command get `SIGTERM` and `SIGKILL`, unless their lease is renewed. Time is an argument.

use std::time::Duration;

use raft_leases::Boottime;
use serde::{Deserialize, Serialize};

/// `SIGKILL` is sent this part of the time to live before the lease ends, because the kernel needs time to end
/// processes.
const KILL_RESERVE_PARTS: u32 = 20;

/// Two moments on the clock `CLOCK_BOOTTIME`, which `exec` and its supervisor share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Deadlines {
    /// The time since boot at which `SIGKILL` is sent.
    kill_at: Duration,
    /// How much earlier `SIGTERM` is sent.
    kill_after: Duration,
}

impl Deadlines {
    /// The deadlines for a lease that ends at `lease_end`. The time between the signals is at most half of `ttl`, so
    /// that renewals have the rest.
    pub(super) fn new(lease_end: Boottime, ttl: Duration, kill_after: Option<Duration>) -> Self {
        Self {
            kill_at: (lease_end - ttl / KILL_RESERVE_PARTS).0,
            kill_after: kill_after.unwrap_or(ttl / 4).min(ttl / 2),
        }
    }

    /// The deadlines for a lock, which never expires.
    pub(super) fn unlimited(kill_after: Duration) -> Self {
        Self {
            kill_at: Duration::MAX,
            kill_after,
        }
    }

    pub(super) fn terminate_at(self) -> Boottime {
        self.kill_at() - self.kill_after
    }

    pub(super) fn kill_at(self) -> Boottime {
        Boottime(self.kill_at)
    }

    /// The time between the two signals.
    pub(super) fn kill_after(self) -> Duration {
        self.kill_after
    }

    /// The deadlines for a stop that begins `now`. They are never later than these.
    pub(super) fn stopping(self, now: Boottime) -> Self {
        Self {
            kill_at: self.kill_at.min((now + self.kill_after).0),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(20);

    fn at(seconds: u64) -> Boottime {
        Boottime(Duration::from_secs(seconds))
    }

    #[test]
    fn both_signals_come_before_the_end_of_the_lease() {
        for (kill_after, terminate_at) in [(None, 94), (Some(0), 99), (Some(2), 97), (Some(60), 89)]
        {
            let deadlines = Deadlines::new(at(100), TTL, kill_after.map(Duration::from_secs));
            assert_eq!(deadlines.terminate_at(), at(terminate_at));
            assert_eq!(deadlines.kill_at(), at(99));
        }
    }

    #[test]
    fn a_stop_never_postpones_the_kill() {
        let deadlines = Deadlines::new(at(100), TTL, None);
        assert_eq!(deadlines.stopping(at(85)).kill_at(), at(90));
        assert_eq!(deadlines.stopping(at(97)).kill_at(), at(99));
        assert_eq!(deadlines.stopping(at(200)).kill_at(), at(99));
    }
}
