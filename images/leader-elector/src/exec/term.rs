//! One run of the command under one lease or lock, as `exec` sees it.
//!
//! Usually the supervisor terminates the command. `exec` holds the same deadlines, and sends the signals itself if the
//! supervisor does not. A renewal counts only when the supervisor has confirmed it, so a command never goes on for long
//! with only one of its two guards.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use anyhow::{Context, Result};
use management::huge_pages;
use processes::exit_code::KILLED;
use processes::{descendants, own_binary};
use raft_leases::Boottime;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait, waitpid};
use tokio::io::Interest;
use tokio::net::UnixDatagram;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};

use super::channel::{self, Policy, Received, SupervisorEvent, SupervisorRequest};
use super::deadlines::Deadlines;
use super::duty::Duty;
use super::leadership::Leadership;
use super::program::StartFailure;
use super::signals::{Event, PassedSignal};
use super::supervisor::SLEEP_MAX;
use crate::IMAGE;
use crate::config::{ExecConfig, PING_VARIABLE};

/// The variable in which the command gets its fencing token.
const TOKEN_VARIABLE: &str = "LEADER_TOKEN";
/// The supervisor gets this part of `--kill-after` to send `SIGTERM`, before `exec` does it.
const TAKEOVER_PARTS: u32 = 4;

/// How a term has ended. No process of the command is left.
pub(super) enum Outcome {
    /// The command has exited with this exit code, successfully or after a request to stop.
    Ended(u8),
    /// The command has failed by itself, with this exit code.
    Crashed(u8),
    NotStarted(StartFailure),
    /// The command was terminated, because its lease or the network was lost, its supervisor failed, or `--grace`
    /// has passed.
    Lost,
}

/// What the next request to stop does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnStop {
    PassSignalOn,
    /// The command does not get this signal, but gets the following ones. It must have ended after `grace`.
    LetCommandFinish {
        grace: Option<Duration>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// The supervisor got a request to send `SIGTERM`.
    StopRequested,
    /// The processes of the command have got `SIGTERM`.
    Terminated,
    /// No process of the command is left.
    Finished,
}

/// A command that runs. All its processes have exited when this is dropped.
pub(super) struct Term {
    socket: UnixDatagram,
    /// The supervisor, until it is reaped.
    supervisor: Option<Pid>,
    /// Children that this process had before the command, for example from the entry script of a container.
    other_children: Vec<Pid>,
    deadlines: Deadlines,
    renewals: watch::Receiver<Deadlines>,
    phase: Phase,
    /// Whether the supervisor has closed its socket.
    is_closed: bool,
    on_stop: OnStop,
    /// When a command that was allowed to finish is terminated.
    finish_by: Option<Boottime>,
    /// Whether a request to stop was passed on to the command.
    has_stop_request: bool,
    /// Whether the first process of a scheduled run has succeeded before its background jobs.
    is_in_background: bool,
    outcome: Outcome,
}

impl Term {
    /// Starts the supervisor, which starts the command.
    pub(super) fn start(config: &ExecConfig, leadership: &Leadership<'_>) -> Result<Self> {
        let renewals = leadership.deadlines();
        let deadlines = *renewals.borrow();
        let stdin = io::stdin();
        let policy = Policy {
            deadlines,
            waits_for_background: config.schedule.is_some(),
        };
        let (socket, supervisor_socket) = channel::open(policy, stdin.as_fd(), leadership.lock())
            .context(
            "creating the socket for the process that supervises the command failed",
        )?;
        let socket = UnixDatagram::from_std(socket.into())?;

        let other_children = descendants::children();
        let mut command = own_binary::command(IMAGE.name);
        command
            .arg(processes::supervisor::NAME)
            .args(&config.command)
            .env_remove(PING_VARIABLE)
            .stdin(supervisor_socket);
        if let Some(lease) = leadership.lease() {
            command.env(TOKEN_VARIABLE, lease.token.to_string());
        }
        // `command` owns the supervisor's end of the socket, which must be closed in this process.
        let supervisor = huge_pages::with_host_setting(move || command.spawn())
            .context("starting the process that supervises the command failed")?;
        let on_stop = match config.schedule {
            Some(_) => OnStop::LetCommandFinish {
                grace: config.grace,
            },
            None => OnStop::PassSignalOn,
        };
        Ok(Self {
            socket,
            supervisor: Some(Pid::from_child(&supervisor)),
            other_children,
            deadlines,
            renewals,
            phase: Phase::Running,
            is_closed: false,
            on_stop,
            finish_by: None,
            has_stop_request: false,
            is_in_background: false,
            outcome: Outcome::Lost,
        })
    }

