//! Prints lines for the user, each with a single write.
//!
//! `writeln!` can write a line in several pieces. Where standard output and standard error lead to the same place,
//! as with `docker exec`, a line of the other stream could then land between these pieces.

use std::fmt::Display;
use std::io::{self, Write};

/// Prints a line to standard output, which programs read.
pub(crate) fn result(line: impl Display) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}

/// Prints a line to standard error, which people read.
pub(crate) fn note(line: impl Display) {
    // There may be no reader.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}
