//! Runs the steps that have not passed, and reports the result of each step.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::plan::{Role, Step};
use super::progress::Progress;
use crate::process::{run as run_command, shown};
use crate::target;

pub(super) struct Runner<'p> {
    plan: &'p [Step],
    progress: Progress,
    /// The steps that this run has tried, by name. None is tried twice.
    attempts: BTreeMap<&'p str, Attempt>,
}

enum Attempt {
    Passed,
    Failed {
        took: Duration,
    },
    /// The step could not start, because the sources have changed or its binaries are missing.
    Blocked,
}

impl<'p> Runner<'p> {
    pub(super) fn new(plan: &'p [Step], progress: Progress) -> Self {
        Self {
            plan,
            progress,
            attempts: BTreeMap::new(),
        }
    }

    /// Runs the selected steps that have not passed, even after a failure.
    pub(super) fn run(&mut self, selected: &[&'p Step]) -> Result<()> {
        self.progress.record.ensure_writable()?;
        // A new record inside the checkout is an uncommitted file.
        self.progress.refresh()?;

        while let Some(step) = self.next(selected) {
            println!("\n==== {}", step.name);
            let attempt = self.attempt(step);
            self.attempts.insert(&step.name, attempt);
        }
        Ok(())
    }

    pub(super) fn have_passed(&self, steps: &[&Step]) -> bool {
        steps
            .iter()
            .all(|step| self.progress.pass_of(step).is_some())
    }

    /// The first open step, or a build that it needs. The search always starts at the top, because a build with another
    /// digest reopens the steps that have passed.
    fn next(&self, selected: &[&'p Step]) -> Option<&'p Step> {
        let is_untried = |step: &Step| !self.attempts.contains_key(step.name.as_str());
        let open = selected
            .iter()
            .find(|step| is_untried(step) && self.progress.pass_of(step).is_none())?;

        let is_needed_build = |step: &Step| match step.role {
            Role::Builds(target) => {
                open.targets().contains(&target) && !self.progress.is_built(target)
            }
            Role::Tests(_) => false,
        };
        let build = self
            .plan
            .iter()
            .find(|step| is_untried(step) && is_needed_build(step));
        Some(build.unwrap_or(open))
    }

    fn attempt(&mut self, step: &Step) -> Attempt {
        if let Err(error) = self.check_inputs(step) {
            println!("{} cannot run: {error:#}", step.name);
            return Attempt::Blocked;
        }

        let start = Instant::now();
        let result = run_command(&mut (step.command)());
        let took = start.elapsed();
        match result.and_then(|()| self.progress.add_pass(step, took)) {
            Ok(()) => Attempt::Passed,
            Err(error) => {
                println!("{}: {error:#}", step.name);
                Attempt::Failed { took }
            }
        }
    }

    fn check_inputs(&mut self, step: &Step) -> Result<()> {
        self.progress.refresh()?;
        match &step.role {
            Role::Builds(_) => Ok(()),
            Role::Tests(targets) => self.progress.require_built(targets),
        }
    }

    /// The result, the time and the command of every step, the digests, and whether the commit can be tagged.
    pub(super) fn table(&self) -> String {
        let minutes = |time: Duration| format!("{:.1}", time.as_secs_f64() / 60.0);
        let mut lines = vec![row("step", "result", "minutes", "command")];
        let mut total = Duration::ZERO;
        for step in self.plan {
            let (result, took) = self.result_of(step);
            total += took.unwrap_or_default();
            let time = took.map(minutes).unwrap_or_default();
            lines.push(row(&step.name, result, &time, &shown(&(step.command)())));
        }
        lines.push(row("total", "", &minutes(total), ""));
        lines.push(String::new());

        for target in target::ALL {
            if let Some(digest) = self.progress.digest(target) {
                lines.push(format!("Digest for {}: {}", target.arch, digest.0));
            }
        }
        lines.push(format!("Record: {}", self.progress.record.path.display()));
        let commit = &self.progress.commit;
        lines.push(match self.progress.open_steps(self.plan).len() {
            0 => format!("{commit} can be tagged."),
            open => format!(
                "{commit} cannot be tagged: {open} of {} steps have not passed.",
                self.plan.len()
            ),
        });
        lines.join("\n")
    }

    fn result_of(&self, step: &Step) -> (&'static str, Option<Duration>) {
        let recorded = self.progress.pass_of(step).map(|pass| pass.took);
        match self.attempts.get(step.name.as_str()) {
            Some(Attempt::Failed { took }) => ("FAILED", Some(*took)),
            Some(Attempt::Blocked) => ("BLOCKED", None),
            _ if recorded.is_none() => ("open", None),
            Some(Attempt::Passed) => ("passed", recorded),
            None => ("passed earlier", recorded),
        }
    }
}

fn row(step: &str, result: &str, minutes: &str, command: &str) -> String {
    format!("{step:<15}{result:<15}{minutes:>7}  {command}")
        .trim_end()
        .to_owned()
}
