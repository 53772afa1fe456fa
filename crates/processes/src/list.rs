//! Lists the processes that `/proc` shows.

use std::fs;

use rustix::process::Pid;

/// The ids of all processes in `/proc`, including this one. The list is empty if `/proc` cannot be read.
pub fn pids() -> impl Iterator<Item = Pid> {
    fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

/// Whether `/proc` shows the PID namespace of this process. If it shows another one, its ids mean other processes.
#[must_use]
pub fn is_own_namespace() -> bool {
    let own = fs::read_link("/proc/self").unwrap_or_default();
    own.to_str() == Some(&std::process::id().to_string())
}
