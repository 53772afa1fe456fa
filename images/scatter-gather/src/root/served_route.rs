//! A route that is being served: its configuration, its leaves and its statistics.

use std::collections::{BTreeMap, HashSet};
use std::mem::{Discriminant, discriminant};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use axum::http::Method;
use gathering::balance::Endpoint;
use gathering::hedge::HedgeConfig;
use gathering::latency::micros;
use gathering::merge::warning::MergeWarning;
use parking_lot::Mutex;
use serde_json::{Value, json};
use timestamps::MonotonicUs;
use tracing::warn;

use super::counters::Counters;
use super::response_sample::ResponseSamples;
use super::shard_headers::ShardHeaders;
use super::tls;
use crate::config::{Leaf, MergeConfig, Route};
use crate::leaves::Leaves;

/// How long `/mgmt/v1/shards` shows the last miss of a shard.
const RECENT_MISS: std::time::Duration = std::time::Duration::from_mins(1);

/// Highest number of HTTP methods for which the last success is remembered. Clients can invent methods, and each one
/// takes memory.
const METHODS_MAX: usize = 64;

/// A route that is being served.
pub(crate) struct ServedRoute {
    pub(crate) route: Route,
    pub(crate) leaves: Arc<Leaves>,
    /// The replicas of the merge container, if the route has one.
    pub(crate) merge: Option<Arc<Leaves>>,
    /// For each HTTP method, when a request was last served.
    last_successes: Mutex<BTreeMap<String, Instant>>,
    /// The kinds of warnings that were logged for this route.
    logged_warnings: Mutex<HashSet<Discriminant<MergeWarning>>>,
    pub(super) response_samples: ResponseSamples,
    /// The headers for each shard. Writing them for each call would take longer.
    pub(super) shard_headers: Vec<ShardHeaders>,
    pub(crate) counters: Counters,
}

// === impl ServedRoute ===

impl ServedRoute {
    /// Begins to serve a route. This must be called within the context of a tokio runtime, on which the names of the
    /// leaves are looked up.
    pub(super) fn start(route: Route) -> anyhow::Result<Self> {
        let merge = match &route.merge {
            MergeConfig::Remote(target, _) => {
                // The merge container is called like a route with a single leaf.
                let container = Leaf {
                    targets: vec![vec![target.clone()]],
                    ca: route.leaf.ca.clone(),
                    ..Leaf::default()
                };
                let tls = tls::client_config(&container)?;
                Some(Leaves::start(&container, 1, HedgeConfig::default(), tls))
            }
            _ => None,
        };
        let tls = tls::client_config(&route.leaf)?;
        let leaves = Leaves::start(&route.leaf, route.shards, route.hedge.clone(), tls);
        Ok(Self {
            leaves,
            merge,
            last_successes: Mutex::default(),
            logged_warnings: Mutex::default(),
            response_samples: ResponseSamples::default(),
            shard_headers: ShardHeaders::for_all(route.shards),
            counters: Counters::new(route.shards),
            route,
        })
    }

    /// Whether requests for this path belong to the route.
    pub(super) fn takes(&self, path: &str) -> bool {
        self.route.below(path).is_some()
    }

    /// Logs the first warning of each kind. Most requests of the route would repeat it.
    pub(super) fn log_once(&self, warning: &MergeWarning) {
        let is_first = self.logged_warnings.lock().insert(discriminant(warning));
        if is_first {
            // Users filter the log by this target.
            warn!(
                target: "scatter_gather::root::site",
                route = self.route.path,
                reason = %warning,
                "a merged response may be wrong; this cause is logged only once per route"
            );
        }
    }

    /// Whether the first shard must be called alone as a test, because no request with this method was served for
    /// the time that the route sets in `canary`.
    pub(super) fn needs_canary(&self, method: &Method) -> bool {
        let Some(remembered_for) = self.route.canary else {
            return false;
        };
        let mut last_successes = self.last_successes.lock();
        last_successes.retain(|_, last_success| last_success.elapsed() < remembered_for);
        !last_successes.contains_key(method.as_str())
    }

    /// Remembers that a request with this method was served, so that the next ones need no canary.
    pub(super) fn remember_success(&self, method: &Method) {
        if self.route.canary.is_none() {
            return;
        }
        let mut last_successes = self.last_successes.lock();
        if last_successes.len() < METHODS_MAX {
            last_successes.insert(method.to_string(), Instant::now());
        }
    }

    /// Describes the route with its shards and their replicas, for `/mgmt/v1/shards`.
    pub(crate) fn to_json(&self, now: MonotonicUs) -> Value {
        let (hedges, latencies) = self.leaves.with(|balancer| {
            let hedging = &balancer.hedging;
            let latencies = [0.5, 0.95, 0.99].map(|quantile| hedging.rough_latency(quantile));
            (hedging.counters, latencies)
        });
        let [p50, p95, p99] = latencies.map(|latency| Some(micros(latency?) as f64 / 1e3));

        let shards = self.leaves.replicas();
        let mut shards_json = Vec::with_capacity(shards.len());
        for (number, (replicas, counters)) in shards.iter().zip(&self.counters.shards).enumerate() {
            let replicas = replicas.iter().map(|replica| replica_json(replica, now));
            let miss = counters.outcomes.assess();
            shards_json.push(json!({
                "shard": number,
                "answers": counters.responses.load(Relaxed),
                "took_ms": counters.took_us.load(Relaxed) as f64 / 1e3,
                "timeouts": counters.timeouts.load(Relaxed),
                "failures": counters.failures.load(Relaxed),
                "recent_miss": miss.as_ref().filter(|miss| miss.age() < RECENT_MISS).map(|miss| miss.event),
                "recent_miss_level": miss.map(|miss| miss.level),
                "confirmed": counters.is_confirmed.load(Relaxed),
                "last": counters.last.load(Relaxed),
                "excess_ms": counters.excess_us.load(Relaxed) as f64 / 1e3,
                "replicas": replicas.collect::<Vec<_>>(),
            }));
        }
        json!({
            "path": self.route.path,
            "answered": self.counters.succeeded.load(Relaxed),
            "degraded": self.counters.degraded.load(Relaxed),
            "failed": self.counters.failed.load(Relaxed),
            "merge_failed": self.counters.merge_failed.load(Relaxed),
            "leaf_ms": {"p50": p50, "p95": p95, "p99": p99},
            "hedges": {"won": hedges.won, "lost": hedges.lost, "denied": hedges.denied},
            "retries": hedges.retries,
            "shards": shards_json,
        })
    }
}

fn replica_json((address, endpoint): &(SocketAddr, Endpoint), now: MonotonicUs) -> Value {
    json!({
        "address": address.to_string(),
        "in_flight": endpoint.in_flight,
        "ms": endpoint.latency_us / 1e3,
        "answers": endpoint.responses,
        "failures": endpoint.failures,
        "rests": !endpoint.is_available(now),
    })
}
