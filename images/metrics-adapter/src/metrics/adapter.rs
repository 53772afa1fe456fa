//! Metrics about limits, lost datagrams and scrapes.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use jmx_rules::RuleCounters;
use management::{Families, Load, Number};
use statsd::registry;

use crate::ingest::{self, GRAPHITE_REASONS, ListenerCounters, RelayCounters};
use crate::pull::{self, Pulled};
use crate::state;

pub(super) fn http(http: &state::Counters, requests: Load, tls_failed: u64, all: &mut Families) {
    all.counter(
        "metrics_adapter_page_requests_total",
        "HTTP requests received on the metrics port",
        requests.taken,
    );
    all.gauge(
        "metrics_adapter_page_in_flight",
        "HTTP requests in flight on the metrics port",
        requests.in_flight,
    );
    all.counter(
        "metrics_adapter_page_scrapes_total",
        "Scrapes of /metrics and /probe served",
        &http.scrapes,
    );
    all.counter(
        "metrics_adapter_page_seconds_total",
        "Time spent serving /metrics, including waiting for pull inputs",
        http.scrape_micros.number() / 1e6,
    );
    all.counter(
        "metrics_adapter_page_unauthorized_total",
        "Requests rejected by basic authentication",
        &http.unauthorized,
    );
    all.counter(
        "metrics_adapter_page_busy_total",
        "Requests rejected with 503 because of too many concurrent password checks or probes",
        &http.busy,
    );
    all.counter(
        "metrics_adapter_page_tls_failures_total",
        "Failed TLS handshakes on the metrics port",
        tls_failed,
    );
    all.counter(
        "metrics_adapter_pulled_family_conflicts_total",
        "Metrics exported as untyped because pull inputs disagreed on their type",
        &http.family_conflicts,
    );
    all.counter(
        "metrics_adapter_pulled_series_conflicts_total",
        "Duplicate series dropped from pull inputs",
        &http.series_dropped,
    );
    all.counters(
        "metrics_adapter_page_left_out_total",
        &["source"],
        "Series omitted because of a name conflict or invalid value, counted on every scrape",
        [
            (["pushed"], &http.pushed_left_out),
            (["pulled"], &http.pulled_left_out),
        ],
    );
}

/// Pulled inputs, with the number of targets of `/probe` whose sessions are kept.
pub(super) fn inputs(inputs: &[Arc<Pulled>], sessions: usize, all: &mut Families) {
    scrapes(inputs, all);
    rules(inputs, all);
    all.gauge(
        "metrics_adapter_probe_sessions",
        "/probe targets with open connections",
        sessions,
    );
}

fn scrapes(inputs: &[Arc<Pulled>], all: &mut Families) {
    all.gauges(
        "metrics_adapter_input_up",
        &["input"],
        "1 if this input's last scrape succeeded, else 0",
        inputs
            .iter()
            .filter_map(|input| Some(([input.name()], input.is_up()?))),
    );
    let mut counter = |name, help, read: fn(&pull::Counters) -> &AtomicU64| {
        let each = inputs
            .iter()
            .map(|input| ([input.name()], read(input.counters())));
        all.counters(name, &["input"], help, each);
    };
    counter(
        "metrics_adapter_input_scrapes_total",
        "Scrapes of this input started",
        |it| &it.scrapes,
    );
    counter(
        "metrics_adapter_input_failures_total",
        "Failed scrapes of this input, including those that exceeded their deadline",
        |it| &it.failures,
    );
    counter(
        "metrics_adapter_input_timeouts_total",
        "Requests that timed out waiting for this input",
        |it| &it.timeouts,
    );
    counter(
        "metrics_adapter_input_stale_total",
        "Requests served a stale result of this input",
        |it| &it.stale,
    );
    counter(
        "metrics_adapter_input_shared_total",
        "Requests that joined a running scrape of this input",
        |it| &it.shared,
    );
    counter(
        "metrics_adapter_input_dropped_series_total",
        "Series beyond --pulled-series-max, which made their scrapes fail",
        |it| &it.dropped,
    );
}

