//! Decides which due times an instance starts, and which it skips. Time is an argument.
//!
//! A due time starts only once because of two rules, which need no record of the runs:
//!
//! 1. A new leader starts only times that are later than its takeover, by its own clock.
//! 2. After a start, no other instance can take over for some time. The leader starts only while its lease lasts for
//!    another [`RESERVE_TENTHS`] of the time to live, and does not resign before [`HOLD_TENTHS`] have passed.
//!
//! At a start, the leader's clock has reached the due time. The next leader's clock has passed it at the takeover,
//! unless that clock is behind by more than the time in between.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use raft_leases::Boottime;

use super::Schedule;

/// The part of the time to live that a lease must have left at a start. With the default `--kill-after`, a command
/// gets `SIGTERM` when less is left, so this rule skips no time at which a wrapped cron would still run.
const RESERVE_TENTHS: u32 = 3;
/// The part of the time to live for which a leader keeps its lease after a start.
const HOLD_TENTHS: u32 = 4;
/// A longer hold would outlast the usual grace period, and could cover the next time of a job that runs each minute.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// As in cron, a clock that has moved further than this was wrong, and its old time is forgotten.
const CORRECTION_MIN: SignedDuration = SignedDuration::from_hours(3);
/// Maximum number of skipped times that are counted at once.
const COUNT_MAX: u64 = 1000;

/// The state of one instance's schedule.
#[derive(Clone, Debug)]
pub(crate) struct Planner<'s> {
    schedule: &'s Schedule,
    /// All due times up to here were started or skipped, by this instance or another one.
    decided_until: Timestamp,
    /// The first due time after `decided_until`.
    next_due: Option<Timestamp>,
    resign_at: Boottime,
    /// Whether this instance has neither led nor seen a living leader.
    is_newcomer: bool,
}

/// A reading of both clocks. The wall clock must be read first, so that a stall in between only lengthens the hold.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) wall: Timestamp,
    pub(crate) boot: Boottime,
}

/// How long the leader's lease lasts. A lock has no such limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Validity {
    /// When the lease ends at the earliest.
    pub(crate) end: Boottime,
    pub(crate) ttl: Duration,
}

/// How the previous leader has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Predecessor {
    /// It has started or skipped all due times until the takeover.
    Resigned,
    /// Its lease has expired, this long after the last renewal.
    Expired { silent_for: Duration },
    /// No lease was seen since the last due time.
    Unknown,
}

/// Consecutive due times that start no run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Skipped {
    pub(crate) first: Timestamp,
    pub(crate) count: u64,
    pub(crate) reason: SkipReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SkipReason {
    /// No leader is known to have been alive at these times.
    Failover,
    /// The previous run had not ended.
    Running,
    /// The leader was stopping, or had lost its lease.
    Stopping,
    /// The leader was stalled, or its clock has jumped forward.
    Late,
    /// No instance was running.
    NoInstance,
    /// The leader had another schedule or command.
    OtherJob,
}

/// What an idle leader does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Decision {
    pub(crate) skipped: Option<Skipped>,
    /// The due time for which a run starts.
    pub(crate) start: Option<Timestamp>,
}

/// The due times of some period.
#[derive(Clone, Copy)]
struct DueTimes {
    first: Timestamp,
    count: u64,
    /// Unknown if there were too many to count.
    last: Option<Timestamp>,
}

// === impl Planner ===

impl<'s> Planner<'s> {
    /// Plans the due times after `since`.
    pub(crate) fn new(schedule: &'s Schedule, since: Timestamp) -> Self {
        Self {
            schedule,
            decided_until: since,
            next_due: schedule.next_after(since),
            resign_at: Boottime::default(),
            is_newcomer: true,
        }
    }

    pub(crate) fn next_due(&self) -> Option<Timestamp> {
        self.next_due
    }

    /// The time until the next due time, which is zero while one waits for a decision.
    pub(crate) fn time_to_next(&mut self, now: Timestamp) -> Duration {
        self.follow_correction(now);
        match self.next_due {
            Some(due) => due.duration_since(now).try_into().unwrap_or_default(),
            None => Duration::MAX,
        }
    }

    /// The earliest time at which the leader may resign.
    pub(crate) fn resign_at(&self) -> Boottime {
        self.resign_at
    }

    /// Leaves the due times until `time` to another leader, which was alive after it.
    pub(crate) fn note_other_leader(&mut self, time: Timestamp) {
        self.is_newcomer = false;
        self.advance(time);
    }

