//! Shows the progress of a long command on standard error: five times a second on a terminal, and otherwise every 10
//! seconds.

use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use rustix::fs::{FileType, fstat};

const DRAWS_PER_SECOND: u8 = 5;
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The bars at the bottom of the terminal.
static SCREEN: LazyLock<MultiProgress> = LazyLock::new(|| {
    MultiProgress::with_draw_target(ProgressDrawTarget::stderr_with_hz(DRAWS_PER_SECOND))
});

/// Counts finished steps, and prints them with their total from time to time.
#[derive(Debug)]
pub struct Progress {
    bar: ProgressBar,
    /// When the next line is printed. `None` on a terminal that can show a bar.
    line_due_at: Option<Instant>,
}

/// Shows a count or a text on a terminal, and erases it when it is dropped.
#[derive(Debug)]
pub struct Meter(ProgressBar);

/// Lets `print` write whole lines above the progress. No other call prints meanwhile.
pub fn above<R>(print: impl FnOnce() -> R) -> R {
    SCREEN.suspend(print)
}

fn bar(template: &str, message: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("a constant template");
    SCREEN.add(
        ProgressBar::hidden()
            .with_style(style)
            .with_message(message),
    )
}

// === impl Progress ===

impl Progress {
    /// Starts to count at 0. `what` is the text after the numbers, as in "3/10 files".
    #[must_use]
    pub fn new(what: &'static str, total: usize) -> Self {
        let bar = bar("{pos}/{len} {msg}", what);
        bar.set_length(total as u64);
        let line_due_at = bar.is_hidden().then(|| Instant::now() + LINE_INTERVAL);
        Self { bar, line_due_at }
    }

    /// Adds `more` finished steps.
    pub fn step(&mut self, more: usize) {
        self.bar.inc(more as u64);
        let (done, total) = (self.bar.position(), self.bar.length().unwrap_or_default());
        // The result of the command follows the last step.
        if done == total && done > 0 && !self.bar.is_hidden() {
            self.bar.finish_and_clear();
        }
        if self
            .line_due_at
            .is_some_and(|due_at| due_at <= Instant::now())
        {
            self.line_due_at = Some(Instant::now() + LINE_INTERVAL);
            // A line that is written in pieces can be torn by standard output.
            let line = format!("{done}/{total} {}\n", self.bar.message());
            // The command continues even if standard error is closed.
            let _ = io::stderr().write_all(line.as_bytes());
        }
    }

    /// Sets the number of finished steps and the total, which may have changed.
    pub fn reach(&mut self, done: usize, total: usize) {
        self.bar.update(|state| {
            state.set_len(total as u64);
            state.set_pos(done as u64);
        });
        self.step(0);
    }
}

// === impl Meter ===

impl Meter {
    /// A count, after which `what` stands.
    #[must_use]
    pub fn new(what: &'static str) -> Self {
        Self(bar("{pos} {msg}", what))
    }

    /// A count for the time in which results are printed. It is hidden if they may reach the terminal too.
    #[must_use]
    pub fn beside_results(what: &'static str) -> Self {
        let is_pipe = fstat(io::stdout())
            .is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Fifo);
        if is_pipe || io::stdout().is_terminal() {
            return Self(ProgressBar::hidden());
        }
        Self::new(what)
    }

    /// A place for the texts of [`Meter::show`].
    #[must_use]
    pub fn for_text() -> Self {
        Self(bar("{msg}", ""))
    }

    /// Adds one to the count.
    pub fn step(&self) {
        self.0.inc(1);
    }

    /// Replaces the text, which may have several lines.
    pub fn show(&self, text: String) {
        self.0.set_message(text);
    }

    /// Erases the meter for good.
    pub fn finish(&self) {
        self.0.finish_and_clear();
    }
}
