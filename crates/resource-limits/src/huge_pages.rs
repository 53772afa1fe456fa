//! Keeps transparent huge pages out of our processes, but not out of the commands that they start.
//!
//! On a host that uses them `always`, mimalloc costs 2 MiB for each thread. The only switch without `unsafe` code
//! belongs to the whole process, and children inherit it.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// Whether this binary has turned huge pages off, and not whatever has started it.
static IS_OWN_SETTING: AtomicBool = AtomicBool::new(false);

/// Turns huge pages off for this process, if the kernel allows it. Call this first in `main`, because
/// existing huge pages stay.
pub fn disable() {
    if transparent_huge_pages_are_disabled() == Ok(false) {
        let is_disabled = disable_transparent_huge_pages(true).is_ok();
        IS_OWN_SETTING.store(is_disabled, Ordering::Relaxed);
    }
}

/// Whether [`disable`] has changed the setting that this process was started with.
#[must_use]
pub fn is_own_setting() -> bool {
    IS_OWN_SETTING.load(Ordering::Relaxed)
}

/// Declares that this process has inherited its setting from a parent for which [`is_own_setting`] holds.
pub fn adopt_setting_of_parent() {
    IS_OWN_SETTING.store(true, Ordering::Relaxed);
}

/// Runs `spawn` with the host's setting, which the child then inherits. Other threads can get huge pages meanwhile,
/// so this suits a process that has few of them.
pub fn with_host_setting<T>(spawn: impl FnOnce() -> T) -> T {
    if !is_own_setting() {
        return spawn();
    }
    // The kernel has accepted the same call before, and a command also works without huge pages.
    let _ = disable_transparent_huge_pages(false);
    let result = spawn();
    let _ = disable_transparent_huge_pages(true);
    result
}
