//! Encodes the cursors of a `SCAN` over all servers of a pool.
//!
//! Libraries parse a cursor as a 64-bit integer, and some as a JavaScript number. So a cursor has at most 53 bits:
//!
//! | bits | content |
//! | --- | --- |
//! | 0 to 39 | `cursor of the server * number of servers + index of the server` |
//! | 40 to 52 | a checksum of the servers |
//!
//! Any proxy with the same pool can continue such a scan. Some servers have cursors that do not fit. These are
//! stored, and the client gets a hash that only this process can look up.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::index::{ServerIndex, TableIndex};

const POSITION_BITS: u32 = 40;
const POSITION_MASK: u64 = (1 << POSITION_BITS) - 1;
/// Stands in place of the checksum if the cursor is stored.
const STORED: u64 = (1 << 13) - 1;
/// Maximum number of stored cursors per pool. The oldest one is evicted.
const STORED_MAX: usize = 16 * 1024;

/// The point at which a scan continues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cursor {
    /// Index of the server in its pool.
    pub server: ServerIndex,
    /// The cursor for that server.
    pub server_cursor: u64,
    /// The result of [`checksum`], or 0 for a cursor that the proxy has not made.
    pub checksum: u64,
}

/// The codec of a pool, with its stored cursors.
#[derive(Debug, Default)]
pub struct Cursors {
    stored: Mutex<VecDeque<(u64, Cursor)>>,
}

impl Cursors {
    /// The number that a client gets, in a pool of `servers` servers.
    pub fn encode(&self, cursor: Cursor, servers: u64) -> u64 {
        let server = cursor.server.position() as u64;
        let position = u128::from(cursor.server_cursor) * u128::from(servers) + u128::from(server);
        if position <= u128::from(POSITION_MASK) {
            return cursor.checksum << POSITION_BITS | position as u64;
        }

        let fields = [cursor.server_cursor, server, cursor.checksum];
        let hash = fingerprint(fields.map(u64::to_le_bytes).as_flattened());
        let number = STORED << POSITION_BITS | hash >> (u64::BITS - POSITION_BITS);
        let mut stored = self.stored.lock();
        if stored.len() == STORED_MAX {
            stored.pop_back();
        }
        stored.push_front((number, cursor));
        number
    }

    /// Reads the number that a client has sent. `None` if it refers to a cursor that is not stored.
    pub fn decode(&self, number: u64, servers: u64) -> Option<Cursor> {
        let (checksum, position) = match number >> POSITION_BITS {
            STORED => {
                let stored = self.stored.lock();
                let (_, cursor) = stored.iter().find(|(known, _)| *known == number)?;
                return Some(*cursor).filter(|cursor| (cursor.server.position() as u64) < servers);
            }
            checksum @ ..STORED => (checksum, number & POSITION_MASK),
            _ => (0, number),
        };
        Some(Cursor {
            server: ServerIndex::new((position % servers) as usize),
            server_cursor: position / servers,
            checksum,
        })
    }
}

/// Shortens a hash to the checksum of a cursor, which is never 0.
pub fn checksum(hash: u64) -> u64 {
    1 + hash % (STORED - 1)
}

/// A hash that is the same in every process (FNV-1a).
pub fn fingerprint(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_of_every_width_survive_a_round_trip_in_53_bits() {
        let cursors = Cursors::default();
        for servers in [1, 3, 1000] {
            for shift in 0..u64::BITS {
                let cursor = Cursor {
                    server: ServerIndex::new(servers as usize - 1),
                    server_cursor: u64::MAX >> shift,
                    checksum: checksum(STORED - 2),
                };
                let number = cursors.encode(cursor, servers);
                assert!(number < 1 << 53);
                assert_eq!(cursors.decode(number, servers), Some(cursor));

                let in_other_proxy = Cursors::default().decode(number, servers);
                assert!(in_other_proxy.map_or(shift < 34, |it| it == cursor));
            }
        }
    }
}
