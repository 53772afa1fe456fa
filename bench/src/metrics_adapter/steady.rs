//! Measures CPU time and memory beside `statsd_exporter`, at a rate that both programs can read.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::blast::Batch;
use super::programs::{Adapter, LARGE_BUFFER, Setup, sum};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::machine::pause;
use crate::usage::Memory;
use crate::{Bench, Program, Report, usage};

const EXPORTER: &str = "statsd_exporter";
/// Quoted if the peer is skipped.
const EARLIER_RATIOS: &str = "At commit `5078ef14`, with [this \
    method](../bench/results.md#metrics-adapter) on two EPYC cores, the CPU ratios to version \
    0.30.0 were 0.13 for one counter per datagram, 0.04 for 20 counters and 0.11 for 20 timers. \
    The memory ratios were 0.46 for counters and 0.05 for timers.";
/// Number of rounds for each load and program.
const ROUNDS: usize = 3;
/// Time for a program to process the lines that it has already read from the socket.
const FINISH: Duration = Duration::from_secs(1);

/// A kind of load.
struct Load {
    name: &'static str,
    lines: usize,
    lines_per_datagram: usize,
    lines_per_second: usize,
    /// Returns the value and the type of the line with this number.
    sample: fn(usize) -> String,
    /// Text in the name of the series that count the lines, up to the brace before their labels.
    counted_in: &'static str,
}

/// All loads. The first is the ordinary one.
const LOADS: [Load; 3] = [
    Load {
        name: "counters, one per datagram",
        lines: 250_000,
        lines_per_datagram: 1,
        lines_per_second: 50_000,
        sample: |_| "1|c".to_owned(),
        counted_in: "{",
    },
    Load {
        name: "counters, 20 per datagram",
        lines: 1_200_000,
        lines_per_datagram: 20,
        lines_per_second: 200_000,
        sample: |_| "1|c".to_owned(),
        counted_in: "{",
    },
    Load {
        name: "timers, 20 per datagram",
        lines: 1_200_000,
        lines_per_datagram: 20,
        lines_per_second: 200_000,
        sample: |number| format!("{}|ms", 5 + number * 7 % 300),
        counted_in: "_count{",
    },
];

// === impl Load ===

impl Load {
    /// The line with this number. The lines update 100 metrics with 10 values of a tag.
    fn line(&self, number: usize) -> String {
        let sample = (self.sample)(number);
        format!(
            "shop.m{}:{sample}|#route:r{}",
            number % 100,
            number / 100 % 10
        )
    }

    fn cpu_label(&self) -> String {
        format!("CPU time per statsd line: {}", self.name)
    }
}

/// Measures all loads.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "For CPU time per line and peak memory, 1,000 tagged series get 50,000 lines per second in \
         turn, or 200,000 with 20 per datagram. The programs may use all cores. Only lines that \
         reach `/metrics` count.",
    );

    let mut programs = bench.images();
    if let Some(path) = &bench.supplied.statsd_exporter {
        programs.push(Program {
            name: EXPORTER,
            path: path.clone(),
            is_image: false,
        });
        report.ordinary = Some(LOADS[0].cpu_label());
    } else if !bench.has_older_binary() {
        report.skip(EXPORTER, "--statsd-exporter PATH", EARLIER_RATIOS);
    }

    let rounds = bench.scaled(ROUNDS);
    for load in &LOADS {
        let results = measure_in_turn(rounds, &mut programs, |program, _, figures| {
            measure(bench, program, load, figures)
        })?;
        report.record(Case::cost(load.cpu_label(), "µs"), &results, "cpu");
        let memory = Case::cost(format!("Peak resident memory: {}", load.name), "MB");
        report.record(memory, &results, "memory");
    }
    Ok(())
}

/// Measures a new process of one program.
fn measure(bench: &Bench, program: &Program, load: &Load, figures: &mut Figures) -> Result<()> {
    let setup = Setup {
        cores: &bench.layout.all,
        flags: LARGE_BUFFER,
        writes_counters: false,
    };
    let adapter = Adapter::start(bench, program, &setup)?;
    let batch = Batch::new(load.lines_per_datagram, |number| load.line(number));
    let lines = bench.scaled(load.lines);

    let cpu_before = usage::cpu(adapter.pid())?;
    batch.pace(adapter.statsd, lines, load.lines_per_second)?;
    pause(FINISH);
    let cpu = usage::cpu(adapter.pid())?.saturating_sub(cpu_before);

    let counted = sum(&adapter.text()?, |line| {
        line.starts_with("shop_m") && line.contains(load.counted_in)
    })?;
    let outcome = format!(
        "{} counts {counted} of {lines} lines ({})",
        program.name, load.name
    );
    ensure!(counted > 0.0 && counted <= lines as f64, outcome);
    if counted < lines as f64 {
        println!("{outcome}");
    }

    figures.add("cpu", cpu.as_secs_f64() * 1e6 / counted);
    figures.add_memory("memory", Memory::peak_of(adapter.pid())?);
    Ok(())
}
