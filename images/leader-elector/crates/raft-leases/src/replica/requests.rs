//! Commands of this member that wait for a result.
//!
//! A command is sent again when the leader changes or does not respond, and is complete when its log entry is applied.
//! So a command may be in the log twice, and [`crate::election`] allows this.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::election::{Command, Outcome};
use crate::wire::{Proposal, RequestNumber};
use crate::{Boottime, MemberId};

/// Maximum number of waiting commands. Further ones are refused.
const REQUESTS_MAX: usize = 20_000;

/// Each repetition waits twice as long as the one before, up to this number of times.
const REPEATS_MAX: u32 = 3;

/// A command that waits for a result.
struct Request {
    proposal: Proposal,
    start: Boottime,
    /// When the command was last sent to a leader.
    last_send: Option<Boottime>,
    /// How often the command was repeated without a response.
    repeats: u32,
    /// Whether the command may be in the log twice.
    has_copies: bool,
}

/// All waiting commands, by number.
pub(super) struct Requests {
    origin: MemberId,
    last_number: u64,
    requests: BTreeMap<RequestNumber, Request>,
    /// Numbers of the commands that must be sent to the current leader.
    unsent: Vec<RequestNumber>,
    /// Time after which a command is sent again.
    repeat_after: Duration,
}

// === impl Requests ===

impl Requests {
    /// Requests are numbered from `first`, which is random, so that a restarted member does not confuse
    /// the result of an earlier request with that of a new one.
    pub(super) fn new(origin: MemberId, first: u64, repeat_after: Duration) -> Self {
        Self {
            origin,
            last_number: first,
            requests: BTreeMap::new(),
            unsent: Vec::new(),
            repeat_after,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn number(&mut self) -> RequestNumber {
        self.last_number = self.last_number.wrapping_add(1);
        RequestNumber(self.last_number)
    }

    /// Adds a command and returns its number. If there are too many, the number is in the error.
    pub(super) fn add(
        &mut self,
        now: Boottime,
        command: Command,
    ) -> Result<RequestNumber, RequestNumber> {
        let request = self.number();
        if self.requests.len() >= REQUESTS_MAX {
            return Err(request);
        }
        let proposal = Proposal {
            origin: self.origin,
            request,
            command,
        };
        self.requests.insert(
            request,
            Request {
                proposal,
                start: now,
                last_send: None,
                repeats: 0,
                has_copies: false,
            },
        );
        self.unsent.push(request);
        Ok(request)
    }

    /// Returns the commands that must be sent to the leader now.
    pub(super) fn take_unsent(&mut self, now: Boottime) -> Vec<Proposal> {
        let mut unsent = std::mem::take(&mut self.unsent);
        // Without a leader, the same number may have been added several times.
        unsent.sort_unstable();
        unsent.dedup();
        let mut proposals = Vec::with_capacity(unsent.len());
        for number in unsent {
            if let Some(request) = self.requests.get_mut(&number) {
                request.has_copies |= request.last_send.is_some();
                request.last_send = Some(now);
                proposals.push(request.proposal.clone());
            }
        }
        proposals
    }

    /// Sends all commands again, because another member leads and those that the old leader got may be lost.
    pub(super) fn repeat_all(&mut self) {
        self.unsent = self.requests.keys().copied().collect();
    }

    /// Repeats commands without a response, and drops those that are too old. Returns the numbers of the dropped
    /// commands that were never sent, and so have had no effect.
    pub(super) fn tick(&mut self, now: Boottime, unsent_age_max: Duration) -> Vec<RequestNumber> {
        let mut never_sent = Vec::new();
        let repeat_after = self.repeat_after;
        let unsent = &mut self.unsent;
        self.requests.retain(|&number, request| {
            let age = now.since(request.start);
            match request.last_send {
                None if age > unsent_age_max => {
                    never_sent.push(number);
                    false
                }
                Some(_) if age > super::REQUEST_AGE_MAX => false,
                // The pauses grow, because copies make a slow group slower.
                Some(last_send) if now.since(last_send) > repeat_after * (1 << request.repeats) => {
                    request.last_send = Some(now);
                    request.repeats = (request.repeats + 1).min(REPEATS_MAX);
                    unsent.push(number);
                    true
                }
                _ => true,
            }
        });
        if !never_sent.is_empty() {
            // `never_sent` is sorted, because the requests are.
            unsent.retain(|number| never_sent.binary_search(number).is_err());
        }
        never_sent
    }

    /// Returns the result of an applied command, if this member waits for it.
    ///
    /// The second copy of a resignation finds no lease if the first copy was carried out. This counts
    /// as success.
    pub(super) fn complete(
        &mut self,
        origin: MemberId,
        request: RequestNumber,
        outcome: Outcome,
    ) -> Option<Outcome> {
        if origin != self.origin {
            return None;
        }
        let request = self.requests.remove(&request)?;
        let Command::Resign { session, .. } = request.proposal.command else {
            return Some(outcome);
        };

        let is_over = match &outcome {
            Outcome::Gone(leader) => leader.as_ref().is_none_or(|it| it.session != session),
            _ => false,
        };
        if request.has_copies && is_over {
            Some(Outcome::Done)
        } else {
            Some(outcome)
        }
    }

    pub(super) fn forget(&mut self, request: RequestNumber) {
        self.requests.remove(&request);
    }
}
