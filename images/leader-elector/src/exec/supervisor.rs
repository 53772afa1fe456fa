//! Runs between `exec` and its command, and terminates all processes of the command before the lease ends.
//!
//! `exec` starts `leader-elector supervise COMMAND` with a [`channel`] as its standard input. The supervisor needs no
//! message to terminate the command in time, and writes no log, because a full pipe would block it.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};
use std::time::Duration;

use management::huge_pages;
use nix::sys::signal::{SigSet, Signal as NixSignal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{self, getpgid, getpgrp, getsid};
use process_wrap::std::{CommandWrap, ResetSigmask};
use processes::{descendants, exit_code, supervisor};
use raft_leases::Boottime;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, setsid, wait};
use rustix_libc_wrappers::process::SignalExt;

use super::channel::{self, Assignment, Received, SupervisorEvent, SupervisorRequest};
use super::deadlines::Deadlines;
use super::program::StartFailure;

/// Longest sleep until a deadline, because timers stop while the machine sleeps.
pub(super) const SLEEP_MAX: Duration = Duration::from_millis(250);

/// How the supervisor treats background jobs when the first process of the command has succeeded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Background {
    Terminate,
    /// The supervisor will wait for the processes of this session. A daemon has a session of its own.
    Await(unistd::Pid),
    Awaiting(unistd::Pid),
}

struct Supervisor {
    /// The first process of the command, until it is reaped.
    command: Option<Pid>,
    background: Background,
    /// The process group of `exec`, in which the command starts.
    exec_group: unistd::Pid,
    deadlines: Deadlines,
    /// Whether the processes have got `SIGTERM`. The deadlines are final then.
    is_stopping: bool,
    is_exec_alive: bool,
    child_signals: SignalFd,
}

/// Runs a command until all its processes have exited.
pub(crate) fn main(command: &[OsString]) -> ExitCode {
    match supervise(command) {
        Ok(()) => {
            report(&SupervisorEvent::Finished);
            ExitCode::SUCCESS
        }
        Err(error) => {
            let program = command.first().cloned().unwrap_or_default();
            report(&SupervisorEvent::NotStarted(StartFailure::new(
                &program, &error,
            )));
            ExitCode::FAILURE
        }
    }
}

/// Fails only before the command has started.
fn supervise(command: &[OsString]) -> io::Result<()> {
    // The lock is closed at the end of this function, when no process of the command is left.
    let Assignment {
        policy,
        stdin,
        lock: _lock,
    } = channel::accept(io::stdin())?;
    supervisor::take_role()?;
    let sigchld = SigSet::from(NixSignal::SIGCHLD);
    sigchld.thread_block()?;
    let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
    let child_signals = SignalFd::with_flags(&sigchld, flags)?;

    if Boottime::now() >= policy.deadlines.terminate_at() {
        return Ok(());
    }
    let exec_group = getpgrp();
    let background = if policy.waits_for_background {
        Background::Await(getsid(None)?)
    } else {
        Background::Terminate
    };
    let command = start(command, stdin)?;
    // The command stays in the process group of `exec`, where it can use the terminal. The supervisor leaves, so that
    // no signal to that group kills or stops it together with `exec`. Only the leader of a group is refused.
    let _ = setsid();

    let supervisor = Supervisor {
        command,
        background,
        exec_group,
        deadlines: policy.deadlines,
        is_stopping: false,
        is_exec_alive: true,
        child_signals,
    };
    supervisor.run();
    Ok(())
}

fn start(words: &[OsString], stdin: OwnedFd) -> io::Result<Option<Pid>> {
    let (program, arguments) = words.split_first().ok_or(io::ErrorKind::NotFound)?;
    let mut command = CommandWrap::with_new(program, |command| {
        command.args(arguments).stdin(stdin);
    });
    let child = huge_pages::with_host_setting(|| command.wrap(ResetSigmask).spawn())?;
    Ok(Pid::from_raw(child.id().cast_signed()))
}

/// A child that has exited counts until it is reaped, so no job is missed while it forks.
fn has_child_in(session: unistd::Pid) -> bool {
    descendants::has_children()
        && descendants::children()
            .into_iter()
            .any(|child| getsid(Some(unistd::Pid::from_raw(child.as_raw_pid()))) == Ok(session))
}

