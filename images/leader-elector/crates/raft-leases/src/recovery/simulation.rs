//! Simulates a group that loses its majority and is recovered. The old members return in any order, with or without
//! their disks, in this version or an older one, and perhaps behind a network partition.
//!
//! - While the recovered member is reachable, a current version grants nothing from the old state.
//! - Once all members reach each other, they become voters of the recovered group.
//! - That group then issues higher tokens than any before.
//! - An application gets no lease while one runs that its sidecar has seen granted to another.
//!
//! `TEST_SEED=N` replays a failure, and `TEST_SEEDS=20000` runs that many seeds.

mod member;

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use testing::Rng;

use self::member::{Grant, Member, Version};
use crate::bootstrap::{Founder, Group};
use crate::{Boottime, FencingToken};

/// The simulation advances in steps of this length, which is also the latency of the network and Raft's tick.
const STEP: Duration = Duration::from_millis(200);
const TTL: Duration = Duration::from_secs(4);
const CONVERGENCE_TIME_MAX: Duration = Duration::from_secs(90);
/// The member that the operator recovers.
const SURVIVOR: usize = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// The old members reach the survivor as soon as they start.
    Reachable,
    /// Old members run behind a network partition for a while, and any member may restart.
    Partitioned,
    /// Behind the partition, the operator recovers a second member.
    RecoveredTwice,
    /// Some old members run an older version. No fault interrupts their return, because they would pass the recovered
    /// term on to each other.
    MixedVersions,
    /// An older version has written the recovered state.
    RecoveredBeforeUpgrade,
    /// All members run an older version. The simulation must find the split.
    WithoutRules,
}

struct World {
    rng: Rng,
    scenario: Scenario,
    now: Boottime,
    members: Vec<Member>,
    /// A bit for each member, which gives its side of a network partition.
    partition: usize,
    /// All leases that applications have got, in their order.
    grants: Vec<Grant>,
    /// The recovered member whose state must stay, and the token with which that state begins.
    winner: Option<(usize, FencingToken)>,
    /// Whether the old state has granted a lease after the recovery.
    was_split: bool,
}

impl World {
    fn new(seed: u64, scenario: Scenario) -> Self {
        let mut rng = Rng::new(seed);
        let token_floor = FencingToken(*rng.pick(&[0, 0, 0, 9 << 49]));
        let follows_pods = rng.one_in(2);
        let mut members = Vec::new();
        for number in 0..*rng.pick(&[3, 3, 5]) {
            let version = match scenario {
                Scenario::WithoutRules => Version::Older,
                Scenario::MixedVersions if number != SURVIVOR && !rng.one_in(4) => Version::Older,
                _ => Version::Current,
            };
            let mut member = Member::new(number, version, token_floor, &mut rng);
            member.hello.pod = follows_pods.then(Default::default);
            members.push(member);
        }
        let group = Group::of(members.iter().map(|it| Founder::from(&it.hello)).collect());
        for member in &mut members {
            member.hello.group = Some(group.clone());
        }
        Self {
            rng,
            scenario,
            now: Boottime(Duration::from_hours(1)),
            members,
            partition: 0,
            grants: Vec::new(),
            winner: None,
            was_split: false,
        }
    }

    /// Returns whether the group was split for a while.
    fn run(mut self) -> Result<bool> {
        self.lose_majority()?;
        self.recover(SURVIVOR);
        self.return_old_members()?;

        self.partition = 0;
        self.run_until("the members stay split", Self::is_one_group)?;
        let (_, base) = self.winner.unwrap();
        ensure!(
            self.members.iter().all(|it| it.last_token() >= base),
            "the recovered state was lost"
        );

        let highest = self.grants.iter().map(|it| it.token).max();
        self.run_until("no lease has a higher token", |world| {
            world.grants.last().map(|it| it.token) > highest
        })?;
        Ok(self.was_split)
    }

    fn lose_majority(&mut self) -> Result<()> {
        for member in &mut self.members {
            member.start(self.now, &mut self.rng);
        }
        self.run_until("no first lease", |world| !world.grants.is_empty())?;
        // The survivor misses the last entries.
        self.partition = self.rng.below(2);
        self.run_up_to(Duration::from_secs(6))?;

        let survivors = 1 + self.rng.below(self.members.len() / 2);
        self.members[survivors..].iter_mut().for_each(Member::kill);
        self.partition = 0;
        let leases_end = self.now + TTL;
        self.run_until("the survivor keeps a leader", |world| {
            world.now > leases_end && !world.members[SURVIVOR].has_leader()
        })
    }

    fn recover(&mut self, number: usize) {
        let version = match self.scenario {
            Scenario::RecoveredBeforeUpgrade | Scenario::WithoutRules => Version::Older,
            _ => Version::Current,
        };
        let member = &mut self.members[number];
        member.recover(self.now, version, &mut self.rng);
        let base = member.last_token();
        if self.winner.is_none_or(|(_, previous)| base > previous) {
            self.winner = Some((number, base));
        }
    }

