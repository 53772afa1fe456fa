//! Simulates Kubernetes, which rolls out, scales and evicts the pods of a group that follows its pods.

use std::collections::VecDeque;
use std::time::Duration;

use super::clock::{MS, SECOND, SimTime};
use super::{Event, World};
use crate::pods::Pods;
use crate::store::Store;
use crate::{FencingToken, MemberId};

/// No rollout of a Deployment begins when so many pods have existed.
const NODES_MAX: usize = 9;
/// Longest time for which a stopping member waits until the group has taken over its vote.
const HANDOVER_WAIT_MAX: Duration = Duration::from_secs(15);
/// The shortest lease that the election timeout of the simulation allows.
const GAP_MAX: Duration = Duration::from_secs(2);
/// Without faults, a pod becomes ready or ends within this time.
const STEP_TIME_MAX: Duration = Duration::from_secs(20);

/// Whether and how pods are changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodChanges {
    /// The group does not follow its pods.
    Never,
    /// There are no faults, Kubernetes waits for each pod, and the group must keep a leader all the time.
    Graceful,
    /// All faults happen too. Kubernetes does not always wait, pods are killed, and DNS is wrong. At the end, all pods
    /// that ever existed come back with their old disks.
    WithFaults,
    /// Like `WithFaults`, with a known bug: a member drops voters that have left DNS without the consent of a majority.
    WithoutMajority,
}

/// The state of the pod of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pod {
    Running,
    /// The member has announced its stop at this time.
    Stopping(SimTime),
    /// The pod has ended at this time.
    Deleted(SimTime),
}

/// The work of Kubernetes.
#[derive(Debug, Default)]
pub(super) struct Controller {
    steps: VecDeque<Step>,
    /// When the last step was done.
    last_step: SimTime,
    /// How long DNS lists a pod that has ended. `None` if DNS lists no pod at all.
    dns_lag: Option<Duration>,
    /// When the group last had a leader with a majority.
    last_leader: Option<SimTime>,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Starts a pod with a new name and an empty disk.
    Create,
    /// Starts a deleted pod again with its disk.
    Restore(usize),
    Stop(usize),
    AwaitEnd(usize),
    /// Waits until all running pods are ready.
    AwaitReady,
}

// === impl World: Kubernetes ===

impl World {
    /// Lets Kubernetes and the stopping pods do what is due.
    pub(super) fn control_pods(&mut self) {
        for node in 0..self.nodes.len() {
            self.end_if_stopped(node);
            if self.setup.pods == PodChanges::WithoutMajority {
                self.drop_voters_without_majority(node);
            }
        }
        if self.setup.pods == PodChanges::Graceful {
            self.check_gap();
        }

        if self.controller.steps.is_empty() && !self.have_faults_ended {
            self.plan();
        }
        while let Some(&step) = self.controller.steps.front()
            && self.try_step(step)
        {
            self.controller.steps.pop_front();
            self.controller.last_step = self.now;
        }
        self.schedule(100 * MS, Event::ControlPods);
    }

    /// Whether Kubernetes is in the middle of an operation that must be finished.
    pub(super) fn is_changing_pods(&self) -> bool {
        self.setup.pods == PodChanges::Graceful && !self.controller.steps.is_empty()
    }

    /// Brings all pods back with their disks, if faults may have destroyed the majority.
    pub(super) fn restore_pods(&mut self) {
        if self.setup.pods != PodChanges::Graceful {
            self.controller.steps.clear();
            for node in &mut self.nodes {
                node.pod = Pod::Running;
            }
        }
    }

    /// The pods as the driver of a node would see them.
    pub(super) fn pods_seen_by(&self, node: usize) -> Pods {
        let mut pods = Pods::default();
        for (number, other) in self.nodes.iter().enumerate() {
            let is_cut = number != node && self.network.cut.contains(&(number, node));
            let is_connected = other.replica.is_some() && !is_cut;
            let is_listed = self.controller.dns_lag.is_some_and(|lag| match other.pod {
                Pod::Deleted(time) => self.now - time < lag,
                _ => true,
            });
            if is_connected && other.pod == Pod::Running {
                pods.running.insert(other.id);
            } else if is_connected {
                pods.stopping.insert(other.id);
            } else if !is_listed {
                pods.unlisted.insert(other.id);
            }
        }
        pods
    }

