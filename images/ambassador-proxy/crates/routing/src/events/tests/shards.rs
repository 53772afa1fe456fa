//! Simulates long pipelines, lost primaries and failing replicas in a pool of shards, with all choices from one seed.
//!
//! Every client writes a whole pipeline before it reads. Some use only one shard, some share their connection, so that
//! new requests follow unanswered ones, and all resend their pipeline after a disconnect.
//!
//! Only the primary of [`FAILING_SHARD`] fails, and time passes
//! quickly only while everything waits. So each error and each closed connection must have a cause that can be named.

mod clients;
mod faults;
mod judge;
mod nodes;
mod worker;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use testing::rng::Rng;

use crate::counters::WorkerStats;
use crate::table::{ClientIndex, UpstreamIndex};
use crate::{Budget, Core, PoolPlan};
use clients::Peer;
use nodes::{Connection, Nodes};

const SHARDS: usize = 3;
const FAILING_SHARD: usize = 0;
const CLIENTS: usize = 3;
/// Number of turns with new pipelines and new faults.
const TURNS: usize = 80;
/// Clients hang if no byte moves for this long.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// The cases that the default number of seeds must reach.
const CASES: &[&str] = &[
    "closed after CLUSTERDOWN",
    "closed after owed replies",
    "closed for memory",
    "error for a lost primary",
    "error instead of a disconnect",
    "pipeline resent",
    "shared connection",
    "failover in a cluster",
    "failover with Sentinel",
    "half-close behind read-ahead",
    "read from a cluster replica",
    "read from a Sentinel replica",
    "read in a transaction",
    "read-ahead",
    "read-ahead delays another client",
    "replica dies",
    "replica fails while replying",
    "replica hangs",
    "replica lags",
    "replica loads",
    "streaming from read-ahead",
];

type Cases = BTreeSet<&'static str>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Topology {
    Fixed,
    Sentinel,
    Cluster,
}

/// The choices that hold for a whole simulation.
#[derive(Clone, Copy, Debug)]
struct Setting {
    topology: Topology,
    replicas_per_shard: usize,
    disconnects: bool,
    loses_primaries: bool,
    has_large_values: bool,
    timeout: Option<Duration>,
    small_budget: Option<usize>,
}

struct World {
    rng: Rng,
    setting: Setting,
    core: Core,
    stats: Arc<WorkerStats>,
    plan: Option<PoolPlan>,
    now: Duration,
    /// When a byte last moved.
    last_progress: Duration,
    nodes: Nodes,
    /// For each shard, a hash tag that the first configuration places there.
    tags: Vec<String>,
    peers: BTreeMap<ClientIndex, Peer>,
    connections: BTreeMap<UpstreamIndex, Connection>,
    /// The last number that was given to a client or to a key.
    last_number: usize,
    has_lost_primary: bool,
    /// How many clients were rightly closed for not reading.
    slow_readers: u64,
    cases: Cases,
}

#[test]
fn simulated_pipelines_survive_failures_of_other_shards_and_of_replicas() {
    let seeds = testing::rng::seeds(300);
    let mut counts = BTreeMap::<&str, u64>::new();
    let mut broken = Vec::new();
    for seed in seeds.clone() {
        let Ok(cases) = std::panic::catch_unwind(|| World::new(seed).play()) else {
            eprintln!("seed {seed} fails: {:?}", World::new(seed).setting);
            broken.push(seed);
            if broken.len() > 5 {
                break;
            }
            continue;
        };
        for case in cases {
            *counts.entry(case).or_default() += 1;
        }
    }

    eprintln!("seeds {seeds:?}: {counts:?}");
    assert!(broken.is_empty(), "TEST_SEED replays one of {broken:?}");
    if seeds.count() >= 300 {
        for case in CASES {
            assert!(counts.contains_key(case), "never occurs: {case}");
        }
    }
}

// === impl Setting ===

impl Setting {
    fn draw(rng: &mut Rng) -> Setting {
        let topology = *rng.pick(&[Topology::Fixed, Topology::Sentinel, Topology::Cluster]);
        let has_large_values = rng.one_in(4);
        Setting {
            topology,
            replicas_per_shard: if topology == Topology::Fixed {
                0
            } else {
                rng.below(3)
            },
            disconnects: rng.one_in(2),
            loses_primaries: rng.one_in(2),
            has_large_values,
            timeout: (!rng.one_in(4)).then_some(Duration::from_millis(400)),
            small_budget: (has_large_values && rng.one_in(4)).then(|| 500_000 << rng.below(4)),
        }
    }
}

// === impl World ===

impl World {
    fn new(seed: u64) -> World {
        let mut rng = Rng::new(seed);
        let setting = Setting::draw(&mut rng);
        let stats = Arc::<WorkerStats>::default();
        let budget = Budget::divide(setting.small_budget.unwrap_or(1 << 30), 1).remove(0);
        let mut world = World {
            rng,
            setting,
            core: Core::new(Vec::new(), budget, 1, Arc::clone(&stats)),
            stats,
            plan: None,
            now: Duration::ZERO,
            last_progress: Duration::ZERO,
            nodes: Nodes::new(setting),
            tags: faults::tags_of_shards(),
            peers: BTreeMap::new(),
            connections: BTreeMap::new(),
            last_number: 0,
            has_lost_primary: false,
            slow_readers: 0,
            cases: Cases::new(),
        };
        world.discover();
        world
    }

    fn play(mut self) -> Cases {
        for _ in 0..TURNS {
            self.start_pipeline();
            self.cause_fault();
            self.turn();
        }

        // Replicas stay broken, because no client needs them.
        self.repair_primaries();
        self.last_progress = self.now;
        while !self.peers.is_empty() {
            for peer in self.peers.values_mut() {
                peer.half_closes |= peer.expected.is_empty();
            }
            self.turn();
            assert!(
                self.now - self.last_progress < SILENCE_MAX,
                "a client hangs"
            );
            assert!(self.now < 100 * SILENCE_MAX, "the simulation never ends");
        }

        self.close_connections();
        assert_eq!(self.core.upstreams.budget.bytes(), 0, "bytes that are left");
        &self.cases | &self.nodes.cases
    }

    fn note(&mut self, case: &'static str, occurs: bool) {
        if occurs {
            self.cases.insert(case);
        }
    }
}
