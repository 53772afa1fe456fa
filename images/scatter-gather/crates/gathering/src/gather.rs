//! Decides for one request which leaves are called, when a call is repeated, and when there are enough responses.
//!
//! This module opens no connection and reads no clock, so that tests can replay every situation. The caller reports
//! what has happened and at which time, and carries out the [`Step`]s of [`Gather::take_steps`]. Times never
//! go backwards. Each shard has at most one response, even if two of its replicas were called.

use std::time::Duration;

use timestamps::MonotonicUs;

use crate::balance::{Balancer, CallResult, EndpointId};
use crate::latency::micros;
use crate::policy::{Coverage, Policy, Quorum, Status, Verdict};
use crate::shard::ShardNumber;

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

/// Highest number of calls for one shard: the first call, retries and a hedge. Calls that did not reach their leaf
/// do not count.
const CALLS_MAX: usize = 3;

/// The state of one request. A shard is named by its index in the request, which may leave out shards of the route.
#[derive(Debug)]
pub struct Gather {
    policy: Policy,
    repetition: Repetition,
    shards: Vec<Shard>,
    coverage: Coverage,
    /// No leaf is waited for after this time.
    deadline: MonotonicUs,
    /// Set when the responses are enough for the policy. Further responses are waited for until this time.
    enough_until: Option<MonotonicUs>,
    /// Whether the other shards still wait for the response of the first one, which is called alone as a test.
    canary: bool,
    /// See [`Gather::set_lacks_content`].
    lacks_content: bool,
    /// Decisions that the caller has not taken yet.
    steps: Vec<Step>,
}

/// Whether a call may be repeated although a leaf may have carried it out already.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Repetition {
    /// The request is idempotent.
    Safe,
    /// A second call could have a second effect.
    Unsafe,
}

/// Which shards are called when a request begins.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Start {
    /// All shards are called at once.
    AllShards,
    /// The first shard is called alone, and the others only when it has responded.
    Canary,
}

/// Why a call is made.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Purpose {
    First,
    Retry,
    Hedge,
}

/// The state of one shard.
#[derive(Debug, Default)]
pub struct Shard {
    /// Number of the shard in its route.
    pub number: ShardNumber,
    /// Whether the shard has responded, and how.
    pub status: Status,
    /// The calls for this shard, the first one first.
    pub calls: Vec<Call>,
    /// The leaf whose response counts for this shard.
    pub responded_by: Option<EndpointId>,
    /// How many calls did not reach their leaf.
    unreached: usize,
    /// The status with which the leaf refuses such a request, such as 404.
    declined: Option<u16>,
}

/// One call to a leaf.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The called leaf.
    pub endpoint: EndpointId,
    /// Whether this call is a hedge, which was sent because an earlier call was slow.
    pub hedged: bool,
    /// When the call was made.
    pub begun: MonotonicUs,
    /// Whether the call has not ended.
    open: bool,
    /// The delay of a hedge counts from this time, which is postponed whenever no other replica is less busy.
    hedge_delay_from: MonotonicUs,
}

/// Identifies one of the calls for a request.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct CallId {
    /// Index of the shard in [`Gather::shards`].
    pub index: usize,
    /// How many calls for this shard came before, which is the index in [`Shard::calls`].
    pub attempt: usize,
}

/// An instruction for the caller.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Step {
    /// Make this call.
    Call(CallId),
    /// Abort this call, because its response is not needed.
    Cancel(CallId),
}

/// The result of a call to a leaf.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    /// The leaf has responded.
    Ok {
        /// Whether the leaf has marked its response as partial.
        partial: bool,
    },
    /// The leaf was busy and has not processed the request.
    Busy,
    /// The leaf did not get the request, for example because the connection was refused.
    NotSent,
    /// The leaf failed, or its response was lost. Another replica may succeed.
    Failed,
    /// The leaf refuses the request with this status, and other replicas would do the same.
    NonRetryable(u16),
    /// The response is longer than allowed.
    TooLarge,
    /// This process had no connection left for the call, or no memory for its response. The leaf has not failed.
    Overloaded,
}

// === impl Gather ===

