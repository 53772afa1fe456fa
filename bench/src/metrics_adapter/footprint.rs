//! Measures the time from the start of the process to its first page.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::programs::Adapter;
use super::socket;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::report::{Report, Section};
use crate::{Bench, Program};

/// How many times the program is started.
const STARTS: usize = 20;
/// Time between two attempts to get the first page. Much shorter than the start that is measured.
const ATTEMPT_EVERY: Duration = Duration::from_micros(200);
/// Time limit from the start to the first page.
const ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// Measures metrics-adapter only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut programs: Vec<&Program> = bench.programs.iter().filter(|it| it.is_image).collect();

    let mut columns = vec![""];
    columns.extend(programs.iter().map(|program| program.name));
    columns.push("limit");
    let mut section = Section::new("Start", &columns);
    section.note(
        "The start is measured from starting the process (through `setpriv` and `taskset`) to the \
         end of the first page.",
    );

    let rounds = bench.scaled(STARTS);
    let results = measure_in_turn(rounds, &mut programs, |program, _, figures| {
        let elapsed = time_to_first_page(bench, program)?;
        figures.add("ms", elapsed.as_secs_f64() * 1e3);
        Ok(())
    })?;
    for (label, share, limit) in [
        ("start to the first page, median, ms", 0.5, Some(20.0)),
        ("start to the first page, slowest, ms", 1.0, None),
    ] {
        let figures: Vec<f64> = results.iter().map(|it| it.quantile("ms", share)).collect();
        report.limited(&mut section, label, &figures, limit, " ms");
    }

    report.add(section);
    Ok(())
}

/// Starts a program and requests its page until it answers.
fn time_to_first_page(bench: &Bench, program: &Program) -> Result<Duration> {
    let statsd = socket::free_port()?;
    let start = Instant::now();
    let adapter = Adapter::start_statsd_exporter(bench, program, statsd, "");
    while let Err(error) = adapter.text() {
        ensure!(start.elapsed() < ANSWERS_WITHIN, "no page: {error:#}");
        pause(ATTEMPT_EVERY);
    }
    Ok(start.elapsed())
}
