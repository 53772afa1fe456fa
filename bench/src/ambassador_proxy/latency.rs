//! Measures the latency that a proxy adds to a direct connection, at a modest rate.

use std::time::Duration;

use anyhow::Result;

use super::envoy::{self, Upstream};
use super::servers::{Proxy, Servers};
use super::workload::{GET_1, write_keys};
use crate::address::Address;
use crate::comparison::Case;
use crate::figures::{Figures, Subject};
use crate::table::{Table, thousands};
use crate::{Bench, Report, load};

const REQUESTS_PER_SECOND: u32 = 2_000;
const CLIENTS: usize = 50;
const ROUNDS: usize = 10;
const PERCENTILES: [(&str, usize); 2] = [("median", 50), ("99th percentile", 99)];
/// Noise can make a proxy seem faster than the direct connection, but a ratio needs positive values.
const ADDED_MIN: Duration = Duration::from_micros(1);

/// Measures a direct connection and each proxy in turn.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let rate = thousands(REQUESTS_PER_SECOND.into());
    report.note(format!(
        "For latency, {CLIENTS} clients together send {rate} GET requests per second to one Redis \
         server, at even intervals and without waiting for replies. The added latency is the \
         difference to the same percentile of a direct connection in the same round, and at least \
         {ADDED_MIN:?}. Envoy does not batch these requests."
    ));

    let servers = Servers::start(bench, true, 1)?;
    let server_port = servers.ports[0];
    write_keys(server_port, &servers)?;
    let mut proxies = Vec::new();
    for program in &bench.programs {
        proxies.push(Proxy::start(bench, program, &servers)?);
    }
    if !bench.has_older_binary() {
        proxies.push(envoy::start(bench, server_port, Upstream::Server)?);
    }

    let mut direct = Figures::of("direct");
    let mut totals: Vec<Figures> = proxies.iter().map(|it| Figures::of(it.name())).collect();
    let mut added = totals.clone();
    for _ in 0..bench.scaled(ROUNDS) {
        let baseline = measure(bench, server_port, &mut direct)?;
        for (index, proxy) in proxies.iter().enumerate() {
            let latencies = measure(bench, proxy.port, &mut totals[index])
                .map_err(|error| error.context(proxy.failed_at("latency")))?;
            for (name, percent) in PERCENTILES {
                let difference =
                    percentile(&latencies, percent).saturating_sub(percentile(&baseline, percent));
                added[index].add(name, microseconds(difference.max(ADDED_MIN)));
            }
        }
    }

    for (name, _) in PERCENTILES {
        let case = Case::cost(format!("Added latency at {rate} requests/s, {name}"), "µs")
            .ratio_goal("twemproxy", 1.0)
            .ratio_goal(envoy::NAME, 1.0);
        report.record(case.featured_as("latency"), &added, name);
    }
    let mut table = Table::new(&["connection", PERCENTILES[0].0, PERCENTILES[1].0]);
    for figures in [&direct].into_iter().chain(&totals) {
        let [median, tail] = PERCENTILES.map(|(name, _)| figures.rounds(name).summary("µs"));
        table.row([figures.program.to_owned(), median, tail]);
    }
    report.add_table(&format!("Latency at {rate} requests/s"), table);
    Ok(())
}

/// Measures one round, adds its percentiles to `figures`, and returns the sorted latencies.
fn measure(bench: &Bench, port: u16, figures: &mut Figures) -> Result<Vec<Duration>> {
    let batches = GET_1.batches();
    let interval = Duration::from_secs(1) / REQUESTS_PER_SECOND;
    let address = Address::Port(port);
    let mut latencies = load::open(&address, &[&batches[..]; CLIENTS], bench.window(), interval)?;
    latencies.sort_unstable();
    for (name, percent) in PERCENTILES {
        figures.add(name, microseconds(percentile(&latencies, percent)));
    }
    Ok(latencies)
}

/// The lowest value that `percent` % of the values do not exceed.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    sorted[(sorted.len() * percent).div_ceil(100) - 1]
}

fn microseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}

#[cfg(test)]
mod tests {
    use super::{Duration, percentile};

    #[test]
    fn percentile_is_the_nearest_rank() {
        for (count, percent, rank) in [(200, 50, 100), (200, 99, 198), (3, 50, 2), (1, 99, 1)] {
            let sorted: Vec<Duration> = (1..=count).map(Duration::from_secs).collect();
            assert_eq!(percentile(&sorted, percent).as_secs(), rank);
        }
    }
}
