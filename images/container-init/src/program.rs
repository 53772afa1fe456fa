//! The program as all threads see it: its processes, its counters, and the way to pause it.

mod pause;

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use management::{HELPER_ARGUMENT, NamedMutex};
use rustix::param::clock_ticks_per_second;
use rustix::process::{Pid, Signal, getpid};

use crate::commands::Commands;
use crate::process_tree::{self, Process};
use pause::Pause;

/// How often a pause or a kill looks for processes that were started in the meantime.
const SEARCHES_MAX: usize = 100;

/// Which process starts the program.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Parent {
    ThisProcess,
    /// Another process, as with `sidecar`.
    External,
}

/// The state of the program, shared by the supervisor and the management interface.
pub(crate) struct Program {
    /// The first process of the program; 0 while it does not run.
    pid: AtomicI32,
    parent: Parent,
    /// Whether the program runs or will be started, or its processes, its save or its output are not finished.
    pub(crate) is_unfinished: AtomicBool,
    /// Whether `--startup` or `--ready` has passed since the last start of the program.
    pub(crate) has_passed_check: AtomicBool,
    pub(crate) commands: Commands,
    pub(crate) restarts: AtomicU64,
    pub(crate) orphans_reaped: AtomicU64,
    pause: NamedMutex<Pause>,
}

impl Program {
    pub(crate) fn new(parent: Parent) -> Self {
        Self {
            pid: AtomicI32::new(0),
            parent,
            is_unfinished: AtomicBool::new(true),
            has_passed_check: AtomicBool::new(false),
            commands: Commands::default(),
            restarts: AtomicU64::new(0),
            orphans_reaped: AtomicU64::new(0),
            pause: NamedMutex::new("pause", Pause::default()),
        }
    }

    pub(crate) fn pid(&self) -> Option<Pid> {
        Pid::from_raw(self.pid.load(Ordering::Relaxed))
    }

    pub(crate) fn set_pid(&self, pid: Option<Pid>) {
        self.has_passed_check.store(false, Ordering::Relaxed);
        self.pid.store(Pid::as_raw(pid), Ordering::Relaxed);
        // A program that is restarted during a pause is paused too.
        self.apply_pause();
    }

    pub(crate) fn set_has_passed_check(&self) {
        self.has_passed_check.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_external(&self) -> bool {
        self.parent == Parent::External
    }

    /// Whether a signal such as SIGSTOP has stopped the program's first process.
    pub(crate) fn is_stopped(&self) -> bool {
        let process = self.pid().and_then(Process::read);
        process.is_some_and(|process| process.is_stopped())
    }

    /// How long before this process the program was started. Only the program of a sidecar can be older.
    pub(crate) fn head_start(&self) -> Duration {
        let start_ticks = |pid| Process::read(pid).map(|process| process.stat.start_ticks);
        let Some((own, program)) = start_ticks(getpid()).zip(self.pid().and_then(start_ticks))
        else {
            return Duration::ZERO;
        };
        Duration::from_millis(own.saturating_sub(program) * 1000 / clock_ticks_per_second())
    }

    /// All processes of the program, each parent before its children. Orphans belong to it. Commands of health checks
    /// and hooks do not, nor does what `docker exec` has started.
    pub(crate) fn processes(&self) -> Vec<Process> {
        let own = getpid();
        if self.is_external() {
            let Some(pid) = self.pid() else {
                return Vec::new();
            };
            let descendants = process_tree::descendants(pid, |process| process.pid != own);
            return Process::read(pid).into_iter().chain(descendants).collect();
        }
        process_tree::descendants(own, |process| {
            let group = process.stat.group;
            let is_command = group.is_some_and(|group| self.commands.has_group(group));
            let is_own_helper = process.stat.parent == Some(own) && is_helper(process.pid);
            !is_command && !is_own_helper
        })
    }

    /// The processes that are in the process group of the program's first process, without that one.
    pub(crate) fn other_group_members(&self) -> Vec<Process> {
        let Some(first) = self.pid().and_then(Process::read) else {
            return Vec::new();
        };
        let mut members = self.processes();
        members
            .retain(|process| process.pid != first.pid && process.stat.group == first.stat.group);
        members
    }

    /// Kills all processes that `/proc` shows, also those that are started in the meantime.
    pub(crate) fn kill_processes(&self) {
        self.signal_all(Signal::KILL, |_| true);
    }

    /// Signals each wanted process once, until no new one appears. Returns these processes in that order.
    fn signal_all(&self, signal: Signal, is_wanted: impl Fn(&Process) -> bool) -> Vec<Pid> {
        let mut signalled = Vec::new();
        for _ in 0..SEARCHES_MAX {
            let mut found = self.processes();
            found.retain(|process| is_wanted(process) && !signalled.contains(&process.pid));
            if found.is_empty() {
                break;
            }
            for process in found {
                process.signal(signal);
                signalled.push(process.pid);
            }
        }
        signalled
    }
}

/// Whether a process is the helper that writes `--logs-dir`, or one with which the management interface reads stacks.
fn is_helper(pid: Pid) -> bool {
    crate::log_file::is_helper(pid)
        || process_tree::command_line(pid) == ["/proc/self/exe", HELPER_ARGUMENT]
}
