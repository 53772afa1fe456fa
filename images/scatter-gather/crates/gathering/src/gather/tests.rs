use super::*;
use crate::balance::Endpoint;
use crate::hedge::{HedgeConfig, Hedging};

const WHOLE: Outcome = Outcome::Ok { partial: false };

fn at(micros: u64) -> MonotonicUs {
    MonotonicUs::new(micros)
}

fn call(index: usize, attempt: usize) -> CallId {
    CallId { index, attempt }
}

/// A balancer in which each shard has replicas of its own.
pub(super) fn balancer(shards: usize, replicas: usize, hedge: HedgeConfig) -> Balancer {
    let mut balancer = Balancer::new(shards, Hedging::new(hedge), 42);
    balancer.endpoints = vec![Endpoint::default(); shards * replicas];
    balancer.shards = (0..shards)
        .map(|shard| {
            (shard * replicas..(shard + 1) * replicas)
                .map(EndpointId)
                .collect()
        })
        .collect();
    balancer
}

/// An idempotent request to all shards with a timeout of 1000 µs.
fn gather(shards: usize, needs: Quorum) -> Gather {
    let policy = Policy {
        needs,
        required: Vec::new(),
    };
    Gather::new(
        ShardNumber::all(shards),
        policy,
        Repetition::Safe,
        Start::AllShards,
        at(1_000),
    )
}

#[test]
fn a_failed_call_is_repeated_at_another_replica() {
    let mut balancer = balancer(2, 2, HedgeConfig::default());
    let mut gather = gather(2, Quorum::All);
    gather.begin(&mut balancer, at(0));
    assert_eq!(
        gather.steps,
        [Step::Call(call(0, 0)), Step::Call(call(1, 0))]
    );

    gather.steps.clear();
    gather.call_ended(call(0, 0), Outcome::Failed, &mut balancer, at(10));
    assert_eq!(gather.steps, [Step::Call(call(0, 1))]);
    let calls = &gather.shards()[0].calls;
    assert_ne!(calls[0].endpoint, calls[1].endpoint);

    gather.call_ended(call(0, 1), WHOLE, &mut balancer, at(20));
    // A second report for the same call changes nothing.
    gather.call_ended(call(0, 1), WHOLE, &mut balancer, at(20));
    assert_eq!(gather.finish(&mut balancer, at(20)), None);

    gather.call_ended(call(1, 0), Outcome::Busy, &mut balancer, at(30));
    gather.call_ended(call(1, 1), Outcome::Busy, &mut balancer, at(40));
    assert_eq!(gather.finish(&mut balancer, at(40)), Some(false));
    assert_eq!(gather.coverage().count(Status::Rejected), 1);
    for endpoint in &balancer.endpoints {
        assert_eq!(endpoint.in_flight, 0);
    }
}

#[test]
fn replicas_that_are_gone_use_up_neither_the_budget_nor_the_calls_of_a_shard() {
    let no_budget = HedgeConfig {
        burst: 0.0,
        ..HedgeConfig::default()
    };
    let mut balancer = balancer(1, 6, no_budget);
    let mut gather = gather(1, Quorum::All);
    gather.begin(&mut balancer, at(0));
    for attempt in 0..5 {
        gather.call_ended(call(0, attempt), Outcome::NotSent, &mut balancer, at(10));
    }
    gather.call_ended(call(0, 5), WHOLE, &mut balancer, at(20));
    assert_eq!(gather.finish(&mut balancer, at(20)), Some(true));
}

#[test]
fn a_failing_shard_without_replicas_leaves_the_budget_to_other_shards() {
    let one_retry = HedgeConfig {
        burst: 1.0,
        ..HedgeConfig::default()
    };
    let mut balancer = balancer(2, 2, one_retry);
    balancer.shards[0].pop();
    let mut gather = gather(2, Quorum::BestEffort);
    gather.begin(&mut balancer, at(0));

    gather.steps.clear();
    gather.call_ended(call(0, 0), Outcome::Failed, &mut balancer, at(10));
    gather.call_ended(call(1, 0), Outcome::Failed, &mut balancer, at(10));
    assert_eq!(gather.steps, [Step::Call(call(1, 1))]);
}

#[test]
fn late_calls_are_cancelled_and_unsafe_calls_are_not_repeated() {
    let mut balancer = balancer(3, 2, HedgeConfig::default());
    let mut gather = gather(3, Quorum::BestEffort);
    gather.repetition = Repetition::Unsafe;
    gather.begin(&mut balancer, at(0));

    gather.steps.clear();
    gather.call_ended(call(0, 0), Outcome::Failed, &mut balancer, at(10));
    assert_eq!(
        gather.steps,
        [],
        "the leaf may have carried out the request"
    );

    let partial = Outcome::Ok { partial: true };
    gather.call_ended(call(1, 0), partial, &mut balancer, at(10));
    assert_eq!(gather.due(&balancer), at(1_000));
    gather.wake(&mut balancer, at(1_000));
    assert_eq!(gather.steps, [Step::Cancel(call(2, 0))]);
    assert_eq!(gather.finish(&mut balancer, at(1_000)), Some(true));
    let coverage = "total=3, ok=1, failed=1, timeout=1, rejected=0, skipped=0, partial=1";
    assert_eq!(gather.coverage().to_string(), coverage);
}

#[test]
fn further_responses_are_waited_for_during_a_share_of_the_remaining_time() {
    let mut balancer = balancer(4, 1, HedgeConfig::default());
    let mut gather = gather(4, Quorum::Min(0.5, 0.25));
    gather.begin(&mut balancer, at(0));
    for shard in 0..2 {
        gather.call_ended(call(shard, 0), WHOLE, &mut balancer, at(200));
        assert_eq!(gather.finish(&mut balancer, at(200)), None);
    }

    // At 200 µs, 800 µs are left, and a quarter of them is 200 µs.
    assert_eq!(gather.due(&balancer), at(400));
    gather.steps.clear();
    assert_eq!(gather.finish(&mut balancer, at(400)), Some(true));
    assert_eq!(
        gather.steps,
        [Step::Cancel(call(2, 0)), Step::Cancel(call(3, 0))]
    );
    assert_eq!(gather.coverage().count(Status::Skipped), 2);
}

#[test]
fn a_request_that_crashes_its_leaf_reaches_only_one() {
    for (outcome, calls, result) in [(WHOLE, 4, None), (Outcome::Failed, 1, Some(false))] {
        let mut balancer = balancer(4, 1, HedgeConfig::default());
        let mut gather = Gather::new(
            ShardNumber::all(4),
            Policy::default(),
            Repetition::Safe,
            Start::Canary,
            at(1_000),
        );
        gather.begin(&mut balancer, at(0));
        assert_eq!(gather.steps, [Step::Call(call(0, 0))]);

        gather.call_ended(call(0, 0), outcome, &mut balancer, at(10));
        assert_eq!(gather.steps.len(), calls);
        assert_eq!(gather.finish(&mut balancer, at(10)), result);
        assert_eq!(gather.is_stopped_by_canary(), result.is_some());
    }
}

#[test]
fn a_shard_without_leaves_is_missing_in_the_response() {
    let mut balancer = balancer(2, 1, HedgeConfig::default());
    balancer.shards[1].clear();
    let mut gather = gather(2, Quorum::BestEffort);
    gather.begin(&mut balancer, at(0));
    gather.call_ended(call(0, 0), WHOLE, &mut balancer, at(5));
    assert_eq!(gather.finish(&mut balancer, at(5)), Some(true));
    assert!(gather.coverage().is_degraded());
}
