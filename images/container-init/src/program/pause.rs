//! Pauses the program with SIGSTOP, and reports whether that has worked.

use std::task::Poll;

use anyhow::bail;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};

use super::Program;
use crate::process_tree::{self, Process};

/// The state of a pause.
#[derive(Default)]
pub(super) struct Pause {
    is_wanted: bool,
    /// How many hooks need the program to run at this moment, although it is paused.
    exceptions: usize,
    /// The processes that this pause has stopped, each parent before its children.
    stopped: Vec<Pid>,
}

impl Program {
    pub(crate) fn is_paused(&self) -> bool {
        self.pause.lock().is_wanted
    }

    /// Whether a hook lets the program run, even if it is paused.
    pub(crate) fn runs_for_hook(&self) -> bool {
        self.pause.lock().exceptions > 0
    }

    /// Stops or continues all processes.
    pub(crate) fn set_paused(&self, is_paused: bool) {
        self.change_pause(|pause| pause.is_wanted = is_paused);
    }

    /// Lets a paused program run during `hook`, which needs a response from it.
    pub(crate) fn while_running<T>(&self, hook: impl FnOnce() -> T) -> T {
        self.change_pause(|pause| pause.exceptions += 1);
        let result = hook();
        self.change_pause(|pause| pause.exceptions -= 1);
        result
    }

    /// Checks that SIGSTOP would reach all processes, without sending it.
    pub(crate) fn ensure_pausable(&self) -> anyhow::Result<()> {
        self.pausable_processes().map(drop)
    }

    /// Whether all processes have stopped after a request to pause.
    pub(crate) fn pause_outcome(&self) -> Poll<anyhow::Result<()>> {
        if !self.is_paused() {
            return Poll::Pending;
        }
        // A process may have been continued by another one since an earlier request.
        self.apply_pause();

        match self.pausable_processes() {
            Ok(processes) if processes.iter().all(Process::is_halted) => Poll::Ready(Ok(())),
            Ok(_) => Poll::Pending,
            Err(reason) => Poll::Ready(Err(reason)),
        }
    }

    /// Stops the processes that are running although a pause is in effect.
    pub(super) fn apply_pause(&self) {
        self.change_pause(|_| {});
    }

    fn pausable_processes(&self) -> anyhow::Result<Vec<Process>> {
        let mut processes = self.processes();
        let is_listed = |pid| processes.iter().any(|process| process.pid == pid);
        if !process_tree::are_visible() || !self.pid().is_none_or(is_listed) {
            bail!(
                "the processes of the program cannot be read from /proc; check that /proc is mounted, and the limit of \
                 open files"
            );
        }

        processes.retain(|process| !process.is_zombie());
        for Process { pid, .. } in &processes {
            if pid.is_init() {
                bail!(
                    "the program is PID 1, for which the kernel drops SIGSTOP; start the program with an init \
                     process, as with `docker run --init`, or use `docker pause`"
                );
            }
            if test_kill_process(*pid) == Err(Errno::PERM) {
                bail!(
                    "process {pid} of the program belongs to another user; add the capability KILL"
                );
            }
        }
        Ok(processes)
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
        let is_running = |process: &Process| !process.is_stopped() && !process.is_zombie();
        for pid in self.signal_all(Signal::STOP, is_running) {
            if !stopped.contains(&pid) {
                stopped.push(pid);
            }
        }
    }
}
