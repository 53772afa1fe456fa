//! The metrics of the program's processes, of its container, and of the program itself.

mod container;
mod merge;

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::bail;
use management::facts::{Facts, Level, event_lifetime};
use management::{Chart, Families, LoggedReasons, Metric, NamedMutex, Wrapped};
use parking_lot::Mutex;
use rustix::process::{Pid, getpid};

use crate::process_tree::Process;
use crate::program::Program;
use crate::{forward, probe};

/// Time limit for the program's own metrics. Prometheus times out after 10 seconds by default.
const FETCH_TIME_MAX: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 32 * 1024 * 1024;

pub(crate) const CHARTS: &[Chart] = &[
    Chart::new("CPU usage (cores)", "container_init_cpu_seconds_total"),
    Chart::new("Memory usage", "container_init_resident_memory_bytes"),
    Chart::new("Processes", "container_init_processes"),
    Chart::new("Network traffic", "container_init_network_bytes_total"),
];

/// The sources of the metrics.
pub(crate) struct Metrics {
    program: Arc<Program>,
    /// The value of `--metrics-from`.
    url: Option<String>,
    runtime: tokio::runtime::Handle,
    /// The highest CPU time so far, in clock ticks. A sum over processes that exit meanwhile can be too low.
    cpu_ticks: AtomicU64,
    /// The program of a sidecar to which `cpu_ticks` belongs.
    counted_pid: AtomicI32,
    fetch_errors: NamedMutex<LoggedReasons>,
    /// When and why the last scrape of `--metrics-from` has failed, if it has.
    last_failure: Mutex<Option<(Instant, String)>>,
}

/// Sums over the processes of the program.
#[derive(Default)]
struct Totals {
    processes: u64,
    zombies: u64,
    threads: u64,
    cpu_ticks: u64,
    resident_pages: u64,
    open_files: u64,
    restarts: u64,
    orphans_reaped: u64,
}

/// All metrics of this image, for its reference page.
pub(crate) fn declared() -> Vec<Metric> {
    let mut families = Families::default();
    add_totals(&Totals::default(), &mut families);
    container::read(&mut families);
    add_last_save(false, &mut families);
    add_lost_lines(0, &mut families);
    add_datagrams(&forward::Counters::default(), &mut families);
    add_fetch_result(true, &mut families);
    families.declared()
}

pub(crate) fn read(metrics: &Metrics, families: &mut Families) {
    add_totals(&metrics.totals(), families);
    container::read(families);
}

fn add_totals(totals: &Totals, families: &mut Families) {
    families.gauge(
        "container_init_processes",
        "Number of the program's processes, excluding zombies",
        totals.processes,
    );
    families.gauge(
        "container_init_zombies",
        "Zombie processes that their living parent has not reaped",
        totals.zombies,
    );
    families.gauge(
        "container_init_threads",
        "Threads in the program's processes",
        totals.threads,
    );
    families.counter(
        "container_init_cpu_seconds_total",
        "CPU time of the program's processes, including exited ones",
        totals.cpu_ticks as f64 / rustix::param::clock_ticks_per_second().max(1) as f64,
    );
    families.gauge(
        "container_init_resident_memory_bytes",
        "Resident memory of the program's processes; shared memory counts once per process",
        totals.resident_pages * rustix::param::page_size() as u64,
    );
    families.gauge(
        "container_init_open_fds",
        "Open file descriptors in the program's processes",
        totals.open_files,
    );
    families.counter(
        "container_init_restarts_total",
        "Restarts of the program after a failure",
        totals.restarts,
    );
    families.counter(
        "container_init_orphans_reaped_total",
        "Orphaned processes reaped by container-init",
        totals.orphans_reaped,
    );
}

pub(crate) fn add_last_save(has_failed: bool, families: &mut Families) {
    families.gauge(
        "container_init_last_save_failed",
        "1 if the last state save failed, even before a container restart",
        has_failed,
    );
}

pub(crate) fn add_lost_lines(count: u64, families: &mut Families) {
    families.counter(
        "container_init_log_lines_lost_total",
        "Lines of the program's output that were not written to --logs-dir",
        count,
    );
}

pub(crate) fn add_datagrams(counters: &forward::Counters, families: &mut Families) {
    families.counter(
        "container_init_udp_received_total",
        "Datagrams that the program has sent to the ports of --forward-udp",
        &counters.received,
    );
    families.counter(
        "container_init_udp_dropped_total",
        "Datagrams of --forward-udp that could not be sent, or that the target has refused",
        &counters.dropped,
    );
}

