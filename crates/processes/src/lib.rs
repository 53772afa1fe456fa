//! Reads what Linux reports about processes and their cgroups, and helps an image to supervise commands.
//!
//! - [`pids`] lists the processes in `/proc`, and [`Stat`] describes one process or thread.
//! - [`Cgroup`] reads the limits and counters of this process's cgroup, and [`memory_bytes`] its memory limit.
//! - [`MountTable`] lists the mounts that this process sees.
//! - [`open_files`] finds the files that a process writes.
//! - [`own_binary`] copies the image's binary into another container, and starts it again as a supervisor.
//! - [`descendants`] finds and kills all processes that a command has started.
//! - [`supervisor`], [`descriptors`] and [`exit_code`] are the parts that all supervisors share.

#![forbid(unsafe_code)]

mod cgroup;
pub mod descendants;
pub mod descriptors;
pub mod exit_code;
mod list;
mod memory;
mod mounts;
pub mod open_files;
pub mod own_binary;
mod stat;
pub mod supervisor;

pub use cgroup::Cgroup;
pub use list::{is_own_namespace, pids};
pub use memory::{free_memory_bytes, machine_memory_bytes, memory_bytes, oom_kills};
pub use mounts::{Mount, MountTable};
pub use stat::Stat;
