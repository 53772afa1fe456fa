//! Member ids, fencing tokens and digests of names. All are plain numbers where they are stored or sent.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use sha2::{Digest, Sha256};

/// Identifies a member of a group. A member draws this random number whenever its data directory is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId(pub u64);

/// The number of a lease, which is higher than that of every earlier lease of its election.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FencingToken(pub u64);

/// Stands for the name of an election where many of them must fit into a small message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ElectionDigest(pub u64);

// === impl ElectionDigest ===

impl ElectionDigest {
    pub(crate) fn of(name: &str) -> Self {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&Sha256::digest(name)[..8]);
        Self(u64::from_be_bytes(bytes))
    }
}

// === impl MemberId ===

impl MemberId {
    /// Stands for a missing member, such as an unknown Raft leader.
    pub const NONE: Self = Self(raft::INVALID_ID);
}

// === impl FencingToken ===

impl FencingToken {
    /// Token 0, which is below that of every lease. In a request, it stands for any token of the session.
    pub const UNSET: Self = Self(0);

    /// The token of the following lease.
    ///
    /// # Panics
    /// The number overflows.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.checked_add(1).expect("tokens stay below 2^53"))
    }
}

impl fmt::Display for FencingToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl FromStr for FencingToken {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}
