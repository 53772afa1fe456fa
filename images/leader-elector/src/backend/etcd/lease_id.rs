//! Chooses the id of the etcd lease that belongs to a session.
//!
//! Ids must be positive. Older releases of etcd, such as 3.4.16, forget a lease with a negative id
//! when they restart, but keep its keys. Earlier versions of leader-elector use the bits of every
//! session as its id, so leases with negative ids are still renewed and ended.

use std::fmt;

use sha2::{Digest, Sha256};

use crate::backend::Session;

/// The id of an etcd lease. A key without a lease has the id 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaseId(i64);

impl LeaseId {
    /// The id that has these bits.
    pub(super) fn from_bits(bits: u64) -> Self {
        Self(bits.cast_signed())
    }

    pub(super) fn bits(self) -> u64 {
        self.0.cast_unsigned()
    }

    /// The id of a new etcd lease for a session: the session itself if that is positive, and
    /// otherwise a hash of it. Clearing the sign would give two sessions the same id.
    pub(super) fn of(session: Session) -> Self {
        let same_bits = Self::from_bits(session.0);
        if same_bits.0 >= 0 {
            return same_bits;
        }
        let hash = Sha256::digest(session.0.to_be_bytes());
        let first_bytes = std::array::from_fn(|index| hash[index]);
        Self((i64::from_be_bytes(first_bytes) & i64::MAX).max(1))
    }

    /// The ids that any version of leader-elector may have given to the etcd lease of a session.
    pub(super) fn all_of(session: Session) -> Vec<Self> {
        let mut ids = vec![Self::of(session), Self::from_bits(session.0)];
        ids.dedup();
        ids
    }

    /// Whether a key with this id may exist without an etcd lease, and so never expire.
    pub(super) fn may_be_forgotten(self) -> bool {
        self.0 <= 0
    }
}

impl fmt::Display for LeaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sidecars of all versions must find the same etcd lease, so these ids can never change.
    #[test]
    fn ids_are_positive_and_stable() {
        for (session, id) in [
            (1, 1),
            (0x7fff_ffff_ffff_ffff, i64::MAX),
            (0x8000_0000_0000_0000, 3_580_571_595_447_568_629),
            (0xffff_ffff_ffff_ffff, 1_343_108_722_416_799_325),
        ] {
            assert_eq!(LeaseId::of(Session(session)), LeaseId(id));
        }
    }
}
