//! The image's own metrics.

use std::time::Duration;

use management::{Chart, Families, Metric};
use queue::{StageStatus, State, Status};

use crate::server::broker::Statistics;

/// The charts on the admin port of a process that has a queue.
pub(crate) const QUEUE_CHARTS: &[Chart] = &[
    Chart::new("Items done", "workqueue_worker_done_total"),
    Chart::new("Items ready or running", "workqueue_worker_demand_items"),
];

/// The charts of a queue that are red while attempts fail.
pub(crate) const QUEUE_ERROR_CHARTS: &[Chart] = &[
    Chart::new("Failed attempts", "workqueue_worker_failures_total"),
    Chart::new("Expired leases", "workqueue_worker_leases_lost_total"),
];

/// The charts on the admin port of a process that uses the queue of another one.
pub(crate) const CLIENT_CHARTS: &[Chart] = &[
    Chart::new("Messages to and from the queue", "net_messages_total"),
    Chart::new("Traffic with the queue", "net_bytes_total"),
];

/// The charts of such a process that are red while its requests fail.
pub(crate) const CLIENT_ERROR_CHARTS: &[Chart] = &[Chart::new(
    "Failed requests to the queue",
    "net_errors_total",
)];

/// Adds the current values of all metrics.
pub(crate) fn read(statistics: &Statistics, kept_copies: usize, families: &mut Families) {
    let status = &statistics.status;
    let counters = &statistics.counters;
    let items = status.stages.iter().flat_map(|stage| {
        let sample = |(state, count): (&State, &u64)| {
            ([stage.name.to_string(), state.as_str().to_owned()], *count)
        };
        stage.items.iter().map(sample).collect::<Vec<_>>()
    });
    families.gauges(
        "workqueue_worker_items",
        &["stage", "state"],
        "Items by state: ready, leased (running), delayed (such as by retry backoff), held (behind an item with \
         the same key), done, dead (dead-letter queue) or cancelled",
        items,
    );
    let waited = by_stage(status, |stage| {
        Duration::from_millis(stage.waited_ms).as_secs_f64()
    });
    let help = "How long the stage's next ready item has waited for a worker; 0 if none is ready";
    families.gauges("workqueue_worker_waited_seconds", &["stage"], help, waited);
    let paused = by_stage(status, |stage| stage.paused.is_some());
    families.gauges(
        "workqueue_worker_paused",
        &["stage"],
        "1 if the stage is paused, otherwise 0. A stage pauses itself if its command cannot start",
        paused,
    );
    let demand = by_stage(status, demand);
    let help = "Items that are running or could start now. Divide by a worker's --jobs to get the desired \
        number of workers";
    families.gauges("workqueue_worker_demand_items", &["stage"], help, demand);
    families.histograms(
        "workqueue_worker_wait_duration_seconds",
        &["stage"],
        "Time from an item becoming ready until a worker claimed it, per attempt",
        statistics.latencies.waits(),
    );
    families.histograms(
        "workqueue_worker_run_duration_seconds",
        &["stage"],
        "Time from the start of an attempt until its worker reported success or failure",
        statistics.latencies.runs(),
    );
    families.counter(
        "workqueue_worker_done_total",
        "Items that succeeded, with their outputs saved",
        counters.done,
    );
    families.counter(
        "workqueue_worker_failures_total",
        "Attempts that failed, including crashes, expired leases and attempts that are retried",
        counters.failed,
    );
    let help = "Leases that expired without renewal, for example after a worker crash. The item is retried up \
        to `retry.crashes` times";
    families.counter("workqueue_worker_leases_lost_total", help, counters.lost);
    let help = "Results rejected because the lease had expired or the item \
                was cancelled";
    families.counter("workqueue_worker_fenced_total", help, counters.fenced);
    families.counter(
        "workqueue_worker_transactions_lost_total",
        "Acknowledged queue changes that Redis lost in a restart or failover",
        statistics.lost_transactions,
    );

    // For a queue in files, these metrics are 0.
    families.gauge(
        "workqueue_worker_differing_settings",
        "Settings of this process, such as the pipeline, that differ from those in use by the queue on Redis",
        statistics.differences.len() as u64,
    );
    families.gauge(
        "workqueue_worker_kept_copies",
        "Export files in --state with changes that Redis lost. Import or remove them",
        kept_copies as u64,
    );
}

/// One sample for each stage, with the name of the stage as its label.
fn by_stage<T>(
    status: &Status,
    value: fn(&StageStatus) -> T,
) -> impl Iterator<Item = ([String; 1], T)> {
    status
        .stages
        .iter()
        .map(move |stage| ([stage.name.to_string()], value(stage)))
}

/// Number of items of a stage that need a worker now.
fn demand(stage: &StageStatus) -> u64 {
    match stage.paused {
        Some(_) => stage.count(State::Leased),
        None => stage.count(State::Leased) + stage.count(State::Ready),
    }
}

/// Names and help texts of all metrics, for the README.
#[must_use]
pub(crate) fn declared() -> Vec<Metric> {
    let mut families = Families::default();
    read(&Statistics::default(), 0, &mut families);
    families.declared()
}
