//! Shows the progress of a long command on standard error: five times a second on a terminal, and otherwise every 10
//! seconds.

use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

/// Counts finished steps, and prints them with their total from time to time.
#[derive(Debug)]
pub struct Progress {
    what: &'static str,
    total: usize,
    done: usize,
    /// When the progress was last printed, or when counting began.
    last_printed: Instant,
}

impl Progress {
    /// Starts to count at 0. `what` is the text after the numbers, as in "3/10 files".
    #[must_use]
    pub fn new(what: &'static str, total: usize) -> Self {
        Self {
            what,
            total,
            done: 0,
            last_printed: Instant::now(),
        }
    }

    /// Adds `more` finished steps.
    pub fn step(&mut self, more: usize) {
        self.reach(self.done + more, self.total);
    }

    /// Sets the number of finished steps and the total, which may have changed.
    pub fn reach(&mut self, done: usize, total: usize) {
        let moved = done != self.done || total != self.total;
        self.done = done;
        self.total = total;

        let terminal = io::stderr().is_terminal();
        let pause = Duration::from_millis(if terminal { 200 } else { 10_000 });
        let last = terminal && moved && done == total;
        if self.last_printed.elapsed() < pause && !last {
            return;
        }
        self.last_printed = Instant::now();

        // On a terminal, each line overwrites the previous one.
        let begin = if terminal { "\r" } else { "" };
        let end = if terminal && !last { "" } else { "\n" };
        // A line that is written in pieces can be torn by standard output.
        let line = format!("{begin}{done}/{total} {}{end}", self.what);
        // The command continues even if standard error is closed.
        let _ = io::stderr().write_all(line.as_bytes());
    }
}
