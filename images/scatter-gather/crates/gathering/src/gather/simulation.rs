//! Simulates a fleet of leaves with queues, and measures how hedges change the latency of requests.
//!
//! Each leaf works on a limited number of calls at a time, and sometimes stops for a moment. The simulation runs the
//! same [`Gather`] as the product, so its figures hold for the product too.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use testing::Rng;
use testing::rng::amount;

use super::tests::balancer;
use super::*;
use crate::hedge::HedgeConfig;

const SHARDS: usize = 20;
const REPLICAS: usize = 2;
/// Average time that a leaf needs for a call.
const SERVICE_US: f64 = 5_000.0;
/// For how long a leaf stops.
const STALL: Duration = Duration::from_millis(100);
/// Average time between two stops. So a leaf stands still for a hundredth of the time.
const STALL_EVERY_US: f64 = 10_000_000.0;
const TIMEOUT: Duration = Duration::from_secs(2);
/// The `--in-flight-max` of the root. With this value the root is never busy, so hedges are not limited by its load.
const IN_FLIGHT_MAX: f64 = 1_024.0;

/// The conditions of a run.
#[derive(Clone, Copy, Debug)]
struct World {
    /// Share of the time in which leaves work, if there are no hedges.
    load: f64,
    /// Number of calls that a leaf works on at the same time.
    parallel: usize,
    requests: usize,
    /// Whether leaves stop working on cancelled calls.
    cancels: bool,
    /// All leaves are slower by this factor between the first quarter and the first third of the requests.
    slowdown: f64,
    bug: Option<Bug>,
}

/// Bugs that the simulation must find, to show that its checks work.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    HedgeWithoutBudget,
    HedgeToTheSame,
    /// The timeout does not include the time in the queue of a leaf.
    DeadlineWithoutQueue,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Event {
    /// A client sends a request.
    Arrival,
    /// A leaf stops for a moment.
    Stall(usize),
    /// A leaf has finished a call. The second number is from [`Leaf::begun`].
    Served(usize, u64),
    /// The timer of a request expires.
    Wake(usize),
}

/// The number of a request, and one of its calls.
type FleetCall = (usize, CallId);

#[derive(Default)]
struct Leaf {
    waiting: VecDeque<FleetCall>,
    /// Calls that the leaf works on, each with the value of `begun` for it.
    working: BTreeMap<u64, FleetCall>,
    /// Number of calls that the leaf has begun to work on.
    begun: u64,
    stalled_until: MonotonicUs,
}

/// Describes a rule that a run has broken.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct BrokenRule(String);

struct Figures {
    /// Latencies of the requests, in ten groups by their time of arrival.
    tenths: Vec<Vec<Duration>>,
    /// Number of hedges and retries for each first call.
    extra: f64,
}

impl Figures {
    /// A quantile of the latency in some of the ten groups, in milliseconds.
    fn quantile(&self, tenths: std::ops::Range<usize>, quantile: f64) -> f64 {
        let mut all: Vec<Duration> = self.tenths[tenths].concat();
        all.sort_unstable();
        micros(all[((all.len() - 1) as f64 * quantile) as usize]) as f64 / 1e3
    }
}

/// The state of a run.
struct Simulation {
    world: World,
    seed: u64,
    /// The limits that hedges must keep.
    hedge: HedgeConfig,
    now: MonotonicUs,
    balancer: Balancer,
    leaves: Vec<Leaf>,
    events: BinaryHeap<Reverse<(MonotonicUs, Event)>>,
    /// When each request began, and its state until it is finished.
    requests: Vec<(MonotonicUs, Option<Gather>)>,
    /// Number of requests in progress.
    in_flight: usize,
    /// Number of calls, with hedges and retries.
    calls: usize,
    tenths: Vec<Vec<Duration>>,
}

