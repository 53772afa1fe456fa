//! Finds the slot of a key in a Redis Cluster, and the server that has this slot.

use crate::config::SlotRange;
use crate::placement::crc16;

/// Number of slots in every cluster.
pub const SLOTS: usize = 16_384;

/// The server of each slot.
#[derive(Debug)]
pub struct SlotTable {
    servers: Box<[u16; SLOTS]>,
}

/// The slot of a key. If the key has text between its first `{` and the next `}`, only this text counts.
#[inline]
pub fn slot_of(key: &[u8]) -> u16 {
    (crc16(hash_tag(key).unwrap_or(key)) as usize % SLOTS) as u16
}

/// The text between the first `{` of a key and the next `}`, unless it is empty.
#[inline]
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let start = key.iter().position(|&byte| byte == b'{')? + 1;
    let length = key[start..].iter().position(|&byte| byte == b'}')?;
    (length > 0).then(|| &key[start..start + length])
}

impl SlotTable {
    /// A slot that is in none of the ranges goes to the first server, which names the right one or reports an error.
    pub fn new(ranges: &[SlotRange]) -> SlotTable {
        let mut servers = Box::new([0; SLOTS]);
        for range in ranges {
            let slots = usize::from(*range.slots.start())..=usize::from(*range.slots.end());
            if let Some(entries) = servers.get_mut(slots) {
                entries.fill(range.server as u16);
            }
        }
        SlotTable { servers }
    }

    /// Index of the server that has a slot.
    #[inline]
    pub fn server(&self, slot: u16) -> usize {
        usize::from(self.servers[usize::from(slot) % SLOTS])
    }
}

#[cfg(test)]
mod tests {
    use super::slot_of;

    /// The numbers are the replies of Redis to `CLUSTER KEYSLOT`.
    #[test]
    fn keys_have_the_slots_that_redis_gives_them() {
        assert_eq!(slot_of(b"123456789"), 12_739);
        assert_eq!(slot_of(b"foo"), 12_182);
        assert_eq!(slot_of(b""), 0);
    }

    #[test]
    fn only_the_first_hash_tag_counts_and_only_if_it_has_text() {
        assert_eq!(slot_of(b"a{foo}b{bar}"), slot_of(b"foo"));
        assert_eq!(slot_of(b"a{{foo}}"), slot_of(b"{foo"));
        assert_ne!(slot_of(b"a{}{foo}"), slot_of(b"foo"));
    }
}
