//! Explains why this member hears from no leader of the group, and decides whether it may continue alone.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use raft_leases::bootstrap::{Fenced, GroupId, WaitReason};
use raft_leases::{Boottime, MemberId};

use super::Shared;
use super::slow_syncs::SlowSyncs;

/// Members that reach each other elect a leader within this time.
const ELECTION_TIME_MAX: Duration = Duration::from_secs(10);
/// How many unreachable addresses a message names.
const NAMED_ADDRESSES_MAX: usize = 5;

impl Shared {
    /// Why this member hears from no leader.
    pub(crate) fn why_no_leader(&self, now: Boottime) -> String {
        let known = self.known();
        let (reached, voters) = self.reached_voters();
        if known.hellos.is_empty() && voters > 1 {
            return "no other member is reachable: this member is cut off from the network, or all \
                    others are down"
                .to_owned();
        }
        if voters == 0 {
            return "this member has asked to join the group, and no Raft leader has responded yet"
                .to_owned();
        }
        if reached <= voters / 2 {
            return format!(
                "only {reached} of {voters} voters are reachable, and a quorum needs more than half"
            );
        }
        if self.slow_syncs(now).is_some_and(SlowSyncs::is_repeated) {
            return "this member hears from no Raft leader in time, and its disk syncs are slow"
                .to_owned();
        }
        if now.since(self.contact().max(self.known_since())) < ELECTION_TIME_MAX {
            return "the members are electing a Raft leader, which usually takes less \
                    than a second"
                .to_owned();
        }
        if known
            .hellos
            .values()
            .any(|hello| hello.name == *self.name())
        {
            return format!(
                "the other members are reachable but reject this one: another process has joined the \
                 group under the same name, {}",
                self.name()
            );
        }
        "the other members are reachable, but no Raft leader reaches this one; check that all members can \
         connect to each other, and that each one has its own --id"
            .to_owned()
    }

    /// Fails with the reason while this member may not acquire or renew leases.
    pub(crate) fn check_fence(&self) -> anyhow::Result<()> {
        let reason = match self.fenced() {
            None => return Ok(()),
            Some(Fenced::NoSeed | Fenced::Abandoned) => {
                "it reaches no member of its group that the peer list names; start the listed \
                 members, or add this one to the list"
            }
            Some(Fenced::Superseded) => {
                "the group was recovered without it; it rejoins once its known leases have expired \
                 and it reaches the recovered members"
            }
            Some(Fenced::Outranked) => {
                "a second Raft group with higher tokens grants leases; restart all members of \
                 this group with empty data directories"
            }
        };
        Err(anyhow!("this member is fenced, because {reason}"))
    }

    /// Whether the listed members are bootstrapping a group, so that none exists yet.
    pub(crate) fn is_bootstrapping(&self) -> bool {
        let mut empty_members = self
            .known()
            .hellos
            .into_values()
            .filter(|it| it.group.is_none());
        self.group().is_none() && empty_members.any(|it| it.proposal() != GroupId::NONE)
    }

    /// Why this member belongs to no group yet, with the addresses at which it reaches no member.
    pub(crate) fn why_waiting(&self, reason: WaitReason) -> String {
        let unreachable = self.known().unreachable;
        if unreachable.is_empty() {
            return reason.0.to_owned();
        }
        let (named, others) = unreachable.split_at(unreachable.len().min(NAMED_ADDRESSES_MAX));
        let mut text = format!("{}: no connection to {}", reason.0, named.join(", "));
        if !others.is_empty() {
            text += &format!(" and {} more", others.len());
        }
        text
    }

    /// Describes the authentication failures with other members, if there are any.
    pub(crate) fn refusal(&self) -> Option<String> {
        let refusing = self.known().refusing;
        (refusing > 0).then(|| {
            format!(
                "authentication with {refusing} of the other members failed: all members need the same \
                 --peer-secret-file, or certificates that --peer-ca has signed"
            )
        })
    }

    /// The name of a voter that other members reach and this one does not. Always `None` without `--follow-pods`.
    pub(crate) fn unreached_voter(&self) -> Option<Arc<str>> {
        let status = self.status();
        let hellos = self.known().hellos;
        let id = hellos
            .values()
            .filter_map(|hello| hello.pod.as_ref())
            .flat_map(|pod| &pod.contacts)
            .map(|(id, _)| id)
            .filter(|id| status.voters.contains(id))
            .find(|id| **id != self.id() && !hellos.contains_key(id))?;
        Some(Arc::clone(&status.members.get(id)?.name))
    }

