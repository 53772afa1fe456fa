//! Reads the tree of processes from `/proc`.

use std::fs;

use processes::Stat;
use rustix::process::{Pid, Signal, kill_process};

const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "zsh", "busybox"];

/// A process at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) stat: Stat,
}

impl Process {
    /// Reads a process; `None` if it does not exist.
    pub(crate) fn read(pid: Pid) -> Option<Self> {
        let stat = Stat::of(pid)?;
        Some(Self { pid, stat })
    }

    /// Whether the process has exited and waits for its parent to reap it. A process whose first thread has ended looks
    /// the same, but still has other threads.
    pub(crate) fn is_zombie(&self) -> bool {
        self.stat.state == 'Z' && self.stat.threads <= 1
    }

    /// Whether a signal has stopped the process.
    pub(crate) fn is_stopped(&self) -> bool {
        self.stat.state == 'T'
    }

    /// Whether no thread of the process can run after a SIGSTOP. A thread that waits in the kernel without interruption
    /// stops when it returns. The parent of a `vfork` waits in that way for its stopped child.
    pub(crate) fn is_halted(&self) -> bool {
        let mut stats = fs::read_dir(format!("/proc/{}/task", self.pid))
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|thread| Stat::read(thread.path().join("stat")));
        stats.all(|stat| matches!(stat.state, 'T' | 't' | 'D' | 'Z' | 'X'))
    }

    /// Whether the process ignores a signal.
    pub(crate) fn ignores(&self, signal: Signal) -> bool {
        self.has_in_set("SigIgn:", signal)
    }

    /// Whether the process has a handler for a signal, or has blocked the signal in order to read it.
    pub(crate) fn handles(&self, signal: Signal) -> bool {
        self.has_in_set("SigCgt:", signal) || self.has_in_set("SigBlk:", signal)
    }

    /// Whether the process runs one of the common shells.
    pub(crate) fn is_shell(&self) -> bool {
        let program = fs::read_link(format!("/proc/{}/exe", self.pid)).unwrap_or_default();
        SHELLS.iter().any(|shell| program.ends_with(shell))
    }

    /// Whether a signal is in one of the sets of proc_pid_status(5).
    fn has_in_set(&self, name: &str, signal: Signal) -> bool {
        let status = fs::read(format!("/proc/{}/status", self.pid)).unwrap_or_default();
        let status = String::from_utf8_lossy(&status);
        let digits = status.lines().find_map(|line| line.strip_prefix(name));
        let set = digits.and_then(|digits| u128::from_str_radix(digits.trim(), 16).ok());
        set.is_some_and(|set| (set >> (signal.as_raw() - 1)) & 1 == 1)
    }

    /// Sends a signal. A process that has exited, or that this user may not signal, is skipped.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill_process(self.pid, signal);
    }
}

/// Whether `/proc` shows the PID namespace of this process. If it shows another one, its numbers mean other processes.
/// Nothing is visible either while this process lacks the two descriptors that a search needs.
pub(crate) fn are_visible() -> bool {
    let can_search = || fs::File::open("/proc").is_ok_and(|_open| fs::File::open("/proc").is_ok());
    processes::is_own_namespace() && can_search()
}

/// The arguments of a process, starting with its name. Empty if the process has exited or is starting its program.
pub(crate) fn command_line(pid: Pid) -> Vec<String> {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let line = String::from_utf8_lossy(&bytes);
    line.split_terminator('\0').map(str::to_owned).collect()
}

/// All processes that `/proc` shows.
pub(crate) fn all() -> impl Iterator<Item = Process> {
    processes::pids().filter_map(Process::read)
}

/// All descendants of a process, each parent before its children. A process for which `is_wanted` is false is left
/// out with its descendants. The list is empty unless [`are_visible`].
pub(crate) fn descendants(root: Pid, is_wanted: impl Fn(&Process) -> bool) -> Vec<Process> {
    if !are_visible() {
        return Vec::new();
    }
    let is_wanted = |pid, stat: &Stat| {
        is_wanted(&Process {
            pid,
            stat: stat.clone(),
        })
    };
    let found = processes::descendants::of(root, is_wanted).into_iter();
    found.map(|(pid, stat)| Process { pid, stat }).collect()
}
