//! Simulates members that start, stop and lose their disks while hellos arrive late. At most one
//! group may ever have a majority. When the faults end, all members must belong to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use testing::Rng;

use super::super::*;

const SEEDS: u64 = 2000;
const STEPS: usize = 400;

struct Node {
    id: u64,
    name: Arc<str>,
    up: bool,
    group: Option<Group>,
    /// Whether the member has joined the group later. Only founders count for the majority.
    joined: bool,
    /// The hellos that the member has received, some of them long ago.
    heard: BTreeMap<u64, Hello>,
}

struct World {
    rng: Rng,
    nodes: Vec<Node>,
    last_id: u64,
    /// Groups that once had a majority of their founders, and have not lost it for good.
    alive: BTreeSet<GroupId>,
}

// === impl World ===

impl World {
    fn new(seed: u64, size: usize) -> Self {
        let mut world = Self {
            rng: Rng::new(seed),
            nodes: Vec::new(),
            last_id: 0,
            alive: BTreeSet::new(),
        };
        for number in 0..size {
            let id = world.new_id();
            let name = format!("n{number}").into();
            let up = false;
            let group = None;
            let heard = BTreeMap::new();
            world.nodes.push(Node {
                id,
                name,
                up,
                group,
                joined: false,
                heard,
            });
        }
        world
    }

    /// Ids are random numbers, as on real disks.
    fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        (self.rng.below(1 << 20) as u64) << 32 | self.last_id
    }

    fn hello(&self, node: usize) -> Hello {
        let it = &self.nodes[node];
        let expected = u16::try_from(self.nodes.len()).unwrap();
        let name = Arc::clone(&it.name);
        let group = it.group.clone();
        Hello {
            id: it.id,
            name,
            witness: false,
            advertise: "".into(),
            expected,
            group,
            pod: None,
        }
    }

    /// `to` receives the current hello of `from`, which replaces older ones with the same name.
    fn deliver_hello(&mut self, from: usize, to: usize) {
        if from == to || !self.nodes[from].up || !self.nodes[to].up {
            return;
        }
        let hello = self.hello(from);
        let heard = &mut self.nodes[to].heard;
        heard.retain(|_, old| old.name != hello.name);
        heard.insert(hello.id, hello);
    }

    fn decide(&mut self, node: usize) {
        let own = self.hello(node);
        let it = &mut self.nodes[node];
        if !it.up {
            return;
        }
        if let Some(group) = &it.group {
            // A group that never had a majority has never voted on anything.
            if !it.joined && !self.alive.contains(&group.id) && is_stranded(it.id, group, &it.heard)
            {
                self.wipe(node);
            }
            return;
        }
        match decide(&own, &it.heard, 0) {
            Decision::Wait(_) => {}
            Decision::Found(group) | Decision::Adopt(group) => it.group = Some(group),
            // The member can join only if the group has a leader.
            Decision::Join(group) if self.alive.contains(&group.id) => {
                it.group = Some(group);
                it.joined = true;
            }
            Decision::Join(_) => {}
        }
        self.check();
    }

    fn wipe(&mut self, node: usize) {
        let id = self.new_id();
        let it = &mut self.nodes[node];
        it.id = id;
        it.group = None;
        it.joined = false;
        it.heard.clear();
        self.check();
    }

    /// Groups that have a majority of their founders, whether these run or not.
    fn majorities(&self) -> BTreeMap<GroupId, usize> {
        let mut majorities = BTreeMap::new();
        for group in self.nodes.iter().filter_map(|node| node.group.as_ref()) {
            let of = |node: &&Node| node.group.as_ref().is_some_and(|it| it.id == group.id);
            let members = self.nodes.iter().filter(of);
            let founders = members.filter(|node| group.has_founder(node.id)).count();
            if founders > group.founders.len() / 2 {
                majorities.insert(group.id, founders);
            }
        }
        majorities
    }

    fn check(&mut self) {
        let majorities = self.majorities();
        assert!(majorities.len() <= 1, "two groups work: {majorities:?}");
        self.alive = majorities.into_keys().collect();
    }

    fn step(&mut self, wipes: &mut usize) {
        let one = self.rng.below(self.nodes.len());
        let other = self.rng.below(self.nodes.len());
        match self.rng.below(20) {
            0 | 1 => self.nodes[one].up = true,
            2 => {
                let node = &mut self.nodes[one];
                node.up = false;
                node.heard.clear();
            }
            3 if *wipes > 0 => {
                *wipes -= 1;
                self.wipe(one);
            }
            4..=9 => self.decide(one),
            _ => self.deliver_hello(other, one),
        }
    }

    /// Ends all faults: every member runs and hears from all others.
    fn settle(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.up = true);
        for _ in 0..8 {
            for node in 0..self.nodes.len() {
                (0..self.nodes.len()).for_each(|from| self.deliver_hello(from, node));
                self.decide(node);
            }
        }
    }
}

#[test]
fn at_most_one_group_works_and_in_the_end_one_does() {
    for seed in 0..SEEDS {
        let size = [1, 2, 3, 5][(seed % 4) as usize];
        let mut world = World::new(seed, size);
        // Number of lost disks that a group of this size can survive.
        let mut wipes = (size - 1) / 2;
        for _ in 0..STEPS {
            world.step(&mut wipes);
        }
        world.settle();
        let groups: BTreeSet<_> = world
            .nodes
            .iter()
            .map(|node| node.group.as_ref().map(|group| group.id))
            .collect();
        assert_eq!(groups.len(), 1, "seed {seed}: {groups:?}");
        assert!(groups.iter().all(Option::is_some), "seed {seed}: no group");
        assert_eq!(world.alive.len(), 1, "seed {seed}: no majority");
    }
}

#[test]
fn any_number_of_lost_disks_never_makes_two_groups() {
    for seed in 0..SEEDS {
        let mut world = World::new(seed, [2, 3, 4, 5][(seed % 4) as usize]);
        let mut wipes = 20;
        for _ in 0..STEPS {
            world.step(&mut wipes);
        }
    }
}
