//! Handles the exit of the program: waits for its other processes, and decides between a restart and the exit.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, getpid, kill_process_group};

use super::stop::Stop;
use super::{Phase, RESTARTS, Supervisor};
use crate::config::values::Restart;
use crate::warn;

/// How long processes that the program has left behind get to exit, if no stop sets a time.
const LEFTOVER_TIME: Duration = Duration::from_secs(2);
/// A signal that is older than this, and than `--grace`, is not taken for the cause of an exit.
const SIGNAL_EFFECT_TIME: Duration = Duration::from_mins(5);
/// Signals that terminate a program in the middle of its work.
const CRASH_SIGNALS: [Signal; 7] = [
    Signal::KILL,
    Signal::ABORT,
    Signal::BUS,
    Signal::FPE,
    Signal::ILL,
    Signal::SEGV,
    Signal::SYS,
];

/// How the program has exited.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exit {
    /// The exit code of the first process, before `--exit-map`.
    pub(super) exit_code: u8,
    /// Whether the program has reported success, or has got the signal of a stop.
    is_expected: bool,
    pub(super) has_killed_leftovers: bool,
}

impl Exit {
    /// Whether the program had the chance to write its files completely.
    fn is_clean(self) -> bool {
        let signal = i32::from(self.exit_code) - 128;
        // A shell dies of the stop signal at once, and its child is the one that writes the files.
        let has_killed_writer = self.has_killed_leftovers && signal > 0;
        self.is_expected && !self.has_crash_signal() && !has_killed_writer
    }

    fn has_crash_signal(self) -> bool {
        CRASH_SIGNALS
            .iter()
            .any(|it| 128 + it.as_raw() == i32::from(self.exit_code))
    }
}

impl Supervisor {
    /// Whether the program has exited with success or in a stop, and was not killed. `None` if it has never exited.
    pub(crate) fn has_exited_cleanly(&self) -> Option<bool> {
        self.last_exit.map(Exit::is_clean)
    }

    /// Whether a signal has terminated the program in the middle of its work.
    pub(crate) fn was_program_killed(&self) -> bool {
        self.last_exit.is_some_and(Exit::has_crash_signal)
    }

    /// Whether the processes that were left after the last exit have been killed.
    pub(super) fn has_killed_leftovers(&self) -> bool {
        self.last_exit.is_some_and(|exit| exit.has_killed_leftovers)
    }

    /// The first process of the program has exited.
    pub(super) fn on_exit(&mut self, pid: Pid, exit_code: u8, since: Instant) {
        self.report(&format!("the program exited with code {exit_code}"));
        if let Some(observer) = &self.observer {
            observer.exited(exit_code);
        }
        self.report_exit_after_signal(exit_code);
        self.set_pid(None);
        // After `bg`, the terminal belongs to the shell. The replaced tools never take it back.
        if let Some(terminal) = self.terminal.take()
            && self.config.tool.is_none()
            && !self.is_in_background
        {
            terminal.give_to(nix::unistd::getpgrp());
        }
        if since.elapsed() > RESTARTS.pause_max {
            self.restart_backoff.reset();
        }

        let was_signalled = self.stop.as_ref().is_some_and(Stop::has_signalled);
        self.last_exit = Some(Exit {
            exit_code,
            is_expected: was_signalled || self.config.mapped(exit_code) == 0,
            has_killed_leftovers: false,
        });

        let exit_code = self.config.mapped(exit_code);
        if self.config.tool.is_some() {
            self.leave_leftovers(pid);
            self.phase = Phase::Finished(exit_code);
        } else {
            self.stop_leftovers(pid, exit_code);
        }
    }

    /// A `STOPSIGNAL` such as SIGUSR1 begins no stop unless `--stop` names it, so the program exits without its hooks.
    fn report_exit_after_signal(&mut self, exit_code: u8) {
        let grace = self.config.grace.map(|grace| grace.time);
        let effect_time = grace.unwrap_or_default().max(SIGNAL_EFFECT_TIME);
        if let Some((signal, at)) = self.last_forwarded.take()
            && at.elapsed() <= effect_time
            && !self.is_stopping()
            && let Some(observer) = &self.observer
        {
            observer.exited_after_signal(signal, self.config.mapped(exit_code) == 0);
        }
    }

    fn stop_leftovers(&mut self, group: Pid, exit_code: u8) {
        if !self.config.adopts_orphans && !getpid().is_init() {
            // The leftovers have gone to another parent, so only their process group is known, which is usually empty.
            let _ = kill_process_group(group, Signal::TERM);
        }
        let has_leftovers = self.terminate_leftovers(group);
        if has_leftovers && exit_code == 0 && !self.is_stopping() {
            warn(
                "the program exited and left processes behind; stopping them. If it is a server that daemonizes, \
                 keep it in the foreground",
            );
        }

        // A shell that dies of a stop signal leaves its children behind, which need their time to finish.
        let grace = self.config.grace.filter(|_| self.stop_signal.is_some());
        let until = match (&self.stop, grace) {
            (Some(stop), _) => stop.kill_time(),
            (None, Some(grace)) => grace.after_signal().map(|time| Instant::now() + time),
            (None, None) => Some(Instant::now() + LEFTOVER_TIME),
        };
        self.phase = Phase::Leftovers { exit_code, until };
    }

    /// Decides between restarting the program and exiting.
    pub(super) fn after_exit(&mut self, exit_code: u8) -> Phase {
        let restarts = self.program.restarts.load(Ordering::Relaxed);
        let may_restart = matches!(self.config.restart, Restart::OnFailure(max) if restarts < max);
        if exit_code == 0 || self.config.restart == Restart::Never || self.is_stopping() {
            return Phase::Finished(exit_code);
        }
        if !may_restart {
            warn(&format!(
                "the program failed with exit code {exit_code}, and the --restart limit is reached"
            ));
            return Phase::Finished(exit_code);
        }
        let pause = self.restart_backoff.next_pause();
        let time = management::duration::format(pause);
        warn(&format!(
            "the program failed with exit code {exit_code}; restarting it in {time}"
        ));
        Phase::Restarting {
            exit_code,
            at: Instant::now() + pause,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_is_clean_unless_the_writer_of_the_files_was_killed() {
        for (exit_code, is_expected, has_killed_leftovers, is_clean) in [
            (0, true, false, true),
            (1, true, false, true),
            (143, true, false, true),
            (0, true, true, true),
            (1, false, false, false),
            (137, true, false, false),
            (139, true, false, false),
            (143, true, true, false),
        ] {
            let end = Exit {
                exit_code,
                is_expected,
                has_killed_leftovers,
            };
            assert_eq!(end.is_clean(), is_clean, "{end:?}");
        }
    }
}
