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

/// The metrics that the page on the admin port shows as charts.
pub(crate) const CHARTS: &[Chart] = &[
    Chart::new("Requests", "scatter_gather_requests_total"),
    Chart::new("Requests in progress", "scatter_gather_in_flight"),
    Chart::new("Retries", "scatter_gather_retries_total"),
];

/// The charts that are red while requests are refused.
pub(crate) const TROUBLE_CHARTS: &[Chart] = &[Chart::new(
    "Refused as busy",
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
        "Requests of clients in progress",
        &*root.in_flight,
    );
    families.counter(
        "scatter_gather_refused_total",
        "Requests that were refused with status 429, because too many other requests or \
        calls to leaves were in progress",
        &root.refused,
    );
    let zero = AtomicU64::new(0);
    families.counter(
        "scatter_gather_spans_lost_total",
        "Trace spans that did not arrive at the collector of --otlp",
        root.lost_spans().unwrap_or(&zero),
    );
}

/// Results of requests, and of the shards in them.
fn add_requests(served_routes: &ServedRoutes, families: &mut Families) {
    let outcomes = served_routes.iter().flat_map(|served| {
        let counters = &served.counters;
        [
            ([path(served), "ok".to_owned()], &counters.answered),
            ([path(served), "degraded".to_owned()], &counters.degraded),
            ([path(served), "failed".to_owned()], &counters.failed),
        ]
    });
    families.counters(
        "scatter_gather_requests_total",
        &["route", "outcome"],
        "Requests of clients for which leaves were called, by outcome: `ok` (all shards \
        answered), `degraded` (enough shards answered, but not all, or not completely) or \
        `failed` (too few shards answered, or all refused the request). \
        Errors while merging are not counted here",
        outcomes,
    );

    let statuses = served_routes.iter().flat_map(|served| {
        OUTCOMES.map(|(name, status)| {
            let count = &served.counters.statuses[status as usize];
            ([path(served), name.to_owned()], count)
        })
    });
    families.counters(
        "scatter_gather_shards_total",
        &["route", "status"],
        "Shards of all requests, by result: `ok`, `failed`, `timeout`, `rejected` (the leaf \
        had too much to do, or no address), `skipped` (not called, or no longer needed) or \
        `too_large`",
        statuses,
    );
}

/// Latency histograms. They have no label `shard`, because a route can have thousands of shards.
fn add_latencies(served_routes: &ServedRoutes, families: &mut Families) {
    families.histograms(
        "scatter_gather_request_duration_seconds",
        &["route"],
        "Time from an accepted request until its response begins or its client disconnects",
        per_route(served_routes, |served| &served.counters.request_latency),
    );
    families.histograms(
        "scatter_gather_leaf_duration_seconds",
        &["route"],
        "Time from the first leaf call for a shard until its response, failure or timeout, \
        including retries and hedges",
        per_route(served_routes, |served| &served.counters.leaf_latency),
    );
}

/// Answers and latency of each shard.
fn add_leaves(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_leaf_answers_total",
        &["route", "shard"],
        "Successful answers of leaves, by shard",
        shards(served_routes).map(|(labels, shard)| (labels, &shard.answers)),
    );
    families.counters(
        "scatter_gather_leaf_seconds_total",
        &["route", "shard"],
        "Total time from the first call for a shard to its successful answer, in seconds. Divide \
         it by scatter_gather_leaf_answers_total for the average latency",
        shards(served_routes).map(|(labels, shard)| (labels, seconds(&shard.took_us))),
    );
}

/// How often each shard was the last one to answer, and how much time this took.
fn add_slowest_shards(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_slowest_total",
        &["route", "shard"],
        "Requests in which this shard was the last one to answer",
        shards(served_routes).map(|(labels, shard)| (labels, &shard.last)),
    );
    families.counters(
        "scatter_gather_slowest_excess_seconds_total",
        &["route", "shard"],
        "Total delay of this shard behind the median shard of the same request, in seconds. \
        Only requests in which this shard was the last one to answer count",
        shards(served_routes).map(|(labels, shard)| (labels, seconds(&shard.excess_us))),
    );
}

/// Hedges and retries.
fn add_hedges(served_routes: &ServedRoutes, families: &mut Families) {
    let hedges = served_routes.iter().flat_map(|served| {
        let counters = served.leaves.with(|fleet| fleet.hedging.counters);
        [
            ([path(served), "won".to_owned()], counters.won),
            ([path(served), "lost".to_owned()], counters.lost),
            ([path(served), "denied".to_owned()], counters.denied),
        ]
    });
    families.counters(
        "scatter_gather_hedges_total",
        &["route", "result"],
        "Second calls to another replica while the first call was late (hedges), by \
        result: `won` (the second call was faster), `lost` (the first one was) or `denied` (put \
        off, because of the budget or the load)",
        hedges,
    );

    let retries = |served: &ServedRoute| served.leaves.with(|fleet| fleet.hedging.counters.retries);
    families.counters(
        "scatter_gather_retries_total",
        &["route"],
        "Calls to leaves that failed and were repeated at another replica",
        per_route(served_routes, retries),
    );
}

/// Size of the merged answers, the time for merging them, and how many have differing fields.
fn add_merging(served_routes: &ServedRoutes, families: &mut Families) {
    families.counters(
        "scatter_gather_gathered_bytes_total",
        &["route"],
        "Bytes in the successful answers of leaves. Routes with `format: ndjson` are not counted",
        per_route(served_routes, |served| &served.counters.bytes),
    );
    families.counters(
        "scatter_gather_merge_seconds_total",
        &["route"],
        "Total time spent on merging answers, here or in the merge container, in seconds",
        per_route(served_routes, |served| seconds(&served.counters.merge_us)),
    );
    families.counters(
        "scatter_gather_differing_responses_total",
        &["route"],
        "Responses in which `group` copied a field from one shard although other shards have other \
        values. The header `Scatter-Differing` names the fields",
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
        let shards = served.counters.shards.iter().enumerate();
        shards.map(|(number, shard)| ([path(served), number.to_string()], shard))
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
        let counters = peers.iter().map(|peer| counter(&peer.counters));
        counters.map(|counter| counter.load(Relaxed)).sum()
    };
    Traffic {
        kind: TrafficKind::Upstream,
        name: name.to_owned(),
        address: address.to_string(),
        open: peers.iter().map(|peer| peer.open()).sum(),
        connections: sum(|counters| &counters.connections),
        bytes_in: sum(|counters| &counters.bytes_in),
        bytes_out: sum(|counters| &counters.bytes_out),
        messages_in: sum(|counters| &counters.answers),
        messages_out: sum(|counters| &counters.sent),
        errors: sum(|counters| &counters.errors),
    }
}