/// Runs a simulation. Returns an error if a rule is broken, such as the budget for hedges.
fn run(world: World, hedge: HedgeConfig, seed: u64) -> Result<Figures, BrokenRule> {
    let mut fleet_hedge = hedge.clone();
    if world.bug == Some(Bug::HedgeWithoutBudget) {
        fleet_hedge.budget = 9.0;
        fleet_hedge.burst = f64::MAX;
    }
    let mut simulation = Simulation {
        world,
        seed,
        now: MonotonicUs::ZERO,
        balancer: balancer(SHARDS, REPLICAS, fleet_hedge),
        hedge,
        leaves: (0..SHARDS * REPLICAS).map(|_| Leaf::default()).collect(),
        events: BinaryHeap::new(),
        requests: Vec::new(),
        in_flight: 0,
        calls: 0,
        tenths: vec![Vec::new(); 10],
    };
    simulation.schedule(1.0, Event::Arrival, 0);
    for leaf in 0..SHARDS * REPLICAS {
        simulation.schedule(STALL_EVERY_US, Event::Stall(leaf), leaf);
    }
    while let Some(Reverse((now, event))) = simulation.events.pop() {
        simulation.now = now;
        if let Some(request) = simulation.handle(event) {
            simulation.proceed(request)?;
        }
    }

    let first_calls = world.requests * SHARDS;
    let extra_calls = simulation.calls - first_calls;
    Ok(Figures {
        tenths: simulation.tenths,
        extra: extra_calls as f64 / first_calls as f64,
    })
}

impl Simulation {
    /// A random time with an exponential distribution, made only from the seed and `purpose`. So runs with
    /// different settings have the same requests and the same stops, and can be compared.
    fn exponential(&self, mean: f64, purpose: impl Hash) -> Duration {
        let mut hasher = DefaultHasher::new();
        (self.seed, purpose).hash(&mut hasher);
        let uniform = (Rng::new(hasher.finish()).draw() >> 11) as f64 / (1_u64 << 53) as f64;
        Duration::from_micros((-(1.0 - uniform).ln() * mean) as u64 + 1)
    }

    /// Schedules an event after a random time. `purpose` makes the time different from that of other events.
    fn schedule(&mut self, mean: f64, event: Event, purpose: usize) {
        let time = self.now + self.exponential(mean, (self.now, purpose));
        self.events.push(Reverse((time, event)));
    }

    /// Handles an event. Returns the request that has to proceed because of it.
    fn handle(&mut self, event: Event) -> Option<usize> {
        let now = self.now;
        let has_more_requests = self.requests.len() < self.world.requests;
        match event {
            Event::Arrival if has_more_requests => Some(self.begin_request()),
            Event::Stall(leaf) if has_more_requests => {
                self.leaves[leaf].stalled_until = now + STALL;
                self.schedule(STALL_EVERY_US, event, leaf);
                None
            }
            Event::Served(leaf, work) if self.leaves[leaf].working.contains_key(&work) => {
                let stalled_until = self.leaves[leaf].stalled_until;
                if stalled_until > now {
                    // The leaf has stopped, and finishes the call when it goes on.
                    self.events.push(Reverse((stalled_until, event)));
                    return None;
                }
                let (request, id) = self.leaves[leaf].working.remove(&work)?;
                self.work(leaf);
                let gather = self.requests[request].1.as_mut()?;
                let outcome = Outcome::Ok { partial: false };
                gather.call_ended(id, outcome, &mut self.balancer, now);
                Some(request)
            }
            Event::Wake(request) => {
                let gather = self.requests[request].1.as_mut()?;
                gather.wake(&mut self.balancer, now);
                Some(request)
            }
            _ => None,
        }
    }

    /// Begins a request, and schedules the next one. Returns its number.
    fn begin_request(&mut self) -> usize {
        let calls_at_once = REPLICAS * self.world.parallel;
        let pause_us = SERVICE_US / self.world.load / calls_at_once as f64;
        self.schedule(pause_us, Event::Arrival, usize::MAX);

        let load = self.in_flight as f64 / IN_FLIGHT_MAX;
        self.balancer.hedging.observe_request(load, self.now);
        self.in_flight += 1;
        let timeout = match self.world.bug {
            Some(Bug::DeadlineWithoutQueue) => 10 * TIMEOUT,
            _ => TIMEOUT,
        };
        let deadline = self.now + timeout;
        let mut gather = Gather::new(
            ShardNumber::all(SHARDS),
            Policy::default(),
            Repetition::Safe,
            Start::AllShards,
            deadline,
        );
        gather.begin(&mut self.balancer, self.now);
        self.requests.push((self.now, Some(gather)));
        self.requests.len() - 1
    }

