//! Chooses which replica of a shard is called: of two random replicas, the one with fewer calls in progress. If both
//! have equally many, the faster one is called.
//!
//! This choice reduces the slowest latencies more than retries and hedges can do afterwards. A leaf that fails
//! several times in a row gets no calls for a while, and is then tested with a single call.
//!
//! A broken leaf often responds at once, for example with status 404, and so looks idle and fast. Such a status may
//! also be the client's fault, so it pauses no leaf. Instead, replicas are compared: the one with the larger share of
//! bad calls passes calls on to the other one.
//!
//! A leaf that has lost its data responds at once too, and with success. So speed and load count only between replicas
//! whose responses are of the same kinds. Otherwise it is unknown which replica is right, and each gets an equal share.

mod kinds;

use std::ops::{Index, IndexMut};
use std::time::Duration;

use retry_policy::RetryPolicy;
use timestamps::MonotonicUs;

use crate::hedge::Hedging;
use crate::latency::micros;
use crate::shard::ShardNumber;
use kinds::Kinds;

pub use kinds::Kind;

/// After this number of failures in a row, a leaf gets no calls for a while.
const FAILURES_MAX: u32 = 5;
/// For how long a leaf gets no calls after [`FAILURES_MAX`] failures, and after each further one.
const PAUSES: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_secs(1),
    pause_max: Duration::from_secs(30),
};
/// Weight of the newest latency in the average latency of a leaf.
const NEWEST_WEIGHT: f64 = 0.3;
/// The latency of a leaf counts as smaller by this factor for each call that a faster replica gets instead. So the
/// leaf is measured again, and one slow response does not exclude it for ever.
const PASSED_OVER_FACTOR: f64 = 0.96;
/// Weight of the newest call in the share of bad calls of a leaf.
const NEWEST_CALL_WEIGHT: f64 = 1.0 / 16.0;
/// Scales the chance that the preferred one of two leaves passes a call on to the other. If its share of bad calls is
/// higher by 0.1, the chance is 0.1 times this factor.
const PASS_ON_FACTOR: f64 = 2.0;
/// Highest chance that a leaf passes a call on. The remaining calls show when the leaf works again.
const PASS_ON_CHANCE_MAX: f64 = 15.0 / 16.0;
/// Load and speed are ignored if the share of a kind of responses differs by this amount between two replicas.
const KINDS_EXCESS_MAX: f64 = 1.0 / 3.0;
/// A leaf is frozen if it does not respond within this multiple of the usual latency, plus [`FROZEN_US`].
const FROZEN_FACTOR: f64 = 4.0;
const FROZEN_US: f64 = 10_000.0;

/// The leaves of a route, with their load and latency.
#[derive(Debug)]
pub struct Balancer {
    /// All leaves. A leaf keeps its index in this list as long as calls to it are open.
    pub endpoints: Vec<Endpoint>,
    /// The replicas of each shard.
    pub shards: Vec<Vec<EndpointId>>,
    /// Decides when a second replica is called.
    pub hedging: Hedging,
    random: u64,
}

/// The index of a leaf in [`Balancer::endpoints`].
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct EndpointId(pub usize);

/// The load and the latency of one leaf. A leaf may respond for several shards.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    /// Number of calls in progress.
    pub in_flight: u32,
    /// Average latency, in which newer responses count more than older ones.
    pub latency_us: f64,
    /// How many calls a faster replica got instead, since the last call to this leaf ended.
    passed_over: u16,
    /// Number of calls that got a response.
    pub responses: u64,
    /// Number of failed calls.
    pub failures: u64,
    /// Share of the recent calls that failed or were [`CallResult::Incomplete`].
    bad_share: f64,
    /// The kinds of the recent successful responses.
    kinds: Kinds,
    /// Number of failed calls since the last response.
    failures_in_a_row: u32,
    /// Until this time, the leaf is called only if all replicas of the shard are paused.
    paused_until: MonotonicUs,
}

