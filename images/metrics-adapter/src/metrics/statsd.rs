//! The metrics that `statsd_exporter` has about itself, under the same names.

use management::Families;
use statsd::EVENT_KINDS;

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
    let udp = Transport::Udp;
    let tcp = Transport::Tcp;
    let packets = sum(udp, |it| it.packets);
    all.counter(
        "statsd_exporter_udp_packets_total",
        "UDP packets with statsd lines received",
        packets,
    );
    let help = "UDP packets that the kernel dropped because the receive buffer was full";
    let drops = sum(udp, |it| it.kernel_drops);
    all.counter("statsd_exporter_udp_packet_drops_total", help, drops);
    let connections = sum(tcp, |it| it.connections);
    all.counter(
        "statsd_exporter_tcp_connections_total",
        "TCP connections accepted for statsd lines",
        connections,
    );
    let help = "TCP connections for statsd lines that ended with an error or could not be accepted";
    let errors = sum(tcp, |it| it.connection_errors);
    all.counter("statsd_exporter_tcp_connection_errors_total", help, errors);
    let help = "TCP connections closed because a statsd line was longer than 4096 bytes";
    let long_lines = sum(tcp, |it| it.long_lines);
    all.counter("statsd_exporter_tcp_too_long_lines_total", help, long_lines);
    let help = "Packets with statsd lines received on the unix socket";
    let packets = sum(Transport::Unixgram, |it| it.packets);
    all.counter("statsd_exporter_unixgram_packets_total", help, packets);
    all.counters(
        "statsd_exporter_config_reloads_total",
        &["outcome"],
        "Reloads of the configuration, by outcome",
        reloads.map(|(outcome, count)| ([outcome], count)),
    );
    let help = "Rules in the statsd mapping file that is in use";
    all.gauge(
        "statsd_exporter_loaded_mappings",
        help,
        counters.statsd_rules,
    );
    let kinds = ["counter", "gauge", "summary", "histogram"]
        .into_iter()
        .zip(series);
    let kinds = kinds.map(|(kind, count)| ([kind], count));
    all.gauges(
        "statsd_exporter_metrics_total",
        &["type"],
        "Series of statsd and Graphite metrics in memory, by type",
        kinds,
    );
    relays(&counters.relays, all);
    let help = "Statsd lines in the cache, which speeds up repeated lines";
    all.gauge(
        "statsd_metric_mapper_cache_length",
        help,
        counters.cache.length,
    );
    all.counter(
        "statsd_metric_mapper_cache_gets_total",
        "Statsd lines looked up in the cache of repeated lines",
        counters.cache.gets,
    );
    all.counter(
        "statsd_metric_mapper_cache_hits_total",
        "Statsd lines found in the cache of repeated lines",
        counters.cache.hits,
    );
}

fn events(counters: &Counters, all: &mut Families) {
    all.counters(
        "statsd_exporter_events_total",
        &["type"],
        "Statsd values added to a metric, and DogStatsD events received, by type",
        EVENT_KINDS.map(|kind| ([kind.as_str()], counters.events(kind))),
    );
    all.counter(
        "statsd_exporter_event_queue_flushed_total",
        "Always 0, because metrics-adapter has no event queue",
        0.0,
    );
    all.counter(
        "statsd_exporter_events_unmapped_total",
        "Statsd values whose name no rule of the mapping file matched",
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
        "Statsd lines and samples refused because they are invalid, by reason",
        REASONS.map(|reason| ([reason.as_str()], counters.sample_errors(reason))),
    );
    all.counter(
        "statsd_exporter_tags_total",
        "Statsd samples that had tags",
        counters.tags,
    );
    all.counter(
        "statsd_exporter_tag_errors_total",
        "Invalid tags in statsd lines; the rest of the line is used",
        counters.tag_errors,
    );
    all.counters(
        "statsd_exporter_events_conflict_total",
        &["type", "metric_name"],
        "Statsd values refused because a metric of another type has their name",
        counters
            .conflicts
            .iter()
            .map(|it| ([it.kind.as_str(), it.name.as_str()], it.count)),
    );
    all.counters(
        "statsd_exporter_events_error_total",
        &["reason"],
        "Statsd values refused because a counter would decrease or the metric name is empty",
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
        "Statsd values that a rule of the mapping file renamed (`map`) or discarded (`drop`)",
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
        |it| it.packets,
    );
    counter(
        "statsd_exporter_relay_long_lines_total",
        "Statsd lines not sent to this relay target because they are longer than a packet",
        |it| it.long_lines,
    );
    counter(
        "statsd_exporter_relay_lines_relayed_total",
        "Statsd lines sent to this relay target",
        |it| it.lines,
    );
}
