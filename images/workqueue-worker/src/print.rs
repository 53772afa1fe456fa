//! Prints lines for the user, each with a single write.
//!
//! `writeln!` can write a line in several pieces. Where standard output and standard error lead to the same place,
//! as with `docker exec`, a line of the other stream could then land between these pieces.

use std::fmt::Display;
use std::io::{self, Write};

use management::progress;

/// Maximum number of files or items that a call names for one kind of problem.
pub(crate) const NAMED_MAX: usize = 20;

/// Prints a line to standard output, which programs read.
pub(crate) fn result(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// Prints a line to standard error, which people read.
pub(crate) fn note(line: impl Display) {
    // There may be no reader.
    let _ = progress::above(|| io::stderr().write_all(format!("{line}\n").as_bytes()));
}

/// Prints a sentence for people. Standard output is for programs.
pub(crate) fn explain(sentence: &str) {
    note(printable(sentence));
}

/// Replaces control characters, which could change what a terminal shows.
pub(crate) fn printable(text: &str) -> String {
    let replaced = text.chars().map(|c| match c {
        '\n' => ' ',
        c if c.is_control() => char::REPLACEMENT_CHARACTER,
        c => c,
    });
    replaced.collect()
}

/// A number with its noun, as in `1 file` and `2 files`.
pub(crate) fn count(number: u64, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {what}{plural}")
}

#[cfg(test)]
mod tests {
    use super::printable;

    #[test]
    fn texts_of_users_cannot_control_a_terminal() {
        assert_eq!(printable("a\u{1b}[2Jb\nc"), "a\u{fffd}[2Jb c");
    }
}
