//! Measures the CPU time and the memory for following a log that grows at a modest rate.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testing::{Child, Signal};

use super::fluent_bit::{self, AtEnd, FluentBit};
use super::saver::{Cost, Saver, start_store, write_log};
use crate::comparison::Case;
use crate::figures::Figures;
use crate::machine::pause;
use crate::table::thousands;
use crate::usage::Memory;
use crate::{Bench, Program, Report, child};

const LINES_PER_SECOND: usize = 1_000;
/// Number of lines. The run must be longer than the minute for which lines wait for their upload.
const LINES: usize = 120 * LINES_PER_SECOND;
/// No line of the generated log is longer.
const LINE_BYTES_MAX: usize = 256;
/// Number of processes of each program. They take the place of rounds, because each is almost idle.
const PROCESSES: usize = 3;
/// Time for Fluent Bit to read the last lines, which it does not do during its shutdown.
const FINISH: Duration = Duration::from_secs(3);

/// A process that follows the log.
struct Follower<'b> {
    child: Child,
    archive: Archive<'b>,
    /// The memory after each second.
    samples: Vec<Memory>,
}

/// The objects that a process has uploaded.
enum Archive<'b> {
    LogSidecar(Saver<'b>),
    FluentBit(FluentBit),
}

/// Measures all programs at the same time, with the same log.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let lines = bench.scaled(LINES);
    let rate = format!("{} lines/s", thousands(LINES_PER_SECOND as f64));
    report.note(format!(
        "At {rate}, {} processes of each program follow the same log at the same time, for {} \
         seconds. CPU time includes their start and their last upload.",
        bench.scaled(PROCESSES),
        lines / LINES_PER_SECOND
    ));

    let log = bench.dir().join("steady.log");
    write_log(&log, lines * LINE_BYTES_MAX)?;
    let text = fs::read_to_string(&log)?;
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
    let mut due = start;
    for (number, line) in (1..=lines).zip(text.split_inclusive('\n')) {
        due += Duration::from_secs(1) / LINES_PER_SECOND as u32;
        pause(due.saturating_duration_since(Instant::now()));
        file.write_all(line.as_bytes())?;
        if number.is_multiple_of(LINES_PER_SECOND) {
            followers.iter_mut().try_for_each(Follower::sample)?;
        }
    }
    pause(FINISH);

    let mut results: Vec<Figures> = programs.iter().map(|it| Figures::of(it.name)).collect();
    for (index, follower) in followers.iter_mut().enumerate() {
        let figures = &mut results[index % programs.len()];
        follower.child.signal(Signal::SIGTERM);
        let cost = Cost::at_exit(&mut follower.child, start)
            .with_context(|| format!("cannot stop {}", figures.program))?;
        figures.add("cpu", cost.cpu.as_secs_f64() * 1e6 / lines as f64);
        figures.add_memory("peak", cost.peak_memory);
        figures.add_memory("median", follower.median_memory());
    }
    for follower in &followers {
        match &follower.archive {
            Archive::LogSidecar(saver) => saver.compare(&log)?,
            Archive::FluentBit(fluent_bit) => fluent_bit.compare_and_prune(&log)?,
        }
    }

    for (name, figure, unit) in [
        ("cpu", "CPU time per line", "µs"),
        ("median", "Median resident memory", "MB"),
        ("peak", "Peak resident memory", "MB"),
    ] {
        let case =
            Case::cost(format!("{figure} at {rate}"), unit).ratio_goal(fluent_bit::NAME, 1.0);
        report.record(case.featured_as("steady"), &results, name);
    }
    Ok(())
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
            child,
            archive,
            samples: Vec::new(),
        })
    }

    fn sample(&mut self) -> Result<()> {
        child::ensure_running(&mut self.child)?;
        self.samples.push(Memory::of(self.child.pid())?);
        Ok(())
    }

    fn median_memory(&mut self) -> Memory {
        self.samples.sort_by_key(|memory| memory.resident);
        self.samples[self.samples.len() / 2]
    }
}
