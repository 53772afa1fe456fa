//! The core of the proxy: takes the bytes that clients and servers have sent, and decides which bytes
//! they get.
//!
//! Each worker has a [`Core`] with its clients and its connections to servers. A core does no I/O and
//! has no clock. Its driver (the worker, or a test) passes it the received bytes and the current time, and
//! then writes the output of all connections that the core lists. So a test can replay any order of
//! bytes, failures and timeouts.
//!
//! All of this serves one guarantee: a client gets exactly one reply for each request, in the order of
//! its requests, and never a byte of another client's reply.

mod abandoned;
mod activity;
mod clients;
mod dedicated;
mod handshake;
mod messages;
mod passthrough;
mod pause;
mod read_ahead;
mod redirects;
mod reload;
mod replica_failures;
mod server_failures;
mod server_state;
mod servers;
mod shedding;
mod shutdown;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use timestamps::{MonotonicMs, MonotonicUs, WallUs};

use self::activity::Activity;
use self::clients::unblock_upstreams;
use self::read_ahead::{YIELD_AFTER, may_yield};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::upstreams::Upstreams;
use crate::counters::WorkerStats;
use crate::limits::{BLOCK_TIME_MAX, NEVER};
use crate::memory::budget::Budget;
use crate::pool::{Pool, PoolPlan};
use crate::table::{ClientIndex, Table, TableIndex};
use crate::time::{WallClock, millisecond_of};

/// The clients of a worker, and its connections to servers.
#[derive(Debug)]
pub struct Core {
    clients: Table<ClientIndex, Client>,
    upstreams: Upstreams,
    /// Clients that the worker has to write to or disconnect. Each is listed once.
    clients_to_flush: Vec<ClientIndex>,
    /// Clients that were paused and may send requests again. Each is listed once.
    clients_to_resume: Vec<ClientIndex>,
    /// The generation of the client that has connected last, see [`ClientId`].
    generation: u32,
    /// The present millisecond of the worker's clock.
    current_millisecond: MonotonicMs,
    activity: Activity,
    /// When to look for clients that delay others by not reading their replies.
    slow_client_check: MonotonicUs,
    /// When to look for clients that write and do not read.
    writer_check: MonotonicUs,
    /// When the next request that a node of a cluster has refused is sent again.
    next_retry: MonotonicUs,
    /// Whether the proxy is paused, so that the requests of all clients are held.
    holds_requests: bool,
    /// No warning about the memory limit is logged before this time.
    next_memory_warning: MonotonicUs,
    stats: Arc<WorkerStats>,
}

// === impl Core ===

impl Core {
    /// A core that serves `plans` with the memory of `budget`. `seed` is for the random numbers of the pools.
    pub fn new(plans: Vec<PoolPlan>, budget: Budget, seed: u64, stats: Arc<WorkerStats>) -> Core {
        let pools = plans
            .into_iter()
            .map(|plan| Some(Pool::new(plan, seed)))
            .collect();
        Core {
            clients: Table::new(),
            upstreams: Upstreams {
                pools,
                connections: Table::new(),
                to_flush: Vec::new(),
                to_resume: Vec::new(),
                now: MonotonicUs::ZERO,
                wall_clock: WallClock::default(),
                next_deadline: NEVER,
                budget,
                stats: Arc::clone(&stats),
                spare_plan: Default::default(),
                redirected_clients: Vec::new(),
                has_met_long_queue: false,
            },
            clients_to_flush: Vec::new(),
            clients_to_resume: Vec::new(),
            generation: 0,
            current_millisecond: MonotonicMs::ZERO,
            activity: Activity::default(),
            slow_client_check: NEVER,
            writer_check: NEVER,
            next_retry: NEVER,
            holds_requests: false,
            next_memory_warning: MonotonicUs::ZERO,
            stats,
        }
    }

    /// Opens the connections of all pools with `preconnect: true`.
    pub fn preconnect(&mut self) {
        for index in self.upstreams.pools.indices() {
            let pool = self.upstreams.pools[index].as_ref();
            if pool.is_some_and(|pool| pool.plan.conf.preconnect && !pool.plan.conf.passthrough) {
                self.upstreams.preconnect(index);
            }
        }
    }

    // === Time ===

