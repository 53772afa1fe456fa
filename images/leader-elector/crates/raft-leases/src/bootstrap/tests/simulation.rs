//! Simulates pods with real replicas and empty disks, while DNS is late or partial, the network is partitioned, and
//! several pods stop at once. Terms must never overlap, and tokens must never go back. After the faults, all pods must
//! form one group, at the latest when the seeds have been replaced.
//!
//! `TEST_SEED=N` replays a failure, and `TEST_SEEDS=100000` runs that many seeds.

mod member;
mod network;

use std::collections::BTreeSet;
use std::time::Duration;

use testing::Rng;

use self::member::{Member, Term};
use self::network::Network;
use crate::Boottime;

/// The simulation advances in steps of this length, which is also the latency of the network and Raft's tick.
const STEP: Duration = Duration::from_millis(250);
const TTL: Duration = Duration::from_secs(8);
const EXPECT: u16 = 3;
const FAULTS_DURATION: Duration = Duration::from_secs(50);
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);

/// The rules that the members follow. The tests switch them off, to show that each one is needed.
#[derive(Clone, Copy)]
struct Rules {
    has_fence: bool,
    has_delay: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Workload {
    /// Pods keep their names, and the peer list names only the first [`EXPECT`] of them.
    StatefulSet,
    /// Pods get new names, and the peer list has all pods that existed when DNS was last updated.
    Deployment,
}

/// A pod that exists or has existed. Its index is its address.
struct Pod {
    ordinal: usize,
    created: Boottime,
    deleted: Option<Boottime>,
    member: Option<Member>,
}

/// The guarantee that a run has broken.
#[derive(Debug, thiserror::Error)]
enum Violation {
    #[error("no common leader:\n{0}")]
    NoCommonLeader(String),
    #[error("split brain: {0}")]
    SplitBrain(String),
    #[error("a token goes back: {0}")]
    TokenGoesBack(String),
}

struct World {
    rng: Rng,
    rules: Rules,
    workload: Workload,
    replicas: usize,
    now: Boottime,
    pods: Vec<Pod>,
    network: Network,
    /// The newest term. Its application may act until the deadline, even if the sidecar was killed.
    term: Option<Term>,
    /// Number of groups that have granted a lease.
    groups: u64,
}

impl World {
    fn new(seed: u64, rules: Rules) -> Self {
        let mut rng = Rng::new(seed);
        Self {
            workload: [Workload::StatefulSet, Workload::Deployment][rng.below(2)],
            replicas: usize::from(EXPECT) + rng.below(5),
            rng,
            rules,
            now: Boottime(Duration::from_mins(1)),
            pods: Vec::new(),
            network: Network::default(),
            term: None,
            groups: 0,
        }
    }

    /// Returns the number of groups that have granted a lease.
    fn run(mut self) -> Result<u64, Violation> {
        // In the other runs, the faults also hit the first bootstrap.
        if self.rng.below(4) > 0 {
            self.converges(RECOVERY_TIME_MAX)?;
        }
        let faults_end = self.now + FAULTS_DURATION;
        while self.now < faults_end {
            self.inject_fault();
            self.step()?;
        }

        self.network.heal();
        if !self.converges(RECOVERY_TIME_MAX / 2)? {
            // A group that has lost most of its voters, but not all its seeds, waits for an operator.
            self.stop_seeds(Duration::ZERO);
            if !self.converges(RECOVERY_TIME_MAX)? {
                let states: Vec<String> = self
                    .pods
                    .iter()
                    .filter_map(|pod| pod.member.as_ref())
                    .map(Member::describe)
                    .collect();
                return Err(Violation::NoCommonLeader(states.join("\n")));
            }
        }
        Ok(self.groups)
    }