    /// Passes renewals and signals on, until all processes of the command have exited.
    pub(super) async fn run(mut self, duty: &mut Duty<'_, '_>) -> Result<Outcome> {
        self.run_until(Self::is_finished, duty).await?;
        Ok(self.take_outcome())
    }

    pub(super) fn is_finished(&self) -> bool {
        self.phase == Phase::Finished
    }

    /// Whether the command has got a request to stop.
    pub(super) fn has_stop_request(&self) -> bool {
        self.has_stop_request
    }

    pub(super) fn is_in_background(&self) -> bool {
        self.is_in_background
    }

    /// Passes renewals and signals on, until `is_reached` holds or all processes have exited. Can be cancelled.
    pub(super) async fn run_until(
        &mut self,
        is_reached: fn(&Self) -> bool,
        duty: &mut Duty<'_, '_>,
    ) -> Result<()> {
        let Duty {
            leadership,
            signals,
            network,
        } = duty;
        loop {
            self.read_reports();
            self.reap();
            if self.is_in_background && self.has_stop_request {
                self.stop("a request to stop was passed on, and only background jobs are left");
            }
            self.enforce_deadlines();
            if self.is_finished() || is_reached(self) {
                return Ok(());
            }

            let is_running = self.phase == Phase::Running;
            let pause = self.next_deadline().since(Boottime::now()).min(SLEEP_MAX);
            tokio::select! {
                () = sleep(pause) => {}
                report = next_report(&self.socket), if !self.is_closed => self.note(report?),
                event = signals.next() => {
                    if let Event::Signal(signal) = event? {
                        self.forward_signal(&signal);
                    }
                }
                reason = leadership.lost(), if is_running => self.stop(reason),
                () = network.lost(), if is_running => self.stop("the network is lost"),
                _ = self.renewals.changed() => self.extend(*self.renewals.borrow()),
            }
        }
    }

    fn extend(&self, deadlines: Deadlines) {
        channel::send(&self.socket, &SupervisorRequest::Extend(deadlines));
    }

    fn forward_signal(&mut self, signal: &PassedSignal) {
        if signal.is_stop_request
            && let OnStop::LetCommandFinish { grace } = self.on_stop
        {
            self.on_stop = OnStop::PassSignalOn;
            let time_left = grace.map(|grace| grace.saturating_sub(self.deadlines.kill_after()));
            self.finish_by = time_left.map(|time_left| Boottime::now() + time_left);
            info!(
                "stopping after the running job has finished; a second signal is passed on to it"
            );
            return;
        }
        self.has_stop_request |= signal.is_stop_request;
        let request = SupervisorRequest::Signal {
            number: signal.number,
            is_from_terminal: signal.is_from_terminal,
        };
        channel::send(&self.socket, &request);
    }

    fn read_reports(&mut self) {
        while !self.is_closed {
            match channel::receive(&self.socket) {
                Received::Message(report) => self.note(Some(report)),
                Received::Nothing => return,
                Received::Closed => self.note(None),
            }
        }
    }

    /// Acts on a report, or on the exit of the supervisor.
    fn note(&mut self, report: Option<SupervisorEvent>) {
        let Some(report) = report else {
            self.is_closed = true;
            return self.stop("the supervisor process was killed");
        };
        match report {
            SupervisorEvent::Extended(deadlines) if self.phase == Phase::Running => {
                self.deadlines = deadlines
            }
            SupervisorEvent::Extended(_) => {}
            SupervisorEvent::InBackground => {
                self.is_in_background = true;
                info!("the command has exited; waiting for its background jobs");
            }
            SupervisorEvent::Daemonized => {
                if !self.has_stop_request {
                    warn!(
                        "the command has exited and left processes in the background; stopping them. Keep a daemon in the foreground, as with `cron -f`, or end a script with `wait`"
                    );
                }
            }
            SupervisorEvent::Terminated => {
                if matches!(self.outcome, Outcome::Lost) {
                    self.stop("the lease was not renewed in time");
                }
                self.deadlines = self.deadlines.stopping(Boottime::now());
                self.phase = Phase::Terminated;
            }
            SupervisorEvent::Exited {
                exit_code,
                by_itself,
            } => {
                // The supervisor does not know of a `SIGTERM` that this process has sent in its place.
                let was_ended = !by_itself || self.phase == Phase::Terminated;
                if !was_ended || self.has_stop_request {
                    self.outcome = Outcome::Ended(exit_code);
                }
            }
            SupervisorEvent::NotStarted(failure) => {
                self.outcome = Outcome::NotStarted(failure);
                self.phase = Phase::Finished;
            }
            SupervisorEvent::Finished => self.phase = Phase::Finished,
        }
    }

