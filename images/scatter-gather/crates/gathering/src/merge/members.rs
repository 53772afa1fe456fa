//! Sorts the members of several objects by name, in one list. Maps would need several times its memory.

use std::borrow::Cow;
use std::cmp::Reverse;

use super::documents::Document;
use crate::json::{Json, members, raw_members};
use crate::shard::ShardNumber;

/// A member of one shard's object.
pub(super) struct Member<'v> {
    pub(super) name: Cow<'v, str>,
    pub(super) shard: ShardNumber,
    pub(super) value: Json<'v>,
}

/// The members of these objects, by name and then by shard. If an object repeats a name, its last member counts.
pub(super) fn sorted<'v>(objects: &[Document<'v>]) -> Vec<Member<'v>> {
    let count = objects
        .iter()
        .map(|(_, object)| raw_members(*object).count())
        .sum();
    let mut all = Vec::with_capacity(count);
    for &(shard, object) in objects {
        all.extend(members(object).map(|(name, value)| Member { name, shard, value }));
    }

    let place = |member: &Member<'_>| (member.shard, Reverse(member.value.get().as_ptr()));
    all.sort_unstable_by(|one, other| {
        one.name
            .cmp(&other.name)
            .then_with(|| place(one).cmp(&place(other)))
    });
    all.dedup_by(|one, other| one.shard == other.shard && one.name == other.name);
    all
}

/// Bytes that [`sorted`] needs for a member with this name. Only a name with escapes is copied.
pub(super) fn bytes_for(name: Json<'_>) -> usize {
    let name = name.get();
    size_of::<Member<'_>>() + if name.contains('\\') { name.len() } else { 0 }
}
