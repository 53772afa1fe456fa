//! The core of the proxy: takes the bytes that clients and servers have sent, and decides which bytes
//! they get.
//!
//! Each worker has a [`Core`] with its clients and its connections to servers. A core does no I/O and
//! has no clock. Its driver (the worker, or a test) tells it what has arrived and what time it is, and
//! then writes the output of all connections that the core lists. So a test can replay any order of
//! bytes, failures and timeouts.
//!
//! All of this serves one promise: a client gets exactly one reply for each request, in the order of
//! its requests, and never a byte of another client's reply.
//!
//! | module | job |
//! | --- | --- |
//! | `client_events`, `upstream_events`, `upstream_failures` | what happens on connections of clients and to servers |
//! | `client` | one client; keeps the replies in the order of the requests |
//! | `requests` | finds the requests in what a client has sent |
//! | `redis`, `memcache` | decide what to do with a request |
//! | `forward`, `split`, `fragments` | send a request to one or several servers, and merge their replies |
//! | `answers`, `scan`, `keyless` | commands without keys |
//! | `transaction`, `split_transaction` | collect a transaction, and send it to one or several servers |
//! | `multi_key` | refuses commands whose keys are on several servers |
//! | `learning` | asks a server about commands that the table lacks |
//! | `own` | connections that a client has for itself |
//! | `blocking`, `watch`, `subscriptions`, `messages` | the commands that need such a connection |
//! | `redirects`, `kept`, `busy_slots` | follow the redirects of a Redis Cluster, and keep the order of requests |
//! | `budget`, `shedding` | count the memory, and take it away from clients at the limit |
//! | `streaming` | passes large requests on while they arrive |
//! | `upstreams`, `upstream`, `pool` | the way from a key to a connection, and what is sent there |
//! | `handshake` | logs in on each new connection |
//! | `latency` | times a sample of the requests |
//! | `pause` | holds the requests of all clients for a while |
//! | `reload` | replaces the pools while clients are connected |

mod answers;
mod blocking;
mod budget;
mod buffer;
mod busy_slots;
mod client;
mod client_events;
mod failure;
mod forward;
mod fragments;
mod handshake;
mod kept;
mod keyless;
mod latency;
mod learning;
mod memcache;
mod messages;
mod multi_key;
mod own;
mod pause;
mod pool;
mod redirects;
mod redis;
mod reload;
mod requests;
mod scan;
mod shedding;
#[cfg(any(test, feature = "simulation"))]
pub mod simulation;
mod split;
mod split_transaction;
mod streaming;
mod subscriptions;
#[cfg(test)]
mod tests;
mod transaction;
mod upstream;
mod upstream_events;
mod upstream_failures;
mod upstreams;
mod watch;

use std::sync::Arc;

use slab::Slab;

pub use budget::Budget;
pub use client::ClientId;
pub use failure::Failure;
pub use pool::PoolPlan;
pub use upstream::ConnectionState;

use crate::counters::WorkerStats;
use client::{Client, Ending};
use pool::Pool;
use upstreams::Upstreams;

/// Most requests of one client without a reply. Then the client is not read until replies were sent.
pub(crate) const IN_FLIGHT_MAX: usize = 1024;
/// A client with more bytes of unsent replies is not read, and neither are the servers that send more
/// replies for it.
pub(crate) const OUT_BYTES_HIGH: usize = 1024 * 1024;
/// The servers are read again when the client has fewer bytes of unsent replies than this.
const OUT_BYTES_LOW: usize = 256 * 1024;
/// Most bytes in memory for one client. A client that needs more is disconnected.
pub(crate) const CLIENT_BYTES_MAX: usize = 256 * 1024 * 1024;
/// A connection to a server with more bytes to send than this gets no further requests; they fail.
pub(crate) const UPSTREAM_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Most requests without a reply on one connection to a server. Further ones fail.
pub(crate) const UPSTREAM_REQUESTS_MAX: usize = 256 * 1024;
/// A longer request is passed on to its server while it arrives, unless it has to be split.
pub(crate) const STREAMING_BYTES: usize = 256 * 1024;
/// The client of such a request is not read while more bytes than this wait for the server.
const STREAMING_BYTES_HIGH: usize = 256 * 1024;
/// A longer reply is passed on to its client while it arrives.
pub(crate) const REPLY_PIECE_BYTES: usize = 64 * 1024;
/// How long a client that does not read its replies may delay other clients of the same server, in µs.
/// Half the timeout of the pool is the limit if that is less, so that their requests do not time out.
const BLOCK_US_MAX: u64 = 5_000_000;