    /// Sets the time.
    #[inline]
    pub fn set_now(&mut self, now: MonotonicUs) {
        self.upstreams.now = now;
        let millisecond = millisecond_of(now);
        if millisecond != self.current_millisecond {
            self.activity.set_now(millisecond);
            self.current_millisecond = millisecond;
            self.check_ejections();
        }
    }

    /// Sets the Unix time that corresponds to the time of [`Core::set_now`].
    pub fn set_wall_time(&mut self, wall: WallUs) {
        self.upstreams.wall_clock = WallClock::new(wall, self.upstreams.now);
    }

    /// How many clients have sent something in the last full millisecond, or a pipeline in the last few.
    #[inline]
    pub fn active_clients(&self) -> u32 {
        self.activity.active_clients()
    }

    /// When to call [`Core::expire`]. [`MonotonicUs::NEVER`] if nothing is due.
    #[inline]
    pub fn next_deadline(&self) -> MonotonicUs {
        self.upstreams
            .next_deadline
            .min(self.slow_client_check)
            .min(self.writer_check)
            .min(self.next_retry)
    }

    /// Handles all timeouts that are due.
    pub fn expire(&mut self) {
        self.expire_due_by(self.upstreams.now);
    }

    /// Handles the timeouts that were due at `cutoff`. The worker has read what had arrived by then.
    pub fn expire_due_by(&mut self, cutoff: MonotonicUs) {
        if cutoff >= self.upstreams.next_deadline {
            self.expire_requests(cutoff);
        }
        if cutoff >= self.next_retry {
            self.follow_redirects();
        }
        if cutoff >= self.slow_client_check {
            self.disconnect_slow_clients(cutoff);
        }
        if cutoff >= self.writer_check {
            self.check_writers();
        }
    }

    /// Disconnects clients that delay other clients for too long by not reading their replies.
    fn disconnect_slow_clients(&mut self, now: MonotonicUs) {
        self.slow_client_check = NEVER;
        for (index, client) in self.clients.iter_mut() {
            if client.flow.blocked_upstreams().is_empty()
                || client.replies.ending() == CloseState::Now
            {
                continue;
            }

            if may_yield(client, &mut self.upstreams.budget) {
                let mut blocked = client.flow.blocked_upstreams().iter();
                if blocked.any(|&it| {
                    self.upstreams.connections[it]
                        .pending
                        .others_wait(client.id)
                }) {
                    client.flow.store_some_replies();
                    unblock_upstreams(client, &mut self.upstreams);
                } else {
                    self.slow_client_check = self.slow_client_check.min(now + YIELD_AFTER);
                }
                continue;
            }

            let mut first_limit = NEVER;
            let mut delays_others = false;
            for &upstream in client.flow.blocked_upstreams() {
                let up = &self.upstreams.connections[upstream];
                let limit = client.flow.blocking_since() + up.block_timeout();
                first_limit = first_limit.min(limit);
                delays_others |= now >= limit && up.pending.others_wait(client.id);
            }

            if delays_others && (client.is_in_long_pipeline() || client.flow.has_written_ahead()) {
                // The client may be unable to read before it has written everything, and then needs time to catch up.
                client.flow.store_replies();
                unblock_upstreams(client, &mut self.upstreams);
                continue;
            }
            if delays_others {
                self.stats.slow_clients.add(1);
                client.replies.end(CloseState::Now);
                list_for_flush(client, &mut self.clients_to_flush);
                tracing::warn!(
                    target: "ambassador_proxy::routing",
                    client = index.position(),
                    "closed a client that did not read its replies and so delayed other clients"
                );
                continue;
            }
            let next_check = if now < first_limit {
                first_limit
            } else {
                now + BLOCK_TIME_MAX / 8
            };
            self.slow_client_check = self.slow_client_check.min(next_check);
        }
    }
}

/// Adds a client to the list of those that the worker has to write to or disconnect.
#[inline]
fn list_for_flush(client: &mut Client, clients_to_flush: &mut Vec<ClientIndex>) {
    if client.flow.schedule_flush() {
        clients_to_flush.push(client.id.index);
    }
}

/// Adds a client to the list of those that may send requests again, if it was paused.
#[inline]
fn list_for_resume(client: &mut Client, clients_to_resume: &mut Vec<ClientIndex>) {
    if client.flow.schedule_resume() {
        clients_to_resume.push(client.id.index);
    }
}
