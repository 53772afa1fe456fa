//! Reads the threads, stacks and CPU profiles of a Linux process from the outside.
//!
//! No code runs inside the observed process, so a mistake in this crate cannot crash it. The stack of a waiting
//! thread is read through `/proc`, without the thread noticing. A running thread is stopped with `ptrace` while its
//! stack is read. docs/contributing/design-decisions.md gives the reasons.

mod dump;
mod frame_pointer;
mod modules;
pub mod names;
mod pprof;
mod profile;
mod registers;
mod threads;
mod unwind;

pub use dump::{ThreadDump, dump};
pub use profile::{Profile, Stack, profile};
pub use threads::{Thread, threads};

/// Why a process cannot be observed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file of the process in `/proc` cannot be read.
    #[error("reading {path} failed: {reason}")]
    Proc {
        /// Path of the file.
        path: String,
        /// The error of the system.
        reason: std::io::Error,
    },
    /// The system does not let this process read the memory of the other one, which needs the same permission as ptrace.
    #[error(
        "the system does not allow ptrace here (reading {0} is denied); the process belongs to another user, or \
         the setting kernel.yama.ptrace_scope forbids it; add the capability SYS_PTRACE"
    )]
    MemoryDenied(String),
    /// The system does not let this process stop a thread.
    #[error(
        "the system does not allow ptrace here ({0}); a debugger is attached, or a seccomp profile or the \
         setting kernel.yama.ptrace_scope forbids it; detach the debugger, or add the capability SYS_PTRACE"
    )]
    Ptrace(nix::Error),
}

impl Error {
    fn proc(path: String) -> impl FnOnce(std::io::Error) -> Self {
        |reason| Self::Proc { path, reason }
    }
}
