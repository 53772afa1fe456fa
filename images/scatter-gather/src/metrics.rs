//! The metrics of this image: requests, shards, hedges, and the traffic with each leaf.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use gathering::policy::OUTCOMES;
use management::{Chart, Families, Listener, Metric, Traffic, TrafficKind, TrafficSource};

use crate::client::{Counters, Peer};
use crate::load_budget::LoadBudget;
use crate::root::{Root, ServedRoute, ShardCounters};

type ServedRoutes = [Arc<ServedRoute>];

/// The metrics that the web UI shows as charts.
pub(crate) const CHARTS: &[Chart] = &[
    Chart::new("Requests", "scatter_gather_requests_total"),
    Chart::new("Requests in flight", "scatter_gather_in_flight"),
    Chart::new("Retries", "scatter_gather_retries_total"),
];

/// The charts that are red while requests are refused.
pub(crate) const ERROR_CHARTS: &[Chart] = &[Chart::new(
    "Rejected with status 429",
    "scatter_gather_refused_total",
)];

/// Adds the current values of all metrics.
pub(crate) fn read(root: &Root, families: &mut Families) {
    add_process(root, families);
    let served_routes = root.served_routes();
    add_requests(&served_routes, families);
    add_latencies(&served_routes, families);
    add_leaves(&served_routes, families);
    add_slowest_shards(&served_routes, families);
    add_hedges(&served_routes, families);
    add_merging(&served_routes, families);
}

/// Metrics of all routes together.
fn add_process(root: &Root, families: &mut Families) {
    families.gauge(
        "scatter_gather_in_flight",
        "Client requests in flight",
        &*root.in_flight,
    );
    families.counter(
        "scatter_gather_refused_total",
        "Requests rejected with status 429 by a concurrency or memory limit",
        &root.refused,
    );
    let zero = AtomicU64::new(0);
    families.counter(
        "scatter_gather_spans_lost_total",
        "Trace spans that could not be exported to --otlp",
        root.lost_spans().unwrap_or(&zero),
    );
}

/// Results of requests, and of the shards in them.
fn add_requests(served_routes: &ServedRoutes, families: &mut Families) {
    let outcomes = served_routes.iter().flat_map(|served| {
        let counters = &served.counters;
        [
            ([path(served), "ok".to_owned()], &counters.succeeded),
            ([path(served), "degraded".to_owned()], &counters.degraded),
            ([path(served), "failed".to_owned()], &counters.failed),
            (
                [path(served), "merge_failed".to_owned()],
                &counters.merge_failed,
            ),
        ]
    });
    families.counters(
        "scatter_gather_requests_total",
        &["route", "outcome"],
        "Client requests sent to leaves, by outcome: `ok`, `degraded` (partial result), `failed` \
        (too few successful shards, or a bad query) or `merge_failed`",
        outcomes,
    );

    let statuses = served_routes.iter().flat_map(|served| {
        OUTCOMES.map(|(name, status)| {
            let count = &served.counters.statuses[status as usize];
            ([path(served), name.to_owned()], count)
        })
    });
    let declined = served_routes.iter().map(|served| {
        (
            [path(served), "declined".to_owned()],
            &served.counters.declined,
        )
    });
    families.counters(
        "scatter_gather_shards_total",
        &["route", "status"],
        "Shard results: `ok`, `failed`, `timeout`, `rejected` (overloaded or no address), \
        `skipped` (not needed), `too_large` or `declined` (bad query)",
        statuses.chain(declined),
    );
}

/// Latency histograms. They have no label `shard`, because a route can have thousands of shards.
fn add_latencies(served_routes: &ServedRoutes, families: &mut Families) {
    families.histograms(
        "scatter_gather_request_duration_seconds",
        &["route"],
        "Time from accepting a request until its response starts or the client disconnects",
        per_route(served_routes, |served| &served.counters.request_latency),
    );
    families.histograms(
        "scatter_gather_leaf_duration_seconds",
        &["route"],
        "Time until a shard responds, fails or times out, including retries and hedges",
        per_route(served_routes, |served| &served.counters.leaf_latency),
    );
}

/// Responses and latency of each shard.
fn add_leaves(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_leaf_answers_total",
        &["route", "shard"],
        "Successful leaf responses",
        shards(served_routes).map(|(labels, shard)| (labels, &shard.responses)),
    );
    families.counters(
        "scatter_gather_leaf_seconds_total",
        &["route", "shard"],
        "Total latency of successful leaf responses. Divide by scatter_gather_leaf_answers_total \
        for the average",
        shards(served_routes).map(|(labels, shard)| (labels, seconds(&shard.took_us))),
    );
}

/// How often each shard was the last one to respond, and how much time this took.
fn add_slowest_shards(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_slowest_total",
        &["route", "shard"],
        "Requests in which this shard was the slowest",
        shards(served_routes).map(|(labels, shard)| (labels, &shard.last)),
    );
    families.counters(
        "scatter_gather_slowest_excess_seconds_total",
        &["route", "shard"],
        "Total time by which this shard trailed the median shard when it was the slowest",
        shards(served_routes).map(|(labels, shard)| (labels, seconds(&shard.excess_us))),
    );
}