    /// Begins to lead. `now` must be read after the lease was granted.
    pub(crate) fn take_over(
        &mut self,
        now: Timestamp,
        predecessor: Predecessor,
    ) -> Option<Skipped> {
        self.follow_correction(now);
        if std::mem::take(&mut self.is_newcomer)
            && let Predecessor::Expired { silent_for } = predecessor
            && let Ok(last_renewal) = now.checked_sub(silent_for)
        {
            // The failover may have begun before this process, as after a crash of its container.
            self.restart_at(last_renewal.min(self.decided_until));
        }

        let due_times = self.advance(now)?;
        (predecessor != Predecessor::Resigned).then(|| due_times.skipped(SkipReason::Failover))
    }

    /// Decides for an idle leader. Of several due times, only the last one starts. While the lease is too short, they
    /// wait for a renewal.
    pub(crate) fn decide(&mut self, now: Now, validity: Option<Validity>) -> Decision {
        self.follow_correction(now.wall);
        if validity.is_some_and(|validity| !validity.allows_start(now.boot)) {
            return Decision::default();
        }
        let Some(due_times) = self.advance(now.wall) else {
            return Decision::default();
        };

        let is_recent = |due: &Timestamp| now.wall.duration_since(*due) <= CORRECTION_MIN;
        let start = due_times.last.filter(is_recent);
        let mut skipped = due_times.skipped(SkipReason::Late);
        if start.is_some() {
            skipped.count -= 1;
            self.resign_at = now.boot + validity.map_or(Duration::ZERO, Validity::hold);
        }
        Decision {
            skipped: (skipped.count > 0).then_some(skipped),
            start,
        }
    }

    /// Skips the due times of a leader that cannot start a run. Those after the end of its lease are left to the next
    /// leader.
    pub(crate) fn skip(
        &mut self,
        now: Now,
        validity: Option<Validity>,
        reason: SkipReason,
    ) -> Option<Skipped> {
        self.follow_correction(now.wall);
        let expired_for = validity.map_or(Duration::ZERO, |it| now.boot.since(it.end));
        let until = now.wall.checked_sub(expired_for).ok()?;
        Some(self.advance(until)?.skipped(reason))
    }

    /// Skips the due times up to `now`.
    pub(crate) fn skip_until(&mut self, now: Timestamp, reason: SkipReason) -> Option<Skipped> {
        self.follow_correction(now);
        Some(self.advance(now)?.skipped(reason))
    }

    /// The due times up to the takeover that no instance has decided. `first` is where the previous leader has left
    /// off, even if it had another schedule.
    pub(crate) fn missed_since(&self, first: Timestamp) -> Option<Skipped> {
        let mut earlier = Self::new(self.schedule, first);
        earlier.next_due = Some(first);
        Some(
            earlier
                .advance(self.decided_until)?
                .skipped(SkipReason::NoInstance),
        )
    }

    /// Without this, a clock that was a year ahead for a moment would stop the job for a year.
    fn follow_correction(&mut self, now: Timestamp) {
        if self.decided_until.duration_since(now) > CORRECTION_MIN {
            self.restart_at(now);
        }
    }

    fn restart_at(&mut self, time: Timestamp) {
        self.decided_until = time;
        self.next_due = self.schedule.next_after(time);
    }

    /// Takes the undecided due times up to `until`.
    fn advance(&mut self, until: Timestamp) -> Option<DueTimes> {
        self.decided_until = self.decided_until.max(until);
        let mut due_times = DueTimes {
            first: self.next_due?,
            count: 0,
            last: None,
        };
        while let Some(due) = self.next_due
            && due <= until
        {
            if due_times.count == COUNT_MAX {
                due_times.last = None;
                self.next_due = self.schedule.next_after(until);
                break;
            }
            due_times.count += 1;
            due_times.last = Some(due);
            self.next_due = self.schedule.next_after(due);
        }
        (due_times.count > 0).then_some(due_times)
    }
}

// === impl Predecessor ===

impl Predecessor {
    /// Judges by the end of the previous lease, if a follower has seen that lease since the last due time. Members of a
    /// backend disagree slightly on that end, but a holder stops a tenth of the time to live before it.
    pub(crate) fn of(lease_end: Option<Boottime>, ttl: Duration, now: Boottime) -> Self {
        match lease_end {
            Some(end) if now + ttl / 10 < end => Self::Resigned,
            Some(end) => Self::Expired {
                silent_for: (now + ttl).since(end),
            },
            None => Self::Unknown,
        }
    }
}

// === impl Validity ===

impl Validity {
    fn allows_start(self, now: Boottime) -> bool {
        self.end.since(now) >= self.ttl * RESERVE_TENTHS / 10
    }

    fn hold(self) -> Duration {
        (self.ttl * HOLD_TENTHS / 10).min(HOLD_MAX)
    }
}

// === impl DueTimes ===

impl DueTimes {
    fn skipped(self, reason: SkipReason) -> Skipped {
        Skipped {
            first: self.first,
            count: self.count,
            reason,
        }
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
