//! Times an everyday operation beside what a user would pick instead, with a small and a ten times larger input.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::comparison::Case;
use crate::figures::{Figures, Subject, measure_in_turn};
use crate::table::thousands;
use crate::{Bench, Program, Report, child, usage};

const ROUNDS: usize = 3;

/// Does the work once, and returns the time that counts.
pub(crate) type Run<'a> = Box<dyn FnMut() -> Result<Duration> + 'a>;

pub(crate) struct Operation {
    /// The text of the case, with `SIZE` for the size of the input.
    pub(crate) label: &'static str,
    pub(crate) small_size: usize,
    pub(crate) alternative: &'static str,
    /// The ratio to the alternative that the project wants to reach.
    pub(crate) aim: f64,
}

/// Both ways to do an operation, for one input.
pub(crate) struct Pair<'a> {
    pub(crate) ours: Run<'a>,
    pub(crate) alternative: Run<'a>,
}

struct Contender<'a> {
    name: &'static str,
    run: Run<'a>,
}

impl Subject for Contender<'_> {
    fn name(&self) -> &'static str {
        self.name
    }
}

impl Operation {
    /// `prepare` gets a binary of the image, an empty directory and the size of the input.
    pub(crate) fn measure<'a>(
        &self,
        bench: &Bench,
        report: &mut Report,
        prepare: impl Fn(&Program, &Path, usize) -> Result<Pair<'a>>,
    ) -> Result<()> {
        for size in [self.small_size, 10 * self.small_size].map(|size| bench.scaled(size)) {
            let mut dirs = Vec::new();
            let mut contenders = Vec::new();
            let mut alternative = None;
            for program in bench.images() {
                let dir = dirs.push_mut(bench.new_dir()?);
                let pair = prepare(&program, dir.path(), size)?;
                contenders.push(Contender {
                    name: program.name,
                    run: pair.ours,
                });
                alternative.get_or_insert(Contender {
                    name: self.alternative,
                    run: pair.alternative,
                });
            }
            contenders.extend(alternative);

            let time = |contender: &mut Contender<'_>, _, figures: &mut Figures| {
                figures.add("time", (contender.run)()?.as_secs_f64() * 1e3);
                Ok(())
            };
            let results = measure_in_turn(bench.scaled(ROUNDS), &mut contenders, time)?;
            let label = self.label.replace("SIZE", &thousands(size as f64));
            let case = Case::cost(label, "ms").ratio_goal(self.alternative, self.aim);
            report.record(case, &results, "time");
        }
        Ok(())
    }
}

/// Runs shell scripts in a directory. `$IMAGE` is the binary under test.
#[derive(Clone)]
pub(crate) struct Shell {
    program: Program,
    dir: PathBuf,
    cores: Vec<usize>,
    counted: Counted,
}

/// The time that counts.
#[derive(Clone, Copy)]
pub(crate) enum Counted {
    Elapsed,
    Cpu,
}

impl Shell {
    pub(crate) fn new(program: &Program, dir: &Path, cores: &[usize]) -> Self {
        Self {
            program: program.clone(),
            dir: dir.to_owned(),
            cores: cores.to_vec(),
            counted: Counted::Elapsed,
        }
    }

    pub(crate) fn counting(self, counted: Counted) -> Self {
        Self { counted, ..self }
    }

    /// Returns the time that counts.
    pub(crate) fn run(&self, script: &str) -> Result<Duration> {
        let mut command = child::command(
            Path::new("bash"),
            "-e -o pipefail -c",
            &self.cores,
            &self.dir,
        );
        command.arg(script).env("IMAGE", &self.program.path);
        command.envs([
            ("AWS_ACCESS_KEY_ID", "any"),
            ("AWS_SECRET_ACCESS_KEY", "any"),
        ]);
        let cpu_before = usage::cpu_of_ended()?;
        let start = Instant::now();
        child::run(&mut command)?;
        Ok(match self.counted {
            Counted::Elapsed => start.elapsed(),
            Counted::Cpu => usage::cpu_of_ended()? - cpu_before,
        })
    }

    /// Times `script`. The scripts that prepare it and check its result do not count.
    pub(crate) fn timed(&self, before: &str, script: &str, check: &str) -> Run<'static> {
        let shell = self.clone();
        let [before, script, check] = [before, script, check].map(str::to_owned);
        Box::new(move || {
            shell.run(&before)?;
            let elapsed = shell.run(&script)?;
            shell.run(&check)?;
            Ok(elapsed)
        })
    }
}
