//! Describes the OTLP input, and declares its counters of lost points.

use management::facts::{Facts, Loss};
use otlp::{Reason, Report};

use crate::otlp_server::OtlpServer;

const REFUSED: Loss = Loss::warning(
    "OTLP requests",
    "OTLP requests were refused",
    "correct the settings of the application's exporter",
);
const SHARED_START: Loss = Loss::warning(
    "forked senders",
    "times, OTLP senders with different ids had one start time, so each may repeat what was counted before their fork",
    "create and use instruments only after the fork, for example without gunicorn's --preload",
);
const EXPIRED: Loss = Loss::warning(
    "expired senders",
    "OTLP points gave only a baseline, because their sender was silent for too long",
    "export more often, or raise the input's `ttl`",
);

pub(super) fn describe(server: &OtlpServer, report: &Report, facts: &mut Facts) {
    let addresses = Vec::from_iter(server.traffic().map(|port| port.address));
    facts.note(
        "OTLP",
        &format!("{} points at {}", report.points, addresses.join(", ")),
    );

    let refusals = server.refusals();
    facts.count_with_error(REFUSED, refusals.metrics, &refusals.last_error);
    facts.count(SHARED_START, report.shared_starts);
    facts.count(EXPIRED, report.expired_baselines);
    for reason in Reason::ALL {
        let (count, metric) = report.rejected(reason);
        facts.count_with_error(loss(reason), count, metric);
    }
}

fn loss(reason: Reason) -> Loss {
    match reason {
        Reason::Invalid => Loss::warning(
            "invalid points",
            "OTLP points were invalid or too large",
            "check that the metric has finite values, and at most 128 attributes",
        ),
        Reason::Conflict => Loss::warning(
            "metric types",
            "OTLP points were rejected, because another type of metric has their name",
            "rename one of the two metrics",
        ),
        Reason::Limit => Loss::warning(
            "OTLP limit",
            "OTLP points were rejected at a limit",
            "drop the attribute with high cardinality, or raise --series-max, --series-bytes-max or the memory limit",
        ),
        Reason::Buckets => Loss::warning(
            "buckets",
            "OTLP points were rejected, because the senders of a histogram use different buckets",
            "give all processes the same buckets; new ones apply once the old senders have expired",
        ),
    }
}