fn report(report: &SupervisorEvent) {
    channel::send(io::stdin(), report);
}

// === impl Supervisor ===

impl Supervisor {
    fn run(mut self) {
        loop {
            self.reap();
            if !descendants::has_children() {
                return;
            }
            self.handle_requests();

            let now = Boottime::now();
            let is_awaiting = matches!(self.background, Background::Awaiting(_));
            let has_ended = self.command.is_none() && !is_awaiting;
            if has_ended || now >= self.deadlines.terminate_at() {
                self.stop();
            }
            if now >= self.deadlines.kill_at() {
                descendants::signal(Signal::KILL, &[]);
                descendants::kill_and_reap(&[]);
                self.command = None;
                continue;
            }
            self.sleep();
        }
    }

    /// Reaps the processes that have exited, and reports the exit of the command.
    fn reap(&mut self) {
        // The signal is taken first, so that a later exit wakes this process again.
        let _ = self.child_signals.read_signal();
        let mut exit_code = None;
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if self.command == Some(pid) {
                self.command = None;
                exit_code = Some(exit_code::of_status(ExitStatus::from_raw(status.as_raw())));
            }
        }

        match (self.background, exit_code) {
            (Background::Await(session), Some(0)) if !self.is_stopping && has_child_in(session) => {
                self.background = Background::Awaiting(session);
                report(&SupervisorEvent::InBackground);
            }
            (Background::Awaiting(session), _) if !self.is_stopping && !has_child_in(session) => {
                self.background = Background::Terminate;
                self.report_exit(0);
            }
            (_, Some(exit_code)) => self.report_exit(exit_code),
            (_, None) => {}
        }
    }

    fn report_exit(&self, exit_code: u8) {
        let by_itself = !self.is_stopping;
        report(&SupervisorEvent::Exited {
            exit_code,
            by_itself,
        });
        if by_itself && exit_code == 0 && descendants::has_children() {
            report(&SupervisorEvent::Daemonized);
        }
    }

    fn handle_requests(&mut self) {
        while self.is_exec_alive {
            match channel::receive(io::stdin()) {
                Received::Nothing => return,
                Received::Closed => {
                    self.is_exec_alive = false;
                    self.stop();
                }
                Received::Message(SupervisorRequest::Stop) => self.stop(),
                Received::Message(SupervisorRequest::Extend(_)) if self.is_stopping => {}
                Received::Message(SupervisorRequest::Extend(deadlines)) => {
                    self.deadlines = deadlines;
                    report(&SupervisorEvent::Extended(deadlines));
                }
                Received::Message(SupervisorRequest::Signal {
                    number,
                    is_from_terminal,
                }) => {
                    self.forward_signal(number, is_from_terminal);
                }
            }
        }
    }

    fn forward_signal(&self, number: i32, is_from_terminal: bool) {
        let Some(command) = self.command else { return };
        let group = getpgid(Some(unistd::Pid::from_raw(command.as_raw_pid())));
        if is_from_terminal && group == Ok(self.exec_group) {
            // The command has got this signal too, and many programs take a second Ctrl-C as an order to abort.
            return;
        }
        if let Some(signal) = Signal::from_raw(number) {
            let _ = kill_process(command, signal);
        }
    }

    /// Sends `SIGTERM` to all processes of the command, unless they have got it.
    fn stop(&mut self) {
        if self.is_stopping {
            return;
        }
        self.is_stopping = true;
        self.deadlines = self.deadlines.stopping(Boottime::now());
        descendants::signal(Signal::TERM, &[]);
        report(&SupervisorEvent::Terminated);
    }

    /// Sleeps until a process exits, a request arrives or a deadline is reached.
    fn sleep(&self) {
        let wake_at = if self.is_stopping {
            self.deadlines.kill_at()
        } else {
            self.deadlines.terminate_at()
        };
        let pause = wake_at.since(Boottime::now()).min(SLEEP_MAX);

        let socket = io::stdin();
        let mut sources = vec![PollFd::new(&self.child_signals, PollFlags::IN)];
        if self.is_exec_alive {
            sources.push(PollFd::new(&socket, PollFlags::IN));
        }
        // After an interruption, the caller looks at everything again.
        let _ = poll(
            &mut sources,
            Some(&Timespec::try_from(pause).unwrap_or_default()),
        );
    }
}
