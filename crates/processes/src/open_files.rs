//! Finds the descriptors with which a process may write.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::process::Pid;

/// The links in `/proc` to the files that a process has open for writing.
///
/// # Errors
/// The process belongs to another user, or [`has_vanished`].
pub fn written_by(pid: Pid) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for descriptor in fs::read_dir(format!("/proc/{pid}/fd"))? {
        let descriptor = descriptor?.path();
        match allows_writing(&descriptor) {
            Ok(true) => found.push(descriptor),
            Err(error) if !has_vanished(&error) => return Err(error),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(found)
}

/// Whether the file behind a link in `/proc/PID/fd` was opened for writing, as the permissions of the link show.
///
/// # Errors
/// The process belongs to another user, or has closed the descriptor.
pub fn allows_writing(descriptor: &Path) -> io::Result<bool> {
    Ok(fs::symlink_metadata(descriptor)?.mode() & 0o200 != 0)
}

/// Whether a process has exited, or has closed a descriptor, while it was listed.
#[must_use]
pub fn has_vanished(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound || Errno::from_io_error(error) == Some(Errno::SRCH)
}
