//! Measures the CPU per request with a Redis Cluster, with TLS and with Sentinel, each beside its alternative.

use anyhow::{Context, Result};

use super::ROUNDS;
use super::deployments::{Deployment, NODES};
use super::rates::{measure, note_others};
use super::servers::Proxy;
use super::workload::{GET_1, GET_16, MGET, SET_16, Workload, write_keys};
use crate::Bench;
use crate::figures::measure_in_turn;
use crate::report::{Report, Section};

const COLUMNS: [&str; 5] = [
    "workload",
    "proxy",
    "CPU µs/request",
    "CPU ratio",
    "requests/s",
];

/// Two ways to serve the same requests.
struct Comparison<'a> {
    title: &'static str,
    note: &'static str,
    /// First the proxy whose CPU time has a limit, then the one that it is compared with.
    sides: [(Proxy, &'a Deployment); 2],
    workloads: &'a [Workload],
    /// Highest ratio of their CPU times.
    limit: f64,
}

/// Compares a cluster with the proxy's own sharding.
pub(super) fn cluster(bench: &Bench, report: &mut Report) -> Result<()> {
    let cluster = Deployment::cluster(bench)?;
    let sharded = Deployment::sharded(bench, NODES)?;
    let comparison = Comparison {
        title: "Redis Cluster",
        note: "ambassador-proxy has three servers in both cases. A cluster needs a request for each slot of an MGET, \
               and own sharding one for each server.",
        sides: [
            (cluster.proxy(bench, "cluster", 1)?, &cluster),
            (sharded.proxy(bench, "own sharding", 1)?, &sharded),
        ],
        workloads: &[GET_1, GET_16, MGET],
        limit: 1.2,
    };
    comparison.run(bench, report)
}

/// Compares the proxy's TLS with nutcracker behind stunnel.
pub(super) fn tls(bench: &Bench, report: &mut Report) -> Result<()> {
    let server = Deployment::tls(bench)?;
    let comparison = Comparison {
        title: "TLS",
        note: "There is one server. nutcracker and stunnel share a core, and their CPU times are added.",
        sides: [
            (server.proxy(bench, "ambassador-proxy", 1)?, &server),
            (server.nutcracker_with_stunnel(bench)?, &server),
        ],
        workloads: &[GET_1, GET_16, SET_16],
        limit: 0.5,
    };
    comparison.run(bench, report)
}

/// Compares a pool that follows a Sentinel with `HAProxy`.
pub(super) fn sentinel(bench: &Bench, report: &mut Report) -> Result<()> {
    let group = Deployment::sentinel(bench)?;
    let comparison = Comparison {
        title: "Sentinel",
        note: "There is one primary. HAProxy passes bytes on without parsing them, with a connection for each client.",
        sides: [
            (group.proxy(bench, "ambassador-proxy", 1)?, &group),
            (group.haproxy(bench)?, &group),
        ],
        workloads: &[GET_16, SET_16],
        limit: 1.0,
    };
    comparison.run(bench, report)
}

// === impl Comparison ===

impl Comparison<'_> {
    fn run(mut self, bench: &Bench, report: &mut Report) -> Result<()> {
        let mut window = bench.window();
        window.measured /= 2;
        let mut section = Section::new(&format!("{}, one worker", self.title), &COLUMNS);
        section.note(self.note);
        section.note(format!("Each measurement takes {:?}.", window.measured));
        for (proxy, deployment) in &self.sides {
            write_keys(proxy.port, &deployment.servers)
                .with_context(|| proxy.failed_at(self.title))?;
        }

        let mut others: f64 = 0.0;
        for workload in self.workloads {
            let label = format!("{}, {}", self.title, workload.label);
            let rounds = bench.scaled(ROUNDS);
            let all = measure_in_turn(
                rounds,
                &mut self.sides,
                |(proxy, deployment), _, figures| {
                    measure(window, &deployment.servers, proxy, workload, figures)
                        .with_context(|| proxy.failed_at(&label))
                },
            )?;

            let base = all[1].median("cpu");
            for ((proxy, _), figures) in self.sides.iter().zip(&all) {
                let cpu = figures.summary("cpu", 2);
                let rate = figures.summary("rate", 0);
                println!("{label}, {}: {rate}/s, {cpu} µs", proxy.name);
                let ratio = format!("{:.2}", figures.median("cpu") / base);
                section.row([
                    workload.label.to_owned(),
                    proxy.name.to_owned(),
                    cpu,
                    ratio,
                    rate,
                ]);
                others = others.max(figures.quantile("others", 1.0));
            }
            let ratio = all[0].median("cpu") / base;
            report.at_most(&format!("CPU ratio, {label}"), self.limit, ratio, "");
        }

        note_others(&mut section, others);
        report.add(section);
        Ok(())
    }
}
