//! Finds members that are connected but silent, such as frozen processes, whose kernel keeps their connections open.
//!
//! A Raft leader hears from all members, and members without a leader hear from each other. Followers exchange no
//! frames, so they take the list from their leader's hello.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_leases::bootstrap::KnownPeers;
use raft_leases::replica::{Options, Status};
use raft_leases::{Boottime, MemberId};

/// Shortest time without a frame after which a member is silent.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// The members from which this one expects frames.
pub(super) struct Responses {
    limit: Duration,
    awaited_since: BTreeMap<MemberId, Boottime>,
    last_check: Boottime,
}

impl Responses {
    pub(super) fn new(options: &Options) -> Self {
        // A learner without a leader sends its first join request after three election timeouts.
        let election_timeout = options.tick * u32::from(options.election_ticks);
        Self {
            limit: SILENCE_MIN.max(election_timeout * 6),
            awaited_since: BTreeMap::new(),
            last_check: Boottime::default(),
        }
    }

    pub(super) fn note_frame(&mut self, now: Boottime, from: MemberId) {
        if let Some(since) = self.awaited_since.get_mut(&from) {
            *since = now;
        }
    }

    /// Returns the silent members. Call this in each turn.
    pub(super) fn silent(
        &mut self,
        now: Boottime,
        status: &Status,
        known: &KnownPeers,
    ) -> Vec<MemberId> {
        let was_frozen = now.since(self.last_check) >= self.limit / 2;
        self.last_check = now;
        let is_follower = !status.leads && status.leader != MemberId::NONE;
        if was_frozen || is_follower {
            self.awaited_since.clear();
        }
        if is_follower {
            let leader = known.hellos.get(&status.leader);
            let log = leader.and_then(|hello| hello.log.as_ref());
            return log.map_or_default(|it| it.silent.clone());
        }

        let is_awaited =
            |id: &MemberId| status.members.contains_key(id) && known.hellos.contains_key(id);
        self.awaited_since.retain(|id, _| is_awaited(id));
        let awaited = status.members.keys().copied().filter(is_awaited);
        awaited
            .filter(|id| now.since(*self.awaited_since.entry(*id).or_insert(now)) >= self.limit)
            .collect()
    }
}
