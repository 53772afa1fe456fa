//! Identifies services, senders and series by hashes, which need less time and memory than their texts.

use std::hash::Hasher as _;

use serde::{Deserialize, Serialize};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use timestamps::WallNs;

/// A hash of 128 bits. Saved states contain keys, so their computation must never change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Deserialize, Serialize)]
pub(crate) struct Key(u64, u64);

/// The role of the hashed text. Equal texts in different roles get different keys.
#[derive(Clone, Copy)]
pub(crate) enum Role {
    Service = 1,
    Instance = 2,
    Resource = 3,
    Scope = 4,
    ScopeAttribute = 5,
    Metric = 6,
    Attribute = 7,
    Delta = 8,
    Request = 9,
    Process = 10,
}

impl Key {
    #[inline]
    pub(crate) fn of(role: Role, bytes: &[u8]) -> Self {
        let hash = SipHasher13::new_with_keys(role as u64, 0).hash(bytes);
        Self(hash.h1, hash.h2)
    }

    pub(crate) fn of_parts(role: Role, parts: &[&[u8]]) -> Self {
        let mut hasher = SipHasher13::new_with_keys(role as u64, 0);
        for part in parts {
            hasher.write(&(part.len() as u64).to_le_bytes());
            hasher.write(part);
        }
        let hash = hasher.finish128();
        Self(hash.h1, hash.h2)
    }

    /// Combines two keys. Their order does not matter, because SDKs send attributes in any order.
    #[inline]
    pub(crate) fn and(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0), self.1.wrapping_add(other.1))
    }

    /// A part of the key, to be shown.
    pub(crate) fn short(self) -> u32 {
        (self.1 >> 32) as u32
    }

    /// Combines the key with a time. Any odd factors give each time a key of its own.
    #[inline]
    pub(crate) fn at(self, time: WallNs) -> Self {
        let nanos = time.ticks();
        self.and(Self(nanos, nanos.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
    }
}
