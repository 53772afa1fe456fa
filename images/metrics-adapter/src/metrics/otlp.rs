//! Metrics about the OTLP input.

use management::Families;
use otlp::{Reason, Report};

use crate::otlp_server::Refusals;

pub(super) fn read(report: &Report, refusals: &Refusals, sender_bytes: usize, all: &mut Families) {
    all.counter(
        "metrics_adapter_otlp_points_total",
        "OTLP points received",
        report.points,
    );
    all.counters(
        "metrics_adapter_otlp_rejected_points_total",
        &["reason"],
        "OTLP points rejected: `invalid`, `conflict`, `limit` or `buckets`",
        Reason::ALL.map(|reason| ([reason.as_str()], report.rejected(reason).0)),
    );
    all.counter(
        "metrics_adapter_otlp_baseline_points_total",
        "Cumulative OTLP points that gave only a baseline",
        report.baselines,
    );
    all.counters(
        "metrics_adapter_otlp_refused_requests_total",
        &["signal"],
        "OTLP requests refused, with `metrics` or with `other` signals",
        [
            (["metrics"], refusals.metrics),
            (["other"], refusals.other_signals),
        ],
    );
    all.gauge(
        "metrics_adapter_otlp_sender_bytes",
        "Estimated memory for the records of OTLP senders",
        sender_bytes,
    );
}
