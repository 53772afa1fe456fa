//! Measures the memory of a running log-sidecar that follows many files.

use std::time::Duration;

use anyhow::{Context, Result};

use super::saver::Saver;
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::table::thousands;
use crate::usage::Memory;
use crate::{Bench, Program, Report, child, until};

/// Number of files that are not written to while memory is measured.
const IDLE: usize = 10_000;
/// Number of files that are written to while memory is measured.
const ACTIVE: usize = 100;
/// Number of writes to each active file.
const WRITES: usize = 50;
/// Time between two writes to an active file.
const WRITE_EVERY: Duration = Duration::from_millis(100);
/// Number of rounds for each binary.
const ROUNDS: usize = 3;
/// Time limit for saving all logs.
const SAVED_WITHIN: Duration = Duration::from_mins(3);

/// Measures log-sidecar only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let files = bench.scaled(IDLE) + ACTIVE;
    report.note(format!(
        "The memory with many files is the highest while \
         {ACTIVE} of the files are written to, with `cut: {{age: 1s}}`."
    ));

    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.images(), |program, _, figures| {
        figures.add_memory("memory", peak_memory(bench, program, files)?);
        Ok(())
    })?;
    let label = format!("Resident memory with {} files", thousands(files as f64));
    report.record(Case::cost(label, "MB"), &results, "memory");
    Ok(())
}

/// Returns the highest memory while some of the files are written to.
fn peak_memory(bench: &Bench, program: &Program, files: usize) -> Result<Memory> {
    let saver = Saver::in_memory(bench, program, "cut: {age: 1s}")?;
    for file in 0..files {
        saver.append(file, &format!("line {file}\n"))?;
    }

    let mut sidecar = saver.start();
    until("all files to be saved", SAVED_WITHIN, || {
        child::ensure_running(&mut sidecar)?;
        // Frequent scrapes would add to the memory that is measured.
        pause(WRITE_EVERY);
        let all_found = saver.metric("log_sidecar_files") == Some(files as f64);
        let all_saved = saver.metric("log_sidecar_unsaved_bytes") == Some(0.0);
        Ok((all_found && all_saved).then_some(()))
    })
    .with_context(|| format!("the log of log-sidecar ends: {}", child::log_tail(&sidecar)))?;

    let lines = "a line of an active file\n".repeat(40);
    let mut peak = Memory::default();
    for _ in 0..bench.scaled(WRITES) {
        for file in 0..ACTIVE {
            saver.append(file, &lines)?;
        }
        pause(WRITE_EVERY);
        peak = peak.max(Memory::of(sidecar.pid())?);
    }

    Ok(peak)
}
