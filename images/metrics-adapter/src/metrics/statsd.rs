//! The metrics that `statsd_exporter` has about itself, under the same names.

use management::Families;
use statsd::EVENT_KINDS;

use super::adapter::series_by_kind;
use crate::ingest::{Counters, ListenerCounters, Protocol, REASONS, RelayCounters, Transport};

/// Reads all of them. `series` has the numbers of counters, gauges, summaries and histograms, in this
/// order, and `reloads` the number of reloads by outcome.
pub(super) fn read(
    counters: &Counters,
    series: [u64; 4],
    reloads: [(&str, u64); 2],
    all: &mut Families,
) {
    events(counters, all);
    let statsd = counters
        .listeners
        .iter()
        .filter(|it| it.protocol == Protocol::Statsd);
    let sum = |transport: Transport, read: fn(&ListenerCounters) -> u64| -> u64 {
        statsd
            .clone()
            .filter(|it| it.transport == transport)
            .map(read)
            .sum()
    };
    all.counter(
        "statsd_exporter_udp_packets_total",
        "Statsd UDP packets received",
        sum(Transport::Udp, |it| it.packets.get()),
    );
    all.counter(
        "statsd_exporter_udp_packet_drops_total",
        "UDP packets dropped by the kernel because the receive buffer was full",
        sum(Transport::Udp, |it| it.kernel_drops.get()),
    );
    all.counter(
        "statsd_exporter_tcp_connections_total",
        "Statsd TCP connections accepted",
        sum(Transport::Tcp, |it| it.connections.get()),
    );
    all.counter(
        "statsd_exporter_tcp_connection_errors_total",
        "Statsd TCP connection and accept errors",
        sum(Transport::Tcp, |it| it.connection_errors.get()),
    );
    all.counter(
        "statsd_exporter_tcp_too_long_lines_total",
        "TCP connections closed because a line exceeded 4096 bytes",
        sum(Transport::Tcp, |it| it.long_lines.get()),
    );
    all.counter(
        "statsd_exporter_unixgram_packets_total",
        "Statsd packets received on the Unix socket",
        sum(Transport::Unixgram, |it| it.packets.get()),
    );
    all.counters(
        "statsd_exporter_config_reloads_total",
        &["outcome"],
        "Configuration reloads",
        reloads.map(|(outcome, count)| ([outcome], count)),
    );
    all.gauge(
        "statsd_exporter_loaded_mappings",
        "Rules in the active statsd mapping",
        counters.statsd_rules,
    );
    all.gauges(
        "statsd_exporter_metrics_total",
        &["type"],
        "Statsd and Graphite series in memory",
        series_by_kind(series),
    );
    relays(&counters.relays, all);
    all.gauge(
        "statsd_metric_mapper_cache_length",
        "Entries in the statsd line cache",
        counters.cache.length,
    );
    all.counter(
        "statsd_metric_mapper_cache_gets_total",
        "Statsd line cache lookups",
        counters.cache.gets,
    );
    all.counter(
        "statsd_metric_mapper_cache_hits_total",
        "Statsd line cache hits",
        counters.cache.hits,
    );
}

fn events(counters: &Counters, all: &mut Families) {
    all.counters(
        "statsd_exporter_events_total",
        &["type"],
        "Statsd samples applied, and DogStatsD events received",
        EVENT_KINDS.map(|kind| ([kind.as_str()], counters.events(kind))),
    );
    all.counter(
        "statsd_exporter_event_queue_flushed_total",
        "Always 0, because metrics-adapter has no event queue",
        0.0,
    );
    all.counter(
        "statsd_exporter_events_unmapped_total",
        "Statsd samples that matched no mapping rule",
        counters.events_unmapped,
    );
    all.counter(
        "statsd_exporter_lines_total",
        "Statsd lines received",
        counters.lines,
    );
    all.counter(
        "statsd_exporter_samples_total",
        "Statsd samples received; a line can have several",
        counters.samples,
    );
    all.counters(
        "statsd_exporter_sample_errors_total",
        &["reason"],
        "Invalid statsd lines and samples rejected",
        REASONS.map(|reason| ([reason.as_str()], counters.sample_errors(reason))),
    );
    all.counter(
        "statsd_exporter_tags_total",
        "Statsd samples with tags",
        counters.tags,
    );
    all.counter(
        "statsd_exporter_tag_errors_total",
        "Invalid statsd tags ignored",
        counters.tag_errors,
    );
    all.counters(
        "statsd_exporter_events_conflict_total",
        &["type", "metric_name"],
        "Statsd samples rejected because their name has another type",
        counters
            .conflicts
            .iter()
            .map(|it| ([it.kind.as_str(), it.name.as_str()], it.count)),
    );
    all.counters(
        "statsd_exporter_events_error_total",
        &["reason"],
        "Statsd samples rejected for a negative counter increment or an empty name",
        [
            (
                ["illegal_negative_counter"],
                counters.illegal_negative_counter,
            ),
            (["empty_metric_name"], counters.empty_metric_name),
        ],
    );
    all.counters(
        "statsd_exporter_events_actions_total",
        &["action"],
        "Statsd samples mapped or dropped by a rule",
        [
            (["map"], counters.events_mapped),
            (["drop"], counters.events_dropped),
        ],
    );
}

fn relays(relays: &[RelayCounters], all: &mut Families) {
    let mut counter = |name, help, read: fn(&RelayCounters) -> u64| {
        let each = relays
            .iter()
            .map(|relay| ([relay.target.as_str()], read(relay)));
        all.counters(name, &["target"], help, each);
    };
    counter(
        "statsd_exporter_relay_packets_total",
        "Packets sent to this relay target",
        |it| it.packets.get(),
    );
    counter(
        "statsd_exporter_relay_long_lines_total",
        "Statsd lines too long to relay in one packet",
        |it| it.long_lines.get(),
    );
    counter(
        "statsd_exporter_relay_lines_relayed_total",
        "Statsd lines sent to this relay target",
        |it| it.lines.get(),
    );
}
