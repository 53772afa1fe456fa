//! Collects the metrics that every image has, and renders them together with the image's own for `/metrics`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;

use prometheus::{Encoder, TextEncoder};
use tokio::time::Instant;

use crate::core::Core;
use crate::health::{Critical, Status, lock};
use crate::traffic::{Traffic, TrafficKind};
use crate::{Builder, Image, SharedArgs};

mod families;
mod format;
#[cfg(test)]
mod tests;

pub(crate) use families::Reader;
pub use families::{Families, Metric, Number};
pub(crate) use format::Format;

/// Renders the answer of `/metrics`: the shared metrics, then those of the image.
pub(crate) fn render(core: &Core, format: Format) -> String {
    let mut families = Families::default();
    own(core, &mut families);
    let mut text = families.text();
    if let Err(error) = TextEncoder::new().encode(&core.registry.gather(), &mut text) {
        tracing::error!(
            target: "management",
            %error,
            "writing the metrics of the image failed; some are missing in this answer"
        );
    }
    let mut page = String::from_utf8_lossy(&text).into_owned();
    if let Some(program) = core.wrapped.get() {
        page = program.merge_metrics(page);
    }
    format.convert(page)
}

/// Lists the metrics that every image exposes in addition to its own, as a newly started process declares them.
///
/// # Panics
/// Panics if logging or a tokio runtime cannot be started.
#[must_use]
pub fn metrics() -> Vec<Metric> {
    let image = Image {
        name: "image",
        version: "",
        pattern: "",
        about: "",
        probe_port: 0,
        admin_port: 0,
    };
    let builder = Builder::detached(image, &SharedArgs::defaults(&image));
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let builder = builder.expect("defaults are right");
    let runtime = runtime.expect("a runtime");
    let nowhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let addrs = (nowhere, nowhere);
    let core = builder.core(runtime.handle().clone(), addrs, None, Instant::now());
    let mut families = Families::default();
    own(&core, &mut families);
    families.declared()
}

fn own(core: &Core, all: &mut Families) {
    let build = [core.image.name, core.image.version, crate::runtime::git()];
    let labels = &["image", "version", "git"];
    all.gauges(
        "build_info",
        labels,
        "Always 1. The labels name the image, its version and the Git commit that it was built from",
        [(build, 1.0)],
    );
    process(core, all);
    state(core, all);
    log_and_requests(core, all);
    crate::locks::add_metrics(all);
    core.saved_state.add_metrics(all);
    let counters = lock(&core.network).clone();
    network(
        &counters
            .map(|counters| counters.snapshot())
            .unwrap_or_default(),
        all,
    );
}

fn process(core: &Core, all: &mut Families) {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The command name in the second field may contain spaces, so split only the text after it.
    let fields: Vec<u64> = stat
        .rsplit(')')
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .map(|field| field.parse().unwrap_or(0))
        .collect();
    // proc_pid_stat(5) numbers the fields from 1, and field 3 is the first one after the command name.
    let field = |number: usize| fields.get(number - 3).copied().unwrap_or(0);
    let cpu =
        (field(14) + field(15)).number() / rustix::param::clock_ticks_per_second().max(1).number();
    let page_bytes = rustix::param::page_size() as u64;
    all.counter(
        "process_cpu_seconds_total",
        "Total user and system CPU time spent, in seconds",
        cpu,
    );
    all.gauge(
        "process_resident_memory_bytes",
        "Resident memory size in bytes",
        field(24) * page_bytes,
    );
    all.gauge(
        "process_virtual_memory_bytes",
        "Virtual memory size in bytes",
        field(23),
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
        field(20),
    );
    let start = core
        .started_at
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
    const FOLDER: &str = "/proc/self/fd";
    // Since Linux 6.2 the size of this folder is the number of its entries; older kernels report 0. Prefer the size,
    // because listing ten thousand entries takes milliseconds.
    match std::fs::metadata(FOLDER).map_or(0, |folder| folder.len()) {
        // Do not count the descriptor that is open for reading the folder.
        0 => std::fs::read_dir(FOLDER).map_or(0, |files| files.count() as u64 - 1),
        files => files,
    }
}

