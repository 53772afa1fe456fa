//! The program as all threads see it: its processes, its counters, and the way to pause it.

use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::time::Duration;

use management::{HELPER_ARGUMENT, NamedMutex};
use rustix::param::clock_ticks_per_second;
use rustix::process::{Pid, Signal, getpid, kill_process};

use crate::commands::Commands;
use crate::processes::{self, Process};

/// How often a pause or a kill looks for processes that were started in the meantime.
const SEARCHES_MAX: usize = 100;

/// The state of the program, shared by the supervisor and the management interface.
pub(crate) struct Program {
    /// The first process of the program; 0 while it does not run.
    pid: AtomicI32,
    /// Whether another process has started the program, as with `sidecar`.
    is_foreign: bool,
    /// Whether the program runs or will be started, or its processes, its save or its output are not finished.
    pub(crate) is_unfinished: AtomicBool,
    pub(crate) commands: Commands,
    pub(crate) restarts: AtomicU64,
    pub(crate) orphans_reaped: AtomicU64,
    pause: NamedMutex<Pause>,
}

#[derive(Default)]
struct Pause {
    is_wanted: bool,
    /// How many hooks need the program to run at this moment, although it is paused.
    exceptions: usize,
    /// The processes that this pause has stopped, each parent before its children.
    stopped: Vec<Pid>,
}

impl Program {
    /// `foreign` is the process to watch, if this process does not start the program.
    pub(crate) fn new(foreign: Option<Pid>) -> Self {
        Self {
            pid: AtomicI32::new(Pid::as_raw(foreign)),
            is_foreign: foreign.is_some(),
            is_unfinished: AtomicBool::new(true),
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
        self.pid.store(Pid::as_raw(pid), Ordering::Relaxed);
        // A program that is restarted during a pause is paused too.
        self.change_pause(|_| {});
    }

    pub(crate) fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// How long before this process the program was started. Only the program of a sidecar can be older.
    pub(crate) fn head_start(&self) -> Duration {
        let start_ticks = |pid| Process::read(pid).map(|process| process.start_ticks);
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
        if self.is_foreign {
            let Some(pid) = self.pid() else {
                return Vec::new();
            };
            let descendants = processes::descendants(pid, |process| process.pid != own);
            return Process::read(pid).into_iter().chain(descendants).collect();
        }
        processes::descendants(own, |process| {
            let is_command = process
                .group
                .is_some_and(|group| self.commands.has_group(group));
            let is_own_helper = process.parent == Some(own) && is_helper(process.pid);
            !is_command && !is_own_helper
        })
    }

    /// Kills all processes that `/proc` shows, also those that are started in the meantime.
    pub(crate) fn kill_processes(&self) {
        let mut killed = Vec::new();
        for _ in 0..SEARCHES_MAX {
            let mut found = self.processes();
            found.retain(|process| !killed.contains(&process.pid));
            if found.is_empty() {
                return;
            }
            for process in found {
                process.signal(Signal::KILL);
                killed.push(process.pid);
            }
        }
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.pause.lock().is_wanted
    }

    /// Stops or continues all processes.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.change_pause(|pause| pause.is_wanted = is_paused);
    }

    /// Lets a paused program run during `hook`, which needs its answer.
    pub(crate) fn while_running<T>(&self, hook: impl FnOnce() -> T) -> T {
        self.change_pause(|pause| pause.exceptions += 1);
        let result = hook();
        self.change_pause(|pause| pause.exceptions -= 1);
        result
    }

    fn change_pause(&self, change: impl FnOnce(&mut Pause)) {
        let mut pause = self.pause.lock();
        change(&mut pause);
        if pause.is_wanted && pause.exceptions == 0 {
            self.stop_all(&mut pause.stopped);
            return;
        }
        // Children go on first, so that a shell never sees a stopped child.
        for pid in pause.stopped.drain(..).rev() {
            // The process may have been killed during the pause.
            let _ = kill_process(pid, Signal::CONT);
        }
    }

    /// Stops processes until no new one appears. A process that was stopped before stays so after the pause.
    fn stop_all(&self, stopped: &mut Vec<Pid>) {
        for _ in 0..SEARCHES_MAX {
            let mut running = self.processes();
            running.retain(|it| !it.is_stopped() && !it.is_zombie() && !stopped.contains(&it.pid));
            if running.is_empty() {
                return;
            }
            for process in running {
                process.signal(Signal::STOP);
                stopped.push(process.pid);
            }
        }
    }
}

/// Whether a process is the helper with which the management interface reads stacks.
fn is_helper(pid: Pid) -> bool {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    line == format!("/proc/self/exe\0{HELPER_ARGUMENT}\0").as_bytes()
}
