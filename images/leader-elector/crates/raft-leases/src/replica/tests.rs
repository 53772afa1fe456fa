//! Tests of replicas in a network without delays, one for each task of a replica. The simulation
//! tests faults.

mod batching;

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Completed, Options, Replica};
use crate::bootstrap::{Founder, Group, GroupId};
use crate::election::{Acquire, Command, Outcome, Session};
use crate::store::{MemoryStore, Store};
use crate::wire::{Frame, Join};
use crate::{Boottime, FencingToken, MemberId};

struct World {
    group: Group,
    now: Boottime,
    replicas: BTreeMap<MemberId, Replica>,
    disks: BTreeMap<MemberId, MemoryStore>,
    cut: Vec<MemberId>,
    completed_requests: Vec<(MemberId, Completed)>,
}

fn options(id: MemberId) -> Options {
    Options {
        id,
        name: format!("member-{}", id.0 % 10).into(),
        witness: false,
        tick: Duration::from_millis(25),
        election_ticks: 16,
        heartbeat_ticks: 4,
        max_voters: 5,
        min_voters: 3,
        dead_after: Duration::ZERO,
        seed: id.0,
        token_base: FencingToken(1_700_000_000 << 20),
        token_floor: FencingToken::UNSET,
        snapshot_every: 50,
    }
}

impl World {
    /// A group that has elected its leader.
    fn new(count: u64) -> Self {
        let founder = |id| Founder {
            id,
            name: options(id).name,
            witness: false,
        };
        let group = Group {
            id: GroupId(7),
            founders: (1..=count).map(MemberId).map(founder).collect(),
        };
        let mut world = Self {
            group,
            now: Boottime(Duration::from_secs(100)),
            replicas: BTreeMap::new(),
            disks: BTreeMap::new(),
            cut: Vec::new(),
            completed_requests: Vec::new(),
        };
        (1..=count).map(MemberId).for_each(|id| world.start(id));
        world.pass(Duration::from_secs(2));
        world
    }

    fn start(&mut self, id: MemberId) {
        let saved_state = self.disks.entry(id).or_default().load().expect("loads");
        let replica =
            Replica::new(options(id), &self.group, saved_state, self.now).expect("starts");
        self.replicas.insert(id, replica);
    }

    /// Lets all replicas work until none of them has anything left to do.
    fn settle(&mut self) {
        for _ in 0..1000 {
            let mut frames = Vec::new();
            for (&id, replica) in &mut self.replicas {
                while let Some(ready) = replica.ready(self.now) {
                    frames.extend(ready.frames.into_iter().map(|(to, frame)| (id, to, frame)));
                    self.disks
                        .entry(id)
                        .or_default()
                        .save(&ready.write)
                        .expect("saves");
                    let results = replica.after_write(self.now);
                    frames.extend(
                        results
                            .frames
                            .into_iter()
                            .map(|(to, frame)| (id, to, frame)),
                    );
                    let completed_requests = ready
                        .results
                        .completed_requests
                        .into_iter()
                        .chain(results.completed_requests);
                    self.completed_requests
                        .extend(completed_requests.map(|completed| (id, completed)));
                }
            }
            if frames.is_empty() {
                return;
            }
            for (from, to, frame) in frames {
                if self.cut.contains(&from) || self.cut.contains(&to) {
                    continue;
                }
                if let Some(replica) = self.replicas.get_mut(&to) {
                    replica.receive(self.now, from, frame);
                }
            }
        }
        panic!("the group does not come to rest");
    }

    fn pass(&mut self, duration: Duration) {
        let until = self.now + duration;
        while self.now < until {
            self.now += Duration::from_millis(25);
            self.replicas
                .values_mut()
                .for_each(|replica| replica.tick(self.now));
            self.settle();
        }
    }

    /// Like [`World::pass`], but calls replicas only when something is due. Returns the number of
    /// calls.
    fn rest(&mut self, duration: Duration) -> u32 {
        let until = self.now + duration;
        let mut turns = 0;
        while self.now < until {
            let now = self.now;
            let rests = self.replicas.values_mut().map(|replica| replica.idle(now));
            self.now = (now + rests.min().expect("a replica runs")).min(until);
            self.replicas
                .values_mut()
                .for_each(|replica| replica.tick(self.now));
            self.settle();
            turns += 1;
        }
        turns
    }

    fn leader(&self) -> MemberId {
        let leads = |(id, replica): (&MemberId, &Replica)| {
            (replica.status().leads && !self.cut.contains(id)).then_some(*id)
        };
        self.replicas
            .iter()
            .find_map(leads)
            .expect("a replica leads")
    }

