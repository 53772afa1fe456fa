//! Computes how long a replica has nothing to do, so that its thread can sleep.
//!
//! Raft counts time in ticks. The ticks during which the thread sleeps have no effect. They are counted when the thread
//! wakes, before it reads new frames, so that Raft knows the real time since the last heartbeat when it responds to a
//! request for a vote. The first tick that can start an election comes after the new frames, so a thread that wakes
//! late does not mistake unread heartbeats for silence.

use std::time::Duration;

use super::Replica;
use crate::Boottime;

impl Replica {
    /// How long nothing needs to be done if no frame and no request arrives.
    pub fn idle(&mut self, now: Boottime) -> Duration {
        let tick = self.options.tick;
        let raft = &self.node.raft;
        let ticks_left = |ticks: usize, elapsed: usize| ticks.saturating_sub(elapsed + 1);
        let idle_ticks = if self.is_waiting(now) {
            0
        } else if self.leads() {
            let heartbeat = usize::from(self.options.heartbeat_ticks);
            let election = usize::from(self.options.election_ticks);
            let expiry = self
                .lease_clock
                .next_expiry()
                .since(self.last_tick)
                .as_nanos()
                .div_ceil(tick.as_nanos());
            ticks_left(heartbeat, raft.heartbeat_elapsed())
                .min(ticks_left(election, raft.election_elapsed))
                .min(ticks_left(usize::try_from(expiry).unwrap_or(usize::MAX), 0))
        } else {
            ticks_left(self.timeout_ticks, raft.election_elapsed)
        };
        self.idle_ticks = u32::try_from(idle_ticks).unwrap_or(u32::MAX);
        let next_tick = self.last_tick + tick * (self.idle_ticks + 1);

        let has_deferred_work = self.is_commit_deferred || !self.incoming.is_empty();
        match self.batching.deadline() {
            Some(deadline) if has_deferred_work => deadline.min(next_tick).since(now),
            _ => next_tick.since(now),
        }
    }

    /// Counts the ticks that have passed while the thread was sleeping.
    pub(super) fn wake(&mut self, now: Boottime) {
        while self.idle_ticks > 0 && now.since(self.last_tick) >= self.options.tick {
            self.idle_ticks -= 1;
            self.last_tick += self.options.tick;
            self.node.tick();
        }
    }

    /// Whether something must soon be repeated or will time out.
    fn is_waiting(&self, now: Boottime) -> bool {
        self.node.raft.leader_id == 0
            || self.barrier.is_some()
            || !self.requests.is_empty()
            || !self.reads.is_empty()
            || !self.incoming.is_empty()
            || !self.snapshots_sent.is_empty()
            || self.must_join(now)
    }
}
