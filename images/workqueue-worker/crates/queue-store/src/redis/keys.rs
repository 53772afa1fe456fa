//! Names the keys of a queue on Redis. All have the same hash tag, so a cluster keeps them on one node.

/// Number of hashes for the records. With many small keys, a Redis Cluster can move the queue to another node without
/// a long pause.
pub(super) const HASHES: usize = 256;

/// Key of the hash with the format, the owner and the version of the queue.
pub(super) fn description(prefix: &str) -> String {
    format!("{{{prefix}}}:meta")
}

/// Key of a hash with records.
pub(super) fn records(prefix: &str, number: usize) -> String {
    format!("{{{prefix}}}:records:{number}")
}

/// Number of the hash that has a record: FNV-1a of its key. With another function, the records of existing queues
/// would not be found.
pub(super) fn hash_number(key: &[u8]) -> usize {
    let hash = key.iter().fold(0x811c_9dc5_u32, |hash, byte| {
        (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193)
    });
    hash as usize % HASHES
}
