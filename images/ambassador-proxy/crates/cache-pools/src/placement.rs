//! Finds the server that has a key, exactly as nutcracker does: with hash function, hash tag and distribution.
//!
//! When a pool changes from nutcracker to this proxy, each key must stay on its server. So the arithmetic has to be the
//! same, also where it looks wrong: `fnv1a_64` calculates with 32 bits, `crc16` returns more than 16, and weights are
//! `f32`.
//!
//! The functions have no clock and no random numbers of their own, so equal inputs give equal results. When a server is
//! ejected, the caller passes the list of live servers, and gets a new [`Placement`].

mod hash;
mod ring;
#[cfg(test)]
mod tests;

pub(crate) use hash::CRC16_TABLE;
pub use hash::{Hash, KeyBytes, crc16};
pub use ring::{Distribution, Ring, Slot};

use crate::index::{PerServer, ServerIndex, TableIndex};

/// Number of keys that [`moved_share`] compares. The standard error of its result is at most 0.5 %.
pub(crate) const MOVED_SHARE_SAMPLES: u32 = 10_000;

/// The label and weight of a server, which determine its keys.
///
/// Lists of members are in the order of nutcracker: shorter labels first, and those of equal length by their bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Name of the server, see `config::ServerConfig::label`. The points on the ring are calculated from it.
    pub label: String,
    /// Weight relative to the other servers, at least 1.
    pub weight: u32,
}

/// The settings of a pool that decide which server has a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    /// Function that calculates a number of 32 bits from a key.
    pub hash: Hash,
    /// How the hash function reads bytes above 0x7f.
    pub key_bytes: KeyBytes,
    /// Two characters, such as `{}`. If a key has text between them, only this text is hashed.
    pub hash_tag: Option<[u8; 2]>,
    /// How the hash chooses a server.
    pub distribution: Distribution,
}

/// Finds the server of each key in a pool.
///
/// When a server is ejected or restored, [`Placement::with_live`] creates a new placement.
#[derive(Clone, Debug)]
pub struct Placement {
    rules: Rules,
    members: PerServer<Member>,
    ring: Ring,
}

// === impl Rules ===

impl Default for Rules {
    /// The defaults of nutcracker.
    fn default() -> Self {
        Rules {
            hash: Hash::Fnv1a64,
            key_bytes: KeyBytes::Signed,
            hash_tag: None,
            distribution: Distribution::Ketama,
        }
    }
}

impl Rules {
    /// The part of a key that is hashed: the text inside the hash tag, or the whole key if that text is missing or
    /// empty. Only the first opening character counts, and the first closing one after it.
    #[inline]
    pub fn hashed_part<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let Some([open, close]) = self.hash_tag else {
            return key;
        };
        let Some(start) = memchr::memchr(open, key) else {
            return key;
        };
        let rest = &key[start + 1..];
        match memchr::memchr(close, rest) {
            None | Some(0) => key,
            Some(length) => &rest[..length],
        }
    }

    /// The hash of a key, or only of the text inside its hash tag. An empty key has the hash 0.
    #[inline]
    pub fn hash(&self, key: &[u8]) -> u32 {
        self.hash.of(self.hashed_part(key), self.key_bytes)
    }
}

// === impl Placement ===

impl Placement {
    /// A placement in which all `members` are live. They must be in the order of nutcracker.
    pub fn new(rules: Rules, members: Vec<Member>) -> Self {
        let live = vec![true; members.len()];
        Self::with_members(rules, members.into(), &live)
    }

    /// A placement for the same pool, in which only those members get keys for which `live` is `true`. Members without
    /// an entry in `live` get none.
    pub fn with_live(&self, live: &[bool]) -> Self {
        Self::with_members(self.rules, self.members.clone(), live)
    }

    fn with_members(rules: Rules, members: PerServer<Member>, live: &[bool]) -> Self {
        let ring = Ring::build(rules.distribution, &members, live);
        Placement {
            rules,
            members,
            ring,
        }
    }

    /// The index of the member that has `key`. `None` if no member is live.
    ///
    /// `random` is only called for [`Distribution::Random`], and only if more than one member is live.
    #[inline]
    pub fn locate(&self, key: &[u8], random: impl FnOnce() -> u32) -> Option<ServerIndex> {
        let index = |owner: u32| ServerIndex::new(owner as usize);
        if self.ring.ignores_hash() {
            // At most one server is live, or the distribution is `random`. No hash is needed.
            return self.ring.lookup(0, random).map(index);
        }
        self.ring.lookup(self.rules.hash(key), random).map(index)
    }

    /// How the server of a key is found.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// All members, including those that are not live, in the order of nutcracker.
    pub fn members(&self) -> &PerServer<Member> {
        &self.members
    }

    /// The distribution of hashes over the live members.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }
}

/// The share of keys, from 0 to 1, that have another server in `new` than in `old`. Servers with the same label count
/// as the same; `moved_share_by` compares them in another way.
///
/// The result is estimated with `MOVED_SHARE_SAMPLES` keys. They are always the same, and have no hash tag.
pub fn moved_share(old: &Placement, new: &Placement) -> f64 {
    moved_share_by(old, new, |before, after| {
        old.members[before].label == new.members[after].label
    })
}

/// Like [`moved_share`], but `same` decides whether a member of `old` and a member of `new` are the same server. Its
/// arguments are the indices of both.
pub(crate) fn moved_share_by(
    old: &Placement,
    new: &Placement,
    same: impl Fn(ServerIndex, ServerIndex) -> bool,
) -> f64 {
    let mut moved = 0_u32;
    for sample in 0..MOVED_SHARE_SAMPLES {
        let bits = scramble(u64::from(sample));
        let key = format!("{bits:016x}");
        let random = || (bits >> 32) as u32;
        let stayed = match (
            old.locate(key.as_bytes(), random),
            new.locate(key.as_bytes(), random),
        ) {
            (Some(before), Some(after)) => same(before, after),
            (None, None) => true,
            _ => false,
        };
        moved += u32::from(!stayed);
    }
    f64::from(moved) / f64::from(MOVED_SHARE_SAMPLES)
}

/// One step of splitmix64: makes a number of 64 bits that looks random from a counter.
fn scramble(counter: u64) -> u64 {
    let mut bits = counter.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
