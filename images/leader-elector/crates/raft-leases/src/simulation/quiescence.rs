//! Checks that the group recovers after the last fault.

use super::clock::SECOND;
use super::pods::{Pod, PodChanges};
use super::{Event, RECOVERY_TIME_MAX, World};
use crate::MemberId;

// === impl World: coming to rest ===

impl World {
    /// Ends the simulation if the group has recovered.
    pub(super) fn check_recovery(&mut self) {
        if self.is_changing_pods() {
            self.faults_end = self.now;
            return self.schedule(SECOND / 2, Event::CheckRecovery);
        }
        match self.missing_recovery() {
            None => self.done = true,
            Some(_) if self.now - self.faults_end < RECOVERY_TIME_MAX => {
                self.schedule(SECOND / 2, Event::CheckRecovery);
            }
            Some(text) => {
                self.report_violation(format!("not at rest long after the last fault: {text}"))
            }
        }
    }

    /// Names a part of the simulated group that has not recovered from the faults yet. `None` if all have.
    fn missing_recovery(&self) -> Option<String> {
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, machine)| machine.pod == Pod::Running)
            .collect();
        let (_, first) = nodes.first()?;
        for &(number, node) in &nodes {
            let Some(replica) = &node.replica else {
                return Some(format!("{number} is down"));
            };
            let status = replica.status();
            if status.leader == MemberId::NONE {
                return Some(format!("node {number} knows no leader: {status:?}"));
            }
            if node.views != first.views || node.watched != first.views {
                return Some(format!(
                    "node {number} sees {:?} and {:?}, not {:?}",
                    node.views, node.watched, first.views
                ));
            }
            let mut expected: Vec<MemberId> = nodes.iter().map(|(_, machine)| machine.id).collect();
            expected.sort_unstable();
            let mut members: Vec<MemberId> = status.members.keys().copied().collect();
            if self.setup.pods == PodChanges::Graceful {
                // DNS may list deleted pods forever. They stay members then, but must not vote.
                members.retain(|id| expected.contains(id) || status.voters.contains(id));
            }
            if members != expected || status.voters.len() < 3 {
                return Some(format!(
                    "node {number} has {status:?}, not members {expected:?}"
                ));
            }
        }
        (0..self.elections.len()).find_map(|election| self.missing_leader(election))
    }

    /// Describes an election that has candidates and no leader.
    fn missing_leader(&self, election: usize) -> Option<String> {
        let mut candidates = self
            .clients
            .iter()
            .filter(|it| it.election == election && self.nodes[it.node].pod == Pod::Running)
            .peekable();
        candidates.peek()?;
        let has_leader = candidates
            .any(|client| client.is_valid(self.nodes[client.node].clock.time_at(self.now)));
        if has_leader {
            return None;
        }
        Some(format!(
            "no client leads election {election}: {:?}",
            self.clients
        ))
    }
}