fn add_fetch_result(has_succeeded: bool, families: &mut Families) {
    families.gauge(
        "container_init_metrics_from_up",
        "1 if scraping --metrics-from succeeded",
        has_succeeded,
    );
}

impl Metrics {
    pub(crate) fn new(
        program: Arc<Program>,
        url: Option<String>,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        Self {
            program,
            url,
            runtime,
            cpu_ticks: AtomicU64::new(0),
            counted_pid: AtomicI32::new(0),
            fetch_errors: NamedMutex::new("metrics-from", LoggedReasons::default()),
            last_failure: Mutex::default(),
        }
    }

    /// Reports that the last scrape lacked the program's own metrics.
    pub(crate) fn describe(&self, facts: &mut Facts) {
        if let Some((at, error)) = &*self.last_failure.lock()
            && at.elapsed() < event_lifetime()
        {
            let cause = format!("reading --metrics-from failed: {error}");
            let remedy = "check that the URL serves the Prometheus text format";
            facts.report(Level::Warning, "metrics", &cause, remedy);
        }
    }

    fn totals(&self) -> Totals {
        let mut totals = Totals {
            restarts: self.program.restarts.load(Ordering::Relaxed),
            orphans_reaped: self.program.orphans_reaped.load(Ordering::Relaxed),
            ..Totals::default()
        };
        let pid = Pid::as_raw(self.program.pid());
        if !self.program.is_external() {
            totals.cpu_ticks = Process::read(getpid()).map_or(0, |own| own.stat.reaped_ticks);
        } else if self.counted_pid.swap(pid, Ordering::Relaxed) != pid {
            // The counter of a restarted container begins again.
            self.cpu_ticks.store(0, Ordering::Relaxed);
        }
        for process in self.program.processes() {
            totals.cpu_ticks += process.stat.own_ticks() + process.stat.reaped_ticks;
            if process.is_zombie() {
                totals.zombies += 1;
                continue;
            }
            totals.processes += 1;
            totals.threads += process.stat.threads;
            totals.resident_pages += process.stat.resident_pages;
            let files = std::fs::read_dir(format!("/proc/{}/fd", process.pid));
            totals.open_files += files.map_or(0, |files| files.count() as u64);
        }
        let highest_ticks = self
            .cpu_ticks
            .fetch_max(totals.cpu_ticks, Ordering::Relaxed);
        totals.cpu_ticks = totals.cpu_ticks.max(highest_ticks);
        totals
    }

    async fn fetch(&self, url: &str) -> anyhow::Result<String> {
        if self.program.is_paused() {
            bail!("the program is paused");
        }
        let request = probe::client(url)?.get(url).timeout(FETCH_TIME_MAX);
        let response = probe::send(request.header("Accept", "text/plain; version=0.0.4")).await?;
        if !response.status().is_success() {
            bail!("status {}", response.status());
        }
        let body = http_client::body(response, RESPONSE_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&body).into_owned())
    }
}

impl Wrapped for Metrics {
    fn processes(&self) -> Vec<u32> {
        self.program
            .processes()
            .into_iter()
            .map(|process| process.pid.as_raw_pid().cast_unsigned())
            .collect()
    }

    fn merge_metrics(&self, mut text: String) -> String {
        let Some(url) = &self.url else {
            return text;
        };
        let merged = self
            .runtime
            .block_on(self.fetch(url))
            .and_then(|own| merge::join(&text, &own));
        let failure = merged.as_ref().err().filter(|_| !self.program.is_paused());
        *self.last_failure.lock() = failure.map(|error| (Instant::now(), error.to_string()));

        let mut families = Families::default();
        add_fetch_result(merged.is_ok(), &mut families);
        let Metric { name, help, .. } = families.declared()[0];
        let is_up = u8::from(merged.is_ok());
        let mut logged = self.fetch_errors.lock();
        match merged {
            Ok(merged) => {
                logged.clear();
                text = merged;
            }
            Err(error) if logged.is_new(&error.to_string()) => {
                tracing::warn!(
                    error = error.to_string(),
                    "reading --metrics-from failed; serving only container-init's metrics"
                );
            }
            Err(_) => {}
        }
        format!("{text}# HELP {name} {help}\n# TYPE {name} gauge\n{name} {is_up}\n")
    }
}
