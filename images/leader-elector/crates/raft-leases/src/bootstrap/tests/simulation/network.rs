//! DNS and the connections between simulated pods.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use testing::Rng;

use super::{EXPECT, Pod, Workload};
use crate::bootstrap::SILENCE_MAX;
use crate::{Boottime, MemberId};

#[derive(Default)]
pub(super) struct Network {
    /// A bit for each ordinal, which gives its side of a network partition.
    pub(super) partition: usize,
    /// A bit for each ordinal that gets no new DNS responses.
    pub(super) stale_dns: usize,
    /// For a pod and a DNS name: the time whose state the last response showed.
    dns_times: BTreeMap<(usize, usize), Boottime>,
    /// The connections, by the receiving and the sending pod.
    connections: BTreeMap<(usize, usize), Connection>,
}

struct Connection {
    /// The member at the other end.
    id: MemberId,
    last_data: Boottime,
}

impl Network {
    pub(super) fn heal(&mut self) {
        self.partition = 0;
        self.stale_dns = 0;
    }

    /// Opens and closes connections, and delivers hellos and frames.
    pub(super) fn deliver(
        &mut self,
        now: Boottime,
        workload: Workload,
        pods: &mut [Pod],
        rng: &mut Rng,
    ) {
        let running: Vec<usize> = (0..pods.len())
            .filter(|it| pods[*it].member.is_some())
            .collect();
        let lists: BTreeMap<usize, Vec<Option<usize>>> = running
            .iter()
            .map(|&pod| (pod, self.peer_list(now, workload, pods, pod, rng)))
            .collect();

        for &from in &running {
            for &to in running.iter().filter(|to| **to != from) {
                let is_listed =
                    lists[&from].contains(&Some(to)) || lists[&to].contains(&Some(from));
                self.transmit(now, pods, from, to, is_listed);
            }
        }
        // Half of the pods close their connections when they exit, and the others just fall silent.
        self.connections.retain(|(_, from), it| {
            let is_closed = pods[*from].deleted.is_some() && it.id.0.is_multiple_of(2);
            !is_closed && now.since(it.last_data) < SILENCE_MAX
        });

        for (&own, list) in &lists {
            self.update_known_peers(workload, pods, own, list);
        }
    }

    /// The pods to which the peer list of `own` leads. `None` is a name without an address.
    fn peer_list(
        &mut self,
        now: Boottime,
        workload: Workload,
        pods: &[Pod],
        own: usize,
        rng: &mut Rng,
    ) -> Vec<Option<usize>> {
        let is_stale = self.stale_dns >> pods[own].ordinal & 1 == 1;
        // Each name is cached by itself, and the first response can be older than the pod.
        let mut resolve = |name: usize| {
            let time = self.dns_times.entry((own, name));
            let time = time.or_insert_with(|| now - Duration::from_secs(rng.below(30) as u64));
            if !is_stale && rng.below(3) == 0 {
                *time = now;
            }
            let time = *time;
            (0..pods.len()).filter(move |it| {
                pods[*it].created <= time && pods[*it].deleted.is_none_or(|end| time < end)
            })
        };
        match workload {
            Workload::Deployment => resolve(0).map(Some).collect(),
            Workload::StatefulSet => (0..EXPECT.into())
                .map(|ordinal| resolve(ordinal).find(|it| pods[*it].ordinal == ordinal))
                .collect(),
        }
    }

    fn transmit(
        &mut self,
        now: Boottime,
        pods: &mut [Pod],
        from: usize,
        to: usize,
        is_listed: bool,
    ) {
        let side = |pod: usize| self.partition >> pods[pod].ordinal & 1;
        if side(from) != side(to) {
            return;
        }
        let [sender, receiver] = pods.get_disjoint_mut([from, to]).unwrap();
        let sender = sender.member.as_mut().unwrap();
        let receiver = receiver.member.as_mut().unwrap();
        let hello = &sender.hello;

        let is_same_group = hello.group.is_some() && hello.group_id() == receiver.hello.group_id();
        let stays_open =
            || self.connections.contains_key(&(to, from)) && !hello.is_rival_of(&receiver.hello);
        // The members of a group pass on each other's addresses.
        let is_passed_on = || {
            let mut contacts = sender.known.hellos.keys();
            is_same_group && contacts.any(|id| receiver.known.hellos.contains_key(id))
        };
        if !is_listed && !stays_open() && !is_passed_on() {
            return;
        }

        let id = hello.id;
        self.connections
            .insert((to, from), Connection { id, last_data: now });
        if receiver.known.hellos.get(&id) != Some(hello) {
            receiver.known.hellos.insert(id, hello.clone());
        }
        if is_same_group {
            let frames = sender
                .outbox
                .extract_if(.., |(to, _)| *to == receiver.hello.id);
            receiver.inbox.extend(frames.map(|(_, frame)| (id, frame)));
        }
    }

    fn update_known_peers(
        &self,
        workload: Workload,
        pods: &mut [Pod],
        own: usize,
        list: &[Option<usize>],
    ) {
        let mut member = pods[own].member.take().unwrap();
        let connected: Vec<(usize, MemberId)> = self
            .connections
            .range((own, 0)..(own + 1, 0))
            .map(|((_, pod), connection)| (*pod, connection.id))
            .chain([(own, member.hello.id)])
            .collect();
        let is_listed = |pod: usize| match workload {
            Workload::StatefulSet => pods[pod].ordinal < EXPECT.into(),
            Workload::Deployment => list.contains(&Some(pod)),
        };
        let listed = connected.iter().filter(|(pod, _)| is_listed(*pod));
        let responds = |entry: Option<usize>| connected.iter().any(|(pod, _)| Some(*pod) == entry);

        let known = &mut member.known;
        known
            .hellos
            .retain(|id, _| connected.iter().any(|(_, it)| it == id));
        known.listed = BTreeSet::from_iter(listed.map(|(_, id)| *id));
        known.lists_everyone = workload == Workload::Deployment;
        let unreachable = list.iter().filter(|entry| !responds(**entry));
        known.unreachable = unreachable.map(|_| String::new()).collect();
        pods[own].member = Some(member);
    }
}
