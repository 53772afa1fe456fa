//! Stops the program: sends the signals of `--stop`, and terminates all processes that are left.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use nix::sys::signal as by_number;
use rustix::process::{Pid, WaitId, WaitIdOptions, getpid, waitid};

use super::{KILL_TIME, OWN_FAILURE, Phase, Supervisor};
use crate::config::Target;
use crate::config::values::StopStep;
use crate::signal::{self, Signal};
use crate::{process_tree, warn};

/// A stop that is under way.
pub(super) struct Stop {
    steps: VecDeque<StopStep>,
    /// When the next step is due; `None` after the last one.
    next_step: Option<Instant>,
    /// When everything is killed; `None` if that is left to the container engine.
    deadline: Option<Instant>,
    /// Whether the program has got a signal of this stop.
    has_signalled: bool,
    has_killed: bool,
}

impl Stop {
    pub(super) fn has_signalled(&self) -> bool {
        self.has_signalled
    }

    /// When something must be done next.
    pub(super) fn next_time(&self) -> Option<Instant> {
        if self.has_killed {
            return self.deadline.map(|deadline| deadline + KILL_TIME);
        }
        earliest(self.next_step, self.deadline)
    }

    /// When the processes that outlive the first one are killed. Without a deadline, the times of `--stop` count.
    pub(super) fn kill_time(&self) -> Option<Instant> {
        self.deadline.or_else(|| {
            let mut before_kill = self.steps.iter().take_while(|it| it.signal != Signal::KILL);
            before_kill.try_fold(self.next_step?, |time, step| Some(time + step.wait?))
        })
    }
}

fn earliest(first: Option<Instant>, second: Option<Instant>) -> Option<Instant> {
    first.into_iter().chain(second).min()
}

impl Supervisor {
    /// Handles SIGTERM or SIGINT. Returns false if the signal must be passed on to the program as any other.
    pub(super) fn on_stop_signal(&mut self, signal: Signal) -> bool {
        self.stop_signal.get_or_insert(signal);
        if self.config.target == Target::Nothing {
            self.phase = Phase::Finished(0);
            return true;
        }
        let Some(grace) = self.config.grace else {
            return false;
        };
        // Some programs stop faster after a second signal.
        if self.stop.as_ref().is_some_and(Stop::has_signalled) {
            return false;
        }
        if let Some(observer) = &self.observer {
            if self.stop.is_some() {
                return false;
            }
            observer.request_stop(signal);
            return true;
        }

        // A second signal skips the rest of the pre-drain.
        let pre_drain = match self.stop {
            Some(_) => Duration::ZERO,
            None => self.config.pre_drain,
        };
        self.begin_stop(grace.after_signal());
        if let Some(stop) = self.stop.as_mut().filter(|stop| !stop.has_killed) {
            stop.next_step = Some(Instant::now() + pre_drain);
        }
        // A signal that is due is sent at once, so that later signals do not overtake it.
        self.advance_stop(Instant::now());
        true
    }

    /// Begins a stop, or shortens the one that is under way.
    pub(super) fn begin_stop(&mut self, within: Option<Duration>) {
        let now = Instant::now();
        let deadline = within.map(|within| now + within);
        let requested = self.stop_signal.unwrap_or(Signal::TERM);
        let are_killed = self.has_killed_leftovers();
        match &mut self.phase {
            Phase::Waiting if self.program.is_external() => self.phase = Phase::Finished(0),
            Phase::Waiting => {
                let as_if_signalled = u8::try_from(128 + requested.as_raw()).unwrap_or(OWN_FAILURE);
                self.phase = Phase::Finished(self.config.mapped(as_if_signalled));
            }
            // A sidecar leaves stopping the program to the engine, unless it was given signals to send.
            Phase::Running { .. } if self.program.is_external() && self.config.stop.is_empty() => {
                self.phase = Phase::Finished(0);
            }
            Phase::Leftovers { until, .. } if !are_killed => *until = earliest(*until, deadline),
            _ => {}
        }

        if let Some(stop) = &mut self.stop {
            stop.deadline = earliest(stop.deadline, deadline);
            return;
        }
        let mut steps = VecDeque::from(self.config.stop.clone());
        if steps.is_empty() {
            let signal = self.config.rewritten(requested).unwrap_or(Signal::TERM);
            steps.push_back(StopStep { signal, wait: None });
        }
        self.stop = Some(Stop {
            steps,
            next_step: Some(now),
            deadline,
            has_signalled: false,
            has_killed: false,
        });
    }

