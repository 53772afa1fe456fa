//! Divides the time of a shutdown between its phases.

use std::time::Duration;

use serde::Serialize;

/// How the grace period is divided between the phases of a shutdown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Plan {
    /// Seconds for which work is still accepted after readiness fails, because load balancers notice that late.
    pub pre_drain_s: f64,
    /// The most seconds to wait for work in flight.
    pub drain_s: f64,
    /// Seconds reserved for saving the state after the drain.
    pub save_s: f64,
    /// Seconds reserved for closing and flushing.
    pub margin_s: f64,
    #[serde(skip)]
    grace: Duration,
    #[serde(skip)]
    pre_drain: Duration,
    #[serde(skip)]
    save: Duration,
    /// Whether work that would be lost may outlast the grace period after a stop signal.
    #[serde(skip)]
    pub(super) leaves_end_to_engine: bool,
}

/// The latest end of each phase of a shutdown that has begun, as times since the start of the process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Deadlines {
    /// The drain begins at this time even if a save before it has not ended.
    pub(super) first_save: Duration,
    pub(super) pre_drain: Duration,
    pub(super) drain: Duration,
    pub(super) last_save: Duration,
    pub(super) end: Duration,
}

// === impl Plan ===

impl Plan {
    /// Divides the grace period. In Kubernetes, the pre-drain lasts 5 seconds by default, because requests still arrive
    /// for some seconds after a pod was removed from its service. Elsewhere, there is no pre-drain by default.
    #[must_use]
    pub fn new(grace: Duration, pre_drain: Option<Duration>, kubernetes: bool) -> Self {
        let pre_drain = match pre_drain {
            Some(pre_drain) => pre_drain,
            None if kubernetes => (grace / 4).min(Duration::from_secs(5)),
            None => Duration::ZERO,
        };
        Self::divide(grace, pre_drain, false)
    }

    fn divide(grace: Duration, pre_drain: Duration, saves: bool) -> Self {
        let margin = margin(grace);
        let save = if saves { grace / 5 } else { Duration::ZERO };
        let time_for_work = grace - margin - save;
        let pre_drain = pre_drain.min(time_for_work);
        Self {
            pre_drain_s: pre_drain.as_secs_f64(),
            drain_s: (time_for_work - pre_drain).as_secs_f64(),
            save_s: save.as_secs_f64(),
            margin_s: margin.as_secs_f64(),
            grace,
            pre_drain,
            save,
            leaves_end_to_engine: false,
        }
    }

    /// The same plan for a user who has set no grace period. Only the container engine knows how much time is left
    /// after its stop signal, so work that would be lost continues until the engine kills the process.
    #[must_use]
    pub fn leaving_end_to_engine(self) -> Self {
        Self {
            leaves_end_to_engine: true,
            ..self
        }
    }

    /// Returns the time that is reserved for closing and flushing.
    #[must_use]
    pub fn margin(&self) -> Duration {
        margin(self.grace)
    }

    /// Returns the whole grace period, from the stop request to the exit.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.grace
    }

    pub(super) fn pre_drain(&self) -> Duration {
        self.pre_drain
    }

    /// The same plan with a fifth of the grace period reserved for saving the state.
    pub(super) fn with_time_to_save(&self) -> Self {
        Self {
            leaves_end_to_engine: self.leaves_end_to_engine,
            ..Self::divide(self.grace, self.pre_drain, true)
        }
    }

    /// The plan for a preemption, which has this time instead of the grace period.
    pub(super) fn within(&self, time: Duration) -> Self {
        Self::divide(time, self.pre_drain.min(time / 4), !self.save.is_zero())
    }

    /// The deadlines of a shutdown that begins now.
    pub(super) fn deadlines(&self, now: Duration) -> Deadlines {
        let last_save = now + self.grace - self.margin();
        Deadlines {
            first_save: now + self.grace / 2,
            pre_drain: now + self.pre_drain,
            drain: last_save - self.save,
            last_save,
            end: now + self.grace,
        }
    }
}

fn margin(grace: Duration) -> Duration {
    (grace / 10).min(Duration::from_secs(2))
}

// === impl Deadlines ===

impl Deadlines {
    /// Moves the end of the drain to a later time. The phases after it keep their lengths.
    pub(super) fn postpone_drain(&mut self, until: Duration) {
        let delay = until.saturating_sub(self.drain);
        self.drain += delay;
        self.last_save += delay;
        self.end += delay;
    }

    /// For each phase, the earlier of two deadlines.
    pub(super) fn earliest(self, other: Self) -> Self {
        Self {
            first_save: self.first_save.min(other.first_save),
            pre_drain: self.pre_drain.min(other.pre_drain),
            drain: self.drain.min(other.drain),
            last_save: self.last_save.min(other.last_save),
            end: self.end.min(other.end),
        }
    }
}
