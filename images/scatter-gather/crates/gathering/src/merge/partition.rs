//! Divides entries into groups with equal keys, in 8 bytes for each entry.
//!
//! A map from keys to groups would need several times the memory of the entries themselves. So the entries are sorted
//! by a hash of their key, and only keys with equal hashes are in memory together.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use serde_json::value::RawValue;

use super::error::MergeError;

/// Entries, and the group of each.
pub(super) struct Partition<'e, 'v> {
    entries: &'e [&'v RawValue],
    /// Sorted, so that the members of a group are neighbours.
    members: Vec<Member>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Member {
    /// The index of the group's first entry. Until that is known, the hash of the key.
    group: u32,
    index: u32,
}

/// The entries of one group, in their original order. There is at least one.
#[derive(Clone, Copy)]
pub(super) struct Members<'e, 'v> {
    entries: &'e [&'v RawValue],
    members: &'e [Member],
}

impl<'e, 'v> Partition<'e, 'v> {
    /// Memory for each entry, including its place in the list of all entries.
    pub(super) const ENTRY_BYTES: usize = size_of::<&RawValue>() + size_of::<Member>();

    /// # Errors
    /// There are more entries than 32 bits can count.
    pub(super) fn new(
        entries: &'e [&'v RawValue],
        key_of: impl Fn(&'v RawValue) -> Cow<'v, str>,
    ) -> Result<Self, MergeError> {
        let count = u32::try_from(entries.len())
            .map_err(|_| MergeError("the leaves sent too many entries".to_owned()))?;
        let key = |index: u32| key_of(entries[index as usize]);
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let with_hash = |index| Member {
            group: hasher.hash_one(key(index)) as u32,
            index,
        };
        let mut members: Vec<Member> = (0..count).map(with_hash).collect();
        members.sort_unstable();

        let mut first_with_key = HashMap::new();
        for same_hash in members.chunk_by_mut(|one, other| one.group == other.group) {
            if let [only] = same_hash {
                only.group = only.index;
                continue;
            }
            first_with_key.clear();
            for Member { group, index } in same_hash {
                *group = *first_with_key.entry(key(*index)).or_insert(*index);
            }
        }
        members.sort_unstable();
        Ok(Self { entries, members })
    }

    /// The groups, in the order in which their keys appear.
    pub(super) fn groups(&self) -> impl Iterator<Item = Members<'_, 'v>> {
        self.members
            .chunk_by(|one, other| one.group == other.group)
            .map(|members| Members {
                entries: self.entries,
                members,
            })
    }
}

impl<'v> Members<'_, 'v> {
    pub(super) fn first(self) -> &'v RawValue {
        self.entries[self.members[0].index as usize]
    }

    pub(super) fn iter(self) -> impl ExactSizeIterator<Item = &'v RawValue> {
        self.members
            .iter()
            .map(move |member| self.entries[member.index as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::list;

    #[test]
    fn keys_with_equal_hashes_stay_apart() {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let mut seen = HashMap::new();
        let collision = (0..u32::MAX).find_map(|number| {
            let earlier = seen.insert(hasher.hash_one(number.to_string()) as u32, number)?;
            Some((earlier, number))
        });
        let (one, other) = collision.unwrap();

        let text = format!("[{other},{one},{other}]");
        let entries = list(serde_json::from_str(&text).unwrap()).unwrap();
        let partition = Partition::new(&entries, |entry| entry.get().into()).unwrap();
        let sizes: Vec<usize> = partition.groups().map(|it| it.iter().len()).collect();
        assert_eq!(sizes, [2, 1]);
    }
}
