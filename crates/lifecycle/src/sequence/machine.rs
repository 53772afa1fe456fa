//! Decides the next lifecycle step, from requests, the time and the work in flight.

use std::time::Duration;

use super::plan::Deadlines;
use super::{Applied, Conflict, ExitReason, Load, Plan, Request, SaveTime, State, Step};

/// How often in-flight work is counted while waiting for it to end.
pub(super) const POLL: Duration = Duration::from_millis(20);
/// How many polls in a row, [`POLL`] apart, must find no work before the process closes. One poll is not enough: a
/// request that arrives at the last moment waits in the kernel and is not counted until a thread reads it.
pub(super) const IDLE_POLLS: u32 = 5;
/// How long the process waits for late requests after the first poll that found no work. Without this limit, a client
/// that keeps sending requests would delay the exit until the end of the grace period.
pub(super) const LATE_REQUESTS: Duration = Duration::from_secs(1);
/// How far an overdue drain is postponed at a time. This leaves time for [`IDLE_POLLS`] after the work has ended.
const POSTPONEMENT: Duration = Duration::from_millis(200);
/// The pause between two attempts to accept work again after a drain.
pub(super) const UNDRAIN_RETRY: Duration = Duration::from_millis(200);

/// The lifecycle state machine. All its times are durations since the start of the process.
#[derive(Debug, Default)]
pub(crate) struct Machine {
    plan: Plan,
    state: State,
    since: Duration,
    /// The state to go back to when a drain is undone.
    before: State,
    accepting: bool,
    /// When to try to accept again.
    undrain_at: Duration,
    draining_since: Duration,
    /// The time limits of the shutdown, once it has begun.
    deadlines: Option<Deadlines>,
    /// The time up to which work that would be lost postpones the end of the drain. Zero unless a stop signal has left
    /// the end to the engine.
    postponement_limit: Duration,
    is_preempted: bool,
    /// When the pause ends by itself.
    paused_until: Option<Duration>,
    /// Whether [`Step::Pause`] was returned, and [`Step::Resume`] not yet.
    is_image_paused: bool,
    /// When the state is saved; `None` if the image saves no state, or if the last save has begun.
    save_time: Option<SaveTime>,
    /// Whether a state that is saved after the drain is also saved at the beginning of a shutdown.
    saves_first_too: bool,
    save: Save,
    skip_pre_drain: bool,
    /// How many polls in a row have found no work.
    idle_polls: u32,
    /// How many such polls end the drain.
    idle_polls_needed: u32,
    /// When to poll the load next.
    next_poll: Duration,
    /// When a poll first found no work after the image stopped accepting.
    idle_since: Option<Duration>,
    /// [`Load::taken`] at the last poll.
    taken: u64,
    stop_signals: u32,
    closed: Option<u64>,
    end: Option<ExitReason>,
}

/// The progress of a save that belongs to a shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Save {
    #[default]
    Idle,
    Wanted,
    Running,
}

// === impl Machine ===

impl Machine {
    /// Creates a machine in [`State::Starting`].
    #[must_use]
    pub(crate) fn new(plan: Plan) -> Self {
        Self {
            plan,
            accepting: true,
            idle_polls_needed: IDLE_POLLS,
            ..Self::default()
        }
    }

    /// Returns the current state.
    #[must_use]
    pub(crate) fn state(&self) -> State {
        self.state
    }

    /// Returns how the grace period is divided.
    #[must_use]
    pub(crate) fn plan(&self) -> Plan {
        self.plan
    }

    /// Returns the time at which the current state was entered.
    #[must_use]
    pub(crate) fn since(&self) -> Duration {
        self.since
    }

    /// Whether the image accepts work. This is false from [`Step::StopAccepting`] until an undrain has succeeded.
    #[must_use]
    pub(crate) fn accepting(&self) -> bool {
        self.accepting
    }

    /// Whether the process is shutting down or has stopped. From then on, a watched task may end without being a
    /// failure.
    #[must_use]
    pub(crate) fn ending(&self) -> bool {
        self.deadlines.is_some() || self.end.is_some()
    }