    fn return_old_members(&mut self) -> Result<()> {
        let count = self.members.len();
        if self.scenario == Scenario::RecoveredTwice {
            self.partition = 1 << (count - 1);
            self.members[count - 1].start(self.now, &mut self.rng);
            self.run_up_to(Duration::from_secs(2))?;
            self.recover(count - 1);
        } else if self.scenario == Scenario::MixedVersions {
            self.partition = self.rng.below(2);
        } else if self.scenario != Scenario::Reachable {
            let any = self.rng.below(1 << count);
            self.partition = *self.rng.pick(&[0, 1, 1, any]);
        }

        let mut order: Vec<usize> = (0..count).collect();
        order.retain(|it| !self.members[*it].is_running());
        self.rng.shuffle(&mut order);
        for number in order {
            let pause = *self.rng.pick(&[0, 0, 1, 6]);
            self.run_up_to(Duration::from_secs(pause))?;
            if self.rng.one_in(8) {
                self.members[number].wipe(&mut self.rng);
            }
            self.members[number].start(self.now, &mut self.rng);
        }

        for _ in 0..self.rng.below(4) {
            self.run_up_to(Duration::from_secs(10))?;
            if self.scenario == Scenario::MixedVersions {
                continue;
            }
            if self.scenario != Scenario::Reachable && self.rng.one_in(2) {
                self.partition = self.rng.below(1 << count);
            } else {
                let member = &mut self.members[self.rng.below(count)];
                member.kill();
                member.start(self.now, &mut self.rng);
            }
        }
        Ok(())
    }

    fn is_one_group(&self) -> bool {
        let leader = self.members[SURVIVOR].status.leader;
        self.members.iter().all(|member| {
            let status = &member.status;
            let all_vote = || {
                let mut ids = self.members.iter().map(|it| it.hello.id);
                ids.all(|id| status.voters.contains(&id))
            };
            member.has_leader() && status.leader == leader && member.fenced.is_none() && all_vote()
        })
    }

    fn run_until(&mut self, failure: &str, is_done: impl Fn(&Self) -> bool) -> Result<()> {
        let deadline = self.now + CONVERGENCE_TIME_MAX;
        while self.now < deadline {
            self.step()?;
            if is_done(self) {
                return Ok(());
            }
        }
        let states: Vec<String> = self.members.iter().map(Member::describe).collect();
        bail!("{failure}:\n{}", states.join("\n"))
    }

    fn run_up_to(&mut self, time: Duration) -> Result<()> {
        let steps_max = time.div_duration_f32(STEP) as usize;
        (0..self.rng.below(steps_max + 1)).try_for_each(|_| self.step())
    }

    fn step(&mut self) -> Result<()> {
        self.now += STEP;
        let count = self.members.len();
        for from in 0..count {
            for to in (0..count).filter(|to| *to != from) {
                let is_cut = self.partition >> from & 1 != self.partition >> to & 1;
                let [sender, receiver] = self.members.get_disjoint_mut([from, to]).unwrap();
                if is_cut || !sender.is_running() || !receiver.is_running() {
                    receiver.disconnect(sender);
                } else {
                    receiver.receive(sender);
                }
            }
        }

        for number in 0..count {
            let grant = self.members[number].turn(self.now, &mut self.rng)?;
            if let Some(grant) = grant {
                self.check_grant(number, grant)?;
                self.grants.push(grant);
            }
        }
        if let Some((winner, _)) = self.winner {
            let member = &self.members[winner];
            ensure!(member.status.applied > 0, "the recovered state was lost");
        }
        Ok(())
    }

    fn check_grant(&mut self, number: usize, grant: Grant) -> Result<()> {
        let member = &self.members[number];
        let is_current = member.version == Version::Current;
        if let Some((winner, base)) = self.winner
            && grant.token < base
        {
            self.was_split = true;
            let winner = self.members[winner].hello.id;
            ensure!(
                !is_current || !member.known.hellos.contains_key(&winner),
                "member {number} grants {grant:?} beside the recovered member"
            );
        }

        let mut running = self.grants.iter().filter(|it| self.now < it.deadline);
        let is_never_split = self.scenario == Scenario::Reachable;
        if let Some(other) = running.find(|it| is_never_split || member.has_seen(it.token)) {
            ensure!(!is_current, "{grant:?} overlaps with {other:?}");
        }
        let previous = self.grants.last().map(|it| it.token);
        ensure!(
            !is_never_split || Some(grant.token) > previous,
            "a token goes back: {grant:?} after {previous:?}"
        );
        Ok(())
    }
}

#[test]
fn old_members_join_the_recovered_group_in_any_order() {
    let scenarios = [
        Scenario::Reachable,
        Scenario::Partitioned,
        Scenario::RecoveredTwice,
        Scenario::MixedVersions,
        Scenario::RecoveredBeforeUpgrade,
    ];
    let seeds = testing::rng::seeds(50);
    let mut splits = 0;
    let mut failures = Vec::new();
    for seed in seeds.clone() {
        let scenario = scenarios[seed as usize % scenarios.len()];
        match World::new(seed, scenario).run() {
            Ok(was_split) => splits += u64::from(was_split),
            Err(error) => failures.push(format!("TEST_SEED={seed}, {scenario:?}: {error}")),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    eprintln!("seeds {seeds:?}: {splits} groups were split for a while");
    // A simulation in which the old members never grant a lease would prove little.
    assert!(splits >= (seeds.end - seeds.start) / 100);
}

#[test]
fn a_lasting_split_is_found_without_the_rules() {
    let stays_split = |seed| {
        let result = World::new(seed, Scenario::WithoutRules).run();
        result.is_err_and(|error| error.to_string().contains("stay split"))
    };
    assert!((0..20).any(stays_split));
}
