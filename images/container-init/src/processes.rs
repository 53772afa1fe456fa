//! Reads the tree of processes from `/proc`.

use std::collections::HashMap;
use std::fs;

use rustix::process::{Pid, Signal, kill_process};

const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "zsh", "busybox"];
/// `PF_FORKNOEXEC` among the flags of proc_pid_stat(5).
const FORKED_WITHOUT_EXEC: u64 = 0x40;

/// A process at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    pub(crate) parent: Option<Pid>,
    /// The process group.
    pub(crate) group: Option<Pid>,
    /// The letter of proc_pid_stat(5), such as `R` for running.
    state: char,
    /// Whether the process has a controlling terminal.
    pub(crate) has_terminal: bool,
    /// Whether the process has not called `exec` since it was forked.
    pub(crate) is_only_forked: bool,
    /// CPU time of the process itself, in clock ticks.
    pub(crate) own_ticks: u64,
    /// CPU time of the children that the process has reaped, in clock ticks.
    pub(crate) reaped_ticks: u64,
    pub(crate) threads: u64,
    /// When the process started, in clock ticks since the boot.
    pub(crate) start_ticks: u64,
    pub(crate) resident_pages: u64,
}

impl Process {
    /// Reads a process; `None` if it does not exist.
    pub(crate) fn read(pid: Pid) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        Self::parse(pid, &String::from_utf8_lossy(&stat))
    }

    fn parse(pid: Pid, stat: &str) -> Option<Self> {
        // The name of the process, in the second field, may contain spaces and parentheses.
        let (_, rest) = stat.rsplit_once(") ")?;
        let fields: Vec<&str> = rest.split(' ').collect();
        let number = |field: usize| fields.get(field - 3)?.parse::<u64>().ok();
        let process = |field| Pid::from_raw(i32::try_from(number(field)?).ok()?);
        Some(Self {
            pid,
            parent: process(4),
            group: process(5),
            state: rest.chars().next()?,
            has_terminal: number(7) != Some(0),
            is_only_forked: number(9)? & FORKED_WITHOUT_EXEC != 0,
            own_ticks: number(14)? + number(15)?,
            reaped_ticks: number(16)? + number(17)?,
            threads: number(20)?,
            start_ticks: number(22)?,
            resident_pages: number(24)?,
        })
    }

    /// Whether the process has ended and waits for its parent to reap it. A process whose first thread has ended looks
    /// the same, but still has other threads.
    pub(crate) fn is_zombie(&self) -> bool {
        self.state == 'Z' && self.threads <= 1
    }

    /// Whether a signal has stopped the process.
    pub(crate) fn is_stopped(&self) -> bool {
        self.state == 'T'
    }

    /// Whether no thread of the process can run after a SIGSTOP. A thread that waits in the kernel without interruption
    /// stops when it returns. The parent of a `vfork` waits in that way for its stopped child.
    pub(crate) fn is_halted(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.pid));
        let mut states = threads
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|thread| {
                let stat = fs::read(thread.path().join("stat")).ok()?;
                Some(Self::parse(self.pid, &String::from_utf8_lossy(&stat))?.state)
            });
        states.all(|state| matches!(state, 'T' | 't' | 'D' | 'Z' | 'X'))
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

    /// Sends a signal. A process that has ended, or that this user may not signal, is skipped.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill_process(self.pid, signal);
    }
}

/// Whether `/proc` shows the PID namespace of this process. If it shows another one, its numbers mean other processes.
/// Nothing is visible either while this process lacks the two descriptors that a search needs.
pub(crate) fn are_visible() -> bool {
    let own = fs::read_link("/proc/self").unwrap_or_default();
    let can_search = || fs::File::open("/proc").is_ok_and(|_open| fs::File::open("/proc").is_ok());
    own.to_str() == Some(&std::process::id().to_string()) && can_search()
}

/// All processes that `/proc` shows.
pub(crate) fn all() -> impl Iterator<Item = Process> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let number = entry.file_name().to_str()?.parse().ok()?;
        Process::read(Pid::from_raw(number)?)
    })
}

/// All descendants of a process, each parent before its children. A process for which `is_wanted` is false is left
/// out with its descendants. The list is empty unless [`are_visible`].
pub(crate) fn descendants(root: Pid, is_wanted: impl Fn(&Process) -> bool) -> Vec<Process> {
    if !are_visible() {
        return Vec::new();
    }
    let mut children: HashMap<Option<Pid>, Vec<Process>> = HashMap::new();
    for process in all().filter(is_wanted) {
        children.entry(process.parent).or_default().push(process);
    }

    let mut found = children.remove(&Some(root)).unwrap_or_default();
    let mut next = 0;
    while let Some(parent) = found.get(next) {
        let more = children.remove(&Some(parent.pid)).unwrap_or_default();
        found.extend(more);
        next += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_process_cannot_fake_its_fields() {
        let stat = "7 (a) Z 9 (b) S 1 7 7 0 -1 0 0 0 0 0 10 20 3 4 20 0 2 0 100 4096 55 0";
        let process = Process::parse(Pid::from_raw(7).unwrap(), stat).unwrap();
        assert_eq!(process.parent, Some(Pid::INIT));
        assert_eq!((process.own_ticks, process.reaped_ticks), (30, 7));
        assert_eq!((process.threads, process.resident_pages), (2, 55));
        assert!(!process.is_zombie());
    }
}
