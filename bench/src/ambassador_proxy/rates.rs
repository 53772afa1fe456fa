//! Measures CPU per request and throughput in closed loops.

use std::time::Duration;

use anyhow::{Context, Result};

use super::servers::{Proxy, Servers};
use super::workload::{
    GET_1, GET_16, GET_64, MEMCACHED_GET_1, MEMCACHED_GET_16, MGET, SET_16, Workload, write_keys,
};
use super::{CLIENTS, ROUNDS};
use crate::figures::{Figures, measure_in_turn};
use crate::report::{Report, Section, thousands};
use crate::{Bench, load, machine, usage};

/// Columns of the tables for CPU per request and for throughput.
const COLUMNS: [&str; 10] = [
    "workload",
    "proxy",
    "CPU µs/request",
    "CPU ratio",
    "kernel share",
    "requests/s",
    "throughput ratio",
    "core in use",
    "p50/p99 µs",
    "generator/servers CPU µs",
];

/// CPU times of everything that takes part in a measurement.
struct CpuTimes {
    /// User time of the proxy in ticks of 10 ms. Only used for the ratio to `kernel_ticks`.
    user_ticks: u64,
    /// System time of the proxy in ticks of 10 ms.
    kernel_ticks: u64,
    proxy: Duration,
    /// All programs on the machine together.
    machine: Duration,
    generator: Duration,
    servers: Duration,
}

/// Measures the CPU per request of every workload, and compares the ratio with its limit.
pub(super) fn cpu(bench: &Bench, report: &mut Report) -> Result<()> {
    let plan = [
        &[(GET_1, 0.5), (GET_16, 0.6), (SET_16, 0.6), (MGET, 0.7)][..],
        &[(MEMCACHED_GET_1, 0.5), (MEMCACHED_GET_16, 0.6)],
    ];
    let mut section = Section::new("CPU per request, one worker", &COLUMNS);
    section.note(
        "There are two servers behind the proxy. CPU µs/request is the user and system time of \
         all threads of the proxy, divided by the number of answered requests.",
    );
    section.note(
        "Core in use is the share of its core that the proxy used. Below 100 %, the other core \
         limited the throughput. P is the number of requests that a client sends before it waits \
         for the replies (pipelining).",
    );

    let mut others = 0.0;
    for workloads in plan {
        let servers = Servers::real(bench, workloads[0].0.redis, 2)?;
        for (workload, limit) in workloads {
            let label = workload.label;
            let [image, peer] =
                compare(bench, &servers, workload, label, &mut section, &mut others)?;
            let ratio = image.median("cpu") / peer.median("cpu");
            report.at_most(&format!("CPU ratio, {label}"), *limit, ratio, "");
        }
    }

    note_others(&mut section, others);
    report.add(section);
    Ok(())
}

/// Measures throughput where the proxy is the bottleneck, or as close to it as the number of cores
/// permits.
pub(super) fn throughput(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut section = Section::new("Throughput, one worker", &COLUMNS);
    section.note(
        "Canned servers answer from memory and use very little CPU, so that the proxy is the \
         bottleneck even with two cores.",
    );
    section.note(
        "Where ambassador-proxy used less than 95 % of its core, the other core limited it, and \
         the ratio is a lower bound.",
    );
    let mut others = 0.0;
    for (label, real, count, workload) in [
        ("GET, P=64, 2 redis-server", true, 2, GET_64),
        ("GET, P=16, 8 redis-server", true, 8, GET_16),
        ("GET, P=16, 2 canned servers", false, 2, GET_16),
        ("GET, P=64, 2 canned servers", false, 2, GET_64),
    ] {
        let servers = if real {
            Servers::real(bench, true, count)?
        } else {
            Servers::canned(count)?
        };
        let [image, peer] = compare(bench, &servers, &workload, label, &mut section, &mut others)?;
        let bound = if image.median("busy") < 0.95 {
            " (lower bound)"
        } else {
            ""
        };
        let gain = image.median("rate") / peer.median("rate");
        report.at_least(&format!("Throughput ratio, {label}{bound}"), 1.5, gain, "×");
    }

    note_others(&mut section, others);
    report.add(section);
    Ok(())
}

/// Measures throughput and CPU per request with one worker and with two.
pub(super) fn scaling(bench: &Bench, report: &mut Report) -> Result<()> {
    let (tested, rest) = bench.layout.for_two();
    machine::stay_on(rest)?;
    let columns = [
        "workload",
        "workers",
        "requests/s",
        "CPU µs/request",
        "cores in use",
    ];

    let mut section = Section::new("Scaling over workers", &columns);
    if tested.len() == rest.len() {
        section.note(format!(
            "This machine has {} cores, which the proxy, canned servers and the load generator \
             share. A second worker only gets the CPU time that the others leave.",
            bench.layout.all.len()
        ));

        section.note(
            "The table shows whether a request costs more CPU with a second worker, as it would \
             if workers waited for each other.",
        );
    }

    let servers = Servers::canned(2)?;
    let start = |workers| Proxy::start(bench, &bench.programs[0], &servers, workers, tested);
    let mut proxies = [start(1)?, start(2)?];
    let all = measure_in_turn(bench.scaled(ROUNDS), &mut proxies, |proxy, _, figures| {
        measure(bench.window(), &servers, proxy, &GET_16, figures)
    })?;
    for (workers, figures) in all.iter().enumerate() {
        let rate = figures.summary("rate", 0);
        let cpu = figures.summary("cpu", 2);
        println!("scaling: {} workers: {rate}/s", workers + 1);
        let busy = format!("{:.2}", figures.median("busy"));
        section.row([
            GET_16.label.to_owned(),
            (workers + 1).to_string(),
            rate,
            cpu,
            busy,
        ]);
    }

    if tested.len() != rest.len() {
        let gain = all[1].median("rate") / all[0].median("rate");
        report.at_least("Throughput of two workers over one", 1.7, gain, "×");
    }
    let others = all.iter().map(|figures| figures.quantile("others", 1.0));
    note_others(&mut section, others.fold(0.0, f64::max));
    report.add(section);
    Ok(())
}

