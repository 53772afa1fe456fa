//! Measures memory with many files, idle CPU, and the delay until a line is
//! saved.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::saver::Saver;
use crate::figures::Figures;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, until, usage};

/// Number of files that are no longer written to.
const IDLE: usize = 10_000;
/// Number of files that are written to while memory is measured.
const ACTIVE: usize = 100;
/// Number of files while idle CPU is measured.
const QUIET: usize = 1_000;
/// log-sidecar checks a file less often the longer it is idle. After this time only the scan of the
/// folder checks it, every ten seconds.
const QUIET_AFTER: Duration = Duration::from_mins(2);
/// How long idle CPU is measured.
const REST: Duration = Duration::from_secs(60);
/// Number of writes to each active file.
const WRITES: usize = 50;
/// Time between two writes to an active file.
const WRITE_EVERY: Duration = Duration::from_millis(100);
/// How many times the delay of a line is measured.
const LINES: usize = 10;
/// Time limit for saving all logs.
const SAVED_WITHIN: Duration = Duration::from_mins(3);

/// Metric for the bytes of logs that are not saved yet.
const UNSAVED: &str = "log_sidecar_unsaved_bytes";
/// Metric for the bytes of logs that were saved since the start.
const SAVED: &str = "log_sidecar_saved_bytes_total";

/// Measures log-sidecar only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut section = Section::new("Footprint", &["", bench.programs[0].name, "limit"]);
    section.note(format!(
        "Memory is anonymous resident memory (`RssAnon`), the highest value while {ACTIVE} of {} \
         files are written to. A file is quiet after two minutes without a write; it is then \
         checked every ten seconds. The delay is measured from writing a line until its object is \
         in a folder, with `age: 1s`.",
        IDLE + ACTIVE
    ));

    let memory = memory(bench)?;
    let idle_cpu = idle_cpu(bench)?;
    let delay = delay(bench)?;
    for (label, figure, limit, unit) in [
        ("memory with many files, MB", memory, 24.0, " MB"),
        (
            "CPU with 1000 quiet files, % of a core",
            idle_cpu,
            0.1,
            " %",
        ),
        (
            "slowest delay from a line to its object, s",
            delay,
            2.0,
            " s",
        ),
    ] {
        report.limited(&mut section, label, &[figure], Some(limit), unit);
    }

    report.add(section);
    Ok(())
}

/// Starts log-sidecar with `count` files, and waits until all of them are saved.
fn with_files(bench: &Bench, count: usize) -> Result<(Saver<'_>, testing::Child)> {
    // /dev/shm is in memory, so thousands of small objects are written quickly.
    let saver = Saver::new(bench, Path::new("/dev/shm"), "", "cut: {age: 1s}")?;
    for number in 0..count {
        fs::write(
            saver.logs().join(format!("{number}.log")),
            format!("line {number}\n"),
        )?;
    }

    let child = saver.start(&bench.programs[0]);
    until("all files to be saved", SAVED_WITHIN, || {
        let all_found = saver.metric("log_sidecar_files") == Some(count as f64);
        let all_saved = saver.metric(UNSAVED) == Some(0.0);
        Ok((all_found && all_saved).then_some(()))
    })
    .with_context(|| crate::child::log_tail(&child))?;
    Ok((saver, child))
}

/// Returns the highest memory in megabytes while some of many files are written to.
fn memory(bench: &Bench) -> Result<f64> {
    let (saver, child) = with_files(bench, bench.scaled(IDLE) + ACTIVE)?;
    let mut active_files = Vec::new();
    for number in 0..ACTIVE {
        active_files.push(open_log(&saver, number)?);
    }

    let lines = b"a line of an active file\n".repeat(40);
    let mut peak = 0;
    for _ in 0..bench.scaled(WRITES) {
        for file in &mut active_files {
            file.write_all(&lines)?;
        }
        pause(WRITE_EVERY);
        peak = peak.max(usage::anonymous(child.pid())?);
    }

    Ok(megabytes(peak))
}

/// Returns the CPU that log-sidecar uses for quiet files, in per cent of a core.
fn idle_cpu(bench: &Bench) -> Result<f64> {
    let (_saver, child) = with_files(bench, QUIET)?;
    pause(QUIET_AFTER);

    let (user_before, system_before) = usage::ticks(child.pid())?;
    pause(REST);
    let (user, system) = usage::ticks(child.pid())?;

    // A tick is a hundredth of a second, so ticks per second are per cent of a core.
    let ticks = user + system - user_before - system_before;
    Ok(ticks as f64 / REST.as_secs_f64())
}

/// Returns the longest time in seconds from writing a line until it is saved.
fn delay(bench: &Bench) -> Result<f64> {
    let (saver, _child) = with_files(bench, 1)?;
    let mut file = open_log(&saver, 0)?;

    let mut figures = Figures::default();
    for _ in 0..bench.scaled(LINES) {
        let saved_before = saver.metric(SAVED).unwrap_or_default();
        let start = Instant::now();
        file.write_all(b"a line\n")?;
        until("a line to be saved", SAVED_WITHIN, || {
            let saved = saver.metric(SAVED).unwrap_or_default();
            Ok((saved > saved_before).then_some(()))
        })?;
        figures.add("s", start.elapsed().as_secs_f64());
    }

    Ok(figures.quantile("s", 1.0))
}

/// Opens an existing log to append to it.
fn open_log(saver: &Saver<'_>, number: usize) -> Result<File> {
    let path = saver.logs().join(format!("{number}.log"));
    File::options()
        .append(true)
        .open(&path)
        .with_context(|| format!("open {}", path.display()))
}
