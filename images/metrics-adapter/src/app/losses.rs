//! Declares the counters of lost and folded metrics.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use management::facts::{Facts, Loss};
use statsd::registry;

use crate::ingest::ListenerCounters;
use crate::memory::{BUDGET, EVICTION_REMEDY};
use crate::pull::Pulled;
use crate::state::AppState;

const OVERFLOW: Loss = Loss::warning(
    "overflow",
    "new series were folded or dropped at a limit",
    "drop the label with high cardinality in the application or the mapping, or raise --series-max or the memory limit",
);
const COARSENED: Loss = Loss::warning(
    "precision",
    "times, a summary or histogram lost precision at the memory limit",
    "reduce the number of series, or raise the memory limit",
);
const CUT_LABELS: Loss = Loss::warning(
    "long labels",
    "names or label values were truncated",
    "shorten them, or raise --label-bytes-max",
);
const LONG_LINES: Loss = Loss::warning(
    "long lines",
    "connections were closed at a line above 4096 bytes, and their further lines are lost",
    "send shorter lines, each with a line break",
);
const LONG_DATAGRAMS: Loss = Loss::warning(
    "long datagrams",
    "datagrams were truncated",
    "send at most 65535 bytes at a time",
);
const REFUSED: Loss = Loss::warning(
    "connections",
    "connections were refused at the connection limit",
    "let the clients reuse their connections, or raise the limit",
);
const DROPPED: Loss = Loss::warning(
    "dropped series",
    "pulled series were beyond a limit, so their scrapes failed",
    "select fewer metrics, or raise --pulled-series-max",
);
const OMITTED: Loss = Loss::warning(
    "omitted series",
    "series were omitted from scrapes as duplicates, or for a conflicting name or type, counted in each scrape",
    "remove the duplicates at their source, or rename the metric in a mapping or rule",
);
const EVICTED: Loss = Loss::warning(
    "memory",
    "times, the largest source was dropped near the memory limit",
    EVICTION_REMEDY,
);

pub(super) fn count_pushed(
    listeners: &[ListenerCounters],
    registry: &registry::Counters,
    facts: &mut Facts,
) {
    let total = |read: fn(&ListenerCounters) -> u64| listeners.iter().map(read).sum();
    facts.count(OVERFLOW, registry.overflowed);
    facts.count(COARSENED, registry.coarsened);
    facts.count(CUT_LABELS, registry.cut);
    facts.count(LONG_LINES, total(|it| it.long_lines.get()));
    facts.count(LONG_DATAGRAMS, total(|it| it.truncated.get()));
    facts.count(REFUSED, total(|it| it.connections_refused.get()));
}

pub(super) fn count_pulled<'a>(
    inputs: impl Iterator<Item = &'a Arc<Pulled>>,
    app: &AppState,
    facts: &mut Facts,
) {
    let mut dropped = 0;
    let mut names = Vec::new();
    for input in inputs {
        let count = input.counters().dropped.load(Relaxed);
        dropped += count;
        names.extend((count > 0).then_some(input.name()));
    }
    facts.count_with_error(DROPPED, dropped, &names.join(", "));

    let evictions = BUDGET.evictions();
    facts.count_with_error(EVICTED, evictions.count, &evictions.describe_last());

    let page = &app.counters;
    let omitted = [
        &page.series_dropped,
        &page.pushed_left_out,
        &page.pulled_left_out,
    ];
    facts.count_with_error(
        OMITTED,
        omitted.iter().map(|counter| counter.load(Relaxed)).sum(),
        &app.last_omitted.lock(),
    );
}