    /// Sends the signal that is due while the program runs.
    pub(super) fn advance_stop(&mut self, now: Instant) {
        let Some(stop) = &mut self.stop else {
            return;
        };
        if stop.has_killed {
            if stop.next_time().is_some_and(|time| now >= time) {
                warn(
                    "the program did not exit after SIGKILL; it may be blocked on an unresponsive disk",
                );
                self.phase = Phase::Finished(OWN_FAILURE);
            }
            return;
        }

        let is_due = stop.next_step.is_some_and(|time| now >= time);
        let step = stop.steps.pop_front_if(|_| is_due);
        // A last step with a time is followed by SIGKILL.
        let signal = step.map_or(Signal::KILL, |step| step.signal);
        let is_overdue = stop.deadline.is_some_and(|deadline| now >= deadline);
        if is_overdue || (is_due && signal == Signal::KILL) {
            stop.has_killed = true;
            stop.next_step = None;
            stop.deadline = Some(now);
            warn(if stop.has_signalled {
                "the program did not exit in time; killing all its processes"
            } else {
                "killing all processes of the program without a stop signal"
            });
            self.kill_all();
        } else if let Some(step) = step {
            stop.has_signalled = true;
            stop.next_step = step.wait.map(|wait| now + wait);
            let name = signal::name(signal);
            self.report(&format!("stopping the program with {name}"));
            if self.send(signal) {
                self.group_stop_signal = Some(signal);
            }
            // A stopped program would not act on the signal.
            if self.program.is_stopped() {
                self.send(Signal::CONT);
            }
        }
    }

    /// Kills the program at once, and exits with this code.
    pub(crate) fn abandon(&mut self, exit_code: u8) {
        if !self.program.is_external() {
            self.kill_all();
        }
        self.phase = Phase::Finished(exit_code);
    }

    /// Sends SIGTERM to all processes that are left after the exit of the first one, whose id was `group`. Returns
    /// whether any were seen.
    pub(super) fn terminate_leftovers(&self, group: Pid) -> bool {
        if !process_tree::are_visible() {
            signal_blindly(Some(group), by_number::Signal::SIGTERM);
            return false;
        }
        // Most programs leave nothing behind, and `/proc` need not be read then.
        let no_hang = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        if waitid(WaitId::All, no_hang).is_err() {
            return false;
        }
        let leftovers = self.program.processes();
        for process in &leftovers {
            // A second stop signal may make a process abandon its work. But the background jobs of a shell ignore
            // SIGINT and SIGQUIT, and so have not noticed the first one.
            let sent_signal = self
                .group_stop_signal
                .filter(|_| process.stat.group == Some(group));
            if sent_signal.is_none_or(|signal| process.ignores(signal)) {
                process.signal(Signal::TERM);
            }
            if process.is_stopped() {
                process.signal(Signal::CONT);
            }
        }
        leftovers.iter().any(|process| !process.is_zombie())
    }

    pub(super) fn has_no_leftovers(&self) -> bool {
        // An orphan that has just exited is reaped in the next turn, so it counts too.
        process_tree::are_visible() && self.program.processes().is_empty()
    }

    /// Kills all processes of the program, also those that are started in the meantime.
    pub(super) fn kill_all(&self) {
        self.send(Signal::KILL);
        if !process_tree::are_visible() {
            signal_blindly(self.program.pid(), by_number::Signal::SIGKILL);
            return;
        }
        self.program.kill_processes();
    }
}

/// Signals processes without `/proc`: all others in the container if this is PID 1, otherwise a process group.
fn signal_blindly(group: Option<Pid>, signal: by_number::Signal) {
    // Both calls fail if there is no such process.
    if getpid().is_init() {
        let _ = by_number::kill(nix::unistd::Pid::from_raw(-1), signal);
    } else if let Some(group) = group {
        let _ = by_number::killpg(nix::unistd::Pid::from_raw(group.as_raw_pid()), signal);
    }
}