/// Hedges and retries.
fn add_hedges(served_routes: &ServedRoutes, families: &mut Families) {
    let hedges = served_routes.iter().flat_map(|served| {
        let counters = served.leaves.with(|balancer| balancer.hedging.counters);
        [
            ([path(served), "won".to_owned()], counters.won),
            ([path(served), "lost".to_owned()], counters.lost),
            ([path(served), "denied".to_owned()], counters.denied),
        ]
    });
    families.counters(
        "scatter_gather_hedges_total",
        &["route", "result"],
        "Hedged requests, by result: `won`, `lost` or `denied` (by the retry budget or the load)",
        hedges,
    );

    let retries = |served: &ServedRoute| {
        served
            .leaves
            .with(|balancer| balancer.hedging.counters.retries)
    };
    families.counters(
        "scatter_gather_retries_total",
        &["route"],
        "Leaf requests retried on another replica",
        per_route(served_routes, retries),
    );
}

/// Size of the merged responses, the time for merging them, and how many have differing fields.
fn add_merging(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_gathered_bytes_total",
        &["route"],
        "Bytes in successful leaf responses, except on routes with `format: ndjson`",
        per_route(served_routes, |served| &served.counters.bytes),
    );
    families.counters(
        "scatter_gather_merge_seconds_total",
        &["route"],
        "Total time spent merging, including in merge containers",
        per_route(served_routes, |served| seconds(&served.counters.merge_us)),
    );
    families.counters(
        "scatter_gather_differing_responses_total",
        &["route"],
        "Responses with the header `Scatter-Differing`: `keep` copied a field on which shards disagree",
        per_route(served_routes, |served| &served.counters.differing),
    );
}

/// The value of the label `route`.
fn path(served: &ServedRoute) -> String {
    served.route.path.clone()
}

/// One value of each route, with the label `route`.
fn per_route<'r, T>(
    served_routes: &'r ServedRoutes,
    value: impl Fn(&'r ServedRoute) -> T,
) -> impl Iterator<Item = ([String; 1], T)> {
    served_routes
        .iter()
        .map(move |served| ([path(served)], value(served)))
}

/// The counters of all shards, with their values for the labels `route` and `shard`.
fn shards(served_routes: &ServedRoutes) -> impl Iterator<Item = ([String; 2], &ShardCounters)> {
    served_routes.iter().flat_map(|served| {
        served
            .counters
            .shards
            .iter()
            .enumerate()
            .map(|(number, shard)| ([path(served), number.to_string()], shard))
    })
}

fn seconds(us: &AtomicU64) -> f64 {
    us.load(Relaxed) as f64 / 1e6
}

/// Names and help texts of all metrics, for the reference page.
pub(crate) fn declared() -> Vec<Metric> {
    let mut families = Families::default();
    read(&Root::new(1, LoadBudget::new(1, 1), None), &mut families);
    families.declared()
}

/// Reports the traffic with the clients, with each leaf and with each merge container.
pub(crate) struct Network {
    pub(crate) root: Arc<Root>,
    pub(crate) listener: Arc<Listener>,
}

impl Network {
    fn clients(&self) -> Traffic {
        let connections = self.listener.connections();
        let requests = self.listener.load();
        Traffic {
            kind: TrafficKind::Listener,
            name: "requests".to_owned(),
            address: self.listener.addr().to_string(),
            open: connections.open,
            connections: connections.accepted,
            bytes_in: self.root.bytes_in.load(Relaxed),
            bytes_out: self.root.bytes_out.load(Relaxed),
            messages_in: requests.taken,
            messages_out: requests.taken.saturating_sub(requests.in_flight),
            errors: connections.refused
                + self.listener.tls_failed()
                + self.root.refused.load(Relaxed),
        }
    }
}

impl TrafficSource for Network {
    fn snapshot(&self) -> Vec<Traffic> {
        let mut peers = Vec::new();
        for served in self.root.served_routes().iter() {
            peers.extend(served.leaves.peers());
            if let Some(container) = &served.merge {
                peers.extend(container.peers());
            }
        }

        // A server has a peer for each of its shards and routes, and gets one row for all of them.
        let mut servers: BTreeMap<_, Vec<&Peer>> = BTreeMap::new();
        for peer in &peers {
            let server = (&peer.target.authority, peer.address);
            servers.entry(server).or_default().push(peer);
        }
        let mut traffic = vec![self.clients()];
        for ((name, address), peers) in servers {
            traffic.push(server_traffic(name, address, &peers));
        }
        traffic
    }
}

fn server_traffic(name: &str, address: SocketAddr, peers: &[&Peer]) -> Traffic {
    let sum = |counter: fn(&Counters) -> &AtomicU64| {
        peers
            .iter()
            .map(|peer| counter(&peer.counters))
            .map(|counter| counter.load(Relaxed))
            .sum()
    };
    Traffic {
        kind: TrafficKind::Upstream,
        name: name.to_owned(),
        address: address.to_string(),
        open: peers.iter().map(|peer| peer.open()).sum(),
        connections: sum(|counters| &counters.connections),
        bytes_in: sum(|counters| &counters.bytes_in),
        bytes_out: sum(|counters| &counters.bytes_out),
        messages_in: sum(|counters| &counters.responses),
        messages_out: sum(|counters| &counters.sent),
        errors: sum(|counters| &counters.errors),
    }
}