impl Gather {
    /// A request to these shards of a route.
    #[must_use]
    pub fn new(
        shards: impl IntoIterator<Item = ShardNumber>,
        policy: Policy,
        repetition: Repetition,
        start: Start,
        deadline: MonotonicUs,
    ) -> Self {
        let shard = |number| Shard {
            number,
            ..Shard::default()
        };
        let shards: Vec<Shard> = shards.into_iter().map(shard).collect();
        Self {
            policy,
            repetition,
            coverage: Coverage::new(shards.len()),
            deadline,
            enough_until: None,
            canary: start == Start::Canary && shards.len() > 1,
            lacks_content: false,
            steps: Vec::new(),
            shards,
        }
    }

    /// Sets whether the request still needs a response with a body. As long as it does, the remaining shards are
    /// waited for until the deadline, even if the empty responses are enough for the policy.
    pub fn set_lacks_content(&mut self, lacks_content: bool) {
        self.lacks_content = lacks_content;
    }

    /// Removes and returns the steps that the caller has to carry out.
    pub fn take_steps(&mut self) -> Vec<Step> {
        std::mem::take(&mut self.steps)
    }

    /// All shards of the request.
    #[must_use]
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// How many shards have responded, failed, and so on.
    #[must_use]
    pub fn coverage(&self) -> Coverage {
        self.coverage
    }

    /// Whether the first shard was called alone as a test, and failed.
    #[must_use]
    pub fn is_stopped_by_canary(&self) -> bool {
        self.canary && self.shards[0].status != Status::Pending
    }

    /// Makes the first call for each shard, or for the first shard alone if it is a canary.
    pub fn begin(&mut self, balancer: &mut Balancer, now: MonotonicUs) {
        let count = if self.canary { 1 } else { self.shards.len() };
        for index in 0..count {
            self.call_first(index, balancer, now);
        }
    }

    /// Makes the first call for a shard.
    fn call_first(&mut self, index: usize, balancer: &mut Balancer, now: MonotonicUs) {
        balancer.hedging.earn(1);
        let has_leaf = self.call(index, Purpose::First, balancer, now);
        if !has_leaf {
            self.settle(index, Status::Rejected, balancer, now);
        }
    }

    /// Calls a replica that was not called for this shard before. Returns false if all were called.
    fn call(
        &mut self,
        index: usize,
        purpose: Purpose,
        balancer: &mut Balancer,
        now: MonotonicUs,
    ) -> bool {
        let shard = &mut self.shards[index];
        let tried: Vec<EndpointId> = shard.calls.iter().map(|call| call.endpoint).collect();
        let Some(endpoint) = balancer.choose(shard.number, &tried, now) else {
            return false;
        };
        let attempt = shard.calls.len();
        self.steps.push(Step::Call(CallId { index, attempt }));
        shard.calls.push(Call {
            endpoint,
            hedged: purpose == Purpose::Hedge,
            begun: now,
            open: true,
            hedge_delay_from: now,
        });
        true
    }

    /// Reports that a call has ended. The report is ignored if the call was cancelled before.
    pub fn call_ended(
        &mut self,
        CallId { index, attempt }: CallId,
        outcome: Outcome,
        balancer: &mut Balancer,
        now: MonotonicUs,
    ) {
        let shard = &mut self.shards[index];
        let Some(call) = shard.calls.get_mut(attempt).filter(|call| call.open) else {
            return;
        };
        call.open = false;
        let call = *call;
        let took = now.since(call.begun);

        let result = match outcome {
            Outcome::Ok { partial: false } => CallResult::Responded,
            Outcome::Ok { partial: true } | Outcome::NonRetryable(_) | Outcome::TooLarge => {
                CallResult::Incomplete
            }
            Outcome::Busy | Outcome::NotSent | Outcome::Failed => CallResult::Failed,
            Outcome::Overloaded => CallResult::Cancelled,
        };
        balancer.end(call.endpoint, result, took, now);
        if matches!(result, CallResult::Responded | CallResult::Incomplete) && !call.hedged {
            balancer.hedging.record(took, now);
        }

        let status = match outcome {
            Outcome::Ok { partial } => {
                self.coverage.partial += usize::from(partial);
                shard.responded_by = Some(call.endpoint);
                let has_hedge = shard.calls.iter().any(|call| call.hedged);
                if has_hedge && call.hedged {
                    balancer.hedging.counters.won += 1;
                } else if has_hedge {
                    balancer.hedging.counters.lost += 1;
                }
                Status::Ok
            }
            Outcome::NonRetryable(status) => {
                shard.declined = Some(status);
                Status::Failed
            }
            Outcome::TooLarge => Status::TooLarge,
            Outcome::Overloaded => Status::Rejected,
            Outcome::Busy | Outcome::NotSent | Outcome::Failed => {
                match self.retry(index, outcome, balancer, now) {
                    Some(status) => status,
                    None => return,
                }
            }
        };
        self.settle(index, status, balancer, now);

        // The canary protects the other leaves from requests that crash a leaf. A leaf that responds, even with a
        // refusal, shows that the request is harmless.
        if self.canary && !matches!(outcome, Outcome::Failed | Outcome::NotSent) {
            self.canary = false;
            for index in 1..self.shards.len() {
                self.call_first(index, balancer, now);
            }
        }
    }

