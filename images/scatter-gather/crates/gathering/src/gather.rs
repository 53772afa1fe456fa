//! Decides for one request which leaves are called, when a call is repeated, and when there are enough answers.
//!
//! This module opens no connection and reads no clock, so that tests can replay every situation. The caller reports
//! what has happened and at which time, and carries out the [`Step`]s that it gets back. All times are in
//! microseconds and never go backwards. Each shard has at most one answer, even if two of its replicas were called.

use crate::balance::{Ending, Fleet};
use crate::policy::{Coverage, Needs, Policy, Status, Verdict};

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

/// Highest number of calls for one shard: the first call, retries and a hedge. Calls that did not reach their leaf
/// do not count.
const CALLS_MAX: usize = 3;

/// The state of one request. A shard is named by its place in the request, which may leave out shards of the route.
#[derive(Debug)]
pub struct Gather {
    policy: Policy,
    /// Whether a call may be repeated although a leaf may have carried it out already.
    idempotent: bool,
    shards: Vec<Shard>,
    coverage: Coverage,
    /// No leaf is waited for after this time.
    deadline_us: u64,
    /// Set when the answers are enough for the policy. Further answers are waited for until this time.
    enough_until_us: Option<u64>,
    /// Whether the other shards still wait for the answer of the first one, which is called alone as a test.
    canary: bool,
    /// See [`Gather::set_lacks_content`].
    lacks_content: bool,
}

/// The state of one shard.
#[derive(Debug, Default)]
pub struct Shard {
    /// Number of the shard in its route.
    pub number: usize,
    /// Whether the shard has answered, and how.
    pub status: Status,
    /// The calls for this shard, the first one first.
    pub calls: Vec<Call>,
    /// Place in [`Fleet::endpoints`] of the leaf whose answer counts for this shard.
    pub answered_by: Option<usize>,
    /// Whether a replica has refused a call because it was busy. No hedge is sent then.
    refused: bool,
    /// How many calls did not reach their leaf.
    unreached: usize,
    /// The status with which the leaf refuses such a request, such as 404.
    declined: Option<u16>,
}

/// One call to a leaf.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// Place of the called leaf in [`Fleet::endpoints`].
    pub endpoint: usize,
    /// Whether this call is a hedge, which was sent because an earlier call was slow.
    pub hedged: bool,
    /// When the call was made.
    pub begun_us: u64,
    /// Whether the call has not ended.
    open: bool,
    /// How much later than usual a hedge for this call is considered. The time grows whenever no other replica is
    /// less busy.
    hedge_postponed_us: u64,
}

/// An instruction for the caller: the place of the shard in the request, and the place of the call in
/// [`Shard::calls`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Step {
    /// Make this call.
    Call(usize, usize),
    /// Abort this call, because its answer is not needed.
    Cancel(usize, usize),
}

/// The result of a call to a leaf.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Answer {
    /// The leaf has answered.
    Ok {
        /// Whether the leaf says that something is missing in its answer.
        partial: bool,
    },
    /// The leaf was busy and has not processed the request.
    Refused,
    /// The leaf did not get the request, for example because the connection was refused.
    Unreached,
    /// The leaf failed, or its answer was lost. Another replica may succeed.
    Failed,
    /// The leaf refuses the request with this status, and other replicas would do the same.
    Final(u16),
    /// The answer is longer than allowed.
    TooLarge,
    /// This process had no connection left for the call, or no memory for its answer. The leaf has not failed.
    Overloaded,
}

// === impl Gather ===

impl Gather {
    /// A request to these shards of a route. With `canary`, the first shard is called alone, and the others only
    /// when it has answered.
    #[must_use]
    pub fn new(
        shards: impl IntoIterator<Item = usize>,
        policy: Policy,
        idempotent: bool,
        canary: bool,
        deadline_us: u64,
    ) -> Self {
        let shard = |number| Shard {
            number,
            ..Shard::default()
        };
        let shards: Vec<Shard> = shards.into_iter().map(shard).collect();
        Self {
            policy,
            idempotent,
            coverage: Coverage::new(shards.len()),
            deadline_us,
            enough_until_us: None,
            canary: canary && shards.len() > 1,
            lacks_content: false,
            shards,
        }
    }

