//! Notices the exit of a program that another process has started, for `sidecar`.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, getpid, pidfd_open, test_kill_process};

use crate::process_tree::Process;

/// A process that is not a child of this one.
pub(super) enum External {
    /// The descriptor becomes readable when the process exits.
    Descriptor(OwnedFd),
    /// The kernel refuses `pidfd_open`, so the process is polled.
    LookedUp {
        pid: Pid,
        /// The start time, which distinguishes the process from a later one with the same id.
        start_ticks: Option<u64>,
    },
}

impl External {
    pub(super) fn watch(pid: Pid) -> io::Result<Self> {
        let open = |pid| pidfd_open(pid, PidfdFlags::empty());
        let error = match open(pid) {
            Ok(descriptor) => return Ok(Self::Descriptor(descriptor)),
            // The call works for this process, so the error is about the other one.
            Err(error) if open(getpid()).is_ok() => error,
            Err(_) if is_gone(pid) => Errno::SRCH,
            Err(_) => {
                let start_ticks = Process::read(pid).map(|process| process.stat.start_ticks);
                return Ok(Self::LookedUp { pid, start_ticks });
            }
        };
        Err(io::Error::other(format!(
            "cannot watch process {pid}: {error}; check --pid, and that both containers share their PID namespace"
        )))
    }

    pub(super) fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        match self {
            Self::Descriptor(descriptor) => Some(descriptor.as_fd()),
            Self::LookedUp { .. } => None,
        }
    }

    pub(super) fn has_exited(&self) -> bool {
        match self {
            Self::Descriptor(descriptor) => {
                let mut sources = [PollFd::new(descriptor, PollFlags::IN)];
                poll(&mut sources, Some(&Timespec::default())) == Ok(1)
            }
            Self::LookedUp { pid, start_ticks } => match Process::read(*pid).zip(*start_ticks) {
                Some((process, start_ticks)) => {
                    process.is_zombie() || process.stat.start_ticks != start_ticks
                }
                None => is_gone(*pid),
            },
        }
    }
}

fn is_gone(pid: Pid) -> bool {
    test_kill_process(pid) == Err(Errno::SRCH)
}
