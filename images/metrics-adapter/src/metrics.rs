//! Metrics about metrics-adapter itself.
//!
//! In `statsd_exporter` mode, that exporter's self-metrics are on the metrics port. In the other modes they are on the
//! probe port, with the adapter's own.

mod adapter;
mod otlp;
mod statsd;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};

use ::statsd::registry;
use exposition::{Family, Kind, Labels};
use management::{Families, Load, Metric, Traffic, TrafficKind, TrafficSource};

use crate::IMAGE;
use crate::config::Mode;
use crate::ingest::Counters;
use crate::otlp_server::Refusals;
use crate::state::{self, AppState};

const BUILD_INFO_HELP: &str = "Always 1; the version label is the version of metrics-adapter";

/// Declares the adapter's own metrics, for the reference page. The declarations are collected from an adapter whose
/// counters are all zero.
#[must_use]
pub fn declared() -> Vec<Metric> {
    let mut own = Families::default();
    adapter::http(&state::Counters::default(), Load::default(), 0, &mut own);
    adapter::inputs(&[], 0, &mut own);
    adapter::pushed(
        &Counters::default(),
        &registry::Counters::default(),
        &mut own,
    );
    otlp::read(
        &::otlp::Report::default(),
        &Refusals::default(),
        0,
        &mut own,
    );
    own.declared()
}

/// Declares the metrics that `statsd_exporter` also has, for the reference page.
#[must_use]
pub fn declared_as_statsd_exporter() -> Vec<Metric> {
    let mut exporter = Families::default();
    statsd::read(&Counters::default(), [0; 4], [("", 0); 2], &mut exporter);
    exporter.declared()
}

/// Collects the metrics that the probe port serves.
pub(crate) fn read(app: &AppState, all: &mut Families) {
    let live = app.live();
    adapter::http(
        &app.counters,
        app.listener.load(),
        app.listener.tls_failed(),
        all,
    );
    adapter::inputs(&live.pulled, live.probes.sessions().len(), all);
    if let Some(ingest) = &app.ingest {
        let counters = ingest.counters();
        let registry = ingest.registry().lock().counters();
        adapter::pushed(&counters, &registry, all);
        if let Some(server) = &app.otlp {
            otlp::read(
                &ingest.points_report(),
                &server.refusals(),
                ingest.sender_bytes(),
                all,
            );
        }
        if app.mode != Mode::Statsd {
            statsd::read(&counters, registry.series, app.handle.reloads(), all);
        }
    }
}

/// The metrics that the imitated exporter reports about itself on the metrics port, except `jmx_scrape_*`.
pub(crate) fn of_exporter(app: &AppState) -> Vec<Family> {
    let mut all = Families::default();
    let reloads = app.handle.reloads();
    match (app.mode, &app.ingest) {
        (Mode::Statsd, Some(ingest)) => {
            let series = ingest.registry().lock().counters().series;
            statsd::read(&ingest.counters(), series, reloads, &mut all);
            all.gauges(
                "statsd_exporter_build_info",
                &["branch", "revision", "version"],
                BUILD_INFO_HELP,
                [(["", "", IMAGE.version], 1.0)],
            );
        }
        (Mode::Jmx, _) => {
            let [(_, successes), (_, failures)] = reloads;
            all.counter(
                "jmx_config_reload_failure_total",
                "Failed reloads of the rules file",
                failures,
            );
            all.counter(
                "jmx_config_reload_success_total",
                "Successful reloads of the rules file",
                successes,
            );
            all.gauges(
                "jmx_exporter_build_info",
                &["name", "version"],
                BUILD_INFO_HELP,
                [(["jmx_prometheus_standalone", IMAGE.version], 1.0)],
            );
        }
        _ => {}
    }
    families(all)
}

/// Converts metrics of the `management` crate to families that `/metrics` can serve.
fn families(all: Families) -> Vec<Family> {
    let mut families = Vec::new();
    for (metric, samples) in all.iter() {
        let is_counter = metric.kind == "counter";
        let samples = samples.iter().map(|sample| {
            let values = sample.labels.iter().map(String::as_str);
            let labels = metric.labels.iter().copied().zip(values);
            (Labels::new(labels), sample.value)
        });
        families.push(Family {
            name: metric.name.to_owned(),
            help: metric.help.to_owned(),
            kind: if is_counter {
                Kind::Counter
            } else {
                Kind::Gauge
            },
            samples: samples.collect(),
        });
    }
    families
}

// === impl AppState ===

impl TrafficSource for AppState {
    fn snapshot(&self) -> Vec<Traffic> {
        let counters = &self.counters;
        let connections = self.listener.connections();
        let requests = self.listener.load();
        let read = |value: &AtomicU64| value.load(Ordering::Relaxed);
        let page = Traffic {
            kind: TrafficKind::Listener,
            name: "page".to_owned(),
            address: self.listener.addr().to_string(),
            open: connections.open,
            connections: connections.accepted,
            bytes_in: 0,
            bytes_out: read(&counters.bytes_out),
            messages_in: requests.taken,
            messages_out: requests.taken.saturating_sub(requests.in_flight),
            errors: read(&counters.unauthorized)
                + read(&counters.busy)
                + self.listener.tls_failed(),
        };
        let mut all = vec![page];
        if let Some(ingest) = &self.ingest {
            all.extend(ingest.snapshot());
        }
        all.extend(self.otlp.iter().flat_map(|server| server.traffic()));
        all.extend(self.live().pulled.iter().map(|pulled| {
            let counters = pulled.counters();
            Traffic {
                kind: TrafficKind::Upstream,
                name: pulled.name().to_owned(),
                address: pulled.config().kind.address(),
                open: u64::from(pulled.is_up() == Some(true)),
                messages_in: read(&counters.scrapes).saturating_sub(read(&counters.failures)),
                messages_out: read(&counters.scrapes),
                errors: read(&counters.failures),
                ..Traffic::default()
            }
        }));
        all
    }
}