fn rules(inputs: &[Arc<Pulled>], all: &mut Families) {
    let rules: Vec<(&str, RuleCounters)> = inputs
        .iter()
        .filter_map(|input| Some((input.name(), input.rules()?)))
        .collect();
    let each = |read: fn(&RuleCounters) -> u64| {
        rules
            .iter()
            .map(move |(input, counters)| ([*input], read(counters)))
    };
    all.counters(
        "metrics_adapter_input_rule_evaluations_total",
        &["input"],
        "JMX values matched against the rules, excluding cache hits",
        each(|it| it.evaluations),
    );
    all.gauges(
        "metrics_adapter_input_rule_plans",
        &["input"],
        "JMX attributes whose matching rule is cached",
        each(|it| it.plans),
    );
    all.counters(
        "metrics_adapter_input_rule_steps_exceeded_total",
        &["input"],
        "JMX rule matches aborted because of excessive regex backtracking",
        each(|it| it.step_limit_hits),
    );
    all.counters(
        "metrics_adapter_input_rule_refused_samples_total",
        &["input"],
        "JMX samples dropped because a scrape returned too much data",
        each(|it| it.refused_samples),
    );
}

/// Pushed inputs and the series that they made.
pub(super) fn pushed(
    counters: &ingest::Counters,
    registry: &registry::Counters,
    all: &mut Families,
) {
    series(counters, registry, all);
    cache(counters, all);
    graphite(counters, all);
    listeners(&counters.listeners, all);
    relays(&counters.relays, all);
}

