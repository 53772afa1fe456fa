//! The states of a process and its shutdown sequence, as a state machine without I/O.
//!
//! The caller passes in the time and asks for the next [`Step`]. So every order of drain, signal and deadline can be
//! tested without a clock.

use std::fmt;
use std::process::ExitCode;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

#[cfg(test)]
mod tests;

/// How often in-flight work is counted while waiting for it to end.
const POLL: Duration = Duration::from_millis(20);
/// How many polls in a row, [`POLL`] apart, must find no work before the process closes. One poll is not enough: a
/// request that arrives at the last moment waits in the kernel and is not counted until a thread reads it.
const IDLE_LOOKS: u32 = 5;
/// How long the process waits for late requests after the first poll that found no work. Without this limit, a client
/// that keeps sending requests would delay the exit until the end of the grace period.
const LATE_REQUESTS: Duration = Duration::from_secs(1);
/// The pause between two attempts to accept work again after a drain.
const UNDRAIN_RETRY: Duration = Duration::from_millis(200);

/// The hooks through which an image is drained and shut down. They run on the management thread and must not block.
pub trait Drain: Send + Sync {
    /// Returns the image's current work, without the requests of listeners that were registered with
    /// [`crate::Handle::add_listener`].
    fn load(&self) -> Load {
        Load::default()
    }
    /// Stops accepting work, while work under way continues. This method may be called more than once.
    fn stop_accepting(&self);
    /// Closes whatever is still open. The process exits next.
    fn close(&self) {}
    /// Accepts work again after a drain. The process is not ready until this succeeds. The call is retried after a
    /// failure, so a failure must leave nothing half open.
    ///
    /// # Errors
    /// Returns why work cannot be accepted, such as a port that another process has taken.
    fn undrain(&self) -> Result<(), String> {
        Ok(())
    }
}

/// How much work an image has under way, and how much it has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests under way. A shutdown stops waiting early when this stays 0.
    pub in_flight: u64,
    /// Requests, or connections, that have arrived since the start.
    pub taken: u64,
}

/// The lifecycle state of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// The image has not declared itself ready yet.
    Starting,
    /// The image has started and is serving.
    Running,
    /// The process is not ready and finishes the work under way. A drain can be undone unless the process is exiting.
    Draining,
    /// The shutdown sequence has finished or was aborted.
    Stopped,
    /// A watched task or thread has ended unexpectedly, or the image has reported a fatal error.
    Failed,
}

/// How the grace period is divided between the phases of a shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Plan {
    /// Seconds for which work is still accepted after readiness fails, because load balancers notice that late.
    pub pre_drain_s: f64,
    /// The most seconds to wait for work under way.
    pub drain_s: f64,
    /// Seconds reserved for closing and flushing.
    pub margin_s: f64,
    #[serde(skip)]
    pre_drain: Duration,
    #[serde(skip)]
    budget: Duration,
}

/// Why the process exits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExitReason {
    /// The process was asked to stop and went through the shutdown sequence.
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
    /// Drain, then exit.
    Shutdown,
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
#[error("cannot {wanted}: the process {}", state.in_words())]
pub struct Conflict {
    state: State,
    wanted: &'static str,
}

/// The next action that the state machine asks of its caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Wait for the next request, or at most until the given time since the start.
    Wait(Option<Duration>),
    /// Tell the image to stop accepting.
    StopAccepting,
    /// Tell the image to accept again.
    Undrain,
    /// Tell the image to close.
    Close {
        /// How many requests are still under way and will be abandoned.
        in_flight: u64,
    },
    /// Exit the process for this reason.
    Finish(ExitReason),
}

/// The lifecycle state machine. All its times are durations since the start of the process.
#[derive(Debug)]
pub struct Machine {
    plan: Plan,
    state: State,
    since: Duration,
    /// The state to go back to when a drain is undone.
    before: State,
    accepting: bool,
    /// When to try to accept again.
    undrain_at: Duration,
    draining_since: Duration,
    exiting_since: Option<Duration>,
    skip_pre_drain: bool,
    /// How many polls in a row have found no work.
    idle_looks: u32,
    /// When to poll the load next.
    look_at: Duration,
    /// When a poll first found no work after the image stopped accepting.
    idle_since: Option<Duration>,
    /// [`Load::taken`] at the last poll.
    taken: u64,
    stop_signals: u32,
    closed: Option<u64>,
    end: Option<ExitReason>,
}

// === impl Plan ===