/// How a call ended, for the statistics of the leaf.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CallResult {
    /// The leaf has responded.
    Responded,
    /// The leaf has responded without the whole result: with a status such as 404, with a partial response, or with one
    /// that is too long.
    Incomplete,
    /// The leaf has failed, or was busy.
    Failed,
    /// The call was cancelled before the leaf responded.
    Cancelled,
}

// === impl Balancer ===

impl Balancer {
    /// A balancer without leaves. `seed` is for the random choice between replicas.
    #[must_use]
    pub fn new(shards: usize, hedging: Hedging, seed: u64) -> Self {
        Self {
            endpoints: Vec::new(),
            shards: vec![Vec::new(); shards],
            hedging,
            // This random generator would return only zeros if it began with 0.
            random: seed | 1,
        }
    }

    /// Chooses a replica of a shard that is not in `tried`, and counts a call to it as in progress.
    pub fn choose(
        &mut self,
        shard: ShardNumber,
        tried: &[EndpointId],
        now: MonotonicUs,
    ) -> Option<EndpointId> {
        let replicas = self.shards.get(shard.0)?;
        if let ([only], []) = (&replicas[..], tried) {
            self.endpoints[*only].in_flight += 1;
            return Some(*only);
        }
        let mut candidates = replicas.clone();
        candidates.retain(|endpoint| !tried.contains(endpoint));

        // If all replicas are paused, calling one of them is better than a missing shard.
        let mut available = candidates.clone();
        available.retain(|&endpoint| self.endpoints[endpoint].is_available(now));
        if available.is_empty() {
            available = candidates;
        }

        let chosen = match available.len() {
            0 => return None,
            1 => available[0],
            count => {
                let first = self.draw(count);
                let second = (first + 1 + self.draw(count - 1)) % count;
                self.better(available[first], available[second])
            }
        };
        self.endpoints[chosen].in_flight += 1;
        Some(chosen)
    }

    /// The preferred one of two random leaves, unless that leaf passes the call on because more of its calls are bad.
    fn better(&mut self, first: EndpointId, second: EndpointId) -> EndpointId {
        let (preferred, other) = self.by_preference(first, second);
        let excess = self.endpoints[preferred].bad_share - self.endpoints[other].bad_share;
        let chance = (PASS_ON_FACTOR * excess).min(PASS_ON_CHANCE_MAX);
        if chance > 0.0 && self.happens(chance) {
            other
        } else {
            preferred
        }
    }

    /// Two random leaves, the less loaded one first. The more their responses differ in kind, the more often the
    /// random order stays.
    fn by_preference(&mut self, first: EndpointId, second: EndpointId) -> (EndpointId, EndpointId) {
        let (lighter, heavier) = self.by_load(first, second);
        let peer_kinds = &self.endpoints[heavier].kinds;
        let excess = self.endpoints[lighter].kinds.excess_over(peer_kinds);
        // Equal replicas differ a little by chance. The square keeps the effect of that small.
        let chance = (excess / KINDS_EXCESS_MAX).powi(2);
        if chance > 0.0 && self.happens(chance) {
            (first, second)
        } else {
            (lighter, heavier)
        }
    }

    /// Two leaves, the one with fewer calls in progress first. If both have equally many, the faster one is first.
    fn by_load(&mut self, first: EndpointId, second: EndpointId) -> (EndpointId, EndpointId) {
        let load = |endpoint: EndpointId| {
            let endpoint = &self.endpoints[endpoint];
            (endpoint.in_flight, endpoint.expected_latency_us())
        };
        let (lighter, heavier) = if load(second) < load(first) {
            (second, first)
        } else {
            (first, second)
        };

        if self.endpoints[lighter].in_flight == self.endpoints[heavier].in_flight {
            let slower = &mut self.endpoints[heavier];
            slower.passed_over = slower.passed_over.saturating_add(1);
        }
        (lighter, heavier)
    }

