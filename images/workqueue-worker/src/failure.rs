//! Describes items and their failed attempts for the user.

use queue::name::decoded;
use queue::pipeline::Retry;
use queue::{Failure, Item, Verdict};

use crate::print::printable;

/// Longest line of a command's output that a message repeats.
const LINE_CHARS_MAX: usize = 300;

/// The name by which the user knows an item.
pub(crate) fn name_of(item: &Item) -> String {
    let name = if item.name.is_empty() {
        item.input_name()
    } else {
        &item.name
    };
    printable(&String::from_utf8_lossy(&decoded(name)))
}

/// The cause of a failure, and the last line that the command has printed.
pub(crate) fn with_last_line(failure: &Failure) -> String {
    let mut lines = failure.log.split(['\n', '\r']).map(str::trim);
    let Some(line) = lines.rfind(|line| !line.is_empty()) else {
        return printable(&failure.cause);
    };
    let line: String = line.chars().take(LINE_CHARS_MAX).collect();
    printable(&format!("{}: {line}", failure.cause))
}

/// Whether the queue starts another attempt after this failure.
pub(crate) fn is_retried(item: &Item, failure: &Failure, retry: Retry) -> bool {
    match failure.verdict {
        Verdict::Retry => item.failures + 1 < retry.max,
        Verdict::Crash => item.crashes + 1 < retry.crashes,
        Verdict::Dead | Verdict::Misconfigured => false,
        Verdict::Postponed => true,
    }
}
