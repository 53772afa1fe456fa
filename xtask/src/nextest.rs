//! Runs tests with cargo-nextest, whose settings are in `.config/nextest.toml`, and checks what they leave behind.

mod leftovers;
mod report;
mod shard;

use std::process::Command;

use anyhow::{Context, Result, ensure};

pub(crate) use self::report::Report;
pub(crate) use self::shard::Shard;
use crate::process::{cargo, run as run_command, shown};
use crate::steps::Steps;

/// A choice of tests.
pub(crate) struct Nextest {
    /// Name of a profile in `.config/nextest.toml`.
    pub(crate) profile: &'static str,
    /// Arguments of `cargo nextest run` that choose the tests.
    pub(crate) arguments: Vec<String>,
    /// Environment variables of the tests.
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Nextest {
    pub(crate) fn new(profile: &'static str, arguments: Vec<String>) -> Self {
        Self {
            profile,
            arguments,
            variables: Vec::new(),
        }
    }

    /// Builds the tests and runs them, as two steps. Returns the report, unless no test has run.
    pub(crate) fn run(&self, steps: &mut Steps) -> Option<Report> {
        steps.run("build", || self.build())?;
        self.run_built(steps)
    }

    pub(crate) fn build(&self) -> Result<()> {
        run_command(self.command().arg("--no-run"))
    }

    /// Runs the tests after [`Nextest::build`]. Returns the report, unless no test has run.
    pub(crate) fn run_built(&self, steps: &mut Steps) -> Option<Report> {
        self.run_step(steps, "tests")
    }

    /// Like [`Nextest::run_built`], with a name for the step.
    pub(crate) fn run_step(&self, steps: &mut Steps, name: &str) -> Option<Report> {
        let path = e2e::root().join(format!("target/nextest/{}/junit.xml", self.profile));
        // The report of an earlier run must not be taken for that of this one. There may be none.
        let _ = std::fs::remove_file(&path);
        let mut report = None;
        steps.run(name, || {
            let mut command = self.command();
            println!("$ {}", shown(&command));
            let (is_success, leftovers) = leftovers::run_and_clean_up(&mut command)?;

            let junit = std::fs::read_to_string(&path)
                .context("nextest has written no report; see its output for the reason")?;
            let report = report.insert(Report::parse(&junit)?);
            print!("{}", report.details());
            println!(
                "The time and the output of each test are in {}",
                path.display()
            );
            keep_failures(report)?;
            ensure!(
                leftovers.is_empty(),
                "tests have left processes behind, which were killed:\n{}",
                leftovers.join("\n")
            );
            let failed = report.failed();
            ensure!(
                is_success || !failed.is_empty(),
                "nextest has failed; see its output for the reason"
            );
            ensure!(
                failed.is_empty(),
                "these tests have failed:\n{}",
                failed.join("\n")
            );
            Ok(())
        });
        report
    }

    fn command(&self) -> Command {
        let mut command = cargo(&["nextest", "run", "--profile", self.profile]);
        command.args(&self.arguments).envs(self.variables.clone());
        command
    }
}

/// Saves the output of the failed tests under a new name, because the next run replaces nextest's report.
fn keep_failures(report: &Report) -> Result<()> {
    let output = report.output_of_failures();
    if output.is_empty() {
        return Ok(());
    }

    let dir = e2e::root().join("target/failed-tests");
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S%.3fZ");
    let path = dir.join(format!("{time}.log"));
    std::fs::create_dir_all(&dir)
        .and_then(|()| std::fs::write(&path, output))
        .with_context(|| format!("cannot write {}", path.display()))?;
    println!("The output of the failures is kept in {}", path.display());
    Ok(())
}
