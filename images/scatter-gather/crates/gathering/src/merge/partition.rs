//! Divides entries into groups with equal keys, in 8 bytes for each entry.
//!
//! A map from keys to groups would need several times the memory of the entries themselves. So the entries are sorted
//! by a hash of their key, and only keys with equal hashes are in memory together.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::BuildHasher;

use foldhash::quality::FixedState;

use super::error::MergeError;

/// The group of each row.
pub(super) struct Partition {
    /// Sorted, so that the members of a group are neighbours.
    members: Vec<Member>,
}

#[derive(Clone, Copy)]
struct Member {
    /// The number of the group's first row. Until that is known, the hash of the key.
    group: u32,
    row: u32,
}

/// The rows of one group, in their original order. There is at least one.
#[derive(Clone, Copy)]
pub(super) struct Members<'p>(&'p [Member]);

impl Partition {
    /// Memory for each row.
    pub(super) const ROW_BYTES: usize = size_of::<Member>();

    /// # Errors
    /// There are more rows than 32 bits can count.
    pub(super) fn new<'v>(
        row_count: usize,
        key_of: impl Fn(usize) -> Cow<'v, str>,
    ) -> Result<Self, MergeError> {
        let count = u32::try_from(row_count)
            .map_err(|_| MergeError("the leaves sent too many entries".to_owned()))?;
        let key = |row: u32| key_of(row as usize);
        let with_hash = |row| Member {
            group: hash(&key(row)),
            row,
        };
        let position = |member: &Member| u64::from(member.group) << 32 | u64::from(member.row);
        let mut members: Vec<Member> = (0..count).map(with_hash).collect();
        members.sort_unstable_by_key(position);

        let mut colliding = HashMap::new();
        for same_hash in members.chunk_by_mut(|one, other| one.group == other.group) {
            let first = same_hash[0].row;
            same_hash[0].group = first;
            if same_hash.len() == 1 {
                continue;
            }
            let first_key = key(first);
            colliding.clear();
            for Member { group, row } in &mut same_hash[1..] {
                *group = match key(*row) {
                    key if key == first_key => first,
                    key => *colliding.entry(key).or_insert(*row),
                };
            }
        }
        members.sort_unstable_by_key(position);
        Ok(Self { members })
    }

    /// The groups, in the order in which their keys appear.
    pub(super) fn groups(&self) -> impl Iterator<Item = Members<'_>> + Clone {
        self.members
            .chunk_by(|one, other| one.group == other.group)
            .map(Members)
    }

    /// A rising number for each group, by which [`Partition::group`] finds it.
    pub(super) fn group_numbers(&self) -> impl Iterator<Item = usize> + Clone {
        (0..self.members.len())
            .filter(|&index| self.members[index].group == self.members[index].row)
    }

    pub(super) fn group(&self, number: usize) -> Members<'_> {
        let rest = &self.members[number..];
        let length = rest
            .iter()
            .take_while(|member| member.group == rest[0].group)
            .count();
        Members(&rest[..length])
    }
}

impl Members<'_> {
    pub(super) fn first(self) -> usize {
        self.0[0].row as usize
    }

    pub(super) fn iter(self) -> impl ExactSizeIterator<Item = usize> {
        self.0.iter().map(|member| member.row as usize)
    }
}

fn hash(key: &str) -> u32 {
    FixedState::default().hash_one(key) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_equal_hashes_stay_apart() {
        let mut seen = HashMap::new();
        let collision = (0..u32::MAX).find_map(|number| {
            let earlier = seen.insert(hash(&number.to_string()), number)?;
            Some((earlier, number))
        });
        let (one, other) = collision.unwrap();

        let keys = [other, one, other, one, one];
        let partition = Partition::new(keys.len(), |row| keys[row].to_string().into()).unwrap();
        let sizes: Vec<usize> = partition.groups().map(|it| it.iter().len()).collect();
        assert_eq!(sizes, [2, 3]);
    }
}
