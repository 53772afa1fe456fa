//! Collects the metrics that every image has, and renders them together with the image's own for `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use axum::body::Bytes;
use http_server::{LargeResponses, Problem, Slot};
use lifecycle::{Health, Lifecycle, Reloader, StateStore};
use processes::Stat;
use telemetry::locks;
use telemetry::logging::Logging;
use telemetry::metrics::{Families, Format, ImageMetrics, Number};

use crate::network_endpoint::NetworkEndpoint;
use crate::process_info::ProcessInfo;
use crate::wrapped::WrappedProgram;

/// The `/metrics` endpoint.
pub struct MetricsEndpoint {
    sources: MetricSources,
    /// The image's own metrics.
    of_image: ImageMetrics,
    pub(crate) requests: RequestCounts,
    /// Renders and sends the responses, with one entry for each format.
    responses: [LargeResponses; 2],
}

/// The parts of the process whose metrics every image has.
#[expect(
    missing_docs,
    reason = "each field is the part that its type describes"
)]
pub struct MetricSources {
    pub process: Arc<ProcessInfo>,
    pub lifecycle: Arc<Lifecycle>,
    pub health: Arc<Health>,
    pub reloader: Arc<Reloader>,
    pub logs: Logging,
    pub store: Arc<StateStore>,
    pub network: Arc<NetworkEndpoint>,
    pub wrapped: Arc<WrappedProgram>,
}

/// How many requests the probe listener and the admin listener have received.
#[derive(Debug, Default)]
pub(crate) struct RequestCounts {
    pub(crate) probe: AtomicU64,
    pub(crate) admin: AtomicU64,
}

// === impl MetricsEndpoint ===

impl MetricsEndpoint {
    /// Creates the endpoint, which has no metrics of the image yet.
    #[must_use]
    pub fn new(sources: MetricSources) -> Self {
        Self {
            sources,
            of_image: ImageMetrics::default(),
            requests: RequestCounts::default(),
            responses: Default::default(),
        }
    }

    /// The image's own metrics.
    pub fn of_image(&self) -> &ImageMetrics {
        &self.of_image
    }

    /// Reads the metrics that every image has.
    pub fn shared_metrics(&self) -> Families {
        let sources = &self.sources;
        let mut all = Families::default();
        add_build_info(&sources.process, &mut all);
        add_process(sources.lifecycle.started_at(), &mut all);
        sources.health.add_metrics(&mut all);
        self.add_log_and_requests(&mut all);
        locks::add_metrics(&mut all);
        sources.store.add_metrics(&mut all);
        sources.network.add_metrics(&mut all);
        all
    }

    /// The response of `/metrics`, for the connection of `slot`.
    pub(crate) async fn respond(
        self: &Arc<Self>,
        slot: Slot,
        format: Format,
    ) -> Result<Bytes, Problem> {
        let endpoint = Arc::clone(self);
        let render = move || endpoint.render(format).into_bytes();
        self.responses[format as usize].render(slot, render).await
    }

    /// Renders the shared metrics, then those of the image.
    fn render(&self, format: Format) -> String {
        let mut text = self.shared_metrics().text();
        text.extend(self.of_image.text());
        let mut exposition = String::from_utf8_lossy(&text).into_owned();
        if let Some(program) = self.sources.wrapped.get() {
            exposition = program.merge_metrics(exposition);
        }
        format.convert(exposition)
    }

    fn add_log_and_requests(&self, all: &mut Families) {
        let MetricSources { reloader, logs, .. } = &self.sources;
        let labelled = |(label, count)| ([label], count);
        all.counters(
            "mgmt_reloads_total",
            &["outcome"],
            "Configuration reloads, by outcome: success or failure",
            reloader.counts().map(labelled),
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
            (["probe"], &self.requests.probe),
            (["admin"], &self.requests.admin),
        ];
        all.counters(
            "mgmt_http_requests_total",
            &["listener"],
            "HTTP requests to the management interface, by port: probe or admin",
            requests,
        );
    }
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
