//! Keeps a process working within the limits of its container.
//!
//! [`blocking`] starts threads and runtimes that survive a limit of processes or of open files. [`memory_bytes`] reads
//! the limit of memory.

#![forbid(unsafe_code)]

pub mod blocking;
mod memory_limit;

pub use memory_limit::memory_bytes;
