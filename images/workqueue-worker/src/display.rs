//! Prints the output of commands and messages and, on a terminal, a progress bar below them.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::time::{Duration, Instant};

use management::duration;
use parking_lot::Mutex;

use crate::exec::Streams;
use crate::print;

const BAR_CHARS: u64 = 20;
/// Pause between two drawings of the bar.
const REDRAW_EVERY: Duration = Duration::from_millis(200);
/// Moves the cursor to the beginning of the line, and clears the line.
const CLEAR: &str = "\r\x1b[K";
const UP: &str = "\x1b[A";
/// A line that the terminal has wrapped could not be cleared.
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

pub(crate) struct Display {
    /// Without a terminal there is no bar.
    pub(crate) is_terminal: bool,
    bar: Mutex<Bar>,
}

/// How far a run has come.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Counts {
    pub(crate) total: u64,
    /// Files that are neither done nor dead-lettered.
    pub(crate) left: u64,
    pub(crate) failed: u64,
    /// A file that another program is still writing, or files whose commands take long.
    pub(crate) awaited: Option<String>,
}

#[derive(Default)]
struct Bar {
    /// The visible text; empty if there is no bar on the screen.
    text: String,
    drawn: Option<Instant>,
    /// When this call began to process files, and how many were left then.
    start: Option<(Instant, u64)>,
}

// === impl Display ===

impl Default for Display {
    fn default() -> Self {
        Self {
            is_terminal: io::stderr().is_terminal(),
            bar: Mutex::default(),
        }
    }
}

impl Display {
    /// Prints a line for the user.
    pub(crate) fn message(&self, text: &str) {
        self.output(&print::printable(text));
    }

    /// Prints the output of a command as it is.
    pub(crate) fn output(&self, text: &str) {
        let bar = self.bar.lock();
        bar.clear();
        print::note(text);
        bar.draw();
    }

    /// Passes on the output of a command in one piece, to standard output and standard error. The standard
    /// output is left out if the command has no result.
    ///
    /// # Errors
    /// The standard output cannot be written, for example because the disk is full.
    pub(crate) fn pass_on(&self, streams: &Streams, has_result: bool) -> io::Result<()> {
        if streams.stdout.is_empty() && streams.stderr.is_empty() {
            return Ok(());
        }
        let bar = self.bar.lock();
        bar.clear();
        let written = if has_result {
            streams.stdout.copy_to(&mut io::stdout().lock())
        } else {
            Ok(())
        };
        // There may be no reader.
        let _ = streams.stderr.copy_to(&mut io::stderr().lock());
        let ends_line = streams.stdout.ends_line() && streams.stderr.ends_line();
        if !ends_line && !bar.text.is_empty() {
            print::note("");
        }
        bar.draw();
        match written {
            // `run --each … | head` has read as much as it wants.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
            written => written,
        }
    }

    /// Shows how far the run has come.
    pub(crate) fn update(&self, counts: &Counts) {
        if !self.is_terminal {
            return;
        }
        let mut bar = self.bar.lock();
        let (started, left_at_start) = *bar.start.get_or_insert((Instant::now(), counts.left));
        if bar.drawn.is_some_and(|at| at.elapsed() < REDRAW_EVERY) {
            return;
        }
        let ended = left_at_start.saturating_sub(counts.left);
        let text = bar_text(counts, ended, started.elapsed());
        bar.clear();
        bar.text = text;
        bar.drawn = Some(Instant::now());
        bar.draw();
    }

    /// Replaces the bar by a text, which may have several lines.
    pub(crate) fn show(&self, text: String) {
        let mut bar = self.bar.lock();
        if bar.text != text {
            bar.clear();
            bar.text = text;
            bar.draw();
        }
    }

    /// Removes the bar at the end of the run.
    pub(crate) fn finish(&self) {
        let mut bar = self.bar.lock();
        bar.clear();
        bar.text.clear();
    }
}

// === impl Bar ===

impl Bar {
    fn clear(&self) {
        if !self.text.is_empty() {
            let lines_above = format!("{UP}{CLEAR}").repeat(self.text.matches('\n').count());
            let _ = write!(io::stderr(), "{CLEAR}{lines_above}");
        }
    }

    fn draw(&self) {
        if !self.text.is_empty() {
            let _ = io::stderr().write_all(format!("{WRAP_OFF}{}{WRAP_ON}", self.text).as_bytes());
        }
    }
}

/// A share as a picture, such as `[##......]`.
pub(crate) fn gauge(done: u64, total: u64) -> String {
    let filled = (done * BAR_CHARS / total.max(1)) as usize;
    let empty = BAR_CHARS as usize - filled;
    format!("[{}{}]", "#".repeat(filled), ".".repeat(empty))
}

/// The text of the bar. `ended` files have ended in this call, in the time `elapsed`.
fn bar_text(counts: &Counts, ended: u64, elapsed: Duration) -> String {
    let total = counts.total.max(1);
    let done = total.saturating_sub(counts.left);
    let mut text = format!("{} {done}/{total}", gauge(done, total));
    if counts.failed > 0 {
        text.push_str(&format!(", {} failed", counts.failed));
    }
    if ended > 0 && counts.left > 0 {
        let seconds = elapsed.as_secs_f64() / ended as f64 * counts.left as f64;
        let left = duration::format(Duration::from_secs(seconds.ceil() as u64));
        text.push_str(&format!(", {left} left"));
    }
    if let Some(name) = &counts.awaited {
        text.push_str(&format!(", waiting for {}", print::printable(name)));
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Counts, bar_text};

    #[test]
    fn the_bar_says_how_long_the_rest_takes() {
        let counts = Counts {
            total: 100,
            left: 75,
            failed: 2,
            awaited: None,
        };
        let text = bar_text(&counts, 5, Duration::from_secs(4));
        assert_eq!(text, "[#####...............] 25/100, 2 failed, 1m left");
        let text = bar_text(&Counts::default(), 0, Duration::ZERO);
        assert_eq!(text, "[####################] 1/1");
    }
}
