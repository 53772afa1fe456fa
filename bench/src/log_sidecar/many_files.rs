//! Measures how the CPU time of `drain` grows with the number of files.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use anyhow::{Result, ensure};

use super::saver::Saver;
use crate::Bench;
use crate::figures::measure_in_turn;
use crate::report::{Report, Section};

/// The numbers of files that are compared.
const COUNTS: [usize; 2] = [1_000, 10_000];
/// Number of lines in each file.
const LINES: usize = 30;
/// Number of rounds for each number of files.
const ROUNDS: usize = 5;
/// Ten times the files may cost this many times the CPU time.
const RATIO_MAX: f64 = 12.0;
/// The two drains of a round, by the names of their figures.
const DRAINS: [&str; 2] = ["new files", "one more line in each file"];

/// Measures log-sidecar only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut counts = COUNTS.map(|count| bench.scaled(count));
    let [few_files, many_files] = counts.map(|count| format!("{count} files, CPU s"));
    let mut section = Section::new("Many files", &["drain", &few_files, &many_files, "ratio"]);
    section.note(format!(
        "`drain` saves files of {LINES} lines to a folder in memory. Then each file gets one more \
         line, and `drain` runs again."
    ));

    let results = measure_in_turn(bench.scaled(ROUNDS), &mut counts, |count, _, figures| {
        for (name, cpu_seconds) in DRAINS.into_iter().zip(drain_twice(bench, *count)?) {
            figures.add(name, cpu_seconds);
        }
        Ok(())
    })?;

    for name in DRAINS {
        let few = results[0].summary(name, 2);
        let many = results[1].summary(name, 2);
        let ratio = results[1].median(name) / results[0].median(name);
        println!("many files, {name}: {few} and {many} CPU s, ratio {ratio:.1}");
        section.row([name.to_owned(), few, many, format!("{ratio:.1}")]);
        let what = format!("Ten times the files, {name}");
        report.at_most(&what, RATIO_MAX, ratio, "×");
    }
    report.add(section);
    Ok(())
}

/// Returns the CPU seconds of both drains, and checks that they have saved all bytes.
fn drain_twice(bench: &Bench, count: usize) -> Result<[f64; 2]> {
    let program = &bench.programs[0];
    let saver = Saver::new(bench, Path::new("/dev/shm"), "", "")?;
    let mut bytes = 0;
    let mut drain = |lines: std::ops::Range<usize>| -> Result<f64> {
        for number in 0..count {
            let line = |line| format!("2026-01-31T10:00:00Z job {number} has done step {line}\n");
            let text: String = lines.clone().map(line).collect();
            let path = saver.logs().join(format!("{number}.log"));
            let mut file = File::options().create(true).append(true).open(path)?;
            file.write_all(text.as_bytes())?;
            bytes += text.len();
        }
        let (cost, _) = saver.command(program, "drain --grace 10m")?;
        Ok(cost.cpu.as_secs_f64())
    };
    let cpu_seconds = [drain(0..LINES)?, drain(LINES..LINES + 1)?];

    let (_, found) = saver.command(program, "verify")?;
    let is_whole = found.contains(&format!("bytes={bytes} holes=0 gaps=0 bad=0"));
    ensure!(is_whole, "{bytes} bytes were to be saved: {found}");
    fs::remove_dir_all(saver.home())?;
    Ok(cpu_seconds)
}