/// The clients of a worker, and its connections to servers.
#[derive(Debug)]
pub struct Core {
    clients: Slab<Client>,
    upstreams: Upstreams,
    /// Clients that the worker has to write to or disconnect. Each is listed once.
    clients_to_flush: Vec<u32>,
    /// Clients that were paused and may send requests again. Each is listed once.
    clients_to_resume: Vec<u32>,
    /// The generation of the client that has connected last, see [`ClientId`].
    generation: u32,
    /// The present millisecond of the worker's clock.
    current_ms: u64,
    /// How many clients have sent something in the present millisecond.
    active_clients_now: u32,
    /// How many clients have sent something in the millisecond before the present one.
    active_clients: u32,
    /// When to look for clients that delay others by not reading their replies, in µs.
    slow_client_check_us: u64,
    /// When the next request that a node of a cluster has refused is sent again, in µs.
    next_retry_us: u64,
    /// Whether the proxy is paused, so that the requests of all clients are held.
    holds_requests: bool,
    /// No warning about the memory limit is logged before this time, in µs.
    next_memory_warning_us: u64,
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
            clients: Slab::new(),
            upstreams: Upstreams {
                pools,
                connections: Slab::new(),
                to_flush: Vec::new(),
                to_resume: Vec::new(),
                now_us: 0,
                wall_offset_us: 0,
                next_deadline_us: upstream::NEVER,
                budget,
                stats: Arc::clone(&stats),
                spare_plan: Default::default(),
                redirected_clients: Vec::new(),
            },
            clients_to_flush: Vec::new(),
            clients_to_resume: Vec::new(),
            generation: 0,
            current_ms: 0,
            active_clients_now: 0,
            active_clients: 0,
            slow_client_check_us: upstream::NEVER,
            next_retry_us: upstream::NEVER,
            holds_requests: false,
            next_memory_warning_us: 0,
            stats,
        }
    }

    /// Opens the connections of all pools with `preconnect: true`.
    pub fn preconnect(&mut self) {
        for index in 0..self.upstreams.pools.len() {
            let pool = self.upstreams.pools[index].as_ref();
            if pool.is_some_and(|pool| pool.plan.conf.preconnect) {
                self.upstreams.preconnect(index);
            }
        }
    }

    // === Time ===

    /// Sets the time, in µs of a clock that never goes back.
    #[inline]
    pub fn set_now(&mut self, now_us: u64) {
        self.upstreams.now_us = now_us;
        let now_ms = now_us / 1_000;
        if now_ms != self.current_ms {
            let is_next_ms = now_ms == self.current_ms + 1;
            self.active_clients = if is_next_ms {
                self.active_clients_now
            } else {
                0
            };
            self.active_clients_now = 0;
            self.current_ms = now_ms;
            self.check_ejections();
        }
    }

    /// Sets the difference between the Unix time and the time of [`Core::set_now`], in µs.
    pub fn set_wall_offset(&mut self, offset_us: u64) {
        self.upstreams.wall_offset_us = offset_us;
    }

    /// How many clients have sent something in the last full millisecond.
    #[inline]
    pub fn active_clients(&self) -> u32 {
        self.active_clients
    }

    /// When to call [`Core::expire`], in µs. `u64::MAX` means never.
    #[inline]
    pub fn next_deadline_us(&self) -> u64 {
        self.upstreams
            .next_deadline_us
            .min(self.slow_client_check_us)
            .min(self.next_retry_us)
    }

    /// Handles all timeouts that are due.
    pub fn expire(&mut self) {
        let now_us = self.upstreams.now_us;
        if now_us >= self.upstreams.next_deadline_us {
            self.expire_requests();
        }
        if now_us >= self.next_retry_us {
            self.follow_redirects();
        }
        if now_us >= self.slow_client_check_us {
            self.disconnect_slow_clients(now_us);
        }
    }

    /// Disconnects clients that delay other clients for too long by not reading their replies.
    fn disconnect_slow_clients(&mut self, now_us: u64) {
        self.slow_client_check_us = upstream::NEVER;
        for (index, client) in &mut self.clients {
            if client.blocked_upstreams.is_empty() || client.ending == Ending::Now {
                continue;
            }

            let mut first_limit_us = upstream::NEVER;
            let mut delays_others = false;
            for &upstream in &client.blocked_upstreams {
                let up = &self.upstreams.connections[upstream as usize];
                let limit_us = client.blocking_since_us + up.block_timeout_us();
                first_limit_us = first_limit_us.min(limit_us);
                delays_others |= now_us >= limit_us && up.others_wait(client.id);
            }

            if delays_others {
                self.stats.slow_clients.add(1);
                client.end(Ending::Now);
                list_for_flush(client, &mut self.clients_to_flush);
                tracing::warn!(
                    target: "ambassador_proxy::routing",
                    client = index,
                    "closed a client that did not read its replies and so delayed other clients"
                );
                continue;
            }
            let next_check_us = if now_us < first_limit_us {
                first_limit_us
            } else {
                now_us + BLOCK_US_MAX / 8
            };
            self.slow_client_check_us = self.slow_client_check_us.min(next_check_us);
        }
    }

    /// Disconnects clients that have sent nothing for `idle_us`, and wait for no reply or are blocked. Returns how
    /// many clients are left. Called while the proxy shuts down.
    pub fn close_idle(&mut self, idle_us: u64) -> usize {
        let now_us = self.upstreams.now_us;
        for (_, client) in &mut self.clients {
            let wait_us = idle_us.max(blocking::SHUTDOWN_WAIT_US_MIN);
            if client.blocked.is_some() && now_us >= client.last_input_us + wait_us {
                blocking::disconnect(client, &mut self.upstreams);
                self.upstreams.account_requests(client);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            let last_progress_us = client.last_input_us.max(client.last_output_us);
            let has_stalled = !client.out.is_empty() && now_us >= last_progress_us + wait_us;
            if client.subscriber.is_some() && has_stalled {
                // The subscriber would never get to the end of its messages.
                client.end(Ending::Now);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            let is_idle = client.in_flight() == 0
                && !client.is_held
                && client.remainder.is_empty()
                && client.streaming.is_none()
                && now_us >= client.last_input_us + idle_us;
            if is_idle {
                client.end(Ending::AfterReplies);
                list_for_flush(client, &mut self.clients_to_flush);
            }
        }
        self.clients.len()
    }
}

/// Adds a client to the list of those that the worker has to write to or disconnect.
#[inline]
fn list_for_flush(client: &mut Client, clients_to_flush: &mut Vec<u32>) {
    if !client.needs_flush {
        client.needs_flush = true;
        clients_to_flush.push(client.id.index);
    }
}

/// Adds a client to the list of those that may send requests again, if it was paused.
#[inline]
fn list_for_resume(client: &mut Client, clients_to_resume: &mut Vec<u32>) {
    if client.paused && !client.needs_resume {
        client.needs_resume = true;
        clients_to_resume.push(client.id.index);
    }
}