    /// Applies a request at the time `now`.
    ///
    /// # Errors
    /// Returns [`Conflict`] if the state does not allow the request, such as an undrain without a drain.
    pub(crate) fn apply(&mut self, now: Duration, request: Request) -> Result<Applied, Conflict> {
        let conflict = |wanted| Err(self.conflict(wanted));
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
            Request::Pause(time) if matches!(self.state, State::Running | State::Paused) => {
                Ok(self.pause(now, time))
            }
            Request::Pause(_) => conflict("pause"),
            Request::Resume => match self.state {
                State::Paused => Ok(self.resume(now)),
                // The pause may have ended by itself a moment ago.
                State::Running => Ok(Applied::Already),
                _ => conflict("resume"),
            },
            Request::Preempt(time) => Ok(self.preempt(now, time)),
            Request::Shutdown => {
                self.limit_postponement(self.plan.deadlines(now));
                Ok(self.shutdown(now))
            }
            Request::WorkEnded => {
                self.save_time = None;
                let applied = self.shutdown(now);
                self.skip_pre_drain = true;
                // No late request can be for the image, so one poll without work is enough.
                self.idle_polls_needed = 1;
                Ok(applied)
            }
            Request::Force => Ok(self.finish(ExitReason::Aborted, State::Stopped, now)),
            Request::StopSignal => {
                self.stop_signals += 1;
                match self.stop_signals {
                    1 => return Ok(self.first_stop_signal(now)),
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
    pub(crate) fn undrained(&mut self, now: Duration, succeeded: bool) {
        self.accepting = succeeded;
        self.undrain_at = now + UNDRAIN_RETRY;
    }

    /// Makes a shutdown save the state of the image.
    pub(crate) fn save_at(&mut self, time: SaveTime) {
        self.save_time = Some(time);
        if time == SaveTime::AfterDrain {
            self.plan = self.plan.with_time_to_save();
        }
    }

    /// Makes a shutdown begin with a save, even if it saves after the drain. A sidecar in Kubernetes needs this,
    /// because it gets only the time that its application leaves, which can be 2 seconds.
    pub(crate) fn save_first_too(&mut self) {
        self.saves_first_too = true;
    }

    /// Whether a save after the drain is still to come.
    #[must_use]
    pub(crate) fn saves_after_drain(&self) -> bool {
        self.save_time == Some(SaveTime::AfterDrain)
    }

    /// Records that the save of [`Step::Save`] has ended, with or without success.
    pub(crate) fn saved(&mut self) {
        if self.save == Save::Running {
            self.save = Save::Idle;
        }
    }

    /// The time that is left for the drain, once the process shuts down, accepts no work and has saved first.
    #[must_use]
    pub(crate) fn time_to_stop(&self, now: Duration) -> Option<Duration> {
        let deadlines = self.deadlines.filter(|_| !self.accepting)?;
        let is_saving_first = self.save != Save::Idle && now < deadlines.first_save;
        (!is_saving_first).then(|| deadlines.drain.saturating_sub(now))
    }

    /// Whether work that would be lost may continue after the deadline of the drain.
    #[must_use]
    pub(crate) fn can_postpone(&self) -> bool {
        self.deadlines
            .is_some_and(|deadlines| deadlines.drain < self.postponement_limit)
    }

    /// Keeps the drain from ending at this time, if the shutdown allows that.
    pub(crate) fn postpone(&mut self, now: Duration) {
        if let Some(deadlines) = &mut self.deadlines
            && self.closed.is_none()
        {
            deadlines.postpone_drain(self.postponement_limit.min(now + POSTPONEMENT));
        }
    }

    /// The time by which a preempted process must have exited.
    #[must_use]
    pub(crate) fn preempted_until(&self) -> Option<Duration> {
        let deadlines = self.deadlines.filter(|_| self.is_preempted)?;
        Some(deadlines.end)
    }

    /// Returns the next step, given the time and the image's load. Each action is returned once, except that
    /// [`Step::Undrain`] repeats until [`Machine::undrained`] reports a success.
    pub(crate) fn next(&mut self, now: Duration, load: Load) -> Step {
        if let Some(reason) = &self.end {
            return Step::Finish(reason.clone());
        }
        if self.paused_until.is_some_and(|until| now >= until) {
            self.resume(now);
        }
        let is_paused = self.state == State::Paused;
        if is_paused != self.is_image_paused {
            self.is_image_paused = is_paused;
            return if is_paused { Step::Pause } else { Step::Resume };
        }
        if self.save == Save::Wanted {
            self.save = Save::Running;
            return Step::Save;
        }
        if !matches!(self.state, State::Draining | State::Saving) {
            if self.accepting {
                return Step::Wait(self.paused_until);
            }
            if now < self.undrain_at {
                return Step::Wait(Some(self.undrain_at));
            }
            return Step::Undrain;
        }
        if self.accepting {
            // Nothing is stopped while the state is saved first, unless that takes too long.
            if let Some(deadlines) = self.deadlines
                && self.save == Save::Running
                && now < deadlines.first_save
            {
                return Step::Wait(Some(deadlines.first_save));
            }
            // Wait even if there is no work: a load balancer that has not noticed the drain may still send a request.
            let until = self.draining_since + self.plan.pre_drain();
            let until = self.deadlines.map_or(until, |it| until.min(it.pre_drain));
            if now < until && !self.skip_pre_drain {
                return Step::Wait(Some(until));
            }
            self.accepting = false;
            self.idle_polls = 0;
            self.idle_since = None;
            return Step::StopAccepting;
        }
        self.next_exiting(now, load)
    }

    /// When the pause ends by itself.
    pub(crate) fn paused_until(&self) -> Option<Duration> {
        self.paused_until
    }

    /// The latest end of the shutdown, once that has begun.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.deadlines.map(|deadlines| deadlines.end)
    }

    fn next_exiting(&mut self, now: Duration, load: Load) -> Step {
        let Some(deadlines) = self.deadlines else {
            return Step::Wait(None);
        };
        if let Some(in_flight) = self.closed {
            return self.next_closed(now, deadlines, in_flight);
        }
        if now >= self.next_poll {
            self.poll(now, load);
        }
        if self.idle_polls >= self.idle_polls_needed || now >= deadlines.drain {
            let in_flight = load.in_flight;
            self.closed = Some(in_flight);
            return Step::Close { in_flight };
        }
        Step::Wait(Some(self.next_poll.min(deadlines.drain)))
    }

    /// The steps after the image was closed: the last save, and the end.
    fn next_closed(&mut self, now: Duration, deadlines: Deadlines, in_flight: u64) -> Step {
        if self.save == Save::Running {
            if now < deadlines.last_save {
                return Step::Wait(Some(deadlines.last_save));
            }
            self.save = Save::Idle;
            self.save_time = None;
            return Step::SaveTimedOut;
        }
        if self.save_time.take() == Some(SaveTime::AfterDrain) {
            self.enter(State::Saving, now);
            self.save = Save::Running;
            return Step::Save;
        }
        self.finish(ExitReason::Stopped { in_flight }, State::Stopped, now);
        Step::Finish(ExitReason::Stopped { in_flight })
    }

    /// Updates the count of idle polls. A request that arrived and was completed since the last poll counts as work.
    fn poll(&mut self, now: Duration, load: Load) {
        let has_work = load.in_flight > 0;
        if !has_work && *self.idle_since.get_or_insert(now) + LATE_REQUESTS <= now {
            self.idle_polls = IDLE_POLLS;
        } else if has_work || load.taken != self.taken {
            self.idle_polls = 0;
        } else {
            self.idle_polls += 1;
        }
        self.taken = load.taken;
        self.next_poll = now + POLL;
    }

    fn conflict(&self, wanted: &'static str) -> Conflict {
        let reason = match self.state {
            State::Starting => "is still starting",
            State::Running => "is not draining",
            State::Paused => "is paused; use resume",
            State::Draining if !self.ending() => "is drained; use undrain",
            State::Draining | State::Saving => "is shutting down",
            State::Stopped => "has stopped",
            State::Failed => "has failed",
        };
        Conflict { reason, wanted }
    }

    fn pause(&mut self, now: Duration, time: Duration) -> Applied {
        if self.state != State::Paused {
            self.enter(State::Paused, now);
        }
        self.paused_until = Some(now + time);
        Applied::Now
    }

    fn resume(&mut self, now: Duration) -> Applied {
        self.enter(State::Running, now);
        Applied::Now
    }

    fn preempt(&mut self, now: Duration, time: Duration) -> Applied {
        if self.end.is_some() {
            return Applied::Already;
        }
        let was_preempted = self.is_preempted;
        let previous = self.deadlines;
        let mut deadlines = self.plan.within(time).deadlines(now);
        self.limit_postponement(deadlines);
        match previous {
            Some(previous) => deadlines = deadlines.earliest(previous),
            None => _ = self.shutdown(now),
        }
        self.deadlines = Some(deadlines);
        self.is_preempted = true;

        // The process may be killed before its last save, so it also saves now.
        if self.saves_after_drain() && !was_preempted && self.save == Save::Idle {
            self.save = Save::Wanted;
        }
        if was_preempted && previous.is_some_and(|it| it.end == deadlines.end) {
            return Applied::Already;
        }
        Applied::Now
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
        self.before = match self.state {
            State::Paused => State::Running,
            state => state,
        };
        // A process that was never ready gets no traffic, so load balancers need no time to notice the drain.
        self.skip_pre_drain = self.state == State::Starting;
        self.draining_since = now;
        self.enter(State::Draining, now);
        Applied::Now
    }

    fn first_stop_signal(&mut self, now: Duration) -> Applied {
        if self.plan.leaves_end_to_engine {
            // An earlier request keeps its limit.
            self.postponement_limit = self.deadlines.map_or(Duration::MAX, |it| it.drain);
        }
        self.shutdown(now)
    }

    fn limit_postponement(&mut self, deadlines: Deadlines) {
        self.postponement_limit = self.postponement_limit.min(deadlines.drain);
    }

    fn shutdown(&mut self, now: Duration) -> Applied {
        let by_grace = self.plan.deadlines(now);
        if let Some(deadlines) = self.deadlines.filter(|it| it.end > by_grace.end) {
            // The engine kills the process after the grace period, even if a preemption has allowed more time.
            self.deadlines = Some(deadlines.earliest(by_grace));
            return Applied::Now;
        }
        if self.ending() {
            return Applied::Already;
        }
        if self.state != State::Draining {
            self.drain(now);
        }
        self.deadlines = Some(by_grace);
        let saves_twice = self.saves_first_too && self.saves_after_drain();
        if saves_twice || self.save_time == Some(SaveTime::BeforeDrain) {
            self.save = Save::Wanted;
        }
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
        self.paused_until = None;
    }
}
