//! Measures the CPU time, the elapsed time and the memory for saving one large log.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};

use super::saver::{Cost, Saver, start_store, write_log};
use super::{IMAGE, fluent_bit, rsyslog};
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::{Bench, Program, Report, child, usage};

/// Size of the log, in bytes.
const LOG: usize = 400_000_000;
/// Number of rounds for each program.
const ROUNDS: usize = 5;

/// Measures all programs with the same log.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let log = bench.dir().join("access.log");
    let bytes = write_log(&log, bench.scaled(LOG))
        .with_context(|| format!("cannot write the log {}", log.display()))?;
    let (_store, port) = start_store(bench)?;
    report.note(
        "The log has nginx's combined format, and is in the page cache. The store is SeaweedFS. \
         log-sidecar runs `drain`. rsyslog uploads a single object. To save CPU time, it has no \
         queue, and `zstd` runs under `chrt --batch`. All uploads are compared with the log.",
    );

    let mut programs = bench.both();
    if let Some(program) = fluent_bit::program(bench) {
        programs.push(program);
        report.note(
            "Fluent Bit polls the log (`inotify_watcher false`), keeps its offset in a database, \
             buffers 50 MB in memory, and uploads the plain lines after 64 MB or one minute.",
        );
    } else if !bench.has_older_binary() {
        report.skip(
            fluent_bit::NAME,
            "--fluent-bit PATH",
            "The growing log has no other peer, so the backlog takes its place as the ordinary case.",
        );
    }

    let gigabytes = bytes as f64 / 1e9;
    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut programs, |program, _, figures| {
        let cost = if program.is_image {
            save_with_log_sidecar(bench, program, &log, port, bytes)?
        } else if program.name == fluent_bit::NAME {
            fluent_bit::save(bench, program, &log, port)?
        } else {
            rsyslog::save(bench, program, &log, port, bytes)?
        };
        figures.add("cpu", cost.cpu.as_secs_f64() / gigabytes);
        figures.add("elapsed", cost.elapsed.as_secs_f64() / gigabytes);
        figures.add_memory("memory", cost.peak_memory);
        if program.is_image {
            let lower_bound = compress_and_hash(bench, &log)?;
            figures.add("lower bound", lower_bound.as_secs_f64() / gigabytes);
        }
        Ok(())
    })?;

    let cpu = Case::cost(IMAGE.ordinary, "s");
    report.record(cpu.featured_as("backlog"), &results, "cpu");
    let elapsed = Case::cost("Elapsed time to compress and upload logs, per GB", "s");
    report.record(elapsed, &results, "elapsed");
    let memory = Case::cost("Peak resident memory while saving", "MB");
    report.record(memory, &results, "memory");
    let label = "Lower bound: CPU time of `zstd -1` and `openssl sha256` for 1 GB";
    report.record(Case::cost(label, "s"), &results[..1], "lower bound");
    Ok(())
}

/// Returns the CPU time for only compressing and hashing a log, on the core of the tested program.
fn compress_and_hash(bench: &Bench, log: &Path) -> Result<Duration> {
    let cores = &bench.layout.tested;
    let cpu_before = usage::cpu_of_ended()?;
    for (program, arguments) in [
        ("zstd", "-1 --single-thread --stdout"),
        ("openssl", "sha256"),
    ] {
        let mut command = child::command(Path::new(program), arguments, cores, bench.dir());
        child::run(command.arg(log).stdout(Stdio::null()))?;
    }
    Ok(usage::cpu_of_ended()? - cpu_before)
}

/// Saves a log with log-sidecar, and checks that all bytes are in the store.
fn save_with_log_sidecar(
    bench: &Bench,
    program: &Program,
    log: &Path,
    store_port: u16,
    bytes: u64,
) -> Result<Cost> {
    let saver = Saver::to_s3(bench, program, store_port)?;
    saver.link(log)?;

    let cost = saver.drain()?;
    saver.verify(bytes)?;
    saver.compare(log)?;
    saver.prune()?;
    Ok(cost)
}