/// Labels the numbers in [`registry::Counters::series`] with their metric types.
pub(super) fn series_by_kind(series: [u64; 4]) -> impl Iterator<Item = ([&'static str; 1], u64)> {
    let kinds = [["counter"], ["gauge"], ["summary"], ["histogram"]];
    kinds.into_iter().zip(series)
}

fn series(counters: &ingest::Counters, registry: &registry::Counters, all: &mut Families) {
    all.gauges(
        "metrics_adapter_series",
        &["kind"],
        "Pushed series in memory",
        series_by_kind(registry.series),
    );
    all.gauge(
        "metrics_adapter_families",
        "Statsd and Graphite metric names in memory",
        registry.families,
    );
    all.gauge(
        "metrics_adapter_registry_bytes",
        "Estimated memory used by statsd and Graphite series",
        registry.bytes,
    );
    all.gauge(
        "metrics_adapter_registry_reserved_bytes",
        "Estimated memory used or reserved by pushed series; limited by --series-bytes-max",
        registry.bytes_reserved,
    );
    all.counter(
        "metrics_adapter_observations_coarsened_total",
        "Times a summary or native histogram lost precision at the memory limit",
        registry.coarsened,
    );
    all.counter(
        "metrics_adapter_series_expired_total",
        "Statsd and Graphite series removed after their TTL",
        registry.expired,
    );
    all.counter(
        "metrics_adapter_series_renewed_total",
        "Summaries and histograms reset because their buckets or quantiles changed",
        registry.renewed,
    );
    all.counter(
        "metrics_adapter_series_overflowed_total",
        "New series folded or dropped because of a cardinality or memory limit",
        registry.overflowed,
    );
    all.counter(
        "metrics_adapter_events_over_limit_total",
        "Samples dropped because of a cardinality or memory limit",
        counters.events_over_limit,
    );
    all.counter(
        "metrics_adapter_non_ascii_replaced_total",
        "Samples whose metric or tag names had non-ASCII characters replaced by `_`",
        counters.non_ascii_replaced,
    );
    all.counter(
        "metrics_adapter_labels_renamed_total",
        "Reserved label names renamed to exported_...",
        registry.renamed_labels,
    );
    all.counter(
        "metrics_adapter_labels_cut_total",
        "Label values and metric names truncated to --label-bytes-max",
        registry.cut,
    );
    all.counter(
        "metrics_adapter_series_conflicts_total",
        "New series rejected because their name has another type",
        registry.conflicts,
    );
    all.counter(
        "metrics_adapter_ingest_batches_total",
        "Batches of statsd and Graphite data read",
        counters.batches,
    );
}

fn cache(counters: &ingest::Counters, all: &mut Families) {
    let cache = &counters.cache;
    all.gauge(
        "metrics_adapter_cache_entries",
        "Entries in the statsd line cache",
        cache.length,
    );
    all.gauge(
        "metrics_adapter_cache_bytes",
        "Memory used by the keys of the statsd line cache",
        cache.bytes,
    );
    all.counter(
        "metrics_adapter_cache_gets_total",
        "Statsd line cache lookups",
        cache.gets,
    );
    all.counter(
        "metrics_adapter_cache_hits_total",
        "Statsd line cache hits",
        cache.hits,
    );
    all.counter(
        "metrics_adapter_cache_evictions_total",
        "Statsd line cache evictions",
        cache.evictions,
    );
}

fn graphite(counters: &ingest::Counters, all: &mut Families) {
    all.counter(
        "metrics_adapter_graphite_lines_total",
        "Graphite lines received",
        counters.graphite_lines,
    );
    let errors = GRAPHITE_REASONS.iter().zip(counters.graphite_errors);
    all.counters(
        "metrics_adapter_graphite_errors_total",
        &["reason"],
        "Invalid Graphite lines rejected",
        errors.map(|(reason, count)| ([reason.as_str()], count)),
    );
    all.counter(
        "metrics_adapter_graphite_expired_total",
        "Graphite samples dropped because they were older than the TTL",
        counters.graphite_expired,
    );
    all.counter(
        "metrics_adapter_graphite_dropped_total",
        "Graphite samples dropped by `action: drop`",
        counters.graphite_dropped,
    );
    all.counter(
        "metrics_adapter_graphite_tag_errors_total",
        "Invalid Graphite tags ignored",
        counters.graphite_tag_errors,
    );
}

fn listeners(listeners: &[ListenerCounters], all: &mut Families) {
    const LABELS: &[&str; 3] = &["protocol", "transport", "address"];
    let each = |read: fn(&ListenerCounters) -> u64| {
        listeners.iter().map(move |it| {
            let labels = [it.protocol.as_str(), it.transport.as_str(), &it.address];
            (labels, read(it))
        })
    };
    all.gauges(
        "metrics_adapter_listener_receive_buffer_bytes",
        LABELS,
        "Socket receive buffer size; the kernel doubles the requested value",
        each(|it| it.receive_buffer_bytes),
    );
    all.gauges(
        "metrics_adapter_listener_connections",
        LABELS,
        "Open TCP connections",
        each(|it| it.open.get()),
    );
    let mut counter = |name, help, read| all.counters(name, LABELS, help, each(read));
    counter(
        "metrics_adapter_listener_packets_total",
        "Datagrams received, or reads from TCP connections",
        |it| it.packets.get(),
    );
    counter(
        "metrics_adapter_listener_bytes_total",
        "Bytes received",
        |it| it.bytes.get(),
    );
    counter(
        "metrics_adapter_listener_kernel_drops_total",
        "Datagrams dropped by the kernel because the receive buffer was full",
        |it| it.kernel_drops.get(),
    );
    counter(
        "metrics_adapter_listener_truncated_total",
        "Datagrams truncated to 65535 bytes",
        |it| it.truncated.get(),
    );
    counter(
        "metrics_adapter_listener_connections_total",
        "TCP connections accepted",
        |it| it.connections.get(),
    );
    counter(
        "metrics_adapter_listener_refused_total",
        "TCP connections refused at the connection limit",
        |it| it.connections_refused.get(),
    );
    counter(
        "metrics_adapter_listener_idle_closed_total",
        "Idle TCP connections evicted for new ones",
        |it| it.connections_idle.get(),
    );
    counter(
        "metrics_adapter_listener_cut_total",
        "TCP connections closed at shutdown with unread data or an incomplete line",
        |it| it.connections_cut.get(),
    );
    counter(
        "metrics_adapter_listener_errors_total",
        "TCP connection and accept errors",
        |it| it.connection_errors.get(),
    );
    counter(
        "metrics_adapter_listener_long_lines_total",
        "TCP connections closed because a line exceeded 4096 bytes",
        |it| it.long_lines.get(),
    );
}

fn relays(relays: &[RelayCounters], all: &mut Families) {
    let connected = relays
        .iter()
        .map(|relay| ([relay.target.as_str()], relay.is_connected()));
    all.gauges(
        "metrics_adapter_relay_connected",
        &["target"],
        "1 while this relay target is connected, else 0",
        connected,
    );
    let mut counter = |name, help, read: fn(&RelayCounters) -> u64| {
        let each = relays
            .iter()
            .map(|relay| ([relay.target.as_str()], read(relay)));
        all.counters(name, &["target"], help, each);
    };
    counter(
        "metrics_adapter_relay_packets_total",
        "Packets sent to this relay target",
        |it| it.packets.get(),
    );
    counter(
        "metrics_adapter_relay_bytes_total",
        "Bytes sent to this relay target",
        |it| it.bytes.get(),
    );
    counter(
        "metrics_adapter_relay_lines_total",
        "Statsd lines sent to this relay target",
        |it| it.lines.get(),
    );
    counter(
        "metrics_adapter_relay_long_lines_total",
        "Statsd lines too long to relay in one packet",
        |it| it.long_lines.get(),
    );
    counter(
        "metrics_adapter_relay_dropped_lines_total",
        "Statsd lines dropped because this relay target was down or slow",
        |it| it.dropped_lines.get(),
    );
    counter(
        "metrics_adapter_relay_errors_total",
        "DNS, connection and send errors for this relay target",
        |it| it.errors.get(),
    );
}
