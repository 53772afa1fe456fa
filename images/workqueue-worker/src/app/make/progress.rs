//! Shows the progress of each stage of `make`, and the output of its commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use parking_lot::Mutex;
use queue::pipeline::{Pipeline, Stage};
use queue::{Item, Outcome, StageName, State, Status};

use crate::app::foreground::UNFINISHED;
use crate::display::{Display, gauge};
use crate::failure::{is_retried, name_of, with_last_line};
use crate::protocol::outcome::CallOutcome;
use crate::rerun::named::{missing_output, not_written};
use crate::worker::attempt::Finished;

/// How often the progress is printed without a terminal.
const PRINT_EVERY: Duration = Duration::from_secs(10);
/// How many bytes from the end of a command's output are printed.
const OUTPUT_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of progress bars, which must fit on the screen.
const BARS_MAX: usize = 20;

pub(super) struct Progress {
    pub(super) display: Arc<Display>,
    /// The stages that have a command.
    stages: Vec<StageProgress>,
    printed_at: Mutex<Instant>,
}

struct StageProgress {
    name: StageName,
    settings: Stage,
    /// Whether the end of the call names the items without any output.
    has_gaps_named: bool,
    /// Commands that have succeeded in this call.
    done: AtomicU64,
}

// === impl Progress ===

impl Progress {
    pub(super) fn new(pipeline: &Pipeline) -> Self {
        let stages = pipeline
            .stages
            .iter()
            .filter(|stage| stage.run.is_some())
            .map(|stage| StageProgress {
                name: stage.name.clone(),
                settings: stage.clone(),
                has_gaps_named: pipeline.uses_outputs_of(stage),
                done: AtomicU64::new(0),
            });
        Self {
            display: Arc::default(),
            stages: stages.collect(),
            printed_at: Mutex::new(Instant::now()),
        }
    }

    /// Counts an attempt, and prints its output.
    pub(super) fn ended(&self, item: &Item, finished: &Finished) {
        let Some(stage) = self.stages.iter().find(|stage| stage.name == item.stage) else {
            return;
        };
        let mut text = finished.log.end(OUTPUT_BYTES_MAX);
        match &finished.outcome {
            Outcome::Done(files) => {
                let is_named_later = files.is_empty() && stage.has_gaps_named && !item.partial;
                if !is_named_later
                    && let Some(output) = missing_output(&stage.settings, item, files)
                {
                    let subject = format!("{} in stage {}", name_of(item), stage.name);
                    self.display.message(&not_written(&subject, Some(&output)));
                }
                stage.done.fetch_add(1, Ordering::Relaxed);
            }
            Outcome::Failed(failure) => {
                let subject = format!("{}: {}", stage.name, name_of(item));
                text = if is_retried(item, failure, stage.settings.retry) {
                    // The headline has the last line, and later attempts usually repeat the output of the first one.
                    if item.failures + item.crashes > 0 || text.trim().lines().count() < 2 {
                        text.clear();
                    }
                    format!(
                        "{subject} failed: {}; retrying\n{text}",
                        with_last_line(failure)
                    )
                } else {
                    format!(
                        "{subject} failed: {}\n{text}",
                        crate::print::printable(&failure.cause)
                    )
                };
            }
            Outcome::Released => return,
        }
        if !text.is_empty() {
            self.display.output(text.trim_end());
        }
    }

    /// Shows the progress. Fails if a stage cannot continue.
    pub(super) fn update(&self, status: &Status) -> Result<()> {
        for stage in &status.stages {
            if let Some(reason) = &stage.paused {
                bail!(
                    "the command of stage {} cannot be started: {}",
                    stage.name,
                    reason.trim()
                );
            }
        }
        let mut printed_at = self.printed_at.lock();
        if self.display.is_terminal {
            let bars = self.stages.iter().take(BARS_MAX).map(|stage| {
                let CallOutcome {
                    done, dead, left, ..
                } = stage.outcome(status);
                format!(
                    "{} {}",
                    gauge(done + dead, done + dead + left),
                    stage.line(status)
                )
            });
            self.display.show(bars.collect::<Vec<_>>().join("\n"));
        } else if printed_at.elapsed() >= PRINT_EVERY {
            *printed_at = Instant::now();
            self.print_summary(status);
        }
        Ok(())
    }

    pub(super) fn print_summary(&self, status: &Status) {
        self.display.finish();
        for stage in &self.stages {
            self.display.message(&stage.line(status));
        }
    }

    /// The commands of this call in all stages.
    pub(super) fn outcome(&self, status: &Status) -> CallOutcome {
        let mut sum = CallOutcome::default();
        for outcome in self.stages.iter().map(|stage| stage.outcome(status)) {
            sum.done += outcome.done;
            sum.dead += outcome.dead;
            sum.left += outcome.left;
        }
        sum
    }
}

// === impl StageProgress ===

impl StageProgress {
    fn outcome(&self, status: &Status) -> CallOutcome {
        let stage = status.stages.iter().find(|stage| stage.name == self.name);
        let count = |state| stage.map_or(0, |stage| stage.count(state));
        CallOutcome {
            done: self.done.load(Ordering::Relaxed),
            dead: count(State::Dead),
            cancelled: 0,
            left: UNFINISHED.into_iter().map(count).sum(),
        }
    }

    fn line(&self, status: &Status) -> String {
        let outcome = self.outcome(status);
        let mut line = format!("{}: {} ran", self.name, outcome.done);
        for (number, what) in [(outcome.dead, "failed"), (outcome.left, "left")] {
            if number > 0 {
                line.push_str(&format!(", {number} {what}"));
            }
        }
        line
    }
}