    /// Whether this member may continue alone.
    ///
    /// # Errors
    /// A majority is connected, or an application behind another member may still hold a lease.
    pub(super) fn may_recover(&self, now: Boottime) -> anyhow::Result<()> {
        let (reached, voters) = self.reached_voters();
        if reached > voters / 2 {
            bail!(
                "the group does not need to be recovered: {reached} of {voters} voters are reachable, which is \
                 a quorum; if members are frozen, stop them first"
            );
        }
        self.check_silent_voters()?;
        // The list of connections may be out of date, but a known leader proves that a majority is reachable.
        if self.status().leader != MemberId::NONE {
            bail!(
                "the group does not need to be recovered: it has a Raft leader, and therefore a quorum"
            );
        }
        // A lease may have been renewed until the last contact with the leader.
        let remaining = self
            .views()
            .into_iter()
            .filter_map(|(_, view)| view.lease)
            .map(|lease| (self.contact() + lease.ttl).since(now))
            .max()
            .unwrap_or_default();
        if remaining.is_zero() {
            return Ok(());
        }
        Err(anyhow!(
            "the recovery must wait, because an application behind another member may still hold \
             a lease; try again in {} ms",
            remaining.as_millis()
        ))
    }

    /// Fails while silent voters would complete a quorum, because a frozen process can continue at any time.
    fn check_silent_voters(&self) -> anyhow::Result<()> {
        let status = self.status();
        let connected = status.voters.iter().filter(|id| self.is_connected(**id));
        if connected.clone().count() <= status.voters.len() / 2 {
            return Ok(());
        }
        let names: Vec<&str> = connected
            .filter(|id| self.is_silent(**id))
            .filter_map(|id| Some(&*status.members.get(id)?.name))
            .collect();
        bail!(
            "a quorum of the voters is still connected, but some are silent: {}; resume them, or stop them \
             and try again",
            names.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::KnownPeers;
    use raft_leases::bootstrap::Hello;
    use raft_leases::replica::Status;

    const LONG_AFTER: Boottime = Boottime(Duration::from_secs(1_000));

    /// The member `a` in a group whose voters have the ids 1 to 5.
    fn member(id: u64) -> Shared {
        let shared = Shared::new("a".into(), MemberId(id));
        shared.set_status(Status {
            voters: (1..=5).map(MemberId).collect(),
            ..Status::default()
        });
        shared
    }

    /// Connected members. The one with the id 7 is also called `a`.
    fn connected(ids: &[u64]) -> KnownPeers {
        let hello = |id| Hello {
            id,
            name: if id == MemberId(7) { "a" } else { "b" }.into(),
            ..Hello::default()
        };
        KnownPeers {
            hellos: ids
                .iter()
                .map(|&id| (MemberId(id), hello(MemberId(id))))
                .collect(),
            ..KnownPeers::default()
        }
    }

    #[test]
    fn the_reason_names_the_cause() {
        let cases = [
            (1, &[][..], "cut off", true),
            (1, &[9, 8], "only 1 of 5", true),
            (1, &[2], "only 2 of 5", true),
            (6, &[2], "only 1 of 5", true),
            (1, &[2, 3], "no Raft leader reaches", false),
            (1, &[2, 3, 7], "another process", false),
        ];
        for (id, reachable, words, recovers) in cases {
            let shared = member(id);
            shared.set_known(Boottime::default(), connected(reachable));
            let text = shared.why_no_leader(LONG_AFTER);
            assert!(text.contains(words), "{reachable:?}: {text}");
            assert_eq!(
                shared.may_recover(LONG_AFTER).is_ok(),
                recovers,
                "{reachable:?}"
            );
        }
    }

    #[test]
    fn members_that_have_just_connected_are_electing_a_leader() {
        let shared = member(1);
        shared.set_known(LONG_AFTER, connected(&[2, 3]));
        assert!(shared.why_no_leader(LONG_AFTER).contains("electing"));
    }

    #[test]
    fn a_group_with_a_leader_is_not_left() {
        let shared = Shared::new("a".into(), MemberId(1));
        shared.set_status(Status {
            leader: MemberId(2),
            voters: vec![MemberId(1), MemberId(2), MemberId(3)],
            ..Status::default()
        });
        let refusal = shared.may_recover(LONG_AFTER).unwrap_err().to_string();
        assert!(refusal.contains("a quorum"), "{refusal}");
    }
}