    /// Says whether the request still needs an answer with a body. As long as it does, the remaining shards are
    /// waited for until the deadline, even if the empty answers are enough for the policy.
    pub fn set_lacks_content(&mut self, lacks_content: bool) {
        self.lacks_content = lacks_content;
    }

    /// All shards of the request.
    #[must_use]
    pub fn shards(&self) -> &[Shard] {
        &self.shards
    }

    /// How many shards have answered, failed, and so on.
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
    pub fn begin(&mut self, fleet: &mut Fleet, now_us: u64, steps: &mut Vec<Step>) {
        let count = if self.canary { 1 } else { self.shards.len() };
        for place in 0..count {
            self.call_first(place, fleet, now_us, steps);
        }
    }

    /// Makes the first call for a shard.
    fn call_first(&mut self, place: usize, fleet: &mut Fleet, now_us: u64, steps: &mut Vec<Step>) {
        fleet.hedging.earn(1);
        let has_leaf = self.call(place, false, fleet, now_us, steps);
        if !has_leaf {
            self.settle(place, Status::Rejected, fleet, now_us, steps);
        }
    }

    /// Calls a replica that was not called for this shard before. Returns false if all were called.
    fn call(
        &mut self,
        place: usize,
        hedged: bool,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) -> bool {
        let shard = &mut self.shards[place];
        let tried: Vec<usize> = shard.calls.iter().map(|call| call.endpoint).collect();
        let Some(endpoint) = fleet.choose(shard.number, &tried, now_us) else {
            return false;
        };
        steps.push(Step::Call(place, shard.calls.len()));
        shard.calls.push(Call {
            endpoint,
            hedged,
            begun_us: now_us,
            open: true,
            hedge_postponed_us: 0,
        });
        true
    }

    /// Reports that a call has ended. The report is ignored if the call was cancelled before.
    pub fn answered(
        &mut self,
        place: usize,
        attempt: usize,
        answer: Answer,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) {
        let shard = &mut self.shards[place];
        let Some(call) = shard.calls.get_mut(attempt).filter(|call| call.open) else {
            return;
        };
        call.open = false;
        let call = *call;
        let took_us = now_us - call.begun_us;

        let ending = match answer {
            Answer::Ok { partial: false } => Ending::Answered,
            Answer::Ok { partial: true } | Answer::Final(_) | Answer::TooLarge => Ending::Deficient,
            Answer::Refused | Answer::Unreached | Answer::Failed => Ending::Failed,
            Answer::Overloaded => Ending::Cancelled,
        };
        fleet.end(call.endpoint, ending, took_us, now_us);
        if matches!(ending, Ending::Answered | Ending::Deficient) && !call.hedged {
            fleet.hedging.record(took_us, now_us);
        }

        let status = match answer {
            Answer::Ok { partial } => {
                self.coverage.partial += usize::from(partial);
                shard.answered_by = Some(call.endpoint);
                let has_hedge = shard.calls.iter().any(|call| call.hedged);
                if has_hedge && call.hedged {
                    fleet.hedging.counters.won += 1;
                } else if has_hedge {
                    fleet.hedging.counters.lost += 1;
                }
                Status::Ok
            }
            Answer::Final(status) => {
                shard.declined = Some(status);
                Status::Failed
            }
            Answer::TooLarge => Status::TooLarge,
            Answer::Overloaded => Status::Rejected,
            Answer::Refused | Answer::Unreached | Answer::Failed => {
                match self.retry(place, answer, fleet, now_us, steps) {
                    Some(status) => status,
                    None => return,
                }
            }
        };
        self.settle(place, status, fleet, now_us, steps);

        // The canary protects the other leaves from requests that crash a leaf. A leaf that answers, even with a
        // refusal, shows that the request is harmless.
        if self.canary && !matches!(answer, Answer::Failed | Answer::Unreached) {
            self.canary = false;
            for place in 1..self.shards.len() {
                self.call_first(place, fleet, now_us, steps);
            }
        }
    }

