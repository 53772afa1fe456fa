//! Measures how the CPU time of `drain` grows with the number of files.

use std::ops::Range;

use anyhow::Result;

use super::saver::Saver;
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::table::thousands;
use crate::{Bench, Program, Report};

/// The numbers of files that are compared.
const COUNTS: [usize; 2] = [1_000, 10_000];
/// Number of lines in each new file.
const LINES: usize = 30;
/// Number of rounds for each number of files.
const ROUNDS: usize = 3;
/// The two drains of a round: the files that they find, and the lines that were added to each.
const DRAINS: [(&str, Range<usize>); 2] = [
    ("new files", 0..LINES),
    ("files with one more line", LINES..LINES + 1),
];

/// Measures log-sidecar only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "With many files, `drain` saves files of {LINES} lines to a directory in memory. Then each \
         file gets one more line, and `drain` runs again."
    ));

    let counts = COUNTS.map(|count| bench.scaled(count));
    let mut results_by_count = Vec::new();
    for count in counts {
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut bench.images(), |program, _, figures| {
            for (name, cpu_seconds) in drain_twice(bench, program, count)? {
                figures.add(name, cpu_seconds);
            }
            Ok(())
        })?;
        results_by_count.push(results);
    }

    for (name, _) in DRAINS {
        for (count, results) in counts.into_iter().zip(&results_by_count) {
            let label = format!("CPU time to drain {} {name}", thousands(count as f64));
            report.record(Case::cost(label, "s"), results, name);
        }
    }
    Ok(())
}

/// Returns the name and the CPU seconds of both drains, and checks that they have saved all bytes.
fn drain_twice(bench: &Bench, program: &Program, count: usize) -> Result<Vec<(&'static str, f64)>> {
    let saver = Saver::in_memory(bench, program, "")?;
    let mut bytes = 0;
    let mut cpu_seconds = Vec::new();
    for (name, lines) in DRAINS {
        for file in 0..count {
            let text: String = lines
                .clone()
                .map(|line| format!("2026-01-31T10:00:00Z job {file} has done step {line}\n"))
                .collect();
            saver.append(file, &text)?;
            bytes += text.len() as u64;
        }
        cpu_seconds.push((name, saver.drain()?.cpu.as_secs_f64()));
    }

    saver.verify(bytes)?;
    Ok(cpu_seconds)
}
