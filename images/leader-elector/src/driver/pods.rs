//! Lets the group follow its pods: tells the replica which members stop or are gone, and tells the other members about
//! this one.

use std::collections::BTreeSet;

use raft_leases::bootstrap::Hello;
use raft_leases::pods::Pods;
use raft_leases::replica::Status;
use raft_leases::wire::Frame;
use raft_leases::{Boottime, MemberId};

use super::{Driver, JOIN_PAUSE};

impl Driver {
    /// Brings the replica, the other members and the other threads up to date. Does nothing without `--follow-pods`.
    pub(super) fn follow_pods(&mut self, status: &Status) {
        if self.hello.pod.is_none() {
            return;
        }
        let now = Boottime::now();
        let pods = self.pods(status);
        self.update_pod_state(&pods);
        self.remove_in_place_of_leader(now, status, &pods);

        let own = self.options.id;
        let min_voters = usize::from(self.options.min_voters);
        let max_voters = usize::from(self.options.max_voters);
        // The group is fenced when its last seed exits. A peer list that is only late soon names the other members.
        let running = || pods.running.iter().filter(|id| **id != own);
        let other_seeds = running().filter(|id| self.known.is_seed(**id)).count();
        let is_seed = self.known.is_seed(own);
        let is_last_seed = is_seed && other_seeds == 0 && running().next().is_some();
        self.shared
            .set_lacks_spare_seed(!is_seed && other_seeds < 2);
        self.shared
            .set_vote_needed(is_last_seed || pods.needs_vote_of(own, status, min_voters));
        self.shared
            .set_awaited_vote(pods.awaited_vote(own, status, max_voters));
        if let Some(replica) = &mut self.replica {
            replica.set_pods(now, pods);
        }
    }

    /// The state of the pods, from the connections and the addresses that discovery has found.
    fn pods(&mut self, status: &Status) -> Pods {
        let mut pods = Pods::default();
        let may_take_part =
            |hello: &&Hello| hello.group.is_none() || hello.group == self.hello.group;
        let others = self
            .known
            .hellos
            .values()
            .filter(may_take_part)
            .map(|it| (it.id, it.pod.as_ref().is_some_and(|pod| pod.is_stopping)));
        for (id, is_stopping) in others.chain([(self.hello.id, self.shared.is_stopping())]) {
            if is_stopping {
                pods.stopping.insert(id);
            } else {
                pods.running.insert(id);
            }
        }

        let connected: BTreeSet<MemberId> = &pods.running | &pods.stopping;
        self.met_members
            .retain(|id| status.members.contains_key(id));
        self.met_members.extend(&connected);
        // A member that this process has never met may have any address at which no member has responded yet.
        let silent = &self.known.silent;
        let is_listed = |id: &MemberId| {
            silent.contains(&Some(*id))
                || (silent.contains(&None) && !self.met_members.contains(id))
        };
        let members = status.members.keys().copied();
        pods.unlisted = members
            .filter(|id| !connected.contains(id) && !is_listed(id))
            .collect();
        pods
    }

    /// Updates the state of this pod in its hello.
    fn update_pod_state(&mut self, pods: &Pods) {
        let contacts = self.known.hellos.values().filter(|hello| {
            let has_address = !hello.advertise.is_empty() && !hello.advertise.starts_with(':');
            has_address && hello.group_id() == self.hello.group_id()
        });
        let contacts = contacts.map(|it| (it.id, it.advertise.clone())).collect();
        if let Some(pod) = &mut self.hello.pod {
            pod.is_stopping = pods.stopping.contains(&self.hello.id);
            pod.contacts = contacts;
        }
    }

    /// Requests the removal of a voter that is gone from a leader that does not follow its pods, so that this member
    /// gets its vote. The rollout that turns `--follow-pods` on begins with such a leader.
    fn remove_in_place_of_leader(&mut self, now: Boottime, status: &Status, pods: &Pods) {
        let leader = self.known.hellos.get(&status.leader);
        let is_needed = leader.is_some_and(|hello| hello.pod.is_none())
            && status.learners.contains(&self.hello.id);
        if !is_needed || now.since(self.last_removal) < JOIN_PAUSE {
            return;
        }

        // A member that has come back without its disk replaces its old id, and a removal by name would hit both.
        let is_back = |name| {
            self.known
                .hellos
                .values()
                .chain([&self.hello])
                .any(|hello| hello.name == name)
        };
        let mut members = status
            .voters
            .iter()
            .filter(|id| pods.unlisted.contains(id))
            .filter_map(|id| status.members.get(id));
        if let Some(member) = members.find(|member| !is_back(member.name.clone())) {
            self.last_removal = now;
            self.peers
                .send(status.leader, Frame::Remove(member.name.clone()));
        }
    }
}
