//! Runs many requests at the same time against leaves that respond, fail or stay silent at random, and checks rules
//! that must always hold.

use std::collections::BTreeSet;

use testing::Rng;

use super::tests::balancer;
use super::*;
use crate::hedge::HedgeConfig;

const TIMEOUT: Duration = Duration::from_millis(100);
const REQUESTS: usize = 30;

/// A request in progress.
struct Request {
    gather: Gather,
    /// Calls that have not ended.
    calls: BTreeSet<CallId>,
    begun: MonotonicUs,
}

fn random_policy(shards: usize, rng: &mut Rng) -> Policy {
    let needs = match rng.below(4) {
        0 => Quorum::All,
        1 => Quorum::Min(rng.below(11) as f64 / 10.0, rng.below(3) as f64 / 2.0),
        2 => Quorum::First(1 + rng.below(shards)),
        _ => Quorum::BestEffort,
    };
    let required = ShardNumber::all(shards).filter(|_| rng.one_in(8)).collect();
    Policy { needs, required }
}

fn random_outcome(rng: &mut Rng) -> Outcome {
    match rng.below(12) {
        0 => Outcome::Busy,
        1 => Outcome::NotSent,
        2 => Outcome::Failed,
        3 => Outcome::NonRetryable(400),
        4 => Outcome::TooLarge,
        5 => Outcome::Ok { partial: true },
        _ => Outcome::Ok { partial: false },
    }
}

// === impl Request ===

impl Request {
    fn begin(balancer: &mut Balancer, shards: usize, now: MonotonicUs, rng: &mut Rng) -> Self {
        let policy = random_policy(shards, rng);
        let repetition = if rng.one_in(2) {
            Repetition::Safe
        } else {
            Repetition::Unsafe
        };
        let start = if rng.one_in(4) {
            Start::Canary
        } else {
            Start::AllShards
        };
        let deadline = now + TIMEOUT;
        let mut gather = Gather::new(
            ShardNumber::all(shards),
            policy,
            repetition,
            start,
            deadline,
        );
        gather.begin(balancer, now);
        Self {
            gather,
            calls: BTreeSet::new(),
            begun: now,
        }
    }

    /// Carries out the steps, and checks them. Returns whether the request is finished.
    fn proceed(&mut self, balancer: &mut Balancer, now: MonotonicUs) -> bool {
        let result = self.gather.finish(balancer, now);
        for step in self.gather.take_steps() {
            match step {
                Step::Call(call) => {
                    self.check_call(call);
                    assert!(self.calls.insert(call));
                }
                Step::Cancel(call) => assert!(self.calls.remove(&call)),
            }
        }
        match result {
            Some(enough) => self.check_result(enough, now),
            None => assert!(
                !self.calls.is_empty(),
                "the request waits without any call: {:?}",
                self.gather
            ),
        }
        result.is_some()
    }

    /// No leaf is called twice for the same shard.
    fn check_call(&self, CallId { index, attempt }: CallId) {
        let calls = &self.gather.shards()[index].calls;
        let endpoint = calls[attempt].endpoint;
        let is_repeated = calls[..attempt]
            .iter()
            .any(|call| call.endpoint == endpoint);
        let reached = attempt - self.gather.shards()[index].unreached;
        assert!(reached < CALLS_MAX && !is_repeated, "{calls:?}");
    }

    fn check_result(&self, enough: bool, now: MonotonicUs) {
        assert!(self.calls.is_empty(), "a call is still open");
        assert!(now <= self.begun + TIMEOUT, "the request is late");

        let shards = self.gather.shards();
        let coverage = self.gather.coverage();
        let has_responded = |shard: &&Shard| shard.status == Status::Ok;
        let succeeded = shards.iter().filter(has_responded).count();
        assert_eq!(coverage.count(Status::Ok), succeeded);
        assert_eq!(coverage.count(Status::Pending), 0);
        if !enough {
            return;
        }

        let policy = &self.gather.policy;
        assert!(succeeded > 0);
        if policy.needs == Quorum::All {
            assert!(!coverage.is_degraded() || coverage.partial > 0);
        }
        for &shard in &policy.required {
            assert_eq!(shards[shard.0].status, Status::Ok);
        }
    }
}

fn run(seed: u64) {
    let mut rng = Rng::new(seed);
    let shards = 1 + rng.below(5);
    let replicas = 1 + rng.below(4);
    let hedge = HedgeConfig {
        enabled: rng.one_in(2),
        min_samples: 3,
        budget: 0.5,
        ..HedgeConfig::default()
    };
    let mut balancer = balancer(shards, replicas, hedge);
    let mut now = MonotonicUs::ZERO;
    let mut requests_left = REQUESTS;
    let mut open: Vec<Request> = Vec::new();
    while requests_left > 0 || !open.is_empty() {
        // A new request comes.
        if requests_left > 0 && (open.is_empty() || rng.one_in(4)) {
            requests_left -= 1;
            let mut request = Request::begin(&mut balancer, shards, now, &mut rng);
            if !request.proceed(&mut balancer, now) {
                open.push(request);
            }
            continue;
        }

        // The next timer expires.
        let due = |request: &Request| request.gather.due(&balancer);
        let next = (0..open.len())
            .min_by_key(|&at| due(&open[at]))
            .unwrap_or_default();
        let next_due = due(&open[next]).max(now);
        if rng.one_in(3) {
            now = next_due;
            open[next].gather.wake(&mut balancer, now);
            if open[next].proceed(&mut balancer, now) {
                open.remove(next);
            }
            continue;
        }

        // Before that, a client disconnects.
        let pause_us = rng.below(micros(next_due.since(now)) as usize / 8 + 1);
        now += Duration::from_micros(pause_us as u64);
        let at = rng.below(open.len());
        let request = &mut open[at];
        if rng.one_in(20) {
            let gather = &mut request.gather;
            gather.settle_pending(Status::Skipped, &mut balancer, now);
            open.remove(at);
            continue;
        }

        // Or a call ends.
        let calls: Vec<CallId> = request.calls.iter().copied().collect();
        let call = calls[rng.below(calls.len())];
        request.calls.remove(&call);
        let outcome = random_outcome(&mut rng);
        let gather = &mut request.gather;
        gather.call_ended(call, outcome, &mut balancer, now);
        if request.proceed(&mut balancer, now) {
            open.remove(at);
        }
    }
    for endpoint in &balancer.endpoints {
        assert_eq!(endpoint.in_flight, 0);
    }
}

#[test]
fn every_request_ends_in_time_and_leaves_nothing_open() {
    for seed in testing::rng::seeds(1000) {
        println!("TEST_SEED={seed}");
        run(seed);
    }
}
