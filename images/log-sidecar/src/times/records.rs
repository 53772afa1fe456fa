//! Decides which lines begin a record, for `--since`, `--sort` and `--multiline`.
//!
//! A record is a line with a timestamp, and the lines up to the next one. A date in a stack trace is no timestamp.

use jiff::Timestamp;

use super::known::{KnownMinute, KnownMinutes, Recognition};
use super::position::Position;
use super::{LineFormat, own_stamp};

/// First line of a stack trace of Python.
pub(crate) const TRACEBACK: &[u8] = b"Traceback (";
/// Beginnings of the lines with which Java and Python join two stack traces.
const LINKS: [&[u8]; 3] = [
    b"Caused by:",
    b"During handling of the above exception",
    b"The above exception was",
];

/// Finds the lines of one file that have a timestamp of their own.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordStarts(KnownMinutes);

impl RecordStarts {
    pub(crate) fn has_timestamp(&mut self, format: Option<&LineFormat>, line: &[u8]) -> bool {
        if let Some(format) = format {
            return format.stamp(line).is_some();
        }
        if line.starts_with(b"{\"") {
            return true;
        }
        match self.0.recognise(line, line.len()) {
            Recognition::Untimed => return false,
            Recognition::Own(sighting) if sighting.time(line).is_some() => return true,
            _ => {}
        }

        let text = line.trim_ascii_start();
        let Some((stamp, position)) = own_stamp(text).filter(|_| !is_of_trace(line)) else {
            return false;
        };
        // Only the spelling matters here, so any time will do.
        if position == Position::Usual
            && let Some(minute) =
                KnownMinute::of_clock(text, &stamp, Timestamp::UNIX_EPOCH + stamp.after_minute())
        {
            self.0.add(minute);
        }
        true
    }
}

/// Whether a line is empty, indented or names an exception, and has no timestamp at a usual position.
pub(super) fn is_of_trace(line: &[u8]) -> bool {
    let text = line.trim_ascii_start();
    // One space may pad a level, as in ` INFO`.
    let is_indented = line.starts_with(b"\t") || line.starts_with(b"  ");
    (text.is_empty()
        || is_indented
        || exception_name(line).is_some()
        || names_exception(line)
        || line.starts_with(TRACEBACK))
        && own_stamp(text).is_none_or(|(_, position)| position != Position::Usual)
}

/// Whether a line begins like `java.io.IOException:` or `Caused by:`. One like `ValueError:` may stand alone.
pub(crate) fn names_exception(line: &[u8]) -> bool {
    exception_name(line).is_some_and(|name| name.contains(&b'.'))
        || LINKS.iter().any(|link| line.starts_with(link))
}

fn exception_name(line: &[u8]) -> Option<&[u8]> {
    let name = line
        .split(|byte| *byte == b':' || byte.is_ascii_whitespace())
        .next()?;
    let stem = name
        .strip_suffix(b"Exception")
        .or(name.strip_suffix(b"Error"))?;
    let is_class = name.contains(&b'.') || line.get(name.len()) == Some(&b':');
    (is_class && !stem.is_empty()).then_some(name)
}
