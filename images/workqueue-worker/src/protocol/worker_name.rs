//! Names of workers, which also show whether two processes see the same files.

use std::os::unix::fs::MetadataExt;
use std::time::UNIX_EPOCH;

use queue::WorkerName;
use queue::name::hash;

/// A name that no other worker has, and that changes with each start.
pub(crate) fn unique() -> WorkerName {
    let started = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
    format!("{started:x}-{}-{}", std::process::id(), own_file_system()).into()
}

/// Identifies the root file system of this process. Each machine and each container has another one.
pub(crate) fn own_file_system() -> String {
    let system = rustix::system::uname();
    let root = std::fs::metadata("/").map(|root| (root.dev(), root.ino()));
    let identity = format!("{:?} {:?}", system.nodename(), root.ok());
    format!("{:08x}", hash(&identity) >> 32)
}

/// The host name, without characters that an HTTP header cannot hold.
pub(crate) fn host() -> String {
    let system = rustix::system::uname();
    system
        .nodename()
        .to_string_lossy()
        .chars()
        .filter(char::is_ascii_graphic)
        .collect()
}
