//! Limits how often a JVM that does not open its attach socket is signalled. Such a JVM prints a thread dump to the
//! application's output at each signal.

use std::fs::File;
use std::time::{Duration, Instant};

use nix::unistd::Pid;
use rustix::fs::{AtFlags, statat};

/// Pause after the first failure. The JVM may only have been starting, or frozen.
const PAUSE_MIN: Duration = Duration::from_mins(1);
const PAUSE_MAX: Duration = Duration::from_hours(24);
/// Each further failure makes the pause this many times longer.
const PAUSE_FACTOR: u32 = 4;

/// Remembers the last process that did not open its socket. Keep one value for all attempts to attach to a JVM.
#[derive(Debug, Default)]
pub struct SignalBackoff(Option<Failure>);

#[derive(Debug)]
struct Failure {
    pid: Pid,
    /// The open directory `/proc/PID`. It is empty after the process has exited, even if the PID is used again.
    directory: File,
    at: Instant,
    pause: Duration,
}

// === impl SignalBackoff ===

impl SignalBackoff {
    /// Whether the process may be signalled.
    pub(super) fn allows(&self, pid: Pid, now: Instant) -> bool {
        self.failure_of(pid)
            .is_none_or(|failure| now >= failure.at + failure.pause)
    }

    /// Notes that the process was signalled and did not open its socket.
    pub(super) fn failed(&mut self, pid: Pid, now: Instant) {
        let pause = match self.failure_of(pid) {
            Some(previous) => (previous.pause * PAUSE_FACTOR).min(PAUSE_MAX),
            None => PAUSE_MIN,
        };
        let directory = File::open(format!("/proc/{pid}")).ok();
        self.0 = directory.map(|directory| Failure {
            pid,
            directory,
            at: now,
            pause,
        });
    }

    fn failure_of(&self, pid: Pid) -> Option<&Failure> {
        let failure = self.0.as_ref()?;
        let is_alive = statat(&failure.directory, "status", AtFlags::empty()).is_ok();
        (failure.pid == pid && is_alive).then_some(failure)
    }
}
