//! Prints the output of commands and messages and, on a terminal, a progress bar below them.

use std::io::{self, ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use management::duration;
use management::progress::{self, Meter};

use crate::exec::Streams;
use crate::print;

const BAR_CHARS: u64 = 20;

pub(crate) struct Display {
    /// Without a terminal there is no bar.
    pub(crate) is_terminal: bool,
    bar: Meter,
    /// When this call began to process files, and how many were left then.
    start: OnceLock<(Instant, u64)>,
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

// === impl Display ===

impl Default for Display {
    fn default() -> Self {
        Self {
            is_terminal: io::stderr().is_terminal(),
            bar: Meter::for_text(),
            start: OnceLock::new(),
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
        print::note(text);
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
        let written = progress::above(|| {
            let written = if has_result {
                streams.stdout.copy_to(&mut io::stdout().lock())
            } else {
                Ok(())
            };
            // There may be no reader.
            let _ = streams.stderr.copy_to(&mut io::stderr().lock());
            let ends_line = streams.stdout.ends_line() && streams.stderr.ends_line();
            if !ends_line && self.start.get().is_some() {
                let _ = writeln!(io::stderr());
            }
            written
        });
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
        let (started, left_at_start) = self.start.get_or_init(|| (Instant::now(), counts.left));
        let ended = left_at_start.saturating_sub(counts.left);
        self.show(bar_text(counts, ended, started.elapsed()));
    }

    /// Replaces the bar by a text, which may have several lines.
    pub(crate) fn show(&self, text: String) {
        self.bar.show(text);
    }

    /// Removes the bar at the end of the run.
    pub(crate) fn finish(&self) {
        self.bar.finish();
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