    fn execute(&mut self, at: MemberId, command: Command) -> Outcome {
        let now = self.now;
        let number = self
            .replicas
            .get_mut(&at)
            .expect("runs")
            .request(now, command);
        self.settle();
        for (id, outcome) in &self.completed_requests {
            if let Completed::Command { request, outcome } = outcome
                && (*id, *request) == (at, number)
            {
                return outcome.clone();
            }
        }
        panic!("no outcome");
    }
}

fn acquire(session: u64, wait: bool) -> Command {
    Command::Acquire(Acquire {
        election: "e".into(),
        holder: format!("app-{session}").into(),
        session: Session(session),
        ttl: Duration::from_secs(2),
        priority: 0,
        wait,
        metadata: None,
        request_id: None,
    })
}

fn renew(session: u64, token: FencingToken) -> Command {
    Command::Renew {
        election: "e".into(),
        session: Session(session),
        token,
    }
}

fn token(outcome: &Outcome) -> FencingToken {
    match outcome {
        Outcome::Holds(lease) => lease.token,
        other => panic!("does not hold: {other:?}"),
    }
}

#[test]
fn a_group_founds_itself_grants_and_expires() {
    let mut world = World::new(3);
    let first = token(&world.execute(MemberId(1), acquire(10, false)));
    assert!(first > FencingToken(1_700_000_000 << 20));
    assert!(matches!(
        world.execute(MemberId(2), acquire(11, false)),
        Outcome::Held(_)
    ));
    assert!(matches!(
        world.execute(MemberId(3), acquire(12, true)),
        Outcome::Queued(Session(12))
    ));
    for _ in 0..4 {
        world.pass(Duration::from_secs(1));
        assert!(matches!(
            world.execute(MemberId(2), renew(10, first)),
            Outcome::Holds(_)
        ));
        assert!(matches!(
            world.execute(MemberId(3), renew(12, FencingToken::UNSET)),
            Outcome::Queued(_)
        ));
    }
    world.pass(Duration::from_millis(1_500));
    assert!(matches!(
        world.execute(MemberId(3), renew(12, FencingToken::UNSET)),
        Outcome::Queued(_)
    ));
    world.pass(Duration::from_millis(800));
    for replica in world.replicas.values() {
        let lease = replica.table().lease("e").expect("the next holds it");
        assert_eq!((lease.session, lease.token), (Session(12), first.next()));
    }
}

#[test]
fn a_lease_from_the_queue_lasts_one_ttl_from_the_last_renewal_of_its_candidate() {
    let mut world = World::new(3);
    let holder = |world: &World| {
        let lease = world.replicas[&world.leader()].table().lease("e");
        lease.map(|lease| lease.session)
    };
    world.execute(MemberId(1), acquire(10, false));
    world.execute(MemberId(2), acquire(11, true));
    world.pass(Duration::from_secs(1));
    world.execute(MemberId(2), renew(11, FencingToken::UNSET));

    world.pass(Duration::from_millis(1_975));
    assert_eq!(holder(&world), Some(Session(11)));
    world.pass(Duration::from_millis(50));
    assert_eq!(holder(&world), None);
}

#[test]
fn an_idle_group_wakes_only_for_heartbeats_and_misses_no_deadline() {
    let mut world = World::new(3);
    let leader = world.leader();
    let turns = world.rest(Duration::from_secs(10));
    assert!(turns <= 101, "{turns} turns with ten heartbeats a second");
    assert_eq!(world.leader(), leader);
    token(&world.execute(MemberId(1), acquire(10, false)));
    world.rest(Duration::from_millis(1_975));
    assert!(world.replicas[&leader].table().lease("e").is_some());
    world.rest(Duration::from_millis(50));
    assert_eq!(world.replicas[&leader].table().lease("e"), None);
    world.cut = vec![leader];
    world.rest(Duration::from_millis(1_500));
    assert_ne!(world.leader(), leader);
}

#[test]
fn a_partitioned_leader_is_replaced_and_catches_up_later() {
    let mut world = World::new(3);
    let first = token(&world.execute(MemberId(1), acquire(10, false)));
    let old = world.leader();
    world.cut = vec![old];
    world.pass(Duration::from_millis(1_500));
    let new = world.leader();
    assert_ne!(old, new);
    // The change of the leader does not extend the lease, which ends one time to live after its last
    // renewal.
    world.pass(Duration::from_millis(1_000));
    assert_eq!(world.replicas[&new].table().lease("e"), None);
    assert!(!world.replicas[&old].status().leads, "check-quorum");
    let other = (1..=3)
        .map(MemberId)
        .find(|id| ![old, new].contains(id))
        .expect("three");
    assert_eq!(
        token(&world.execute(other, acquire(20, false))),
        first.next()
    );
    world.cut.clear();
    world.pass(Duration::from_secs(1));
    assert_eq!(world.replicas[&old].table(), world.replicas[&new].table());
}

