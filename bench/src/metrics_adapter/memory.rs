//! Measures resident memory, idle and with many series.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::blast;
use super::programs::{Adapter, Setup, count};
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::usage::Memory;
use crate::{Bench, Program, Report};

/// Number of series. Each has a name of its own.
const SERIES: usize = 10_000;
/// Time for a program to become idle. collectd processes its series every second.
const SETTLE: Duration = Duration::from_millis(1_500);
/// Number of scrapes before memory is read, because a scrape needs memory too.
const SCRAPES: usize = 5;
/// Number of rounds for each case and program.
const ROUNDS: usize = 3;

/// Each label with the value that is sent for each series.
const CASES: [(&str, &str); 3] = [
    ("Resident memory without series", ""),
    ("Resident memory with 10,000 counters", "1|c"),
    ("Resident memory with 10,000 timers", "320|ms"),
];

/// Measures both programs.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "Memory with series is read after {SCRAPES} scrapes of metrics-adapter. Each series has a \
         name of its own, and each timer has one observation."
    ));
    for (label, value) in CASES {
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut bench.both(), |program, _, figures| {
            figures.add_memory("memory", measure(bench, program, value)?);
            Ok(())
        })?;
        report.record(Case::cost(label, "MB"), &results, "memory");
    }
    Ok(())
}

/// Returns a program's memory after it got `value` for each series. An empty
/// `value` sends nothing.
fn measure(bench: &Bench, program: &Program, value: &str) -> Result<Memory> {
    let setup = Setup {
        cores: &bench.layout.tested,
        flags: "",
        writes_counters: false,
    };
    let adapter = Adapter::start(bench, program, &setup)?;
    if !value.is_empty() {
        let line = |number| format!("bench.memory.series{number:05}:{value}");
        blast::send_once(adapter.statsd, (0..SERIES).map(line))?;
    }
    pause(SETTLE);
    if program.is_image && !value.is_empty() {
        for _ in 0..SCRAPES {
            let found = count(&adapter.text()?, "bench_memory_");
            ensure!(
                found >= SERIES,
                "/metrics has {found} of the {SERIES} series that were sent"
            );
        }
    }
    Memory::of(adapter.pid())
}