    /// Repeats a failed call at another replica, if that is allowed. Returns the final status of the shard, or
    /// `None` if an open call may still succeed.
    fn retry(
        &mut self,
        index: usize,
        outcome: Outcome,
        balancer: &mut Balancer,
        now: MonotonicUs,
    ) -> Option<Status> {
        let shard = &mut self.shards[index];
        shard.unreached += usize::from(outcome == Outcome::NotSent);
        if shard.calls.iter().any(|call| call.open) {
            return None;
        }

        // After `Failed`, the leaf may have carried out the request.
        let is_safe = self.repetition == Repetition::Safe || outcome != Outcome::Failed;
        // A call that did not reach its leaf has caused no load, so the next one is not an extra call.
        let is_free = outcome == Outcome::NotSent;
        let may_retry = is_safe
            && shard.calls.len() - shard.unreached < CALLS_MAX
            && now < self.deadline
            && shard.has_uncalled_replica(balancer)
            && (is_free || balancer.hedging.spend());
        if may_retry && self.call(index, Purpose::Retry, balancer, now) {
            balancer.hedging.counters.retries += 1;
            return None;
        }
        match outcome {
            Outcome::Busy => Some(Status::Rejected),
            _ => Some(Status::Failed),
        }
    }

    /// Sets the final status of a shard, and cancels its open calls.
    fn settle(&mut self, index: usize, status: Status, balancer: &mut Balancer, now: MonotonicUs) {
        let shard = &mut self.shards[index];
        shard.status = status;
        self.coverage.settle(status);
        for (attempt, call) in shard.calls.iter_mut().enumerate() {
            if !call.open {
                continue;
            }
            call.open = false;
            let took = now.since(call.begun);
            let is_frozen = status == Status::Timeout && balancer.is_frozen(shard.number, took);
            let result = match is_frozen {
                true => CallResult::Failed,
                false => CallResult::Cancelled,
            };
            balancer.end(call.endpoint, result, took, now);

            // The latency of a frozen leaf is the timeout. If it counted, hedges would be sent only after the
            // timeout.
            if !call.hedged && !is_frozen {
                balancer.hedging.record(took, now);
            }
            self.steps.push(Step::Cancel(CallId { index, attempt }));
        }
    }

    /// Sends the hedges that are due. At the deadline, abandons all shards that have not responded.
    pub fn wake(&mut self, balancer: &mut Balancer, now: MonotonicUs) {
        if now >= self.deadline {
            self.settle_pending(Status::Timeout, balancer, now);
            return;
        }
        let Some(delay) = self.hedge_delay(balancer) else {
            return;
        };
        for index in 0..self.shards.len() {
            let shard = &mut self.shards[index];
            let due = shard.hedge_due(delay);
            if due.is_none_or(|due| now < due) {
                continue;
            }
            let call = &mut shard.calls[0];
            call.hedge_delay_from += delay / 16;

            // A hedge helps only at a replica that is less busy. Replicas that process many calls at the same time
            // rarely differ by half, so a smaller difference is enough after a longer wait.
            let waited = now.since(call.begun);
            let load_share = if waited < 2 * delay { 0.5 } else { 0.8 };
            if balancer.has_lighter(shard.number, call.endpoint, load_share)
                && balancer.hedging.may_hedge()
            {
                self.call(index, Purpose::Hedge, balancer, now);
            }
        }
    }