    /// Chooses the next operation. Each one begins and ends with three pods.
    fn plan(&mut self) {
        use Step::{AwaitEnd, AwaitReady, Create, Restore, Stop};

        let lags = [
            Some(Duration::ZERO),
            Some(30 * SECOND),
            Some(Duration::MAX),
            None,
        ];
        self.controller.dns_lag = lags[self.rng.index(lags.len())];
        let nodes = 0..self.nodes.len();
        let running: Vec<usize> = nodes
            .filter(|it| self.nodes[*it].pod == Pod::Running)
            .collect();
        let next = self.nodes.len();
        let victim = running[self.rng.index(running.len())];

        let mut steps = vec![AwaitReady];
        match self.rng.below(if next < NODES_MAX { 4 } else { 1 }) {
            // A rollout of a StatefulSet.
            0 => {
                for &node in &running {
                    steps.extend([Stop(node), AwaitEnd(node), Restore(node), AwaitReady]);
                }
            }
            // A rollout of a Deployment, which does not wait for the end of old pods.
            1 => {
                for &node in &running {
                    steps.extend([Create, AwaitReady, Stop(node)]);
                }
            }
            // Scaling to five, to two and to three.
            2 => steps.extend([
                Create,
                Create,
                AwaitReady,
                Stop(next + 1),
                Stop(next),
                Stop(victim),
                AwaitEnd(next + 1),
                AwaitEnd(next),
                AwaitEnd(victim),
                Restore(victim),
            ]),
            // An eviction from a Deployment.
            _ => steps.extend([Stop(victim), AwaitEnd(victim), Create]),
        }
        self.controller.steps = steps.into();
    }

    /// Returns false if the step must wait.
    fn try_step(&mut self, step: Step) -> bool {
        let is_done = match step {
            Step::Create => {
                let node = self.nodes.len();
                self.note_fault("new pod", node, 0);
                self.make_node();
                self.make_client(node);
                self.start(node);
                true
            }
            Step::Restore(node) => {
                self.note_fault("return of a pod", node, 0);
                self.nodes[node].stop();
                self.nodes[node].pod = Pod::Running;
                self.start(node);
                true
            }
            Step::Stop(node) => {
                self.stop_pod(node);
                true
            }
            Step::AwaitEnd(node) => matches!(self.nodes[node].pod, Pod::Deleted(_)),
            Step::AwaitReady => (0..self.nodes.len()).all(|node| self.is_ready_or_stopped(node)),
        };

        if self.setup.pods != PodChanges::Graceful {
            return is_done || self.rng.permille(20);
        }
        if !is_done && self.now - self.controller.last_step > STEP_TIME_MAX {
            self.report_violation(format!("Kubernetes waits forever at {step:?}"));
        }
        is_done
    }

    fn stop_pod(&mut self, node: usize) {
        let is_killed = self.setup.pods != PodChanges::Graceful && self.rng.permille(300);
        self.note_fault("stop of a pod", node, u64::from(is_killed));
        self.summary.stopped_pods += 1;
        self.applications_of(node, |world, client| world.kill_client(client, !is_killed));
        if is_killed {
            self.delete_pod(node);
        } else {
            self.nodes[node].pod = Pod::Stopping(self.now);
        }
    }

    fn delete_pod(&mut self, node: usize) {
        self.note_fault("end of a pod", node, 0);
        self.nodes[node].stop();
        self.nodes[node].pod = Pod::Deleted(self.now);
    }

    /// Ends a stopping pod as the shutdown of the binary does.
    fn end_if_stopped(&mut self, node: usize) {
        let machine = &self.nodes[node];
        let Pod::Stopping(since) = machine.pod else {
            return;
        };
        let pods = self.pods_seen_by(node);
        let status = machine.replica.as_ref().map(|replica| replica.status());
        let is_needed = status.is_some_and(|status| pods.needs_vote_of(machine.id, &status, 3));
        let wait = if is_needed {
            HANDOVER_WAIT_MAX
        } else {
            400 * MS
        };
        if self.now - since >= wait {
            self.delete_pod(node);
        }
    }

    fn is_ready_or_stopped(&self, node: usize) -> bool {
        let machine = &self.nodes[node];
        let has_its_place = machine.replica.as_ref().is_some_and(|replica| {
            let status = replica.status();
            let awaited_vote = self.pods_seen_by(node).awaited_vote(machine.id, &status, 5);
            status.leader != MemberId::NONE
                && status.members.contains_key(&machine.id)
                && awaited_vote.is_none()
        });
        has_its_place || machine.pod != Pod::Running
    }

    /// Checks that the group is never without a leader for longer than a lease.
    fn check_gap(&mut self) {
        let has_leader = self.nodes.iter().enumerate().any(|(node, machine)| {
            machine
                .replica
                .as_ref()
                .map(|replica| replica.status())
                .is_some_and(|it| it.leads && self.pods_seen_by(node).has_majority(&it))
        });
        if has_leader {
            self.controller.last_leader = Some(self.now);
        }
        let last_leader = self.controller.last_leader;
        if last_leader.is_some_and(|time| self.now - time > GAP_MAX) {
            self.report_violation("the group has had no leader for a whole lease".to_owned());
        }
    }

    /// The mistake of [`PodChanges::WithoutMajority`].
    fn drop_voters_without_majority(&mut self, node: usize) {
        let unlisted = self.pods_seen_by(node).unlisted;
        let machine = &mut self.nodes[node];
        let Some(replica) = &machine.replica else {
            return;
        };
        let mut other_voters = replica.status().voters;
        other_voters.retain(|id| *id != machine.id);
        if other_voters.is_empty() || !other_voters.iter().all(|id| unlisted.contains(id)) {
            return;
        }
        if machine
            .store
            .save(&replica.recovered_state(&self.group, FencingToken::UNSET))
            .is_ok()
        {
            machine.stop();
            self.start(node);
        }
    }
}