    /// Carries out the steps of a request, and checks them.
    fn proceed(&mut self, request: usize) -> Result<(), BrokenRule> {
        let begun = self.requests[request].0;
        let Some(mut gather) = self.requests[request].1.take() else {
            return Ok(());
        };
        let result = gather.finish(&mut self.balancer, self.now);
        for step in gather.take_steps() {
            self.carry_out(step, request, &gather)?;
        }
        if result.is_none() {
            let due = gather.due(&self.balancer);
            self.events.push(Reverse((due, Event::Wake(request))));
            self.requests[request].1 = Some(gather);
            return Ok(());
        }

        self.in_flight -= 1;
        let took = self.now.since(begun);
        self.tenths[request * 10 / self.world.requests].push(took);
        if took > TIMEOUT {
            return Err(BrokenRule(format!("a response came after {took:?}")));
        }
        Ok(())
    }

    fn carry_out(&mut self, step: Step, request: usize, gather: &Gather) -> Result<(), BrokenRule> {
        let (Step::Call(id) | Step::Cancel(id)) = step;
        let calls = &gather.shards()[id.index].calls;
        let endpoint = match self.world.bug {
            Some(Bug::HedgeToTheSame) => calls[0].endpoint,
            _ => calls[id.attempt].endpoint,
        };
        let call = (request, id);
        if let Step::Call(..) = step {
            if id.attempt > 0 && endpoint == calls[0].endpoint {
                return Err(BrokenRule(
                    "the same leaf was called twice for a shard".to_owned(),
                ));
            }
            self.calls += 1;
            let first_calls = (self.requests.len() * SHARDS) as f64;
            let calls_max = first_calls * (1.0 + self.hedge.budget) + self.hedge.burst;
            if self.calls as f64 > calls_max {
                return Err(BrokenRule(
                    "there are more hedges than the budget allows".to_owned(),
                ));
            }
            self.leaves[endpoint.0].waiting.push_back(call);
        } else if self.world.cancels {
            let leaf = &mut self.leaves[endpoint.0];
            leaf.waiting.retain(|waiting| *waiting != call);
            leaf.working.retain(|_, working| *working != call);
        }
        self.work(endpoint.0);
        Ok(())
    }

    /// Lets a leaf begin the next calls in its queue, as many as it can work on at the same time.
    fn work(&mut self, leaf: usize) {
        let requests = self.world.requests;
        let slow_time = requests / 4..requests / 3;
        let service_us = match slow_time.contains(&self.requests.len()) {
            true => SERVICE_US * self.world.slowdown,
            false => SERVICE_US,
        };
        while self.leaves[leaf].working.len() < self.world.parallel {
            let Some(call) = self.leaves[leaf].waiting.pop_front() else {
                return;
            };
            let took = self.exponential(service_us, call);
            let state = &mut self.leaves[leaf];
            state.begun += 1;
            state.working.insert(state.begun, call);
            let begin = self.now.max(state.stalled_until);
            let served = Event::Served(leaf, state.begun);
            self.events.push(Reverse((begin + took, served)));
        }
    }
}

const CALM: World = World {
    load: 0.3,
    parallel: 1,
    requests: 8_000,
    cancels: true,
    slowdown: 1.0,
    bug: None,
};

fn with_hedges() -> HedgeConfig {
    HedgeConfig {
        enabled: true,
        ..HedgeConfig::default()
    }
}

fn without_hedges() -> HedgeConfig {
    HedgeConfig::default()
}