impl Plan {
    /// Divides the grace. In Kubernetes, the pre-drain lasts 5 seconds by default, because requests still arrive for
    /// some seconds after a pod was removed from its service. Elsewhere, there is no pre-drain by default.
    #[must_use]
    pub fn new(grace: Duration, pre_drain: Option<Duration>, kubernetes: bool) -> Self {
        let margin = (grace / 10).min(Duration::from_secs(2));
        let budget = grace - margin;
        let pre_drain = match pre_drain {
            Some(pre_drain) => pre_drain.min(budget),
            None if kubernetes => (grace / 4).min(Duration::from_secs(5)),
            None => Duration::ZERO,
        };
        Self {
            pre_drain_s: pre_drain.as_secs_f64(),
            drain_s: (budget - pre_drain).as_secs_f64(),
            margin_s: margin.as_secs_f64(),
            pre_drain,
            budget,
        }
    }

    /// Returns the time that is reserved for closing and flushing.
    #[must_use]
    pub fn margin(&self) -> Duration {
        Duration::from_secs_f64(self.margin_s)
    }

    /// Returns the whole grace period, from the stop request to the exit.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.budget + self.margin()
    }
}

// === impl State ===

impl State {
    /// Returns the name of the state as the API and the metrics show it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Draining => "draining",
            Self::Stopped => "stopped",
            Self::Failed => "failed",
        }
    }

    /// Describes the state for the message of a [`Conflict`]. A draining process refuses a request only when it is
    /// shutting down.
    fn in_words(self) -> &'static str {
        match self {
            Self::Starting => "is still starting",
            Self::Running => "is not draining",
            Self::Draining => "is shutting down",
            Self::Stopped => "has stopped",
            Self::Failed => "has failed",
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
    /// Returns the exit code: 0 after an orderly stop, otherwise 1.
    #[must_use]
    pub fn code(&self) -> u8 {
        match self {
            Self::Stopped { .. } => 0,
            Self::Aborted | Self::Failed(_) => 1,
        }
    }
}

impl From<ExitReason> for ExitCode {
    fn from(reason: ExitReason) -> Self {
        Self::from(reason.code())
    }
}

// === impl Machine ===

