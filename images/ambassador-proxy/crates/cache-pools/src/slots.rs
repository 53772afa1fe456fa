//! Finds the slot of a key in a Redis Cluster, and the server that has this slot.

use crate::config::SlotRange;
use crate::index::{ServerIndex, TableIndex};
use crate::placement::CRC16_TABLE;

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
    checksum(hash_tag(key).unwrap_or(key)) % SLOTS as u16
}

/// CRC-16/XMODEM. Eight bytes are looked up at once, because these lookups do not depend on each other.
#[inline]
fn checksum(bytes: &[u8]) -> u16 {
    let (blocks, rest) = bytes.as_chunks::<8>();
    let mut crc = 0;
    for block in blocks {
        let word = u64::from_be_bytes(*block) ^ (u64::from(crc) << 48);
        let lookups = TABLES.iter().zip(word.to_le_bytes());
        crc = lookups.fold(0, |sum, (table, byte)| sum ^ table[usize::from(byte)]);
    }
    for &byte in rest {
        crc = (crc << 8) ^ TABLES[0][usize::from((crc >> 8) as u8 ^ byte)];
    }
    crc
}

/// Table `n` has the checksum of each byte that is followed by `n` zero bytes.
static TABLES: [[u16; 256]; 8] = {
    let mut tables = [CRC16_TABLE; 8];
    let mut entry = 256;
    while entry < 8 * 256 {
        let previous = tables[entry / 256 - 1][entry % 256];
        tables[entry / 256][entry % 256] = (previous << 8) ^ CRC16_TABLE[(previous >> 8) as usize];
        entry += 1;
    }
    tables
};

/// The text between the first `{` of a key and the next `}`, unless it is empty.
#[inline]
pub fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let start = memchr::memchr(b'{', key)? + 1;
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
                entries.fill(range.server.position() as u16);
            }
        }
        SlotTable { servers }
    }

    /// Index of the server that has a slot.
    #[inline]
    pub fn server(&self, slot: u16) -> ServerIndex {
        ServerIndex::new(usize::from(self.servers[usize::from(slot) % SLOTS]))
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

    #[test]
    fn the_checksum_equals_the_bytewise_one_for_every_length() {
        let bytes: Vec<u8> = (0..=255).rev().collect();
        for length in 0..bytes.len() {
            let key = &bytes[..length];
            assert_eq!(super::checksum(key), crate::placement::crc16(key) as u16);
        }
    }
}
