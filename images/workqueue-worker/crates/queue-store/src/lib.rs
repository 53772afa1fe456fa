//! Keeps the records of a work queue in files or on a Redis server.
//!
//! [`QueueStore`] offers transactions on either. A queue on [`redis`] also has a local copy in files.
//! [`export`] moves a whole queue between stores.

mod disk;
pub mod export;
mod file_names;
pub mod kept_copies;
mod pieces;
mod recorder;
pub mod redis;
mod shared;
mod store;
mod stream;
mod wal;

#[cfg(test)]
mod tests;

pub use self::disk::is_full;
pub use self::file_names::{DATABASE_FILE, is_file_of_store};
pub use self::store::QueueStore;
