//! Measures the CPU time and the memory for following a log that grows at a modest rate.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testing::{Child, Signal};

use super::fluent_bit::{self, AtEnd, FluentBit};
use super::levelling::{GROWTH_PERCENT_MAX, PERIOD_MINUTES, Samples, has_levelled_off};
use super::saver::{Cost, Saver, start_store, write_log};
use crate::comparison::Case;
use crate::figures::Figures;
use crate::machine::pause;
use crate::table::thousands;
use crate::usage::Memory;
use crate::{Bench, Program, Report, child};

const LINES_PER_SECOND: usize = 1_000;
const LINES_PER_MINUTE: usize = 60 * LINES_PER_SECOND;
/// The run ends after this many minutes, even if the memory of a program is still growing.
const MINUTES_MAX: usize = 45;
/// No line of the generated log is longer.
const LINE_BYTES_MAX: usize = 256;
/// Number of processes of each program. They take the place of rounds, because each is almost idle.
const PROCESSES: usize = 3;
/// Time for Fluent Bit to read the last lines, which it does not do during its shutdown.
const FINISH: Duration = Duration::from_secs(3);

/// A process that follows the log.
struct Follower<'b> {
    program: &'static str,
    child: Child,
    archive: Archive<'b>,
    samples: Samples,
}

/// The objects that a process has uploaded.
enum Archive<'b> {
    LogSidecar(Saver<'b>),
    FluentBit(FluentBit),
}

/// Measures all programs at the same time, with the same log.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let lines_max = bench.scaled(MINUTES_MAX) * LINES_PER_MINUTE;
    let source = bench.dir().join("steady.source");
    write_log(&source, lines_max * LINE_BYTES_MAX)?;
    let log = bench.dir().join("steady.log");
    let mut file = File::create(&log)?;
    let (_store, port) = start_store(bench)?;

    let mut programs = bench.images();
    programs.extend(fluent_bit::program(bench));
    let mut followers = Vec::new();
    for _ in 0..bench.scaled(PROCESSES) {
        for program in &programs {
            followers.push(Follower::start(bench, program, &log, port)?);
        }
    }

    let start = Instant::now();
    let lines = grow(&mut file, &source, lines_max, &mut followers)?;
    report.note(method(bench, lines, &followers));
    pause(FINISH);

    let mut results: Vec<Figures> = programs.iter().map(|it| Figures::of(it.name)).collect();
    for (index, follower) in followers.iter_mut().enumerate() {
        let figures = &mut results[index % programs.len()];
        follower.child.signal(Signal::SIGTERM);
        let cost = Cost::at_exit(&mut follower.child, start)
            .with_context(|| format!("cannot stop {}", figures.program))?;
        figures.add("cpu", cost.cpu.as_secs_f64() * 1e6 / lines as f64);
        figures.add_memory("peak", cost.peak_memory);
        figures.add_memory("level", follower.samples.level());
    }
    for follower in &followers {
        match &follower.archive {
            Archive::LogSidecar(saver) => saver.compare(&log)?,
            Archive::FluentBit(fluent_bit) => fluent_bit.compare_and_prune(&log)?,
        }
    }

    record(report, &results);
    Ok(())
}

/// Copies lines from `source` to the log at a steady rate, until the first whole minute at which the
/// memory of all programs has levelled off. Returns the number of lines.
fn grow(
    log: &mut File,
    source: &Path,
    lines_max: usize,
    followers: &mut [Follower<'_>],
) -> Result<usize> {
    let source = BufReader::new(File::open(source)?);
    let mut due = Instant::now();
    for (number, line) in (1..=lines_max).zip(source.lines()) {
        due += Duration::from_secs(1) / LINES_PER_SECOND as u32;
        pause(due.saturating_duration_since(Instant::now()));
        log.write_all((line? + "\n").as_bytes())?;

        if number.is_multiple_of(LINES_PER_SECOND) {
            followers.iter_mut().try_for_each(Follower::sample)?;
        }
        if number.is_multiple_of(LINES_PER_MINUTE) && still_growing(followers).is_empty() {
            return Ok(number);
        }
    }
    Ok(lines_max)
}

/// The names of the programs whose memory has not levelled off.
fn still_growing(followers: &[Follower<'_>]) -> Vec<&'static str> {
    let mut programs: BTreeMap<&str, Vec<&Samples>> = BTreeMap::new();
    for follower in followers {
        let processes = programs.entry(follower.program).or_default();
        processes.push(&follower.samples);
    }
    programs.retain(|_, processes| !has_levelled_off(processes));
    programs.into_keys().collect()
}

/// Describes a run of this many lines.
fn method(bench: &Bench, lines: usize, followers: &[Follower<'_>]) -> String {
    let growing = still_growing(followers);
    let growth = if growing.is_empty() {
        "For no program was it".to_owned()
    } else {
        let names = growing.join(" and ");
        format!("**Memory had not levelled off:** for {names} it was")
    };
    format!(
        "At {}, {} processes of each program followed the same log at the same time, for {} minutes. \
         CPU time includes their start and their last upload. Steady memory is the median of the last \
         {PERIOD_MINUTES} minutes. {growth} more than {GROWTH_PERCENT_MAX} % above that of the \
         {PERIOD_MINUTES} minutes before.",
        rate(),
        bench.scaled(PROCESSES),
        lines / LINES_PER_MINUTE
    )
}

fn record(report: &mut Report, results: &[Figures]) {
    let case = |figure: &str, unit| {
        Case::cost(format!("{figure} at {}", rate()), unit).ratio_goal(fluent_bit::NAME, 1.0)
    };
    let cpu = case("CPU time per line", "µs");
    if results.len() > 1 {
        report.ordinary = Some(cpu.label.clone());
    }
    report.record(cpu, results, "cpu");
    let level = case("Steady resident memory", "MB");
    report.record(level.also_ordinary(), results, "level");
    let peak = case("Peak resident memory", "MB");
    report.record(peak.featured_as("steady"), results, "peak");
}

fn rate() -> String {
    format!("{} lines/s", thousands(LINES_PER_SECOND as f64))
}

impl<'b> Follower<'b> {
    fn start(bench: &'b Bench, program: &'b Program, log: &Path, store_port: u16) -> Result<Self> {
        let (child, archive) = if program.is_image {
            let saver = Saver::to_s3(bench, program, store_port)?;
            saver.link(log)?;
            (saver.start(), Archive::LogSidecar(saver))
        } else {
            let peer = FluentBit::new(bench, log, store_port, AtEnd::Follow)?;
            (peer.start(bench, program), Archive::FluentBit(peer))
        };
        Ok(Self {
            program: program.name,
            child,
            archive,
            samples: Samples::default(),
        })
    }

    fn sample(&mut self) -> Result<()> {
        child::ensure_running(&mut self.child)?;
        self.samples.push(Memory::of(self.child.pid())?);
        Ok(())
    }
}