    /// Whether another replica of the shard has at most `load_share` times as many calls in progress as `endpoint`.
    /// Otherwise, a second call would not be faster, and would delay the calls of other requests.
    #[must_use]
    pub(crate) fn has_lighter(
        &self,
        shard: ShardNumber,
        endpoint: EndpointId,
        load_share: f64,
    ) -> bool {
        let load = |endpoint: EndpointId| f64::from(self.endpoints[endpoint].in_flight);
        let load_max = load_share * load(endpoint);
        self.shards[shard.0]
            .iter()
            .any(|&replica| replica != endpoint && load(replica) <= load_max)
    }

    /// Whether the last call to each of these leaves has failed. Cancelled calls do not count.
    #[must_use]
    pub fn all_failed(&self, endpoints: &[EndpointId]) -> bool {
        let has_failed = |&endpoint: &EndpointId| self.endpoints[endpoint].failures_in_a_row > 0;
        !endpoints.is_empty() && endpoints.iter().all(has_failed)
    }

    /// Whether a leaf of this shard that has not responded for this time has probably stopped working. A short timeout
    /// of a client does not show that. The fastest replica sets the usual latency, because a single slow response
    /// raises the average of a leaf, and a frozen leaf sends no response that lowers it.
    #[must_use]
    pub(crate) fn is_frozen(&self, shard: ShardNumber, waited: Duration) -> bool {
        let known_us = self.shards[shard.0]
            .iter()
            .map(|&replica| self.endpoints[replica].latency_us)
            .filter(|&latency_us| latency_us > 0.0);
        let usual_us = known_us.reduce(f64::min).unwrap_or(0.0);
        micros(waited) as f64 > FROZEN_FACTOR * usual_us + FROZEN_US
    }

    /// Updates the statistics of a leaf after a call that took this time.
    pub fn end(
        &mut self,
        endpoint: EndpointId,
        result: CallResult,
        took: Duration,
        now: MonotonicUs,
    ) {
        let Some(endpoint) = self.endpoints.get_mut(endpoint.0) else {
            return;
        };
        endpoint.in_flight = endpoint.in_flight.saturating_sub(1);
        let took_us = micros(took) as f64;
        match result {
            CallResult::Responded => endpoint.add_response(took_us),
            CallResult::Incomplete => endpoint.add_deficient_response(took_us),
            // The response would have taken at least this time.
            CallResult::Cancelled => endpoint.latency_us = endpoint.latency_us.max(took_us),
            CallResult::Failed => endpoint.add_failure(now),
        }
        endpoint.passed_over = 0;
    }

    /// Records the kind of a leaf's successful response.
    pub fn add_kind(&mut self, endpoint: EndpointId, kind: Kind) {
        if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
            endpoint.kinds.add(kind);
        }
    }

    /// Counts a response as bad afterwards, because it cannot be merged with those of the other shards.
    pub fn discard_response(&mut self, endpoint: EndpointId) {
        if let Some(endpoint) = self.endpoints.get_mut(endpoint.0) {
            endpoint.bad_share = (endpoint.bad_share + NEWEST_CALL_WEIGHT).min(1.0);
        }
    }

    /// Returns true with this chance.
    fn happens(&mut self, chance: f64) -> bool {
        const STEPS: usize = 1 << 16;
        ((self.draw(STEPS) + 1) as f64) <= chance * STEPS as f64
    }

    /// A random number below `count`, by xorshift (Marsaglia, 2003).
    fn draw(&mut self, count: usize) -> usize {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        (self.random % count as u64) as usize
    }
}

// === impl EndpointId ===

impl Index<EndpointId> for Vec<Endpoint> {
    type Output = Endpoint;

    #[inline]
    fn index(&self, id: EndpointId) -> &Endpoint {
        &self[id.0]
    }
}

impl IndexMut<EndpointId> for Vec<Endpoint> {
    #[inline]
    fn index_mut(&mut self, id: EndpointId) -> &mut Endpoint {
        &mut self[id.0]
    }
}