/// Measures a workload with both proxies in turn, and adds a row for each of them.
fn compare(
    bench: &Bench,
    servers: &Servers,
    workload: &Workload,
    label: &str,
    section: &mut Section,
    others: &mut f64,
) -> Result<[Figures; 2]> {
    let mut proxies = Proxy::both(bench, servers)?;
    if !servers.running.is_empty() {
        write_keys(proxies[0].port, servers)?;
    }
    let all = measure_in_turn(bench.scaled(ROUNDS), &mut proxies, |proxy, _, figures| {
        measure(bench.window(), servers, proxy, workload, figures)
            .with_context(|| proxy.failed_at(label))
    })?;
    for (proxy, result) in proxies.iter().zip(&all) {
        let median = |name| result.median(name);
        let ratio = |name| format!("{:.2}", median(name) / all[1].median(name));
        let cpu = result.summary("cpu", 2);
        let rate = result.summary("rate", 0);
        println!("{label}, {}: {rate}/s, {cpu} µs", proxy.name);
        *others = others.max(result.quantile("others", 1.0));
        section.row([
            label.to_owned(),
            proxy.name.to_owned(),
            cpu,
            ratio("cpu"),
            format!("{:.0} %", median("kernel") * 100.0),
            rate,
            ratio("rate"),
            format!("{:.0} %", median("busy") * 100.0),
            format!("{:.0}/{:.0}", median("p50"), median("p99")),
            format!("{:.2}/{:.2}", median("generator"), median("servers")),
        ]);
    }
    <[Figures; 2]>::try_from(all)
        .ok()
        .context("two proxies were measured")
}

/// Measures one round of a workload with a proxy.
pub(super) fn measure(
    window: load::Window,
    servers: &Servers,
    proxy: &Proxy,
    workload: &Workload,
    figures: &mut Figures,
) -> Result<()> {
    let batches = workload.batches();
    let connections = [&batches[..]; CLIENTS];
    // CPU times when measuring begins, and when it ends.
    let mut cpu_times = Vec::new();
    let outcome = load::closed(proxy.port, &connections, window, || {
        cpu_times.push(CpuTimes::read(proxy, servers)?);
        Ok(())
    })?;
    let cpu = cpu_times[1].since(&cpu_times[0]);

    let requests = outcome.requests.max(1) as f64;
    let elapsed = outcome.elapsed.as_secs_f64();
    let ticks = (cpu.user_ticks + cpu.kernel_ticks).max(1);
    let others = cpu.machine.as_secs_f64()
        - cpu.proxy.as_secs_f64()
        - cpu.generator.as_secs_f64()
        - cpu.servers.as_secs_f64();
    figures.add("rate", outcome.rate());
    figures.add("cpu", cpu.proxy.as_secs_f64() / requests * 1e6);
    figures.add("generator", cpu.generator.as_secs_f64() / requests * 1e6);
    figures.add("servers", cpu.servers.as_secs_f64() / requests * 1e6);
    figures.add("kernel", cpu.kernel_ticks as f64 / ticks as f64);
    figures.add("busy", cpu.proxy.as_secs_f64() / elapsed);
    figures.add("p50", outcome.latency.us(0.5));
    figures.add("p99", outcome.latency.us(0.99));
    figures.add("others", others.max(0.0) / elapsed);
    Ok(())
}

/// Adds a note about the CPU that other programs used. Assigning cores does not keep them away.
pub(super) fn note_others(section: &mut Section, most: f64) {
    let most = most * 100.0;
    let verdict = if most > 10.0 {
        ": **the figures are unreliable**"
    } else {
        ""
    };
    section.note(format!(
        "Other programs on the machine used at most {} % of a core{verdict}.",
        thousands(most)
    ));
}

// === impl CpuTimes ===

impl CpuTimes {
    /// Reads all CPU times. Must be called by the load generator's thread.
    fn read(proxy: &Proxy, servers: &Servers) -> Result<Self> {
        let (user_ticks, kernel_ticks) = usage::ticks(proxy.child.pid())?;
        Ok(Self {
            user_ticks,
            kernel_ticks,
            proxy: proxy.cpu()?,
            machine: usage::cpu_of_machine()?,
            generator: usage::cpu_of_this_thread()?,
            servers: servers.cpu()?,
        })
    }

    /// CPU time that was used after an earlier reading.
    fn since(&self, earlier: &Self) -> Self {
        Self {
            user_ticks: self.user_ticks - earlier.user_ticks,
            kernel_ticks: self.kernel_ticks - earlier.kernel_ticks,
            proxy: self.proxy.saturating_sub(earlier.proxy),
            machine: self.machine.saturating_sub(earlier.machine),
            generator: self.generator.saturating_sub(earlier.generator),
            servers: self.servers.saturating_sub(earlier.servers),
        }
    }
}
