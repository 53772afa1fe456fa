//! Measures how many lines of statsd a program reads per second of CPU, and how many lines of a
//! burst are lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::COLLECTD;
use super::blast::Batch;
use super::programs::{Adapter, LARGE_BUFFER, Setup};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::machine::pause;
use crate::{Bench, Program, Report, until, usage};

/// Number of datagrams in a burst.
const DATAGRAMS: usize = 200_000;
/// Number of bursts for each load and program.
const ROUNDS: usize = 5;
/// Number of different series.
const SERIES: usize = 100;
/// Time limit for a program to publish its counters. collectd writes them every second.
const COUNTED_WITHIN: Duration = Duration::from_secs(15);
/// Time for a program to process the lines that it has already read from the socket.
const FINISH: Duration = Duration::from_millis(50);
/// Counter of metrics-adapter for all lines that it has read.
const COUNTED: &str = "statsd_exporter_lines_total";

/// A kind of load.
struct Load {
    name: &'static str,
    /// Number of lines in a datagram.
    lines_per_datagram: usize,
    line: fn(usize) -> String,
    /// Prefix of the series of metrics-adapter whose sum is the number of lines; empty if there are
    /// none.
    series_prefix: &'static str,
    /// Goal for the lines per CPU second, as a multiple of collectd's. With a goal, no line of a
    /// burst should be dropped either.
    goal: Option<f64>,
}

/// The load of an ordinary application, from which all others are derived.
const COUNTERS: Load = Load {
    name: "counters, one per datagram",
    lines_per_datagram: 1,
    line: |number| counter(shuffled(number)),
    series_prefix: "bench_requests_handler",
    goal: None,
};

/// All loads, in the order of the table.
const LOADS: [Load; 4] = [
    COUNTERS,
    Load {
        name: "counters, 20 per datagram",
        lines_per_datagram: 20,
        ..COUNTERS
    },
    Load {
        name: "counters in a repeating order, 20 per datagram",
        lines_per_datagram: 20,
        line: counter,
        ..COUNTERS
    },
    Load {
        name: "timers, 20 per datagram",
        lines_per_datagram: 20,
        line: timer,
        series_prefix: "",
        goal: Some(2.5),
    },
];

fn counter(number: usize) -> String {
    format!("bench.requests.handler{:02}.count:1|c", number % SERIES)
}

fn timer(number: usize) -> String {
    let series = shuffled(number) % SERIES;
    format!(
        "bench.requests.handler{series:02}.took:{}.5|ms",
        number % 977
    )
}

/// Returns a number that looks random, and is always the same for the same argument.
fn shuffled(number: usize) -> usize {
    let mixed = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((mixed ^ (mixed >> 31)) >> 20) as usize
}

/// Measures all loads.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "Beside collectd, one core sends a burst for 100 series as fast as it can, and the program \
         has another core. Only lines that were read count. metrics-adapter has a receive buffer \
         of 4 MB and collectd the system's default, so their losses are not compared.",
    );

    for load in &LOADS {
        let batch = Batch::new(load.lines_per_datagram, load.line);
        let lines = bench.scaled(DATAGRAMS) * load.lines_per_datagram;
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
            measure(bench, program, load, &batch, lines, figures)
                .with_context(|| format!("the burst of {} failed", load.name))
        })?;

        let label = format!("statsd lines per CPU second: {}", load.name);
        report.record(
            Case::rate(label, "million").ratio_goal(COLLECTD, load.goal),
            &results,
            "cpu",
        );
        let kept = Case::rate(format!("Share of a burst that is read: {}", load.name), "%");
        let kept = kept.goal(load.goal.and(Some(100.0)));
        report.record(kept, &results[..bench.images().len()], "kept");
    }
    Ok(())
}

/// Sends one burst and waits until it has been read. The program must then have counted exactly the
/// lines that the kernel delivered.
fn measure(
    bench: &Bench,
    program: &Program,
    load: &Load,
    batch: &Batch,
    lines: usize,
    figures: &mut Figures,
) -> Result<()> {
    let setup = Setup {
        cores: &bench.layout.tested,
        flags: LARGE_BUFFER,
        writes_counters: !load.series_prefix.is_empty(),
    };
    let adapter = Adapter::start(bench, program, &setup)?;
    let pid = adapter.pid();
    let port = adapter.statsd;
    // Send each series once before measuring, because creating a series costs more than updating
    // it.
    let first = batch.burst(port, SERIES * load.lines_per_datagram)?;
    pause(FINISH);

    let cpu_before = usage::cpu(pid)?;
    let sent = batch.burst(port, lines)?;
    pause(FINISH);
    let cpu = (usage::cpu(pid)? - cpu_before).as_secs_f64();

    let read = sent.lines - sent.dropped;
    ensure!(
        read > 0,
        "the kernel has dropped all {lines} lines that were sent to UDP port {port}"
    );
    figures.add("cpu", read as f64 / cpu / 1e6);
    figures.add("kept", read as f64 / sent.lines as f64 * 100.0);

    let delivered = (first.lines - first.dropped + read) as f64;
    let mut counters = Vec::new();
    if program.is_image {
        counters.push(COUNTED);
    }
    if !load.series_prefix.is_empty() {
        counters.push(load.series_prefix);
    }
    for series in counters {
        let mut counted = 0.0;
        until("lines to be counted", COUNTED_WITHIN, || {
            counted = adapter.sum(series)?;
            Ok((counted >= delivered).then_some(()))
        })
        .with_context(|| format!("{series} counts {counted} of the {delivered} delivered lines"))?;
        ensure!(
            counted == delivered,
            "{series} counts {counted} lines, but only {delivered} were delivered"
        );
    }

    Ok(())
}
