//! Explains a "permission denied" error. The images run as user 65532, who owns none of the files that users mount.

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{getegid, geteuid};

/// Adds to a "permission denied" error for `path` the file or directory that denies access, its mode and owner, the user
/// of this process and the remedy. Other errors are returned unchanged.
#[must_use]
pub fn explain_denied(path: &Path, error: io::Error) -> io::Error {
    if error.kind() != ErrorKind::PermissionDenied {
        return error;
    }
    // Nothing inside a closed directory is visible, so the deepest visible path is the one that denies access.
    let visible = path
        .ancestors()
        .find_map(|ancestor| Some((ancestor, ancestor.metadata().ok()?)));
    let Some((obstacle, metadata)) = visible else {
        return error;
    };

    let user = geteuid().as_raw();
    let message = format!(
        "{error}: {} has mode {:04o}, user {}, group {}; this process is user {user}, group {}. \
         Give it access with `chown {user}` or `chmod a+rX`",
        obstacle.display(),
        metadata.mode() & 0o777,
        metadata.uid(),
        metadata.gid(),
        getegid().as_raw(),
    );
    io::Error::new(ErrorKind::PermissionDenied, message)
}
