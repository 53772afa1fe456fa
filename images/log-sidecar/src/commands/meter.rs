//! Shows a growing count on a terminal, and erases it afterwards, so that it does not mix with the results.

use std::cell::Cell;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use rustix::fs::{FileType, fstat};

const INTERVAL: Duration = Duration::from_millis(200);
/// Moves the cursor to the beginning of its line, and clears the line.
const ERASE: &str = "\r\x1b[K";

pub(super) struct Meter {
    what: &'static str,
    count: Cell<usize>,
    /// When the count is printed next; `None` if it is hidden.
    due_at: Cell<Option<Instant>>,
}

/// Removes the progress from a terminal.
pub(super) fn erase() {
    if io::stderr().is_terminal() {
        let _ = io::stderr().write_all(ERASE.as_bytes());
    }
}

impl Meter {
    /// `what` is the text after the number.
    pub(super) fn new(what: &'static str) -> Self {
        Self {
            what,
            count: Cell::new(0),
            due_at: Cell::new(io::stderr().is_terminal().then(Instant::now)),
        }
    }

    /// A meter for the time in which results are printed. It is hidden if they may reach the terminal too.
    pub(super) fn beside_results(what: &'static str) -> Self {
        let meter = Self::new(what);
        let is_pipe = fstat(io::stdout())
            .is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::Fifo);
        if is_pipe || io::stdout().is_terminal() {
            meter.due_at.set(None);
        }
        meter
    }

    pub(super) fn step(&self) {
        self.count.set(self.count.get() + 1);
        if self
            .due_at
            .get()
            .is_some_and(|due_at| due_at <= Instant::now())
        {
            self.due_at.set(Some(Instant::now() + INTERVAL));
            let line = format!("{ERASE}{} {}", self.count.get(), self.what);
            // The command continues even if standard error is closed.
            let _ = io::stderr().write_all(line.as_bytes());
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.due_at.get().is_some() {
            erase();
        }
    }
}
