//! Measures CPU time per request and throughput.

use anyhow::{Context, Result};

use super::servers::{Proxy, Servers};
use super::workload::{
    GET_1, GET_16, MEMCACHED_GET_1, MEMCACHED_GET_16, MGET, SET_16, Workload, write_keys,
};
use crate::comparison::Case;
use crate::figures::{Figures, Subject, measure_in_turn};
use crate::{Bench, Report, load, usage};

/// Number of clients in every workload.
const CLIENTS: usize = 50;
/// How many times each workload is measured with each proxy.
const ROUNDS: usize = 5;
/// Number of servers in a pool, unless the label of a case names another.
pub(super) const USUAL_SERVERS: usize = 2;

/// Each workload with its number of servers.
const CASES: [(Workload, usize); 7] = [
    (GET_1, USUAL_SERVERS),
    (GET_16, USUAL_SERVERS),
    (GET_16, 8),
    (SET_16, USUAL_SERVERS),
    (MGET, USUAL_SERVERS),
    (MEMCACHED_GET_1, USUAL_SERVERS),
    (MEMCACHED_GET_16, USUAL_SERVERS),
];

/// Measures every case with both proxies in turn.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "Each proxy has one thread on a dedicated core. The servers and {CLIENTS} clients share \
         the other cores, which can limit the throughput of both proxies. CPU time is user and \
         system time. Requests go to Redis unless the case names memcached."
    ));

    for (workload, server_count) in CASES {
        let mut label = workload.label.to_owned();
        if server_count != USUAL_SERVERS {
            label += &format!(", {server_count} servers");
        }

        let servers = Servers::start(bench, workload.redis, server_count)?;
        let mut proxies = Vec::new();
        for program in &bench.programs {
            proxies.push(Proxy::start(bench, program, &servers)?);
        }
        write_keys(proxies[0].port, &servers)?;

        compare(bench, report, &mut proxies, &workload, &label, None)?;
    }
    Ok(())
}

/// Measures a workload with the proxies in turn. `goal` is for the ratio of CPU times to the last of them.
pub(super) fn compare(
    bench: &Bench,
    report: &mut Report,
    proxies: &mut [Proxy],
    workload: &Workload,
    label: &str,
    goal: Option<f64>,
) -> Result<()> {
    let peer = proxies[proxies.len() - 1].name();
    let goal = goal.filter(|_| !bench.has_older_binary());
    let results = measure_all(bench, proxies, workload, label)?;
    report.record(cpu_case(label).ratio_goal(peer, goal), &results, "cpu");
    report.record(rate_case(label), &results, "rate");
    Ok(())
}

/// Measures all rounds of a workload, and returns the figures `cpu` and `rate` of each proxy.
pub(super) fn measure_all(
    bench: &Bench,
    proxies: &mut [Proxy],
    workload: &Workload,
    label: &str,
) -> Result<Vec<Figures>> {
    measure_in_turn(bench.scaled(ROUNDS), proxies, |proxy, _, figures| {
        measure(bench, proxy, workload, figures).with_context(|| proxy.failed_at(label))
    })
}

pub(super) fn cpu_case(label: &str) -> Case {
    Case::cost(format!("CPU time per request: {label}"), "µs")
}

pub(super) fn rate_case(label: &str) -> Case {
    Case::rate(format!("Throughput: {label}"), "requests/s")
}

/// Measures one round of a workload with a proxy.
fn measure(bench: &Bench, proxy: &Proxy, workload: &Workload, figures: &mut Figures) -> Result<()> {
    let batches = workload.batches();
    let connections = [&batches[..]; CLIENTS];
    let outcome = load::closed(&proxy.load_address(), &connections, bench.window(), || {
        usage::cpu(proxy.child.pid())
    })?;

    figures.add("rate", outcome.rate());
    figures.add("cpu", outcome.cpu_us());
    Ok(())
}