    fn converges(&mut self, within: Duration) -> Result<bool, Violation> {
        let start = self.now;
        while self.now < start + within {
            self.step()?;
            let Some(term) = self.term.filter(|term| term.deadline > start + TTL) else {
                continue;
            };
            let members = self.pods.iter().filter_map(|pod| pod.member.as_ref());
            if members
                .filter(|it| it.hello.group_id() == term.group)
                .count()
                == self.replicas
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn inject_fault(&mut self) {
        // A member either is killed, or may take this long to hand over its vote.
        let grace = Duration::from_secs([0, 15][self.rng.below(2)]);
        match self.rng.below(240) {
            0 => self.stop_seeds(grace),
            1 => {
                self.stop_seeds(grace);
                self.network.stale_dns = usize::MAX << EXPECT;
            }
            2 | 3 => {
                let ordinal = self.rng.below(self.replicas);
                self.stop(grace, |it| it == ordinal);
            }
            4 => {
                let mask = self.rng.below(1 << self.replicas);
                self.stop(grace, |it| mask >> it & 1 == 1);
            }
            5 | 6 => self.network.partition = self.rng.below(1 << self.replicas),
            7..=12 => self.network.partition = 0,
            13 | 14 => self.network.stale_dns = self.rng.below(1 << self.replicas),
            15..=17 => self.network.stale_dns = 0,
            _ => {}
        }
    }

    fn stop_seeds(&mut self, grace: Duration) {
        let is_deployment = self.workload == Workload::Deployment;
        self.stop(grace, |ordinal| is_deployment || ordinal < EXPECT.into());
    }

    fn stop(&mut self, grace: Duration, is_chosen: impl Fn(usize) -> bool) {
        let pods = self.pods.iter_mut().filter(|pod| is_chosen(pod.ordinal));
        for member in pods.filter_map(|pod| pod.member.as_mut()) {
            member.stop_deadline = Some(self.now + grace);
        }
    }

    /// Deletes the pods whose members have exited, and creates missing ones after a random delay.
    fn control_pods(&mut self) {
        let mut ordinals = BTreeSet::new();
        for pod in &mut self.pods {
            if pod.member.take_if(|it| it.has_exited(self.now)).is_some() {
                pod.deleted = Some(self.now);
            }
            // A Deployment does not wait until a stopping pod has exited.
            if let Some(member) = &pod.member
                && (member.stop_deadline.is_none() || self.workload == Workload::StatefulSet)
            {
                ordinals.insert(pod.ordinal);
            }
        }

        for ordinal in 0..self.replicas {
            if ordinals.contains(&ordinal) || self.rng.below(3) > 0 {
                continue;
            }
            let name = match self.workload {
                Workload::StatefulSet => format!("app-{ordinal}"),
                Workload::Deployment => format!("app-{}", self.pods.len()),
            };
            self.pods.push(Pod {
                ordinal,
                created: self.now,
                deleted: None,
                member: Some(Member::new(name.into(), self.rules, &mut self.rng)),
            });
        }
    }

    fn step(&mut self) -> Result<(), Violation> {
        self.now += STEP;
        self.control_pods();
        self.network
            .deliver(self.now, self.workload, &mut self.pods, &mut self.rng);
        for index in 0..self.pods.len() {
            if let Some(member) = &mut self.pods[index].member
                && let Some(term) = member.turn(self.now, &mut self.rng)
            {
                self.check_term(term)?;
            }
        }
        Ok(())
    }

    fn check_term(&mut self, term: Term) -> Result<(), Violation> {
        let previous = self.term.replace(term);
        self.groups += u64::from(previous.is_none_or(|it| it.group != term.group));
        let Some(previous) = previous.filter(|it| (it.group, it.token) != (term.group, term.token))
        else {
            return Ok(());
        };
        if self.now < previous.deadline {
            return Err(Violation::SplitBrain(format!(
                "{term:?} overlaps with {previous:?}"
            )));
        }
        if term.token <= previous.token {
            return Err(Violation::TokenGoesBack(format!(
                "{term:?} after {previous:?}"
            )));
        }
        Ok(())
    }
}

#[test]
fn replaced_pods_never_cause_a_split_brain() {
    let rules = Rules {
        has_fence: true,
        has_delay: true,
    };
    let seeds = testing::rng::seeds(40);
    let mut replaced_groups = 0;
    for seed in seeds.clone() {
        let groups = World::new(seed, rules).run();
        replaced_groups += groups.unwrap_or_else(|error| panic!("TEST_SEED={seed}: {error}")) - 1;
    }
    eprintln!("seeds {seeds:?}: {replaced_groups} groups were replaced");
    // A simulation in which no group has a successor would prove nothing.
    assert!(replaced_groups >= (seeds.end - seeds.start) / 4);
}

#[test]
fn a_split_brain_is_found_without_the_fence_or_the_delay() {
    // Each search begins at a seed that has found the bug before.
    for (has_fence, has_delay, first_seed) in
        [(false, false, 10), (false, true, 286), (true, false, 39)]
    {
        let rules = Rules {
            has_fence,
            has_delay,
        };
        let seed = (first_seed..2_000).find(|seed| {
            World::new(*seed, rules)
                .run()
                .is_err_and(|error| matches!(error, Violation::SplitBrain(_)))
        });
        eprintln!("fence {has_fence}, delay {has_delay}: first split brain at seed {seed:?}");
        assert!(seed.is_some());
    }
}