    fn reap(&mut self) {
        while let Ok(Some((pid, _))) = wait(WaitOptions::NOHANG) {
            self.other_children.retain(|other| *other != pid);
            self.supervisor.take_if(|supervisor| *supervisor == pid);
        }
        // The last reports may have arrived just before the exit of the supervisor.
        self.read_reports();
        if self.supervisor.is_none() && !self.has_processes() {
            self.phase = Phase::Finished;
        }
    }

    /// Whether the supervisor or a process of the command is left.
    fn has_processes(&self) -> bool {
        if self.other_children.is_empty() {
            return descendants::has_children();
        }
        let children = descendants::children();
        children
            .iter()
            .any(|pid| !self.other_children.contains(pid))
    }

    /// Requests that the supervisor terminate the command, unless that has begun.
    pub(super) fn stop(&mut self, reason: &str) {
        if self.phase != Phase::Running {
            return;
        }
        warn!(reason, "stopping the command");
        self.phase = Phase::StopRequested;
        self.deadlines = self.deadlines.stopping(Boottime::now());
        channel::send(&self.socket, &SupervisorRequest::Stop);
    }

    /// When this process must act next.
    fn next_deadline(&self) -> Boottime {
        let terminate_at = self.deadlines.terminate_at();
        match self.phase {
            Phase::Running => terminate_at.min(self.finish_by.unwrap_or(terminate_at)),
            Phase::StopRequested if self.is_closed => terminate_at,
            Phase::StopRequested => terminate_at + self.deadlines.kill_after() / TAKEOVER_PARTS,
            Phase::Terminated | Phase::Finished => self.deadlines.kill_at(),
        }
    }

    fn enforce_deadlines(&mut self) {
        while Boottime::now() >= self.next_deadline() {
            match self.phase {
                Phase::Running if self.finish_by == Some(self.next_deadline()) => {
                    self.stop("the job has not finished within --grace");
                }
                Phase::Running => self.stop(
                    "the lease was not renewed in time, or the supervisor process is unresponsive",
                ),
                Phase::StopRequested => {
                    // The supervisor has blocked this signal.
                    descendants::signal(Signal::TERM, &self.other_children);
                    self.phase = Phase::Terminated;
                }
                Phase::Terminated => self.kill(),
                Phase::Finished => return,
            }
        }
    }

    /// Kills the supervisor and all processes of the command, and waits until they have exited.
    fn kill(&mut self) {
        descendants::signal(Signal::KILL, &self.other_children);
        while self.has_processes() {
            descendants::kill_and_reap(&self.other_children);
        }
        self.supervisor = None;
        self.phase = Phase::Finished;
    }

    fn take_outcome(&mut self) -> Outcome {
        match std::mem::replace(&mut self.outcome, Outcome::Lost) {
            Outcome::Lost if self.has_stop_request => Outcome::Ended(KILLED),
            Outcome::Ended(code) if code != 0 && !self.has_stop_request => Outcome::Crashed(code),
            outcome => outcome,
        }
    }
}

impl Drop for Term {
    fn drop(&mut self) {
        if self.phase != Phase::Finished {
            self.kill();
        }
        if let Some(supervisor) = self.supervisor {
            // The supervisor has nothing left to do, but may be frozen.
            let _ = kill_process(supervisor, Signal::KILL);
            let _ = waitpid(Some(supervisor), WaitOptions::empty());
        }
    }
}

/// Waits for a report. Returns `None` when the supervisor has exited.
async fn next_report(socket: &UnixDatagram) -> io::Result<Option<SupervisorEvent>> {
    let receive = || match channel::receive(socket) {
        Received::Message(report) => Ok(Some(report)),
        Received::Closed => Ok(None),
        Received::Nothing => Err(io::ErrorKind::WouldBlock.into()),
    };
    socket.async_io(Interest::READABLE, receive).await
}
