//! The names of the files that a store keeps in its state directory.

/// The database of a queue in files.
pub const DATABASE_FILE: &str = "queue.redb";
/// The write-ahead log of that database.
pub(crate) const LOG_FILE: &str = "queue.wal";
/// Keeps other processes out of the directory.
pub(crate) const LOCK_FILE: &str = "lock";
/// The local copy of a queue on Redis.
pub(crate) const COPY_FILE: &str = "copy.redb";
/// The same copy while it is complete on the disk.
pub(crate) const SAVED_FILE: &str = "saved-copy.redb";
/// Has the name under which the last process was known to the Redis server.
pub(crate) const PROCESS_FILE: &str = "process";
/// Start and end of the name of a kept copy.
pub(crate) const KEPT_START: &str = "kept-queue-";
pub(crate) const KEPT_END: &str = ".export";
/// A kept copy until it is complete.
pub(crate) const PART_FILE: &str = "kept-queue.part";

/// Whether a store may write a file with this name.
#[must_use]
pub fn is_file_of_store(name: &str) -> bool {
    let fixed_names = [
        DATABASE_FILE,
        LOG_FILE,
        LOCK_FILE,
        COPY_FILE,
        SAVED_FILE,
        PROCESS_FILE,
        PART_FILE,
    ];
    fixed_names.contains(&name) || is_kept_copy(name)
}

pub(crate) fn is_kept_copy(name: &str) -> bool {
    name.starts_with(KEPT_START) && name.ends_with(KEPT_END)
}
