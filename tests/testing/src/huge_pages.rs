//! Reads whether processes may use transparent huge pages.

use std::fmt::Display;

use crate::skip;

/// The line of `/proc/PID/status` for a process that may use them.
pub const ENABLED: &str = "THP_enabled:\t1";
/// The line for a process that has turned them off.
pub const DISABLED: &str = "THP_enabled:\t0";

/// Asks for a test process that may use huge pages, so that a change of the setting is visible.
pub fn require() {
    if setting_of("self") != ENABLED {
        skip::now("this process cannot use transparent huge pages");
    }
}

/// [`ENABLED`] or [`DISABLED`]. Empty if the kernel does not tell.
#[must_use]
pub fn setting_of(pid: impl Display) -> String {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("THP_enabled"));
    line.unwrap_or_default().to_owned()
}
