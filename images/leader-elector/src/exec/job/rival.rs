//! Decides when a follower's job has failed because another job leads. Time is an argument.

use std::time::Duration;

use jiff::Timestamp;

use crate::exec::arbiter::LeaderJob;
use crate::schedule::Schedule;
use crate::schedule::planner::{Planner, SkipReason, Skipped};

/// The state of one period in which an instance follows.
pub(super) struct RivalWatch<'s> {
    planner: Planner<'s>,
    is_blocked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// These due times have started no run.
    Blocked(Skipped),
    /// The follower's own job leads again.
    Freed,
}

impl<'s> RivalWatch<'s> {
    pub(super) fn new(schedule: &'s Schedule, now: Timestamp) -> Self {
        Self {
            planner: Planner::new(schedule, now),
            is_blocked: false,
        }
    }

    /// The time until the follower must look at the leader. It looks all the time while it is blocked.
    pub(super) fn time_to_look(&mut self, now: Timestamp) -> Option<Duration> {
        (!self.is_blocked).then(|| self.planner.time_to_next(now))
    }

    /// `leader` must have been seen after `now`.
    pub(super) fn look(&mut self, now: Timestamp, leader: LeaderJob) -> Option<Change> {
        let due_times = self.planner.skip_until(now, SkipReason::OtherJob);
        match leader {
            LeaderJob::Other => {
                self.is_blocked |= due_times.is_some();
                due_times.map(Change::Blocked)
            }
            LeaderJob::Own => std::mem::take(&mut self.is_blocked).then_some(Change::Freed),
            LeaderJob::Unknown => None,
        }
    }
}
