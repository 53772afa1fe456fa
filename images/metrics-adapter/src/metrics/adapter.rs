//! Metrics about limits, lost datagrams and scrapes.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use jmx_rules::RuleCounters;
use management::{Families, Load, Number};
use statsd::registry;

use crate::ingest::{self, GRAPHITE_REASONS, ListenerCounters, RelayCounters};
use crate::pull::{self, Pulled};
use crate::state;

pub(super) fn page(page: &state::Counters, requests: Load, tls_failed: u64, all: &mut Families) {
    all.counter(
        "metrics_adapter_page_requests_total",
        "HTTP requests received on the port of the metrics page",
        requests.taken,
    );
    all.gauge(
        "metrics_adapter_page_in_flight",
        "HTTP requests on the port of the metrics page that are not answered yet",
        requests.in_flight,
    );
    all.counter(
        "metrics_adapter_page_scrapes_total",
        "Times the metrics page or the page of a /probe target was written",
        &page.scrapes,
    );
    all.counter(
        "metrics_adapter_page_seconds_total",
        "Time spent on writing the metrics page, in seconds, including the wait for JMX, Jolokia \
         and JSON inputs",
        page.scrape_micros.number() / 1e6,
    );
    all.counter(
        "metrics_adapter_page_unauthorized_total",
        "Requests for the metrics page refused because of a missing or wrong user name or password",
        &page.unauthorized,
    );
    all.counter(
        "metrics_adapter_page_busy_total",
        "Requests refused with status 503 because too many passwords were being checked, or too \
         many /probe targets scraped",
        &page.busy,
    );
    all.counter(
        "metrics_adapter_page_tls_failures_total",
        "TLS handshakes with clients of the metrics page that failed",
        tls_failed,
    );
    all.counter(
        "metrics_adapter_pulled_family_conflicts_total",
        "Times a metric was shown without a type because JMX, Jolokia or JSON inputs gave it \
         different types",
        &page.family_conflicts,
    );
    all.counter(
        "metrics_adapter_pulled_series_conflicts_total",
        "Series of JMX, Jolokia or JSON inputs left out of the page because another one has the \
         same name and labels",
        &page.series_dropped,
    );
    all.counters(
        "metrics_adapter_page_left_out_total",
        &["source"],
        "Series left out of the metrics page because another metric uses their name, or because \
         the format does not allow their value; each page counts them again",
        [
            (["pushed"], &page.pushed_left_out),
            (["pulled"], &page.pulled_left_out),
        ],
    );
}

/// The old name of a metric that all images have.
pub(super) fn reloads(by_outcome: [(&str, u64); 2], all: &mut Families) {
    all.counters(
        "metrics_adapter_reloads_total",
        &["outcome"],
        "Old name of `mgmt_reloads_total`",
        by_outcome.map(|(outcome, count)| ([outcome], count)),
    );
}

/// Pulled inputs, with the number of targets of `/probe` whose sessions are kept.
pub(super) fn inputs(inputs: &[Arc<Pulled>], sessions: usize, all: &mut Families) {
    scrapes(inputs, all);
    rules(inputs, all);
    let help = "Targets of /probe whose connections are kept open";
    all.gauge("metrics_adapter_probe_sessions", help, sessions);
}

