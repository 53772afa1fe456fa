//! The requests that nodes of a Redis Cluster have refused, and when they are sent again.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use cache_protocol::redirect::Redirect;
use retry_policy::RetryPolicy;
use timestamps::MonotonicUs;

use super::ownership::Purpose;
use super::replay_buffer::ReplayRequest;
use super::request::ExpectedReply;
use crate::config::Address;
use crate::pool::Pool;
use crate::slots::slot_of;
use crate::table::ServerIndex;

/// Pauses while a slot is moving, or while the nodes disagree about it.
const RETRY: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(1),
    pause_max: Duration::from_millis(100),
};
/// This many consecutive redirects are followed without a pause, such as `MOVED` and then `ASK`.
const QUICK_ATTEMPTS: u32 = 2;
/// A request that a node refuses after this time was accepted at first, as a blocking command is.
const ACCEPTED_TIME_MIN: Duration = Duration::from_secs(1);

/// For each slot, the number of the client's last request with several keys in it.
pub(crate) type BusySlots = HashMap<u16, u64>;

/// The requests of a client that nodes have refused.
#[derive(Debug, Default)]
pub(crate) struct Redirects {
    pub(crate) refused: Vec<Refused>,
    /// Number of refused requests at the last attempt, and the `seq` of the first one.
    previous: (usize, u64),
    /// Number of attempts since one of the requests was served.
    attempts: u32,
    /// Sum of the pauses between these attempts.
    pub(crate) waited: Duration,
    /// When the last attempt was made.
    attempted_at: MonotonicUs,
    /// When the pause before the next attempt ends. `None` if no pause has begun.
    pub(crate) retry_at: Option<MonotonicUs>,
}

/// A request, or a fragment of one, that a node has not executed.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) expected: ExpectedReply,
    pub(crate) request: ReplayRequest,
    /// Why the request needs a dedicated connection, if it does.
    pub(crate) purpose: Option<Purpose>,
    pub(crate) redirect: Redirect,
}

/// The server that gets a refused request next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) server: ServerIndex,
    /// Whether the server needs `ASKING` before the request.
    pub(crate) is_asking: bool,
}

// === impl Redirects ===

impl Redirects {
    /// Bytes that the requests hold in memory.
    pub(crate) fn footprint(&self) -> usize {
        self.refused.iter().map(|each| each.request.len()).sum()
    }

    /// Whether the next attempt is due. Begins the pause before it, if it needs one.
    pub(crate) fn is_due(&mut self, pool: &Pool, now: MonotonicUs) -> bool {
        if let Some(retry_at) = self.retry_at {
            return now >= retry_at;
        }
        self.refused
            .sort_by_key(|each| (each.expected.seq, each.expected.fragment));
        let current = (self.refused.len(), self.refused[0].expected.seq);
        let has_progress = std::mem::replace(&mut self.previous, current) != current;
        if has_progress || now > self.attempted_at + ACCEPTED_TIME_MIN {
            self.attempts = 0;
            self.waited = Duration::ZERO;
        }

        let has_destination = |each: &Refused| each.redirected_attempt(pool).is_some();
        let is_quick = self.attempts < QUICK_ATTEMPTS && self.refused.iter().any(has_destination);
        if is_quick || has_progress {
            return true;
        }
        let pause = RETRY.pause(self.attempts);
        self.waited += pause;
        self.retry_at = Some(now + pause);
        false
    }

    /// Takes the first request for each slot.
    pub(crate) fn take_next(&mut self, now: MonotonicUs) -> Vec<Refused> {
        self.attempted_at = now;
        self.attempts += 1;
        self.retry_at = None;

        let mut slots = HashSet::new();
        let is_first = |each: &mut Refused| slots.insert(each.slot());
        self.refused.extract_if(.., is_first).collect()
    }
}

// === impl Refused ===

impl Refused {
    pub(crate) fn slot(&self) -> u16 {
        match self.redirect.destination() {
            Some(destination) => destination.slot,
            None => self.request.keys().next().map_or(0, slot_of),
        }
    }

    /// Where the redirect leads. `None` if it names no node, or one that is not among the servers yet.
    pub(crate) fn redirected_attempt(&self, pool: &Pool) -> Option<Attempt> {
        let destination = self.redirect.destination()?;
        let server = pool
            .plan
            .conf
            .find_primary(|server| match &server.address {
                Address::Tcp { host, port } => {
                    *host == destination.host && *port == destination.port
                }
                Address::Unix(_) => false,
            })?;
        let is_asking = matches!(self.redirect, Redirect::Ask(_));
        Some(Attempt { server, is_asking })
    }
}
