//! The number of a shard in its route, which differs from its position in a request that leaves out shards.

use std::fmt;

use serde::Serialize;

/// The number of a shard in its route, counted from 0.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(transparent)]
pub struct ShardNumber(pub usize);

impl ShardNumber {
    /// The numbers of a route that has `count` shards.
    pub fn all(count: usize) -> impl Iterator<Item = Self> {
        (0..count).map(Self)
    }
}

impl fmt::Display for ShardNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
