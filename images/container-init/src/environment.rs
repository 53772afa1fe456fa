//! The environment variables that affect how the program is started.

use std::ffi::OsString;

use rustix::process::{Pid, getppid};

/// The variable that names the process for which the sockets of systemd's socket activation are meant.
const SOCKET_OWNER: &str = "LISTEN_PID";

/// Whether systemd's socket activation has given sockets to this process.
pub(crate) fn has_sockets(pid: Pid) -> bool {
    std::env::var_os(SOCKET_OWNER).is_some_and(|owner| owner == pid.to_string().as_str())
}

/// The environment as `NAME=VALUE`, with which this process replaces itself by the program. Sockets that were given to
/// the parent are then meant for the program.
pub(crate) fn of_program() -> Vec<OsString> {
    let takes_sockets = getppid().is_some_and(has_sockets);
    let mut environment = Vec::new();
    for (mut entry, mut value) in std::env::vars_os() {
        if takes_sockets && entry == SOCKET_OWNER {
            value = std::process::id().to_string().into();
        }
        entry.push("=");
        entry.push(value);
        environment.push(entry);
    }
    environment
}

/// The directories in which programs are searched.
pub(crate) fn search_path() -> OsString {
    let default = || "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".into();
    std::env::var_os("PATH").unwrap_or_else(default)
}
