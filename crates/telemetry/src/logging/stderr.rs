//! The standard error of the log, for a process that has given descriptor 2 to other writers.

use std::fs::File;
use std::io::{self, Write};
use std::sync::OnceLock;

static MOVED: OnceLock<Moved> = OnceLock::new();

/// Takes a copy of whole lines.
type Copier = Box<dyn Fn(&[u8]) + Send + Sync>;

struct Moved {
    file: File,
    copy: Copier,
}

/// Sends the log to `file` in place of descriptor 2, and passes each line to `copy` too. Only the first call counts,
/// and it must precede the creation of the log.
pub fn move_stderr(file: File, copy: impl Fn(&[u8]) + Send + Sync + 'static) {
    let copy = Box::new(copy);
    MOVED.get_or_init(|| Moved { file, copy });
}

/// Writes a line with its line end to standard error, for a process that has no log.
pub fn print_line(line: &str) {
    // If standard error is closed, there is no other place to report that.
    let _ = write_line(io::stderr(), line.as_bytes());
}

/// Writes a line to `usual`, unless standard error was moved.
pub(super) fn write_line(mut usual: impl Write, line: &[u8]) -> io::Result<()> {
    let Some(moved) = MOVED.get() else {
        return usual.write_all(line);
    };
    (moved.copy)(line);
    (&moved.file).write_all(line)
}

/// The descriptor that the log has instead of descriptor 2, if any.
pub(super) fn moved() -> Option<&'static File> {
    MOVED.get().map(|moved| &moved.file)
}
