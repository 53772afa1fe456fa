//! The counters of workers, pools and servers.
//!
//! Each worker has its own counters, and only this worker changes them. So counting needs no atomic addition, only a
//! load and a store. To get a total, readers add up the counters of all workers. The names are those of nutcracker's
//! statistics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::ejection::PoolHealth;
use crate::index::PerServer;

/// A number that one thread writes and any thread reads.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds to the number. Only the thread that owns the counter may call this.
    #[inline]
    pub fn add(&self, amount: u64) {
        self.0
            .store(self.0.load(Relaxed).wrapping_add(amount), Relaxed);
    }

    /// Subtracts from the number. Only the thread that owns the counter may call this.
    #[inline]
    pub fn sub(&self, amount: u64) {
        self.0
            .store(self.0.load(Relaxed).wrapping_sub(amount), Relaxed);
    }

    /// Sets the number, for gauges.
    #[inline]
    pub fn set(&self, value: u64) {
        self.0.store(value, Relaxed);
    }

    /// Reads the number. Any thread may call this.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// Describes a counter in the statistics of nutcracker and as a metric.
#[derive(Clone, Copy, Debug)]
pub struct Description {
    /// Name in the statistics.
    pub name: &'static str,
    /// Kind in the output of `-D`, such as `counter` or `timestamp`.
    pub kind: &'static str,
    /// Name of the metric.
    pub metric: &'static str,
    /// Names of the labels of the metric.
    pub labels: &'static [&'static str],
    /// Meaning of the counter.
    pub help: &'static str,
}

/// The counters of one kind, such as all counters of a server.
pub type Descriptions = &'static [Description];

/// Defines a struct with counters, and their descriptions.
macro_rules! counters {
    ($(#[$doc:meta])* $name:ident $labels:tt {
        $($field:ident $kind:literal $metric:literal $text:literal,)*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Default)]
        pub struct $name {
            $(#[doc = $text] pub $field: Counter,)*
        }

        impl $name {
            /// The counters in the order of nutcracker.
            pub const DESCRIPTIONS: Descriptions = &[$(Description {
                name: stringify!($field),
                kind: $kind,
                metric: concat!("ambassador_proxy_", $metric),
                labels: &$labels,
                help: $text,
            },)*];

            /// The values in the order of the descriptions.
            pub fn values(&self) -> Vec<u64> {
                vec![$(self.$field.get(),)*]
            }
        }
    };
}

counters! {
    /// Counters of a worker for a pool.
    PoolStats ["pool"] {
        client_eof "counter" "pool_client_eof_total" "Connections closed by the client",
        client_err "counter" "pool_client_err_total"
            "Client connections closed by an error, such as a reset or an invalid request",
        client_connections "gauge" "pool_client_connections" "Open client connections",
        server_ejects "counter" "pool_server_ejects_total"
            "Server ejections after repeated failures",
        forward_error "counter" "pool_forward_error_total"
            "Requests that could not be forwarded or got no reply",
        fragments "counter" "pool_fragments_total"
            "Per-server fragments of split multi-key requests",
    }
}

counters! {
    /// Counters of a worker for a server.
    ServerStats ["pool", "server"] {
        server_eof "counter" "server_eof_total" "Connections closed by the server",
        server_err "counter" "server_err_total"
            "Server connection errors, such as refusals and resets",
        server_timedout "counter" "server_timedout_total"
            "Connect and reply timeouts. Simultaneous timeouts on one connection count once",
        server_connections "gauge" "server_connections" "Open connections to the server",
        server_ejected_at "timestamp" "server_ejected_at_seconds"
            "Unix time of the server's last ejection; 0 if never",
        requests "counter" "server_requests_total" "Requests sent to the server",
        request_bytes "counter" "server_request_bytes_total" "Request bytes sent to the server",
        responses "counter" "server_responses_total" "Replies received from the server",
        response_bytes "counter" "server_response_bytes_total"
            "Reply bytes received from the server",
        in_queue "gauge" "server_in_queue" "Requests queued for the server",
        in_queue_bytes "gauge" "server_in_queue_bytes" "Request bytes queued for the server",
        out_queue "gauge" "server_out_queue" "Requests awaiting the server's reply",
        out_queue_bytes "gauge" "server_out_queue_bytes"
            "Always 0; exists for nutcracker compatibility",
    }
}

counters! {
    /// Counters of a worker that nutcracker does not have.
    WorkerStats [] {
        accepted "counter" "accepted_total" "Client connections accepted",
        refused_clients "counter" "refused_clients_total"
            "Clients rejected by the client_connections limit",
        protocol_errors "counter" "protocol_errors_total" "Malformed Redis or memcached requests",
        slow_clients "counter" "slow_clients_total"
            "Clients disconnected for not reading their replies",
        over_memory "counter" "over_memory_total"
            "Requests rejected and clients disconnected by --memory-max or the per-client limit",
        stray_replies "counter" "stray_replies_total"
            "Unsolicited server replies, which close their connection",
        late_replies "counter" "late_replies_total"
            "Replies discarded because their request had timed out",
        turns "counter" "turns_total" "Event loop iterations of all workers",
        bytes_held "gauge" "held_bytes" "Bytes buffered for requests and replies",
        redirects "counter" "redirects_total" "Requests resent after MOVED, ASK or TRYAGAIN",
        abandoned_requests "counter" "abandoned_requests_total"
            "Requests dropped because their client left during a pause",
    }
}

/// The counters of one worker for one pool.
#[derive(Debug)]
pub struct PoolCounters {
    /// The counters for the pool as a whole.
    pub pool: Arc<PoolStats>,
    /// The counters for each server, in the order of the configuration.
    pub servers: PerServer<Arc<ServerStats>>,
}

// === impl PoolCounters ===

impl PoolCounters {
    /// The counters for a new configuration of a pool. The pool, and each server that it had before, keep their
    /// counters from the `previous` configuration.
    pub fn new(
        health: &PoolHealth,
        previous: Option<(&PoolHealth, &PoolCounters)>,
    ) -> PoolCounters {
        let Some((old_health, old_counters)) = previous else {
            return PoolCounters {
                pool: Arc::default(),
                servers: health.servers.iter().map(|_| Arc::default()).collect(),
            };
        };
        let mut servers = PerServer::with_capacity(health.servers.len());
        for server in &health.servers {
            let old_index = old_health.servers.position(|old| Arc::ptr_eq(old, server));
            servers.push(match old_index {
                Some(index) => Arc::clone(&old_counters.servers[index]),
                None => Arc::default(),
            });
        }
        PoolCounters {
            pool: Arc::clone(&old_counters.pool),
            servers,
        }
    }
}
