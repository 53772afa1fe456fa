//! Keeps a process working within the limits of its container.
//!
//! - [`blocking`] starts threads and runtimes that survive a limit of processes or of open files.
//! - [`huge_pages`] makes the memory of a process independent of the host's transparent huge pages.

#![forbid(unsafe_code)]

pub mod blocking;
pub mod huge_pages;

// Every image depends on this crate, so the check also stops a build for Linux with musl.
use platform_check as _;
