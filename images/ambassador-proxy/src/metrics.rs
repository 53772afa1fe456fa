//! The metrics of the proxy. They are calculated from the counters of the workers when a client reads them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering::Relaxed;

use management::{Chart, Families, Metric, Traffic, TrafficKind, TrafficSource};
use routing::counters::{Description, Descriptions, PoolStats, ServerStats, WorkerStats};

use crate::stats_port::{add_up, pool_values, server_values};
use crate::worker::Handle;
use crate::workers::{ServedPool, Workers};

/// The charts in the web UI.
pub(crate) const CHARTS: [Chart; 4] = [
    Chart::new(
        "Requests to servers",
        "ambassador_proxy_server_requests_total",
    ),
    Chart::new("Clients", "ambassador_proxy_pool_client_connections"),
    Chart::new("Servers not ejected", "ambassador_proxy_server_live"),
    Chart::new(
        "Buffered requests and replies",
        "ambassador_proxy_held_bytes",
    ),
];

/// The charts that are red while requests fail.
pub(crate) const ERROR_CHARTS: [Chart; 1] = [Chart::new(
    "Failed requests",
    "ambassador_proxy_pool_forward_error_total",
)];

/// All metrics, for the reference page.
pub(crate) fn declared() -> Vec<Metric> {
    let mut families = Families::default();
    read(&[], &[], &mut families);
    families.declared()
}

/// Adds the metrics of these workers and pools to `families`.
pub(crate) fn read(pools: &[ServedPool], workers: &[Handle], families: &mut Families) {
    let labelled_pools = || pools.iter().map(|pool| ([pool.conf.name.as_str()], pool));
    let pool_rows: Vec<_> = labelled_pools()
        .map(|(labels, pool)| (labels, pool_values(pool)))
        .collect();
    add_table(families, PoolStats::DESCRIPTIONS, &pool_rows);
    families.histograms(
        "ambassador_proxy_pool_request_duration_seconds",
        &["pool"],
        "Latency from reading a request to sending its reply. Samples 1 in 31 forwarded requests, \
         excluding blocking commands",
        labelled_pools().map(|(labels, pool)| (labels, &pool.latency)),
    );

    let servers = || {
        pools.iter().flat_map(|pool| {
            let name = pool.conf.name.as_str();
            pool.health
                .servers
                .iter_enumerated()
                .map(move |(index, server)| (pool, index, server, [name, &server.label]))
        })
    };
    let server_rows: Vec<_> = servers()
        .map(|(pool, index, _, labels)| (labels, server_values(pool, index)))
        .collect();
    add_table(families, ServerStats::DESCRIPTIONS, &server_rows);

    let sum = add_up(workers.iter().map(|worker| worker.stats.values()));
    add_table(families, WorkerStats::DESCRIPTIONS, &[([], sum)]);
    families.gauges(
        "ambassador_proxy_server_live",
        &["pool", "server"],
        "1 if the server receives requests, 0 while it is ejected",
        servers().map(|(_, _, server, labels)| (labels, server.is_live())),
    );
    families.gauges(
        "ambassador_proxy_server_failing",
        &["pool", "server"],
        "1 after a connection error, timeout or authentication failure, until the server recovers",
        servers().map(|(pool, index, server, labels)| {
            let is_failing = pool.links[index].is_failing() || server.refuses_login();
            (labels, is_failing)
        }),
    );
    families.gauges(
        "ambassador_proxy_pool_own_connections",
        &["pool"],
        "Dedicated server connections in use",
        labelled_pools().map(|(labels, pool)| {
            let connections = pool.health.own_connections.load(Relaxed);
            (labels, u64::from(connections))
        }),
    );
    let discovering = labelled_pools().filter(|(_, pool)| pool.conf.has_discovery());
    families.gauges(
        "ambassador_proxy_pool_discovery_failing",
        &["pool"],
        "1 while no Sentinel or cluster node reports the primaries, so a failover would be missed",
        discovering.map(|(labels, pool)| (labels, pool.source.discovery_error().is_some())),
    );
    families.gauge("ambassador_proxy_workers", "Worker threads", workers.len());
}

/// Adds a metric for each column of a table of counters. Each row has its labels and its values.
fn add_table<const N: usize>(
    families: &mut Families,
    descriptions: Descriptions,
    rows: &[([&str; N], Vec<u64>)],
) {
    for (column, description) in descriptions.iter().enumerate() {
        // The counters have times in µs, as in the statistics of nutcracker.
        let unit = if description.metric.ends_with("_seconds") {
            1e6
        } else {
            1.0
        };
        let value = |values: &[u64]| values.get(column).map_or(0.0, |value| *value as f64 / unit);
        let samples = rows.iter().map(|(labels, values)| (*labels, value(values)));
        families.put(metric_of(description), samples);
    }
}

/// The metric for a counter. Prometheus has no kind for timestamps, so they are gauges.
fn metric_of(description: &Description) -> Metric {
    let is_counter = description.kind == "counter";
    Metric {
        name: description.metric,
        kind: if is_counter { "counter" } else { "gauge" },
        labels: description.labels,
        help: description.help,
    }
}

impl TrafficSource for Workers {
    fn resolved_addresses(&self) -> HashMap<String, SocketAddr> {
        let mut addresses = HashMap::new();
        for pool in self.pools() {
            let listen = &pool.conf.listen;
            addresses.extend(
                pool.bound_addresses
                    .iter()
                    .map(|&it| (listen.to_string(), it)),
            );
            for (server, link) in pool.servers() {
                addresses.extend(link.resolved().map(|it| (server.address.to_string(), it)));
            }
        }
        addresses
    }

    fn snapshot(&self) -> Vec<Traffic> {
        let mut traffic = Vec::new();
        for pool in self.pools() {
            let clients = |of: fn(&PoolStats) -> u64| -> u64 {
                pool.counters
                    .iter()
                    .map(|counters| of(&counters.pool))
                    .sum()
            };
            traffic.push(Traffic {
                kind: TrafficKind::Listener,
                name: pool.conf.name.clone(),
                address: pool.conf.listen.to_string(),
                open: u64::from(pool.health.clients.load(Relaxed)),
                connections: clients(|stats| {
                    stats.client_eof.get() + stats.client_err.get() + stats.client_connections.get()
                }),
                bytes_in: pool.total(|it| &it.request_bytes),
                bytes_out: pool.total(|it| &it.response_bytes),
                messages_in: pool.total(|it| &it.requests),
                messages_out: pool.total(|it| &it.responses),
                errors: clients(|stats| stats.client_err.get() + stats.forward_error.get()),
            });
            for (index, server) in pool.health.servers.iter_enumerated() {
                let total = |counter| pool.server_total(index, counter);
                let open = total(|it| &it.server_connections);
                let failed = total(|it| &it.server_err);
                traffic.push(Traffic {
                    kind: TrafficKind::Upstream,
                    name: format!("{}/{}", pool.conf.name, server.label),
                    address: server.address.to_string(),
                    open,
                    connections: total(|it| &it.server_eof) + failed + open,
                    bytes_in: total(|it| &it.response_bytes),
                    bytes_out: total(|it| &it.request_bytes),
                    messages_in: total(|it| &it.responses),
                    messages_out: total(|it| &it.requests),
                    errors: failed + total(|it| &it.server_timedout),
                });
            }
        }
        traffic
    }
}
