//! Remembers slow writes of the Raft state, for the status. Time is an argument.

use std::time::Duration;

use raft_leases::Boottime;

/// A Raft leader sends no heartbeats during a write. With the default timeouts, followers start an election after 0.45
/// to 0.88 seconds, and writes of this length begin to cost leases.
const SLOW_FROM: Duration = Duration::from_millis(750);

/// A series of slow writes, each of which came soon after the one before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlowSyncs {
    pub(crate) count: u64,
    pub(crate) longest: Duration,
    /// When the series is over, unless another write is slow.
    until: Boottime,
}

impl SlowSyncs {
    /// Notes a write that has ended `now`. A slow one keeps the series going for `lifetime`.
    pub(super) fn note(&mut self, now: Boottime, duration: Duration, lifetime: Duration) {
        if duration < SLOW_FROM {
            return;
        }
        let earlier = self.current(now - duration).unwrap_or_default();
        *self = Self {
            count: earlier.count + 1,
            longest: earlier.longest.max(duration),
            until: now + lifetime,
        };
    }

    /// The series, unless it is over.
    pub(super) fn current(self, now: Boottime) -> Option<Self> {
        (now < self.until).then_some(self)
    }

    /// Whether the disk is to blame. A single write also looks slow if the process was frozen during it.
    pub(crate) fn is_repeated(self) -> bool {
        self.count > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_mins(5);

    fn at(seconds: u64) -> Boottime {
        Boottime(Duration::from_secs(seconds))
    }

    #[test]
    fn only_slow_writes_that_follow_each_other_blame_the_disk() {
        let mut syncs = SlowSyncs::default();
        syncs.note(at(10), Duration::from_millis(600), LIFETIME);
        assert!(syncs.current(at(10)).is_none());

        for seconds in [20, 400] {
            syncs.note(at(seconds), Duration::from_secs(5), LIFETIME);
            assert!(!syncs.current(at(seconds)).unwrap().is_repeated());
        }

        syncs.note(at(410), Duration::from_secs(1), LIFETIME);
        let series = syncs.current(at(709)).unwrap();
        assert!(series.is_repeated());
        assert_eq!(series.longest, Duration::from_secs(5));
        assert!(syncs.current(at(710)).is_none());
    }
}