/// The 99th percentile of the latency in milliseconds, and the number of extra calls for each first call. Both are
/// averages of two runs, because a single run depends too much on when which leaf stops.
fn measure(world: World, hedge: &HedgeConfig, seed: u64) -> (f64, f64) {
    let first = run(world, hedge.clone(), seed).unwrap();
    let second = run(world, hedge.clone(), seed + 1).unwrap();
    let p99 = f64::midpoint(first.quantile(2..10, 0.99), second.quantile(2..10, 0.99));
    let extra = f64::midpoint(first.extra, second.extra);
    (p99, extra)
}

#[test]
fn hedges_halve_the_slowest_responses_within_their_budget() {
    for seed in testing::rng::seeds(1) {
        let (slow, _) = measure(CALM, &without_hedges(), seed);
        for &cancels in amount(&[true][..], &[true, false]) {
            let world = World { cancels, ..CALM };
            let (fast, extra) = measure(world, &with_hedges(), seed);
            println!("a third busy: p99 {slow:.1} ms, hedged {fast:.1} ms, {extra:.3} more calls");

            // Leaves that do not notice cancelled calls do half of the extra work for nothing.
            let expected_share = if cancels { 0.5 } else { 0.6 };
            assert!(fast < slow * expected_share);
            assert!(extra < with_hedges().budget);
        }
    }
}

#[test]
fn a_busy_fleet_is_not_made_busier() {
    let busy = World { load: 0.8, ..CALM };
    let busy_without_cancelling = World {
        cancels: false,
        ..busy
    };
    let parallel = World {
        parallel: 16,
        requests: 16_000,
        ..busy_without_cancelling
    };
    let worlds = [busy_without_cancelling, busy, parallel];
    for seed in testing::rng::seeds(1) {
        for world in worlds.into_iter().take(amount(1, worlds.len())) {
            let (without, _) = measure(world, &without_hedges(), seed);
            let (with, _) = measure(world, &with_hedges(), seed);
            println!("{world:?}: p99 {without:.1} ms, hedged {with:.1} ms");
            assert!(with < without * 1.1);
        }
    }
}

#[test]
fn leaves_that_work_on_many_calls_at_once_are_hedged_too() {
    let parallel = World {
        parallel: 16,
        requests: 16_000,
        ..CALM
    };
    for seed in testing::rng::seeds(1) {
        let (slow, _) = measure(parallel, &without_hedges(), seed);
        let (fast, _) = measure(parallel, &with_hedges(), seed);
        println!("many at once: p99 {slow:.1} ms, hedged {fast:.1} ms");
        assert!(fast < slow * 0.6);
    }
}

/// The median latency long after a time in which all leaves were slow, in milliseconds.
fn median_after_slow_time(hedge: HedgeConfig, seed: u64) -> f64 {
    let world = World {
        load: 0.6,
        cancels: false,
        slowdown: 2.5,
        ..CALM
    };
    run(world, hedge, seed).unwrap().quantile(6..10, 0.5)
}

#[test]
fn a_fleet_recovers_from_a_slow_time() {
    for seed in testing::rng::seeds(1) {
        let without = median_after_slow_time(without_hedges(), seed);
        let with = median_after_slow_time(with_hedges(), seed);
        println!("after a slow time: p50 {without:.1} ms, hedged {with:.1} ms");
        assert!(with < without * 1.5);
    }
}

#[test]
fn planted_bugs_are_found() {
    let overloaded = World { load: 1.5, ..CALM };
    let small_budget = HedgeConfig {
        budget: 0.02,
        ..with_hedges()
    };
    for seed in testing::rng::seeds(1) {
        for (world, hedge, bug) in [
            (CALM, small_budget.clone(), Bug::HedgeWithoutBudget),
            (CALM, with_hedges(), Bug::HedgeToTheSame),
            (overloaded, without_hedges(), Bug::DeadlineWithoutQueue),
        ] {
            assert!(run(world, hedge.clone(), seed).is_ok());
            let with_bug = World {
                bug: Some(bug),
                ..world
            };
            assert!(run(with_bug, hedge, seed).is_err(), "{bug:?}");
        }
    }
}