    /// When [`Gather::wake`] must be called, unless a call ends earlier.
    #[must_use]
    pub fn due(&self, balancer: &Balancer) -> MonotonicUs {
        let enough_until = self.enough_until.unwrap_or(MonotonicUs::NEVER);
        let end = enough_until.min(self.deadline);
        let Some(delay) = self.hedge_delay(balancer) else {
            return end;
        };
        self.shards
            .iter()
            .filter_map(|shard| shard.hedge_due(delay))
            .fold(end, MonotonicUs::min)
    }

    /// How long after a call its hedge is sent. `None` if this request gets no hedges.
    fn hedge_delay(&self, balancer: &Balancer) -> Option<Duration> {
        balancer
            .hedging
            .delay()
            .filter(|_| self.repetition == Repetition::Safe)
    }

    /// Ends the request if there are enough responses, or if there cannot be enough. Then returns whether there are
    /// enough, and cancels all open calls. Returns `None` as long as the request has to wait.
    pub fn finish(&mut self, balancer: &mut Balancer, now: MonotonicUs) -> Option<bool> {
        let is_enough = match self.verdict() {
            Verdict::Wait => return None,
            Verdict::Enough | Verdict::Done if self.lacks_content && self.has_pending_calls() => {
                return None;
            }
            Verdict::Enough if self.waits_for_more(now) => return None,
            Verdict::Enough | Verdict::Done => true,
            // If all shards refuse the request with the same status, the client gets that status instead of an error
            // about the leaves. So the others are waited for.
            Verdict::Unsatisfiable if self.declined().is_some() && self.has_pending_calls() => {
                return None;
            }
            Verdict::Unsatisfiable => false,
        };
        self.settle_pending(Status::Skipped, balancer, now);
        Some(is_enough)
    }

    fn verdict(&self) -> Verdict {
        if self.is_stopped_by_canary() {
            return Verdict::Unsatisfiable;
        }
        self.policy.judge(&self.coverage, |number| {
            // A shard that the client did not want is not missing.
            let shard = self.shards.iter().find(|shard| shard.number == number);
            shard.map_or(Status::Ok, |shard| shard.status)
        })
    }

    /// Whether further responses are waited for although there are enough. `extra-wait` of the policy limits that wait
    /// to a share of the remaining time.
    fn waits_for_more(&mut self, now: MonotonicUs) -> bool {
        let Quorum::Min(_, extra_wait) = self.policy.needs else {
            return true;
        };
        let time_left_us = micros(self.deadline.since(now)) as f64;
        let until = now + Duration::from_micros((time_left_us * extra_wait) as u64);
        now < *self.enough_until.get_or_insert(until)
    }

    fn has_pending_calls(&self) -> bool {
        !self.canary && self.coverage.count(Status::Pending) > 0
    }

    /// The status with which all shards that have responded refuse the request.
    #[must_use]
    pub fn declined(&self) -> Option<u16> {
        let is_settled = |shard: &&Shard| shard.status != Status::Pending;
        let mut settled = self.shards.iter().filter(is_settled);
        let status = settled.next()?.declined?;
        let is_same = settled.all(|shard| shard.declined == Some(status));
        is_same.then_some(status)
    }

    /// Abandons all shards that have not responded.
    pub fn settle_pending(&mut self, status: Status, balancer: &mut Balancer, now: MonotonicUs) {
        for index in 0..self.shards.len() {
            if self.shards[index].status == Status::Pending {
                self.settle(index, status, balancer, now);
            }
        }
    }
}

// === impl Outcome ===

impl Outcome {
    /// Whether another replica may do better.
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Busy | Self::NotSent | Self::Failed)
    }
}

// === impl Shard ===

impl Shard {
    fn has_uncalled_replica(&self, balancer: &Balancer) -> bool {
        let was_called =
            |&replica: &EndpointId| self.calls.iter().any(|call| call.endpoint == replica);
        !balancer.shards[self.number.0].iter().all(was_called)
    }

    /// When a hedge for this shard is considered. `None` if the shard gets no hedge: only a single open call is
    /// hedged, so there is no hedge after a replica has failed or was busy.
    fn hedge_due(&self, delay: Duration) -> Option<MonotonicUs> {
        match self.calls[..] {
            [call] if call.open => Some(call.hedge_delay_from + delay),
            _ => None,
        }
    }
}
