//! Runs the steps of a command, and reports the result and the time of each.

use std::time::Instant;

use anyhow::Result;

/// Runs two jobs at the same time, such as a download and a build. Waits for both, even if one fails.
pub(crate) fn concurrently(
    first: impl FnOnce() -> Result<()> + Send,
    second: impl FnOnce() -> Result<()>,
) -> Result<()> {
    std::thread::scope(|scope| {
        // The other job may take minutes more, and the user can fix the cause meanwhile.
        let first = scope.spawn(|| first().inspect_err(|error| println!("error: {error:#}")));
        let second = second();
        first.join().expect("a job does not panic").and(second)
    })
}

/// The steps that have run so far.
#[derive(Default)]
pub(crate) struct Steps {
    /// One line for each step: result, duration and name.
    lines: Vec<String>,
    has_failure: bool,
}

impl Steps {
    /// Runs a step. Returns `None` if it has failed, and prints the error then.
    pub(crate) fn run<T>(&mut self, name: &str, step: impl FnOnce() -> Result<T>) -> Option<T> {
        println!("\n== {name}");
        let start = Instant::now();
        let result = step();
        let seconds = start.elapsed().as_secs_f64();

        let verdict = if result.is_ok() { "ok" } else { "FAILED" };
        self.lines
            .push(format!("{verdict:<8}{seconds:>7.1} s  {name}"));
        if let Err(error) = &result {
            println!("{name}: {error:#}");
            self.has_failure = true;
        }
        result.ok()
    }

    /// Whether a step has failed so far.
    pub(crate) fn has_failure(&self) -> bool {
        self.has_failure
    }

    /// Prints the table of all steps, and returns whether all have succeeded.
    pub(crate) fn finish(self) -> bool {
        println!("\n{}", self.lines.join("\n"));
        !self.has_failure
    }
}
