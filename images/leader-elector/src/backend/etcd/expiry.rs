//! Distinguishes an etcd lease that has expired from one that an operator has revoked.
//!
//! A watch shows both as a deleted key, but the holder of a revoked lease still relies on its deadline. So each sidecar
//! regularly queries etcd for the remaining time of each holder's lease. A lease that ends earlier was revoked. The
//! responses only give a lower bound, so an expiry is not taken for a revocation, however late they come.

use std::time::Duration;

use raft_leases::Boottime;

/// etcd rounds the remaining time of a lease down to whole seconds.
const RESOLUTION: Duration = Duration::from_secs(1);

/// The earliest time at which the etcd lease of a holder can expire, as far as this sidecar knows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expiry {
    /// The lease does not expire before this time, according to etcd.
    earliest: Option<Boottime>,
    /// Stands for `earliest` until etcd has responded.
    assumed: Boottime,
    /// When etcd first reported that the lease does not exist. The watch may report that later.
    missing_since: Option<Boottime>,
}

impl Expiry {
    /// The expiry of a lease that was granted after `since`.
    pub(super) fn of_new_holder(since: Boottime, ttl: Duration) -> Self {
        Self {
            assumed: since + ttl,
            ..Self::default()
        }
    }

    /// Whether a query to etcd is due. Near the expiry there is one in each round, which shows the expiry more exactly
    /// than whole seconds do.
    pub(super) fn is_due(&self, now: Boottime) -> bool {
        let is_near = self.earliest.is_none_or(|it| it <= now + RESOLUTION);
        is_near && self.missing_since.is_none()
    }

    /// Stores a response of etcd: the remaining time of the lease, or `None` if it does not exist.
    pub(super) fn note(&mut self, sent_at: Boottime, now: Boottime, remaining: Option<Duration>) {
        match remaining {
            Some(remaining) => self.earliest = self.earliest.max(Some(sent_at + remaining)),
            None => self.missing_since = self.missing_since.or(Some(now)),
        }
    }

    /// Until when the holder may rely on a lease that is found to be gone `now`.
    pub(super) fn holder_deadline(&self, now: Boottime, ttl: Duration) -> Boottime {
        let ended_at = self.missing_since.unwrap_or(now);
        let was_revoked = ended_at < self.earliest.unwrap_or(self.assumed);
        if was_revoked {
            // The holder may have renewed the lease just before.
            return ended_at + ttl;
        }
        ended_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(5);

    fn at(millis: u64) -> Boottime {
        Boottime(Duration::from_millis(millis))
    }

    /// Follows a lease that was last renewed at `renewed_at`, until it is gone at `gone_at`.
    fn holder_deadline(renewed_at: u64, gone_at: u64) -> Boottime {
        let mut expiry = Expiry::of_new_holder(at(0), TTL);
        for now in (100..gone_at).step_by(100).map(at) {
            let last_renewal = if now < at(renewed_at) { 0 } else { renewed_at };
            let remaining = (at(last_renewal) + TTL).since(now);
            if expiry.is_due(now) {
                expiry.note(now, now, Some(Duration::from_secs(remaining.as_secs())));
            }
        }
        expiry.holder_deadline(at(gone_at), TTL)
    }

    #[test]
    fn a_lease_that_is_revoked_at_any_time_is_waited_for() {
        for renewed_at in (0..4000).step_by(130) {
            for gone_at in (renewed_at + 1..renewed_at + 4500).step_by(70) {
                let deadline = holder_deadline(renewed_at, gone_at);
                assert!(deadline >= at(renewed_at + 4500), "{renewed_at} {gone_at}");
            }
        }
    }

    #[test]
    fn an_expired_lease_is_not_waited_for() {
        for renewed_at in (0..4000).step_by(130) {
            let gone_at = renewed_at + 5000;
            assert!(holder_deadline(renewed_at, gone_at) <= at(gone_at));
        }
    }

    #[test]
    fn a_late_watch_does_not_hide_a_revocation() {
        let mut expiry = Expiry::of_new_holder(at(0), TTL);
        expiry.note(at(100), at(100), Some(Duration::from_secs(4)));
        expiry.note(at(3100), at(3100), None);
        assert_eq!(expiry.holder_deadline(at(6000), TTL), at(8100));
    }
}
