//! The states of a process and its shutdown sequence, as a state machine without I/O.
//!
//! The caller passes in the time and gets the next [`Step`]. So every order of drain, signal and deadline can be
//! tested without a clock.

use std::fmt;
use std::process::ExitCode;
use std::task::Poll;
use std::time::Duration;

mod machine;
mod plan;
#[cfg(test)]
mod tests;

pub use http_server::Load;
pub(crate) use machine::Machine;
pub use plan::Plan;

/// The hooks through which an image is drained and shut down. They run on the management thread and must not block.
pub trait Drain: Send + Sync {
    /// Returns the image's current work, without the requests of listeners that were registered with
    /// `management::Handle::add_listener`.
    fn load(&self) -> Load {
        Load::default()
    }
    /// Stops accepting work, while work in flight continues. This method may be called more than once.
    fn stop_accepting(&self);
    /// Starts no new work until [`Drain::resume`] is called. Ports and connections stay open, and work in flight
    /// continues. A pause always ends before a drain begins.
    fn pause(&self);
    /// Ends a pause.
    fn resume(&self);
    /// Describes the effect of a pause for operators, if it also stops the work in flight. The web UI then requires a
    /// confirmation.
    fn pause_effect(&self) -> Option<&'static str> {
        None
    }
    /// Describes the effect of a drain for operators, if [`Drain::stop_accepting`] does not refuse new work.
    fn drain_effect(&self) -> Option<&'static str> {
        None
    }
    /// Called before a pause begins.
    ///
    /// # Errors
    /// Returns why a pause would have no effect. The request is refused then, and changes nothing.
    fn ensure_pausable(&self) -> anyhow::Result<()> {
        Ok(())
    }
    /// Whether a drain, an undrain or a pause has been carried out. The response to the client waits for this result.
    /// An image needs this method only if such a request takes time or can fail.
    fn outcome(&self, _request: &Request) -> Poll<anyhow::Result<()>> {
        Poll::Ready(Ok(()))
    }
    /// Called once, when the process shuts down and accepts no more work. The image must now stop work that would never
    /// finish by itself. [`Drain::close`] follows after `within`, unless [`Drain::would_lose_work`] postpones it.
    fn begin_stop(&self, _within: Duration) {}
    /// Whether an exit at this moment would lose work for good. After a stop signal, and without `--grace`, the
    /// process then continues until the container engine kills it.
    fn would_lose_work(&self) -> bool {
        false
    }
    /// Describes the data that would be lost if the process were killed now. A shutdown polls this method, and keeps
    /// the result in the termination message of the container.
    fn loss(&self) -> Option<String> {
        None
    }
    /// Closes whatever is still open. The process exits next.
    fn close(&self) {}
    /// Accepts work again after a drain. The process is not ready until this succeeds. The call is retried after a
    /// failure, so a failure must leave nothing half open.
    ///
    /// # Errors
    /// Returns why work cannot be accepted, such as a port that another process has taken.
    fn undrain(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

/// The lifecycle state of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The image has not declared itself ready yet.
    #[default]
    Starting,
    /// The image has started and is serving.
    Running,
    /// The process is not ready and starts no new work, for a limited time. Its ports stay open.
    Paused,
    /// The process is not ready and finishes the work in flight. A drain can be undone unless the process is exiting.
    Draining,
    /// The work is finished, and the process saves its state before it exits.
    Saving,
    /// The shutdown sequence has finished or was aborted.
    Stopped,
    /// A watched task or thread has ended unexpectedly, or the image has reported a fatal error.
    Failed,
}

/// When a shutdown saves the state of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SaveTime {
    /// The state is saved before the drain, because the drain stops the program that has the state.
    BeforeDrain,
    /// The state is saved after the drain, when it does not change any more.
    AfterDrain,
    /// A shutdown does not save the state, because the image calls `management::Handle::save_state` at the right
    /// moment.
    ChosenByImage,
}

/// Why the process exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The process got a stop request and went through the shutdown sequence.
    Stopped {
        /// How many requests were abandoned at the end of the grace period.
        in_flight: u64,
    },
    /// A third stop signal or a forced shutdown cut the sequence short.
    Aborted,
    /// A watched task or thread ended, or the image reported a fatal error. The text gives the reason.
    Failed(String),
}

/// A request to change the lifecycle state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The image is ready for the first time.
    Started,
    /// Stop serving, without exiting.
    Drain,
    /// Serve again.
    Undrain,
    /// Start no new work for this time. A further request sets a new time.
    Pause(Duration),
    /// End a pause early.
    Resume,
    /// Save the state, drain, and exit within this time. A further request can only shorten the time.
    Preempt(Duration),
    /// Drain, then exit.
    Shutdown,
    /// Exit as soon as no request is in flight, because the work of the image has ended for good.
    WorkEnded,
    /// Exit at once with code 1.
    Force,
    /// SIGTERM or SIGINT: the first is a shutdown, the second skips the pre-drain, the third
    /// aborts.
    StopSignal,
    /// Exit with code 1 because of the fatal error that the text describes.
    Fail(String),
}

/// The effect of a lifecycle request that was accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The request changed something.
    Now,
    /// The request was already in effect.
    Already,
}

/// The error for a lifecycle request that the current state does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot {wanted}: the process {reason}")]
pub struct Conflict {
    reason: &'static str,
    wanted: &'static str,
}

/// The next action that the caller of the state machine must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Wait for the next request, or at most until the given time since the start.
    Wait(Option<Duration>),
    /// Call [`Drain::stop_accepting`].
    StopAccepting,
    /// Call [`Drain::undrain`].
    Undrain,
    /// Call [`Drain::pause`].
    Pause,
    /// Call [`Drain::resume`].
    Resume,
    /// Begin to save the state, and call [`Machine::saved`] when that has ended.
    Save,
    /// Report that the save has timed out.
    SaveTimedOut,
    /// Call [`Drain::close`].
    Close {
        /// How many requests are still in flight and will be abandoned.
        in_flight: u64,
    },
    /// Exit the process for this reason.
    Finish(ExitReason),
}

// === impl State ===

impl State {
    /// Returns the name of the state as the API and the metrics show it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Draining => "draining",
            Self::Saving => "saving",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

// === impl ExitReason ===

impl ExitReason {
    /// Returns the exit code: 0 after a graceful shutdown, otherwise 1.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::Stopped { .. } => 0,
            Self::Aborted | Self::Failed(_) => 1,
        }
    }
}

impl fmt::Display for ExitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stopped { in_flight: 0 } => f.write_str("the shutdown is complete"),
            Self::Stopped { .. } => {
                f.write_str("the grace period expired, and some work was cut off")
            }
            Self::Aborted => f.write_str("the shutdown was forced"),
            Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl From<ExitReason> for ExitCode {
    fn from(reason: ExitReason) -> Self {
        Self::from(reason.code())
    }
}