    /// Repeats a failed call at another replica, if that is allowed. Returns the final status of the shard, or
    /// `None` if an open call may still be answered.
    fn retry(
        &mut self,
        place: usize,
        answer: Answer,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) -> Option<Status> {
        let shard = &mut self.shards[place];
        shard.refused |= answer == Answer::Refused;
        shard.unreached += usize::from(answer == Answer::Unreached);
        if shard.calls.iter().any(|call| call.open) {
            return None;
        }

        // After `Failed`, the leaf may have carried out the request.
        let is_safe = self.idempotent || answer != Answer::Failed;
        // A call that did not reach its leaf has caused no load, so the next one is not an extra call.
        let is_free = answer == Answer::Unreached;
        let may_retry = is_safe
            && shard.calls.len() - shard.unreached < CALLS_MAX
            && now_us < self.deadline_us
            && shard.has_uncalled_replica(fleet)
            && (is_free || fleet.hedging.spend());
        if may_retry && self.call(place, false, fleet, now_us, steps) {
            fleet.hedging.counters.retries += 1;
            return None;
        }
        match answer {
            Answer::Refused => Some(Status::Rejected),
            _ => Some(Status::Failed),
        }
    }

    /// Sets the final status of a shard, and cancels its open calls.
    fn settle(
        &mut self,
        place: usize,
        status: Status,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) {
        let shard = &mut self.shards[place];
        shard.status = status;
        self.coverage.settle(status);
        for (attempt, call) in shard.calls.iter_mut().enumerate() {
            if !call.open {
                continue;
            }
            call.open = false;
            let took_us = now_us - call.begun_us;
            let is_frozen = status == Status::Timeout && fleet.is_frozen(shard.number, took_us);
            let ending = match is_frozen {
                true => Ending::Failed,
                false => Ending::Cancelled,
            };
            fleet.end(call.endpoint, ending, took_us, now_us);

            // The latency of a frozen leaf is the timeout. If it counted, hedges would be sent only after the
            // timeout.
            if !call.hedged && !is_frozen {
                fleet.hedging.record(took_us, now_us);
            }
            steps.push(Step::Cancel(place, attempt));
        }
    }

    /// Sends the hedges that are due. At the deadline, gives up all shards that have not answered.
    pub fn wake(&mut self, fleet: &mut Fleet, now_us: u64, steps: &mut Vec<Step>) {
        if now_us >= self.deadline_us {
            self.settle_pending(Status::Timeout, fleet, now_us, steps);
            return;
        }
        let Some(delay_us) = self.hedge_delay_us(fleet) else {
            return;
        };
        for place in 0..self.shards.len() {
            let shard = &mut self.shards[place];
            let is_due = shard
                .hedge_due_us(delay_us)
                .is_some_and(|due_us| due_us <= now_us);
            if !is_due {
                continue;
            }
            let call = &mut shard.calls[0];
            call.hedge_postponed_us += delay_us / 16;

            // A hedge helps only at a replica that is less busy. Replicas that process many calls at the same time
            // rarely differ by half, so a smaller difference is enough after a longer wait.
            let waited_us = now_us - call.begun_us;
            let load_share = if waited_us < 2 * delay_us { 0.5 } else { 0.8 };
            if fleet.has_lighter(shard.number, call.endpoint, load_share)
                && fleet.hedging.may_hedge()
            {
                self.call(place, true, fleet, now_us, steps);
            }
        }
    }

    /// When [`Gather::wake`] must be called, unless a call ends earlier.
    #[must_use]
    pub fn due_us(&self, fleet: &Fleet) -> u64 {
        let end_us = match self.enough_until_us {
            Some(enough_until_us) => enough_until_us.min(self.deadline_us),
            None => self.deadline_us,
        };
        let Some(delay_us) = self.hedge_delay_us(fleet) else {
            return end_us;
        };
        let hedges_due_us = self
            .shards
            .iter()
            .filter_map(|shard| shard.hedge_due_us(delay_us));
        hedges_due_us.min().unwrap_or(end_us).min(end_us)
    }

