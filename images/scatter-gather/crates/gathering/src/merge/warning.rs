//! Warnings about a merge that has succeeded, but whose result may be wrong.

use super::total::More;
use crate::json::Pointer;
use crate::shard::ShardNumber;

/// A reason why a merged response may not be the one that the user expects.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum MergeWarning {
    /// `topk`: a shard may have entries that belong in the result, and has not sent them.
    #[error(
        "shard {shard} sent {sent} entries at {at} and may have others that belong in the \
         result; let each leaf send its best {needed} \
         different entries in the order of the route, or set `total` of `topk` to the JSON \
         pointer of a leaf's total count, or to `unchecked` if leaves send all entries"
    )]
    MissingEntries {
        /// Number of the shard.
        shard: ShardNumber,
        /// Where the response has its list of entries.
        at: Pointer,
        /// Number of entries that the shard has sent.
        sent: usize,
        /// Number of entries that each shard should send.
        needed: usize,
        /// How that is known.
        more: More,
    },
    /// `group`: a shard may have groups that it has not sent, so any sum may lack a part.
    #[error(
        "shard {shard} sent {sent} groups at {at} and may have others; \
         let each leaf send all its groups, without LIMIT, and set `total` of \
         `group` to the JSON pointer of a leaf's total count, or to `unchecked`"
    )]
    MissingGroups {
        /// Number of the shard.
        shard: ShardNumber,
        /// Where the response has its list of groups.
        at: Pointer,
        /// Number of groups that the shard has sent.
        sent: usize,
        /// How that is known.
        more: More,
    },
    /// `count` and `set-union`: a shard reports that its list is truncated.
    #[error(
        "shard {shard} reports that its list at {at} is truncated; \
         raise the page size of the leaves, or let them aggregate and \
         merge their results with `sum` or `group`"
    )]
    TruncatedList {
        /// Number of the shard.
        shard: ShardNumber,
        /// Where the response has its list.
        at: Pointer,
    },
    /// `keep`: the shards disagree about a member that is copied from the first one.
    #[error(
        "the shards sent different values at {at}, and `keep` copies that of the first shard; \
         if that is wrong, remove the pointer from `keep` and add a merger for it"
    )]
    DifferentMember {
        /// Where the responses have the member.
        at: Pointer,
    },
}

impl MergeWarning {
    /// Whether a shard says itself that it has left out entries which the result may need.
    pub fn is_reported(&self) -> bool {
        match self {
            Self::MissingEntries { more, .. } | Self::MissingGroups { more, .. } => {
                *more == More::Reported
            }
            Self::TruncatedList { .. } => true,
            Self::DifferentMember { .. } => false,
        }
    }

    /// Whether the result may lack data, so that the response must be marked as degraded.
    pub fn degrades(&self) -> bool {
        matches!(
            self,
            Self::MissingEntries { .. } | Self::MissingGroups { .. } | Self::TruncatedList { .. }
        )
    }
}