impl Machine {
    /// Creates a machine in [`State::Starting`].
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self {
            plan,
            state: State::Starting,
            since: Duration::ZERO,
            before: State::Starting,
            accepting: true,
            undrain_at: Duration::ZERO,
            draining_since: Duration::ZERO,
            exiting_since: None,
            skip_pre_drain: false,
            idle_looks: 0,
            look_at: Duration::ZERO,
            idle_since: None,
            taken: 0,
            stop_signals: 0,
            closed: None,
            end: None,
        }
    }

    /// Returns the current state.
    #[must_use]
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns how the grace period is divided.
    #[must_use]
    pub fn plan(&self) -> Plan {
        self.plan
    }

    /// Returns the time at which the current state was entered.
    #[must_use]
    pub fn since(&self) -> Duration {
        self.since
    }

    /// Whether the image accepts work. This is false from [`Step::StopAccepting`] until an undrain has succeeded.
    #[must_use]
    pub fn accepting(&self) -> bool {
        self.accepting
    }

    /// Whether the process is shutting down or has ended. From then on, a watched task may end without being a failure.
    #[must_use]
    pub fn ending(&self) -> bool {
        self.exiting_since.is_some() || self.end.is_some()
    }

    /// Applies a request at the time `now`.
    ///
    /// # Errors
    /// Returns [`Conflict`] for a drain or an undrain while the process is exiting, and for an undrain without a drain.
    pub fn apply(&mut self, now: Duration, request: Request) -> Result<Applied, Conflict> {
        let conflict = |wanted| {
            Err(Conflict {
                state: self.state,
                wanted,
            })
        };
        match request {
            Request::Started => Ok(self.started(now)),
            Request::Drain if self.ending() => conflict("drain"),
            Request::Drain if self.state == State::Draining => Ok(Applied::Already),
            Request::Drain => Ok(self.drain(now)),
            Request::Undrain if self.ending() || self.state != State::Draining => {
                conflict("undrain")
            }
            Request::Undrain => {
                self.enter(self.before, now);
                self.skip_pre_drain = false;
                self.undrain_at = now;
                Ok(Applied::Now)
            }
            Request::Shutdown => Ok(self.shutdown(now)),
            Request::Force => Ok(self.finish(ExitReason::Aborted, State::Stopped, now)),
            Request::StopSignal => {
                self.stop_signals += 1;
                match self.stop_signals {
                    1 => return Ok(self.shutdown(now)),
                    2 => self.skip_pre_drain = true,
                    _ => return Ok(self.finish(ExitReason::Aborted, State::Stopped, now)),
                }
                Ok(Applied::Now)
            }
            Request::Fail(reason) => {
                Ok(self.finish(ExitReason::Failed(reason), State::Failed, now))
            }
        }
    }

    /// Records the result of an attempt to accept work again.
    pub fn undrained(&mut self, now: Duration, succeeded: bool) {
        self.accepting = succeeded;
        self.undrain_at = now + UNDRAIN_RETRY;
    }

    /// Returns the next step, given the time and the image's load. Each action is returned once, except that
    /// [`Step::Undrain`] repeats until [`Machine::undrained`] reports a success.
    pub fn next(&mut self, now: Duration, load: Load) -> Step {
        if let Some(reason) = &self.end {
            return Step::Finish(reason.clone());
        }
        if self.state != State::Draining {
            if self.accepting {
                return Step::Wait(None);
            }
            if now < self.undrain_at {
                return Step::Wait(Some(self.undrain_at));
            }
            return Step::Undrain;
        }
        if self.accepting {
            // Wait even if there is no work: a load balancer that has not noticed the drain may still send a request.
            let until = self.draining_since + self.plan.pre_drain;
            if now < until && !self.skip_pre_drain && !self.overdue(now) {
                return Step::Wait(Some(until));
            }
            self.accepting = false;
            self.idle_looks = 0;
            self.idle_since = None;
            return Step::StopAccepting;
        }
        self.next_exiting(now, load)
    }

    /// Returns the state and the plan as JSON. The API adds the timestamp and the requests in flight.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "state": self.state.as_str(),
            "exiting": self.ending(),
            "accepting": self.accepting,
            "grace_s": self.plan.grace().as_secs_f64(),
            "plan": self.plan,
        })
    }

    fn next_exiting(&mut self, now: Duration, load: Load) -> Step {
        let Some(exiting_since) = self.exiting_since else {
            return Step::Wait(None);
        };
        if let Some(in_flight) = self.closed {
            self.finish(ExitReason::Stopped { in_flight }, State::Stopped, now);
            return Step::Finish(ExitReason::Stopped { in_flight });
        }
        if now >= self.look_at {
            self.look(now, load);
        }
        if self.idle_looks == IDLE_LOOKS || self.overdue(now) {
            let in_flight = load.in_flight;
            self.closed = Some(in_flight);
            return Step::Close { in_flight };
        }
        Step::Wait(Some(self.look_at.min(exiting_since + self.plan.budget)))
    }

    /// Updates the count of idle polls. A request that arrived and was answered since the last poll counts as work.
    fn look(&mut self, now: Duration, load: Load) {
        let has_work = load.in_flight > 0;
        if !has_work && *self.idle_since.get_or_insert(now) + LATE_REQUESTS <= now {
            self.idle_looks = IDLE_LOOKS;
        } else if has_work || load.taken != self.taken {
            self.idle_looks = 0;
        } else {
            self.idle_looks += 1;
        }
        self.taken = load.taken;
        self.look_at = now + POLL;
    }

    fn overdue(&self, now: Duration) -> bool {
        self.exiting_since
            .is_some_and(|since| now >= since + self.plan.budget)
    }

    fn started(&mut self, now: Duration) -> Applied {
        match (self.state, self.before) {
            (State::Starting, _) => self.enter(State::Running, now),
            (State::Draining, State::Starting) => self.before = State::Running,
            _ => return Applied::Already,
        }
        Applied::Now
    }

    fn drain(&mut self, now: Duration) -> Applied {
        self.before = self.state;
        // A process that was never ready gets no traffic, so load balancers need no time to notice the drain.
        self.skip_pre_drain = self.state == State::Starting;
        self.draining_since = now;
        self.enter(State::Draining, now);
        Applied::Now
    }

    fn shutdown(&mut self, now: Duration) -> Applied {
        if self.ending() {
            return Applied::Already;
        }
        if self.state != State::Draining {
            self.drain(now);
        }
        self.exiting_since = Some(now);
        Applied::Now
    }

    fn finish(&mut self, reason: ExitReason, state: State, now: Duration) -> Applied {
        if self.end.is_some() {
            return Applied::Already;
        }
        self.end = Some(reason);
        self.enter(state, now);
        Applied::Now
    }

    fn enter(&mut self, state: State, now: Duration) {
        self.state = state;
        self.since = now;
    }
}
