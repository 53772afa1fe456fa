//! Measures a start beside an archive of two million objects, most of which cannot be read.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::saver::Saver;
use super::store::Store;
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::usage::Memory;
use crate::{Bench, Program, Report, child, until};

const PREFIX: &str = "logs/dt={date}";
/// Number of logs on the volume, beside an empty one.
const LOGS: usize = 10;
const ROUNDS: usize = 3;
const UPLOADED_WITHIN: Duration = Duration::from_mins(3);

/// Measures only the current binary. That of 5078ef14 does not get past such an archive in minutes.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "The old archive is a simulated S3 store on loopback with 2 million objects below `{PREFIX}`, \
         most of them in GLACIER. log-sidecar restarts with {LOGS} logs and `cut: {{age: 100ms}}`."
    ));
    for (case, keeps_journal) in [("with", true), ("without", false)] {
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut bench.images()[..1], |program, _, figures| {
            let (elapsed, peak_memory) = restart(bench, program, keeps_journal)?;
            figures.add("time", elapsed.as_secs_f64());
            figures.add_memory("memory", peak_memory);
            Ok(())
        })?;
        let label = format!("Time to the first upload to an old archive, {case} a journal");
        report.record(Case::cost(label, "s"), &results, "time");
        let label = format!("Peak resident memory with an old archive, {case} a journal");
        report.record(Case::cost(label, "MB"), &results, "memory");
    }
    Ok(())
}

/// Returns the time from the start to the first upload, and the peak memory.
fn restart(bench: &Bench, program: &Program, keeps_journal: bool) -> Result<(Duration, Memory)> {
    let store = Store::start();
    let endpoint = store.endpoint();
    let settings = format!(
        "store: {{url: \"s3://bucket/{PREFIX}\", endpoint: \"{endpoint}\"}}\ncut: {{age: 100ms}}"
    );
    let retired = Saver::new(bench, program, bench.new_dir()?, &settings)?;
    retired.append(0, "a line of long ago\n")?;
    retired.drain()?;
    store.bucket().grow_old(PREFIX);

    let saver = Saver::new(bench, program, bench.new_dir()?, &settings)?;
    saver.append(LOGS, "")?;
    for log in 0..LOGS {
        saver.append(log, &format!("a line of log {log}\n").repeat(10_000))?;
    }
    saver.drain()?;
    if !keeps_journal {
        saver.remove_journal()?;
    }
    saver.append(0, "a new line\n")?;
    store.take_counts();

    let started = Instant::now();
    let mut sidecar = saver.start();
    until("the first upload", UPLOADED_WITHIN, || {
        child::ensure_running(&mut sidecar)?;
        Ok((store.bucket().counts.uploads > 0).then_some(()))
    })?;
    Ok((started.elapsed(), Memory::peak_of(sidecar.pid())?))
}
