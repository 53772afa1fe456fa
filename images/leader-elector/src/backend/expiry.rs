//! How long the lease of another candidate still lasts. A follower recognises renewals by that time.

use std::time::Duration;

use raft_leases::FencingToken;

use super::Lease;

/// How long a backend may take to remove an expired lease.
const REMOVAL_TIME: Duration = Duration::from_secs(2);

/// Bounds for the time until a lease expires, unless it is renewed.
#[derive(Clone, Copy, Debug)]
pub struct Expiry {
    pub token: FencingToken,
    pub remaining_min: Duration,
    pub remaining_max: Duration,
}

impl Expiry {
    /// For a lease whose remaining time is known.
    pub(crate) fn exact(lease: &Lease, remaining: Duration) -> Self {
        Self {
            token: lease.token,
            remaining_min: remaining,
            remaining_max: remaining,
        }
    }

    /// For a lease whose last renewal is unknown.
    pub(super) fn within_ttl(lease: &Lease) -> Self {
        Self {
            token: lease.token,
            remaining_min: Duration::ZERO,
            remaining_max: lease.ttl + REMOVAL_TIME,
        }
    }
}