// === impl Endpoint ===

impl Endpoint {
    /// Whether the leaf gets calls. After a pause, it gets a single call, which tests whether it works again.
    #[must_use]
    pub fn is_available(&self, now: MonotonicUs) -> bool {
        let is_test_due = now >= self.paused_until && self.in_flight == 0;
        self.failures_in_a_row < FAILURES_MAX || is_test_due
    }

    /// The average latency, which counts less the longer the leaf was passed over.
    fn expected_latency_us(&self) -> f64 {
        self.latency_us * PASSED_OVER_FACTOR.powi(self.passed_over.into())
    }

    fn add_response(&mut self, took_us: f64) {
        self.latency_us = self.expected_latency_us();
        self.count_response(took_us);
        self.update_bad_share(false);
    }

    fn add_deficient_response(&mut self, took_us: f64) {
        // A quick refusal does not show that the leaf does its work quickly.
        self.count_response(took_us.max(self.latency_us));
        self.update_bad_share(true);
    }

    fn update_bad_share(&mut self, is_bad: bool) {
        self.bad_share += NEWEST_CALL_WEIGHT * (f64::from(is_bad) - self.bad_share);
    }

    /// Counts a response that took this time, and ends a pause.
    fn count_response(&mut self, took_us: f64) {
        self.responses += 1;
        self.failures_in_a_row = 0;
        self.paused_until = MonotonicUs::ZERO;
        if self.responses == 1 {
            self.latency_us = took_us;
        } else {
            self.latency_us += NEWEST_WEIGHT * (took_us - self.latency_us);
        }
    }

