//! Warnings about a merge that has succeeded, but whose result may be wrong.

use crate::json::Pointer;
use crate::shard::ShardNumber;

/// A reason why a merged response may not be the one that the user expects.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum MergeWarning {
    /// `concat` has taken this many rows for repeated headers.
    #[error(
        "`concat` has removed {0} first rows that equal that of the first shard; set `table-header: false` \
         in the route if they are data, or `table-header: true` if they name the columns"
    )]
    RemovedRows(usize),
    /// `topk`: a shard may have entries that belong in the result, and has not sent them.
    #[error(
        "shard {shard} sent {sent} entries at {at} and may have others that belong in the \
         result, so the response is marked as degraded; let each leaf send its best {needed} \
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
    },
    /// `group`: a shard may have groups that it has not sent, so any sum may lack a part.
    #[error(
        "shard {shard} sent {sent} groups at {at} and may have others, so the response is marked \
         as degraded; let each leaf send all its groups, without LIMIT, and set `total` of \
         `group` to the JSON pointer of a leaf's total count, or to `unchecked`"
    )]
    MissingGroups {
        /// Number of the shard.
        shard: ShardNumber,
        /// Where the response has its list of groups.
        at: Pointer,
        /// Number of groups that the shard has sent.
        sent: usize,
    },
    /// `count` and `set-union`: a shard reports that its list is truncated.
    #[error(
        "shard {shard} reports that its list at {at} is truncated, so the response is \
         marked as degraded; raise the page size of the leaves, or let them aggregate and \
         merge their results with `sum` or `group`"
    )]
    TruncatedList {
        /// Number of the shard.
        shard: ShardNumber,
        /// Where the response has its list.
        at: Pointer,
    },
    /// `group`: the entries of a group differ in fields that are copied from the first one.
    #[error(
        "the entries of a group have different values at {}, and `group` copies those of \
         the first entry; if that is wrong, name these fields in `key`, `sum`, `count`, \
         `min`, `max` or `avg`, or remove them from the responses of the leaves",
        comma_separated(.pointers)
    )]
    DifferentValues {
        /// Where an entry has these fields.
        pointers: Vec<Pointer>,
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
    /// `object`: a list was dropped because it equals that of another shard, and the route does not set `equal-lists`.
    #[error(
        "several shards sent the same list at {pointer}, and `object` keeps it once; set \
         `equal-lists: join` in the route to keep the entries of all shards, or \
         `equal-lists: once` if one list is right"
    )]
    DroppedList {
        /// Where the responses have the list, as a JSON pointer.
        pointer: String,
    },
}

impl MergeWarning {
    /// Whether the result may lack data, so that the response must be marked as degraded.
    pub fn degrades(&self) -> bool {
        matches!(
            self,
            Self::MissingEntries { .. } | Self::MissingGroups { .. } | Self::TruncatedList { .. }
        )
    }
}

fn comma_separated(pointers: &[Pointer]) -> String {
    let pointers: Vec<String> = pointers.iter().map(Pointer::to_string).collect();
    pointers.join(", ")
}
