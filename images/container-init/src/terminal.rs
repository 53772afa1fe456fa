//! Hands the terminal to the program, so that keys such as Ctrl-C reach it and shells have job control.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use nix::unistd::{self, Pid};

/// The controlling terminal of this process.
pub(crate) struct Terminal(OwnedFd);

impl Terminal {
    /// The terminal, if this process is in its foreground. A process in the background must not take it from its shell.
    pub(crate) fn in_foreground() -> Option<Self> {
        Self::open().filter(Self::is_ours)
    }

    /// The terminal, also if this process is in its background.
    pub(crate) fn controlling() -> Option<Self> {
        Self::open().filter(Self::is_controlling)
    }

    /// The terminal, if it is the standard input.
    pub(crate) fn of_input() -> Option<Self> {
        std::io::stdin()
            .as_fd()
            .try_clone_to_owned()
            .ok()
            .map(Self)
            .filter(Self::is_controlling)
    }

    fn is_controlling(&self) -> bool {
        unistd::tcgetpgrp(&self.0).is_ok()
    }

    pub(crate) fn descriptor(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }

    /// Whether the process group of this process is in the foreground.
    pub(crate) fn is_ours(&self) -> bool {
        self.is_with(unistd::getpgrp())
    }

    /// Whether this process group is in the foreground.
    pub(crate) fn is_with(&self, group: Pid) -> bool {
        unistd::tcgetpgrp(&self.0) == Ok(group)
    }

    pub(crate) fn open() -> Option<Self> {
        let standard_input = || std::io::stdin().as_fd().try_clone_to_owned();
        File::open("/dev/tty")
            .map(OwnedFd::from)
            .or_else(|_| standard_input())
            .ok()
            .map(Self)
    }

    /// Puts a process group into the foreground. The caller must block SIGTTOU.
    pub(crate) fn give_to(&self, group: Pid) {
        // The terminal may have been closed, or the group may be outside this PID namespace.
        let _ = unistd::tcsetpgrp(&self.0, group);
    }
}
