//! Keeps the records of the queue in files or on a Redis server.

pub(crate) mod disk;
pub(crate) mod export;
pub(crate) mod kept;
mod pieces;
pub(crate) mod queue_store;
mod recorder;
pub(crate) mod redis;
mod shared;
mod sorter;
mod wal;

#[cfg(test)]
mod tests;