    fn add_failure(&mut self, now: MonotonicUs) {
        self.update_bad_share(true);
        self.failures += 1;
        // Calls that fail during a pause are mostly from the burst that caused it, so they do not make it longer.
        if now < self.paused_until {
            return;
        }
        self.failures_in_a_row = self.failures_in_a_row.saturating_add(1);
        if let Some(further_failures) = self.failures_in_a_row.checked_sub(FAILURES_MAX) {
            self.paused_until = now + PAUSES.pause(further_failures);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::hedge::HedgeConfig;

    const SHARD: ShardNumber = ShardNumber(0);
    const FIRST: EndpointId = EndpointId(0);
    const SECOND: EndpointId = EndpointId(1);

    fn at(micros: u64) -> MonotonicUs {
        MonotonicUs::new(micros)
    }

    fn us(micros: u64) -> Duration {
        Duration::from_micros(micros)
    }

    fn balancer(replicas: usize) -> Balancer {
        let mut balancer = Balancer::new(1, Hedging::new(HedgeConfig::default()), 7);
        balancer.endpoints = vec![Endpoint::default(); replicas];
        balancer.shards = vec![(0..replicas).map(EndpointId).collect()];
        balancer
    }

    #[test]
    fn the_replica_with_fewer_calls_is_chosen_and_none_twice() {
        let mut balancer = balancer(2);
        let first = balancer.choose(SHARD, &[], at(0)).unwrap();
        let second = balancer.choose(SHARD, &[], at(0)).unwrap();
        assert_ne!(first, second);
        assert_eq!(balancer.choose(SHARD, &[first], at(0)), Some(second));
        assert_eq!(balancer.choose(SHARD, &[FIRST, SECOND], at(0)), None);
    }

    /// Makes six calls and returns how many of them went to the first leaf.
    fn calls_to_first(balancer: &mut Balancer, now: MonotonicUs) -> usize {
        let chosen: Vec<EndpointId> = (0..6)
            .filter_map(|_| balancer.choose(SHARD, &[], now))
            .collect();
        for &endpoint in &chosen {
            balancer.end(endpoint, CallResult::Cancelled, us(0), now);
        }
        chosen.iter().filter(|&&endpoint| endpoint == FIRST).count()
    }

    #[test]
    fn a_failing_leaf_is_paused_and_then_tested_with_one_call() {
        let mut balancer = balancer(2);
        for _ in 0..FAILURES_MAX {
            balancer.endpoints[0].in_flight += 1;
            balancer.end(FIRST, CallResult::Failed, us(10), at(100));
        }
        assert_eq!(calls_to_first(&mut balancer, at(200)), 0);
        assert_eq!(calls_to_first(&mut balancer, at(100) + PAUSES.pause(0)), 1);

        // A paused leaf is called if there is no other replica.
        assert_eq!(balancer.choose(SHARD, &[SECOND], at(200)), Some(FIRST));
        balancer.end(FIRST, CallResult::Responded, us(10), at(300));
        assert!(balancer.endpoints[0].is_available(at(300)));
    }

    /// Makes 1,000 calls, of which `clients` are in progress at a time, and returns how many went to each leaf. The
    /// first leaf ends its calls at once, as `result` says for the number of the call. All others respond slowly.
    fn shares(
        balancer: &mut Balancer,
        clients: usize,
        result: impl Fn(usize) -> CallResult,
    ) -> Vec<usize> {
        let mut calls = vec![0; balancer.endpoints.len()];
        let mut open = VecDeque::new();
        for _ in 0..1000 {
            match balancer.choose(SHARD, &[], at(0)).unwrap() {
                FIRST => {
                    balancer.end(FIRST, result(calls[0]), us(10), at(0));
                    calls[0] += 1;
                }
                slow => {
                    open.push_back(slow);
                    calls[slow.0] += 1;
                }
            }
            if open.len() == clients {
                balancer.end(
                    open.pop_front().unwrap(),
                    CallResult::Responded,
                    us(30_000),
                    at(0),
                );
            }
        }
        for slow in open {
            balancer.end(slow, CallResult::Responded, us(30_000), at(0));
        }
        calls
    }

    #[test]
    fn a_leaf_that_is_fast_because_it_is_broken_gets_less_than_its_share() {
        for (replicas, clients) in [(2, 1), (2, 8), (4, 1), (4, 8)] {
            let share = 1000 / replicas;
            let refusing = shares(&mut balancer(replicas), clients, |_| CallResult::Incomplete);
            assert!(refusing[0] < share / 3, "{clients} clients: {refusing:?}");

            for bad in [CallResult::Incomplete, CallResult::Failed] {
                let every_other = |call| [bad, CallResult::Responded][call % 2];
                let calls = shares(&mut balancer(replicas), clients, every_other);
                assert!(calls[0] < share, "{clients} clients, {bad:?}: {calls:?}");
            }
        }
    }

    /// Makes 1,000 calls, one at a time, and returns how many went to the first leaf, which is the fastest. `kind`
    /// gets the leaf and the number of the call.
    fn calls_to_fastest(replicas: usize, kind: impl Fn(usize, usize) -> Kind) -> usize {
        let mut balancer = balancer(replicas);
        let mut calls = 0;
        for call in 0..1000 {
            let leaf = balancer.choose(SHARD, &[], at(0)).unwrap();
            let took_us = if leaf == FIRST { 10 } else { 30_000 };
            balancer.add_kind(leaf, kind(leaf.0, call));
            balancer.end(leaf, CallResult::Responded, us(took_us), at(0));
            calls += usize::from(leaf == FIRST);
        }
        calls
    }

    fn empty_if(is_empty: bool) -> Kind {
        if is_empty { Kind::EMPTY } else { Kind::TEXT }
    }

    #[test]
    fn a_fast_leaf_whose_responses_differ_in_kind_gets_about_its_share() {
        for replicas in [2, 4] {
            let calls = [
                calls_to_fastest(replicas, |leaf, _| empty_if(leaf == 0)),
                calls_to_fastest(replicas, |leaf, _| empty_if(leaf != 0)),
                calls_to_fastest(replicas, |leaf, call| empty_if(leaf == 0 && call > 50)),
                calls_to_fastest(replicas, |leaf, call| empty_if(leaf == 0 || call < 10)),
                calls_to_fastest(replicas, |leaf, call| empty_if(leaf == 0 || call % 2 == 0)),
            ];
            let calls_max = 1000 / replicas + 100;
            assert!(calls.iter().all(|&count| count < calls_max), "{calls:?}");
        }
    }

    #[test]
    fn a_fast_leaf_whose_responses_are_like_those_of_its_peer_is_preferred() {
        assert!(calls_to_fastest(2, |_, _| Kind::TEXT) > 990);
        for period in [1, 3] {
            let calls = calls_to_fastest(2, |_, call| empty_if(call % period == 0));
            assert!(calls > 900, "{calls}");
        }
    }

    #[test]
    fn one_slow_response_does_not_exclude_a_leaf() {
        let mut balancer = balancer(2);
        balancer.end(FIRST, CallResult::Responded, us(1_000_000), at(0));
        let mut calls = [0; 2];
        for _ in 0..300 {
            let leaf = balancer.choose(SHARD, &[], at(0)).unwrap();
            balancer.end(
                leaf,
                CallResult::Responded,
                us([10_000, 20_000][leaf.0]),
                at(0),
            );
            calls[leaf.0] += 1;
        }
        assert!(calls[0] > calls[1], "{calls:?}");
    }

    #[test]
    fn one_slow_response_does_not_hide_that_a_leaf_is_frozen() {
        let mut balancer = balancer(2);
        balancer.end(FIRST, CallResult::Responded, us(800_000), at(0));
        assert!(!balancer.is_frozen(SHARD, us(900_000)));
        balancer.end(SECOND, CallResult::Responded, us(5_000), at(0));
        assert!(balancer.is_frozen(SHARD, us(900_000)));
    }

    #[test]
    fn a_burst_of_failures_causes_only_the_first_pause() {
        let mut balancer = balancer(2);
        for _ in 0..100 {
            balancer.end(FIRST, CallResult::Failed, us(10), at(0));
        }
        let test = at(0) + PAUSES.pause(0);
        assert!(balancer.endpoints[0].is_available(test));

        balancer.end(FIRST, CallResult::Failed, us(10), test);
        assert!(!balancer.endpoints[0].is_available(test + PAUSES.pause(0)));
    }

    #[test]
    fn a_repaired_leaf_gets_its_calls_back() {
        let mut balancer = balancer(2);
        shares(&mut balancer, 1, |_| CallResult::Incomplete);
        let calls = shares(&mut balancer, 1, |_| CallResult::Responded);
        assert!(calls[0] > 500, "{calls:?}");
    }

    #[test]
    fn requests_that_all_leaves_refuse_pause_no_leaf() {
        let mut balancer = balancer(2);
        for _ in 0..100 {
            balancer.end(FIRST, CallResult::Incomplete, us(10), at(0));
            balancer.end(SECOND, CallResult::Incomplete, us(10), at(0));
        }
        assert_eq!(calls_to_first(&mut balancer, at(0)), 3);
    }

    #[test]
    fn a_shard_has_failed_when_each_of_its_leaves_has() {
        let mut balancer = balancer(2);
        assert!(
            !balancer.all_failed(&[FIRST, SECOND]),
            "no call has failed yet"
        );
        assert!(!balancer.all_failed(&[]), "no address is another problem");
        balancer.end(FIRST, CallResult::Failed, us(10), at(100));
        assert!(!balancer.all_failed(&[FIRST, SECOND]));
        balancer.end(SECOND, CallResult::Failed, us(10), at(100));
        assert!(balancer.all_failed(&[FIRST, SECOND]));
        balancer.end(FIRST, CallResult::Responded, us(10), at(200));
        assert!(!balancer.all_failed(&[FIRST, SECOND]));
    }
}