    /// How long after a call its hedge is sent. `None` if this request gets no hedges.
    fn hedge_delay_us(&self, fleet: &Fleet) -> Option<u64> {
        match self.idempotent {
            true => fleet.hedging.delay_us(),
            false => None,
        }
    }

    /// Ends the request if there are enough answers, or if there cannot be enough. Then returns whether there are
    /// enough, and cancels all open calls. Returns `None` as long as the request has to wait.
    pub fn finish(
        &mut self,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) -> Option<bool> {
        let is_enough = match self.verdict() {
            Verdict::Wait => return None,
            Verdict::Enough | Verdict::Done if self.lacks_content && self.has_pending_calls() => {
                return None;
            }
            Verdict::Enough if self.waits_for_more(now_us) => return None,
            Verdict::Enough | Verdict::Done => true,
            // If all shards refuse the request with the same status, the client gets that status instead of an error
            // about the leaves. So the others are waited for.
            Verdict::Hopeless if self.declined().is_some() && self.has_pending_calls() => {
                return None;
            }
            Verdict::Hopeless => false,
        };
        self.settle_pending(Status::Skipped, fleet, now_us, steps);
        Some(is_enough)
    }

    fn verdict(&self) -> Verdict {
        if self.is_stopped_by_canary() {
            return Verdict::Hopeless;
        }
        self.policy.judge(&self.coverage, |number| {
            // A shard that the client did not want is not missing.
            let shard = self.shards.iter().find(|shard| shard.number == number);
            shard.map_or(Status::Ok, |shard| shard.status)
        })
    }

    /// Whether further answers are waited for although there are enough. `extra-wait` of the policy says for which
    /// share of the remaining time.
    fn waits_for_more(&mut self, now_us: u64) -> bool {
        let Needs::Min(_, extra_wait) = self.policy.needs else {
            return true;
        };
        let time_left_us = self.deadline_us.saturating_sub(now_us) as f64;
        let until_us = now_us + (time_left_us * extra_wait) as u64;
        now_us < *self.enough_until_us.get_or_insert(until_us)
    }

    fn has_pending_calls(&self) -> bool {
        !self.canary && self.coverage.count(Status::Pending) > 0
    }

    /// The status with which all shards that have answered refuse the request.
    #[must_use]
    pub fn declined(&self) -> Option<u16> {
        let is_settled = |shard: &&Shard| shard.status != Status::Pending;
        let mut settled = self.shards.iter().filter(is_settled);
        let status = settled.next()?.declined?;
        let is_same = settled.all(|shard| shard.declined == Some(status));
        is_same.then_some(status)
    }

    /// Gives up all shards that have not answered.
    pub fn settle_pending(
        &mut self,
        status: Status,
        fleet: &mut Fleet,
        now_us: u64,
        steps: &mut Vec<Step>,
    ) {
        for place in 0..self.shards.len() {
            if self.shards[place].status == Status::Pending {
                self.settle(place, status, fleet, now_us, steps);
            }
        }
    }
}

// === impl Answer ===

impl Answer {
    /// Whether another replica may do better.
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Refused | Self::Unreached | Self::Failed)
    }
}

// === impl Shard ===

impl Shard {
    fn has_uncalled_replica(&self, fleet: &Fleet) -> bool {
        let was_called = |&replica: &usize| self.calls.iter().any(|call| call.endpoint == replica);
        !fleet.shards[self.number].iter().all(was_called)
    }

    /// When a hedge for this shard is considered. `None` if the shard gets no hedge: only a single open call is
    /// hedged, and only if no replica was busy.
    fn hedge_due_us(&self, delay_us: u64) -> Option<u64> {
        match self.calls[..] {
            [call] if call.open && !self.refused => {
                Some(call.begun_us + delay_us + call.hedge_postponed_us)
            }
            _ => None,
        }
    }
}