fn state(core: &Core, all: &mut Families) {
    let now = Instant::now();
    let state = core.state();
    let state = [([state.as_str()], 1.0)];
    all.gauges(
        "mgmt_state",
        &["state"],
        "Always 1. The label is the state of the process: starting, running, paused, draining, saving, \
         stopped or failed",
        state,
    );
    all.gauge(
        "mgmt_live",
        "1 while the health check /livez passes, otherwise 0",
        core.stalled(now).is_empty(),
    );
    all.gauge(
        "mgmt_ready",
        "1 while the health check /readyz passes, otherwise 0",
        core.readiness() != Status::Fail,
    );
    all.gauge(
        "mgmt_in_flight",
        "Requests and other work under way. A shutdown waits for them",
        core.load().in_flight,
    );
    all.gauges(
        "mgmt_heartbeat_age_seconds",
        &["name"],
        "Seconds since a thread of this name last showed that it works. /livez fails when this \
         exceeds 10",
        core.heartbeats
            .sample(now)
            .into_iter()
            .map(|(name, age)| ([name], age.as_secs_f64())),
    );
    let checks = core.outcomes.all().into_iter().map(|(name, outcome)| {
        let critical = if outcome.critical == Critical::Yes {
            "true"
        } else {
            "false"
        };
        (
            [name, critical.to_owned()],
            matches!(outcome.result, Some(Ok(()))),
        )
    });
    let help = "1 while a health check passes, otherwise 0. Only checks with critical=\"true\" make \
                /readyz fail";
    all.gauges("mgmt_check_passing", &["check", "critical"], help, checks);
}

fn log_and_requests(core: &Core, all: &mut Families) {
    let labelled = |(label, count)| ([label], count);
    all.counters(
        "mgmt_reloads_total",
        &["outcome"],
        "Attempts to reload the configuration, by outcome: success or failure",
        core.reloads.counts().map(labelled),
    );
    let events = core.logs.ring.events().into_iter().map(labelled);
    all.counters(
        "mgmt_log_events_total",
        &["level"],
        "Log lines of the process, by level",
        events,
    );
    all.counter(
        "mgmt_log_lost_total",
        "Log lines that were lost, because standard error was read too slowly or the disk was full",
        core.logs.lost(),
    );
    all.counter(
        "mgmt_log_dropped_total",
        "Log lines that clients of /mgmt/v1/logs missed, because they read too slowly",
        core.logs.ring.dropped.load(Ordering::Relaxed),
    );
    let requests = core.requests.all().map(labelled);
    all.counters(
        "mgmt_http_requests_total",
        &["listener"],
        "HTTP requests to the management interface, by port: probe or admin",
        requests,
    );
}

fn network(traffic: &[Traffic], all: &mut Families) {
    let labels = |it: &Traffic| {
        let kind = if it.kind == TrafficKind::Listener {
            "listener"
        } else {
            "upstream"
        };
        [kind.to_owned(), it.name.clone()]
    };
    let each = |read: fn(&Traffic) -> u64| traffic.iter().map(move |it| (labels(it), read(it)));
    let both = |read: fn(&Traffic) -> [u64; 2]| {
        traffic.iter().flat_map(move |it| {
            let [kind, name] = labels(it);
            let [bytes_in, bytes_out] = read(it);
            let labels = |direction: &str| [kind.clone(), name.clone(), direction.to_owned()];
            [(labels("in"), bytes_in), (labels("out"), bytes_out)]
        })
    };
    let label_names = &["kind", "name"];
    let directed_label_names = &["kind", "name", "direction"];
    all.gauges(
        "net_connections_open",
        label_names,
        "Open connections of a listener, or to an upstream server",
        each(|it| it.open),
    );
    all.counters(
        "net_connections_total",
        label_names,
        "Connections that a listener accepted, or that were made to an upstream server",
        each(|it| it.connections),
    );
    let bytes = both(|it| [it.bytes_in, it.bytes_out]);
    let help = "Bytes received (in) and sent (out) by a listener, or in connections to an upstream \
                server";
    all.counters("net_bytes_total", directed_label_names, help, bytes);
    let messages = both(|it| [it.messages_in, it.messages_out]);
    let help = "Messages received (in) and sent (out), such as requests and replies, by a listener \
                or in connections to an upstream server";
    all.counters("net_messages_total", directed_label_names, help, messages);
    let help = "Connections that were refused, reset or timed out, and messages that could not be \
                served";
    all.counters("net_errors_total", label_names, help, each(|it| it.errors));
}
