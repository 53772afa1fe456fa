//! Collects the metrics that every image has, and renders them together with the image's own for `/metrics`.

use std::sync::atomic::Ordering;
use std::time::{SystemTime, UNIX_EPOCH};

use processes::Stat;
use telemetry::locks;
use telemetry::metrics::{Families, Format, Number};

use crate::parts::ApiParts;
use crate::process_info::ProcessInfo;

/// Reads the metrics that every image has.
#[must_use]
pub fn shared_metrics(parts: &ApiParts) -> Families {
    let mut all = Families::default();
    add_build_info(&parts.process, &mut all);
    add_process(parts.lifecycle.started_at(), &mut all);
    parts.health.add_metrics(&mut all);
    parts.verdict.add_metric(&mut all);
    add_log_and_requests(parts, &mut all);
    locks::add_metrics(&mut all);
    parts.store.add_metrics(&mut all);
    parts.network.add_metrics(&mut all);
    all
}

/// Renders the shared metrics, then those of the image.
pub(crate) fn render(parts: &ApiParts, format: Format) -> String {
    let mut text = shared_metrics(parts).text();
    text.extend(parts.metrics.of_image.text());
    let mut exposition = String::from_utf8_lossy(&text).into_owned();
    if let Some(program) = parts.wrapped.get() {
        exposition = program.merge_metrics(exposition);
    }
    format.convert(exposition)
}

fn add_log_and_requests(parts: &ApiParts, all: &mut Families) {
    let logs = &parts.logs.logging;
    let labelled = |(label, count)| ([label], count);
    all.counters(
        "mgmt_reloads_total",
        &["outcome"],
        "Configuration reloads, by outcome: success or failure",
        parts.reloader.counts().map(labelled),
    );
    let events = logs.ring.events().into_iter().map(labelled);
    all.counters(
        "mgmt_log_events_total",
        &["level"],
        "Log lines written, by level",
        events,
    );
    all.counter(
        "mgmt_log_lost_total",
        "Log lines lost because stderr was read too slowly or the disk was full",
        logs.lost(),
    );
    all.counter(
        "mgmt_log_dropped_total",
        "Log lines dropped for slow clients of /mgmt/v1/logs",
        logs.ring.dropped.load(Ordering::Relaxed),
    );
    let requests = [
        (["probe"], &parts.metrics.requests.probe),
        (["admin"], &parts.metrics.requests.admin),
    ];
    all.counters(
        "mgmt_http_requests_total",
        &["listener"],
        "HTTP requests to the management interface, by port: probe or admin",
        requests,
    );
}

fn add_build_info(process: &ProcessInfo, all: &mut Families) {
    let build = [process.image.name, process.image.version, process.git];
    all.gauges(
        "build_info",
        &["image", "version", "git"],
        "Always 1, labelled with the image name, version and Git commit",
        [(build, 1.0)],
    );
}

fn add_process(started_at: SystemTime, all: &mut Families) {
    let stat = Stat::read("/proc/self/stat").unwrap_or_default();
    let cpu = stat.own_ticks().number() / rustix::param::clock_ticks_per_second().max(1).number();
    let page_bytes = rustix::param::page_size() as u64;
    all.counter(
        "process_cpu_seconds_total",
        "Total user and system CPU time spent, in seconds",
        cpu,
    );
    all.gauge(
        "process_resident_memory_bytes",
        "Resident memory size in bytes",
        stat.resident_pages * page_bytes,
    );
    all.gauge(
        "process_virtual_memory_bytes",
        "Virtual memory size in bytes",
        stat.virtual_bytes,
    );
    all.gauge(
        "process_open_fds",
        "Number of open file descriptors",
        open_files(),
    );
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let limit = limit.map_or(f64::INFINITY, Number::number);
    all.gauge(
        "process_max_fds",
        "Maximum number of open file descriptors",
        limit,
    );
    all.gauge(
        "process_threads",
        "Number of threads in the process",
        stat.threads,
    );
    let start = started_at
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64();
    all.gauge(
        "process_start_time_seconds",
        "Start time of the process since the Unix epoch, in seconds",
        start,
    );
}

fn open_files() -> u64 {
    const FD_DIR: &str = "/proc/self/fd";
    // Since Linux 6.2 the size of this directory is the number of its entries; older kernels report 0. Prefer the size,
    // because listing ten thousand entries takes milliseconds.
    match std::fs::metadata(FD_DIR).map_or(0, |dir| dir.len()) {
        // Do not count the descriptor that is open for reading the directory.
        0 => std::fs::read_dir(FD_DIR).map_or(0, |files| files.count() as u64 - 1),
        files => files,
    }
}