#[test]
fn the_log_stays_short_and_a_restart_finds_everything() {
    let mut world = World::new(3);
    let first = token(&world.execute(MemberId(1), acquire(10, false)));
    for _ in 0..500 {
        assert!(matches!(
            world.execute(MemberId(2), renew(10, first)),
            Outcome::Holds(_)
        ));
    }
    for (id, replica) in &world.replicas {
        assert!(
            replica.status().log_entries <= 300,
            "{}",
            replica.status().log_entries
        );
        assert!(world.disks[id].load().expect("loads").entries.len() <= 60);
    }
    (1..=3).map(MemberId).for_each(|id| world.start(id));
    world.pass(Duration::from_secs(1));
    assert!(matches!(
        world.execute(MemberId(3), renew(10, first)),
        Outcome::Holds(_)
    ));
    assert_eq!(
        world.replicas[&MemberId(1)].table(),
        world.replicas[&MemberId(2)].table()
    );
}

#[test]
fn a_wiped_disk_comes_back_as_a_new_member() {
    let mut world = World::new(3);
    token(&world.execute(MemberId(1), acquire(10, false)));
    world.replicas.remove(&MemberId(3));
    world.pass(Duration::from_secs(4));
    world.start(MemberId(13));
    for _ in 0..30 {
        let join = Join {
            id: MemberId(13),
            name: options(MemberId(13)).name,
            witness: false,
        };
        let now = world.now;
        world.replicas.get_mut(&MemberId(1)).expect("runs").receive(
            now,
            MemberId(13),
            Frame::Join(join),
        );
        world.pass(Duration::from_millis(500));
    }
    let status = world.replicas[&world.leader()].status();
    assert_eq!(status.voters, [1, 2, 13].map(MemberId));
    assert_eq!(
        status.members.keys().copied().collect::<Vec<_>>(),
        [1, 2, 13].map(MemberId)
    );
    assert_eq!(
        world.replicas[&MemberId(13)].table(),
        world.replicas[&MemberId(1)].table()
    );
    assert!(matches!(
        world.execute(MemberId(13), acquire(30, false)),
        Outcome::Holds(_) | Outcome::Held(_)
    ));
}

#[test]
fn a_resignation_succeeds_although_its_response_was_lost() {
    let mut world = World::new(3);
    let leader = world.leader();
    let other = (1..=3)
        .map(MemberId)
        .find(|id| *id != leader)
        .expect("three");
    token(&world.execute(other, acquire(10, false)));
    let now = world.now;
    let session = Session(10);
    let resign = Command::Resign {
        election: "e".into(),
        session,
        token: FencingToken::UNSET,
        successor: None,
    };
    let replica = world.replicas.get_mut(&other).expect("runs");
    let request = replica.request(now, resign);
    let ready = replica.ready(now).expect("asks the leader");
    replica.after_write(now);
    for (to, frame) in ready.frames {
        world
            .replicas
            .get_mut(&to)
            .expect("runs")
            .receive(now, other, frame);
    }
    // The member gets a snapshot, which has no results of commands.
    world.cut = vec![other];
    for session in 100..700 {
        world.execute(leader, acquire(session, false));
    }
    world.cut.clear();
    world.pass(Duration::from_secs(3));
    let done = Completed::Command {
        request,
        outcome: Outcome::Done,
    };
    assert!(
        world.completed_requests.contains(&(other, done)),
        "{:?}",
        world.completed_requests.last()
    );
}

#[test]
fn reads_wait_for_a_majority() {
    let mut world = World::new(3);
    for id in (1..=3).map(MemberId) {
        let now = world.now;
        let request = world.replicas.get_mut(&id).expect("runs").read(now);
        world.settle();
        assert!(
            world
                .completed_requests
                .contains(&(id, Completed::Read { request }))
        );
    }
    let leader = world.leader();
    world.cut = vec![leader];
    let now = world.now;
    let request = world.replicas.get_mut(&leader).expect("runs").read(now);
    world.pass(Duration::from_secs(5));
    assert!(
        world
            .completed_requests
            .contains(&(leader, Completed::Dropped { request }))
    );
}