fn scrapes(inputs: &[Arc<Pulled>], all: &mut Families) {
    all.gauges(
        "metrics_adapter_input_up",
        &["input"],
        "1 if the last scrape of this JMX, Jolokia or JSON input succeeded, 0 if it failed",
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
        "Scrapes of this JMX, Jolokia or JSON input that were started",
        |it| &it.scrapes,
    );
    counter(
        "metrics_adapter_input_failures_total",
        "Scrapes of this JMX, Jolokia or JSON input that ended with an error; late answers are not counted here",
        |it| &it.failures,
    );
    counter(
        "metrics_adapter_input_timeouts_total",
        "Page requests for which this JMX, Jolokia or JSON input did not answer in time",
        |it| &it.timeouts,
    );
    counter(
        "metrics_adapter_input_stale_total",
        "Page requests that showed an older answer of this JMX, Jolokia or JSON input, because \
         no new one came in time",
        |it| &it.stale,
    );
    counter(
        "metrics_adapter_input_shared_total",
        "Page requests that waited for a scrape of this JMX, Jolokia or JSON input that was \
         already running",
        |it| &it.shared,
    );
    counter(
        "metrics_adapter_input_dropped_series_total",
        "Series of this JMX, Jolokia or JSON input left out because of --pulled-series-max",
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
        "JMX attribute values compared with the rules; for other values, the result was in the \
         cache",
        each(|it| it.evaluations),
    );
    all.gauges(
        "metrics_adapter_input_rule_plans",
        &["input"],
        "JMX attributes whose matching rule is in the cache",
        each(|it| it.plans),
    );
    all.counters(
        "metrics_adapter_input_rule_steps_exceeded_total",
        &["input"],
        "Times a rule was skipped for a JMX attribute because comparing its pattern took too long",
        each(|it| it.step_limit_hits),
    );
    all.counters(
        "metrics_adapter_input_rule_refused_samples_total",
        &["input"],
        "Samples of this JMX input left out because a single scrape returned too much data",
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

fn series(counters: &ingest::Counters, registry: &registry::Counters, all: &mut Families) {
    let kinds = ["counter", "gauge", "summary", "histogram"]
        .into_iter()
        .zip(registry.series);
    let kinds = kinds.map(|(kind, count)| ([kind], count));
    all.gauges(
        "metrics_adapter_series",
        &["kind"],
        "Series of statsd and Graphite metrics in memory, by type",
        kinds,
    );
    all.gauge(
        "metrics_adapter_families",
        "Statsd and Graphite metrics in memory; a metric with many series counts once",
        registry.families,
    );
    all.gauge(
        "metrics_adapter_registry_bytes",
        "Estimated memory in use for series of statsd and Graphite metrics, in bytes",
        registry.bytes,
    );
    all.gauge(
        "metrics_adapter_registry_reserved_bytes",
        "Estimated memory in use or reserved for series of statsd and Graphite metrics, in \
         bytes; --series-bytes-max limits it",
        registry.bytes_reserved,
    );
    all.counter(
        "metrics_adapter_observations_coarsened_total",
        "Times a summary or native histogram became less exact because the memory limit was \
         reached",
        registry.coarsened,
    );
    all.counter(
        "metrics_adapter_series_expired_total",
        "Series of statsd and Graphite metrics removed because no value came within their ttl",
        registry.expired,
    );
    all.counter(
        "metrics_adapter_series_renewed_total",
        "Summaries and histograms set to zero because a new mapping changed their buckets or \
         quantiles",
        registry.renewed,
    );
    all.counter(
        "metrics_adapter_series_overflowed_total",
        "New series of statsd and Graphite metrics that a limit refused; --overflow says where \
         their values go",
        registry.overflowed,
    );
    all.counter(
        "metrics_adapter_events_over_limit_total",
        "Values of statsd and Graphite metrics discarded because a limit on series or memory was \
         reached",
        counters.events_over_limit,
    );
    all.counter(
        "metrics_adapter_non_ascii_replaced_total",
        "Values of statsd and Graphite metrics in whose name or tag names characters outside ASCII \
         became `_`, so that different metrics may be mixed",
        counters.non_ascii_replaced,
    );
    all.counter(
        "metrics_adapter_labels_renamed_total",
        "Labels of statsd and Graphite metrics renamed to exported_..., because Prometheus \
         reserves their name",
        registry.renamed_labels,
    );
    all.counter(
        "metrics_adapter_labels_cut_total",
        "Label values and metric names of statsd and Graphite metrics cut to --label-bytes-max",
        registry.cut,
    );
    all.counter(
        "metrics_adapter_series_conflicts_total",
        "New series of statsd and Graphite metrics refused because a metric of another type uses \
         their name",
        registry.conflicts,
    );
    all.counter(
        "metrics_adapter_ingest_batches_total",
        "Times the thread that reads statsd and Graphite lines received data",
        counters.batches,
    );
}

fn cache(counters: &ingest::Counters, all: &mut Families) {
    let cache = &counters.cache;
    let help = "Statsd lines in the cache, which speeds up repeated lines";
    all.gauge("metrics_adapter_cache_entries", help, cache.length);
    all.gauge(
        "metrics_adapter_cache_bytes",
        "Memory for the keys of the cache of statsd lines, in bytes",
        cache.bytes,
    );
    all.counter(
        "metrics_adapter_cache_gets_total",
        "Statsd lines looked up in the cache of repeated lines",
        cache.gets,
    );
    all.counter(
        "metrics_adapter_cache_hits_total",
        "Statsd lines found in the cache of repeated lines",
        cache.hits,
    );
    let help = "Statsd lines removed from the cache of repeated lines to make room for others";
    all.counter(
        "metrics_adapter_cache_evictions_total",
        help,
        cache.evictions,
    );
}

fn graphite(counters: &ingest::Counters, all: &mut Families) {
    let lines = counters.graphite_lines;
    all.counter(
        "metrics_adapter_graphite_lines_total",
        "Graphite lines received",
        lines,
    );
    let errors = GRAPHITE_REASONS.iter().zip(counters.graphite_errors);
    all.counters(
        "metrics_adapter_graphite_errors_total",
        &["reason"],
        "Graphite lines refused because they are invalid, by reason",
        errors.map(|(reason, count)| ([reason.as_str()], count)),
    );
    all.counter(
        "metrics_adapter_graphite_expired_total",
        "Graphite samples discarded because their timestamp was older than the ttl",
        counters.graphite_expired,
    );
    all.counter(
        "metrics_adapter_graphite_dropped_total",
        "Graphite samples discarded by a mapping rule with `action: drop`",
        counters.graphite_dropped,
    );
    all.counter(
        "metrics_adapter_graphite_tag_errors_total",
        "Invalid tags in Graphite lines; the rest of the line is used",
        counters.graphite_tag_errors,
    );
}

fn listeners(listeners: &[ListenerCounters], all: &mut Families) {
    const LABELS: &[&str; 3] = &["protocol", "transport", "address"];
    let each = |read: fn(&ListenerCounters) -> u64| {
        listeners.iter().map(move |it| {
            (
                [
                    it.protocol.as_str(),
                    it.transport.as_str(),
                    it.address.as_str(),
                ],
                read(it),
            )
        })
    };
    let help = "Size of the receive buffer of this socket, in bytes; twice what was requested";
    let buffers = each(|it| it.receive_buffer_bytes);
    all.gauges(
        "metrics_adapter_listener_receive_buffer_bytes",
        LABELS,
        help,
        buffers,
    );
    let help = "Open connections to this address";
    all.gauges(
        "metrics_adapter_listener_connections",
        LABELS,
        help,
        each(|it| it.open),
    );
    let mut counter = |name, help, read| all.counters(name, LABELS, help, each(read));
    counter(
        "metrics_adapter_listener_packets_total",
        "Datagrams received at this address, or times data was read from its TCP connections",
        |it| it.packets,
    );
    counter(
        "metrics_adapter_listener_bytes_total",
        "Bytes received at this address",
        |it| it.bytes,
    );
    counter(
        "metrics_adapter_listener_kernel_drops_total",
        "Datagrams that the kernel dropped because the receive buffer was full",
        |it| it.kernel_drops,
    );
    counter(
        "metrics_adapter_listener_truncated_total",
        "Datagrams longer than 65535 bytes; the rest of each is lost",
        |it| it.truncated,
    );
    counter(
        "metrics_adapter_listener_connections_total",
        "Connections accepted at this address",
        |it| it.connections,
    );
    counter(
        "metrics_adapter_listener_refused_total",
        "Connections closed at once because too many were open",
        |it| it.connections_refused,
    );
    counter(
        "metrics_adapter_listener_idle_closed_total",
        "Idle connections closed to make room for new ones",
        |it| it.connections_idle,
    );
    counter(
        "metrics_adapter_listener_cut_total",
        "Connections closed when the process stopped, although an incomplete line or unread data \
         was left; that data is lost",
        |it| it.connections_cut,
    );
    counter(
        "metrics_adapter_listener_errors_total",
        "Connections that ended with an error or could not be accepted",
        |it| it.connection_errors,
    );
    counter(
        "metrics_adapter_listener_long_lines_total",
        "Connections closed because a line was longer than 4096 bytes",
        |it| it.long_lines,
    );
}

fn relays(relays: &[RelayCounters], all: &mut Families) {
    let connected = relays
        .iter()
        .map(|relay| ([relay.target.as_str()], relay.connected));
    all.gauges(
        "metrics_adapter_relay_connected",
        &["target"],
        "1 while statsd lines can be sent to this relay target, else 0",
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
        |it| it.packets,
    );
    counter(
        "metrics_adapter_relay_bytes_total",
        "Bytes sent to this relay target",
        |it| it.bytes,
    );
    counter(
        "metrics_adapter_relay_lines_total",
        "Statsd lines sent to this relay target",
        |it| it.lines,
    );
    counter(
        "metrics_adapter_relay_long_lines_total",
        "Statsd lines not sent to this relay target because they are longer than a packet",
        |it| it.long_lines,
    );
    counter(
        "metrics_adapter_relay_dropped_lines_total",
        "Statsd lines discarded because this relay target was down or too slow",
        |it| it.dropped_lines,
    );
    counter(
        "metrics_adapter_relay_errors_total",
        "Failed attempts to resolve, connect to or send to this relay target",
        |it| it.errors,
    );
}
