//! Receives the signals that `exec` passes on to its command.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use nix::libc::SI_KERNEL;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd, siginfo};
use rustix::process::{WaitOptions, wait};
use tokio::net::unix::pipe;
use tokio::signal::unix::{self, SignalKind};

/// Signals that keep their usual effect on `exec`: those of job control, and those that report its own faults.
const NOT_PASSED: [Signal; 13] = [
    Signal::SIGABRT,
    Signal::SIGBUS,
    Signal::SIGCHLD,
    Signal::SIGCONT,
    Signal::SIGFPE,
    Signal::SIGILL,
    Signal::SIGPIPE,
    Signal::SIGSEGV,
    Signal::SIGSYS,
    Signal::SIGTRAP,
    Signal::SIGTSTP,
    Signal::SIGTTIN,
    Signal::SIGTTOU,
];

/// Remembers a request to stop that arrives before [`block`]. PID 1 of a container would lose it.
#[derive(Debug, Default)]
pub(crate) struct EarlySignal(Arc<AtomicUsize>);

pub(super) struct Signals {
    passed: SignalFd,
    /// A copy of `passed`, through which tokio reports when a signal can be read.
    readiness: pipe::Receiver,
    children: unix::Signal,
    /// Whether `SIGHUP` means that a terminal was closed. Otherwise it is a reload request for the command.
    has_terminal: bool,
    stop: Stop,
}

/// The requests to stop that have arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    NotRequested,
    Requested,
    Repeated,
}

pub(super) enum Event {
    Signal(PassedSignal),
    /// A child process may have exited.
    Child,
}

/// A signal for the command.
pub(super) struct PassedSignal {
    pub(super) number: i32,
    /// Whether a terminal has sent the signal to the whole process group, as for Ctrl-C.
    pub(super) is_from_terminal: bool,
    /// Whether `exec` must not start the command again.
    pub(super) is_stop_request: bool,
}

/// Blocks the signals that are passed on, in this thread and in all that it starts. The supervisor inherits this.
pub(super) fn block() -> io::Result<()> {
    Ok(passed_signals().thread_block()?)
}

fn passed_signals() -> SigSet {
    let mut signals = SigSet::all();
    for signal in NOT_PASSED {
        signals.remove(signal);
    }
    signals
}

// === impl EarlySignal ===

impl EarlySignal {
    /// Installs handlers for `SIGTERM` and `SIGINT`, if this is PID 1. These signals terminate other processes by
    /// default.
    pub(crate) fn catch(&self) {
        if std::process::id() != 1 {
            return;
        }
        for signal in [Signal::SIGTERM as i32, Signal::SIGINT as i32] {
            let exit_code = processes::exit_code::of_signal(signal).into();
            // This fails only for signals that cannot be caught.
            let _ = signal_hook::flag::register_usize(signal, Arc::clone(&self.0), exit_code);
        }
    }

    /// The exit code for the signal that has arrived, if any.
    pub(super) fn exit_code(&self) -> Option<u8> {
        u8::try_from(self.0.load(Ordering::SeqCst))
            .ok()
            .filter(|code| *code != 0)
    }
}

// === impl Signals ===

impl Signals {
    /// Begins to receive signals. [`block`] must have been called.
    pub(super) fn new() -> io::Result<Self> {
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        let passed = SignalFd::with_flags(&passed_signals(), flags)?;
        let copy = passed.as_fd().try_clone_to_owned()?;
        Ok(Self {
            passed,
            readiness: pipe::Receiver::from_owned_fd_unchecked(copy)?,
            children: unix::signal(SignalKind::child())?,
            has_terminal: io::stderr().is_terminal(),
            stop: Stop::NotRequested,
        })
    }

    pub(super) async fn next(&mut self) -> io::Result<Event> {
        loop {
            tokio::select! {
                ready = self.readiness.readable() => ready?,
                _ = self.children.recv() => return Ok(Event::Child),
            }
            let read = || {
                self.passed
                    .read_signal()?
                    .ok_or(io::ErrorKind::WouldBlock.into())
            };
            match self.readiness.try_io(read) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                info => {
                    let signal = self.describe(&info?);
                    self.count(&signal);
                    return Ok(Event::Signal(signal));
                }
            }
        }
    }

    pub(super) fn stop(&self) -> Stop {
        self.stop
    }

    /// Waits for a request to stop while no command runs, and returns the exit code. Other signals are ignored.
    pub(super) async fn next_stop(&mut self) -> io::Result<u8> {
        loop {
            // PID 1 of a container inherits all orphans.
            while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
            if let Event::Signal(signal) = self.next().await?
                && signal.is_stop_request
            {
                return Ok(processes::exit_code::of_signal(signal.number));
            }
        }
    }

    fn count(&mut self, signal: &PassedSignal) {
        if !signal.is_stop_request {
            return;
        }
        self.stop = match self.stop {
            Stop::NotRequested => Stop::Requested,
            Stop::Requested | Stop::Repeated => Stop::Repeated,
        };
    }

    fn describe(&self, info: &siginfo) -> PassedSignal {
        let number = info.ssi_signo.cast_signed();
        let signal = Signal::try_from(number);
        let is_terminal_signal = matches!(
            signal,
            Ok(Signal::SIGINT | Signal::SIGQUIT | Signal::SIGWINCH)
        );
        let is_stop_request = match signal {
            Ok(Signal::SIGTERM | Signal::SIGINT | Signal::SIGQUIT) => true,
            Ok(Signal::SIGHUP) => self.has_terminal,
            _ => false,
        };
        PassedSignal {
            number,
            is_from_terminal: is_terminal_signal && info.ssi_code == SI_KERNEL,
            is_stop_request,
        }
    }
}
