//! Keeps a process working within the limits of its container.
//!
//! [`blocking`] starts threads and runtimes that survive a limit of processes or of open files.

#![forbid(unsafe_code)]

pub mod blocking;
