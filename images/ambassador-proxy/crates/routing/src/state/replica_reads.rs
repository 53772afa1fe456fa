//! Remembers which of a client's requests in flight may be on replicas.

/// The state of a client in a pool with replicas. No write is in flight together with a read from a replica.
#[derive(Debug, Default)]
pub(crate) struct ReplicaReads {
    /// Chooses among the replicas of a primary.
    pub(crate) choice: u32,
    /// The number after that of the last request that a replica may have got.
    pub(crate) reads_end: u64,
    /// The number after that of the last request that needed a primary.
    pub(crate) writes_end: u64,
}
