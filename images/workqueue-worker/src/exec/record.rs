//! Records facts about a command that has ended: its output, its exit status, and how much of the machine it
//! has used.

use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::path::Path;

use queue::Usage;
use serde::{Deserialize, Serialize};

use super::Log;
use super::spool::Spool;

/// Longest [`ExitReport`] as JSON.
const EXIT_REPORT_BYTES_MAX: u64 = 1024;

#[derive(Debug, Default)]
pub(crate) struct Record {
    /// Both streams as they came, without the middle of a long output.
    pub(crate) log: Log,
    /// Both streams in full length, if the caller wants them.
    pub(crate) streams: Option<Streams>,
    /// No value if the command was not started, or if its supervisor was killed.
    pub(crate) exit_report: Option<ExitReport>,
}

/// The complete output of a command.
#[derive(Debug)]
pub(crate) struct Streams {
    pub(crate) stdout: Spool,
    pub(crate) stderr: Spool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

/// The last message of a supervisor to its worker.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct ExitReport {
    pub(crate) exit: Exit,
    pub(crate) usage: Usage,
}

/// How a process ended. One of the numbers is always 0.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Exit {
    pub(crate) code: u8,
    /// Number of the signal that killed the process.
    pub(crate) signal: u8,
}

// === impl Record ===

impl Record {
    /// Takes what a command has printed.
    ///
    /// # Errors
    /// The disk is full or broken.
    pub(super) fn push(&mut self, stream: Stream, bytes: &[u8]) -> io::Result<()> {
        self.log.push(bytes);
        match (&mut self.streams, stream) {
            (Some(streams), Stream::Stdout) => streams.stdout.push(bytes),
            (Some(streams), Stream::Stderr) => streams.stderr.push(bytes),
            (None, _) => Ok(()),
        }
    }

    /// Reads the last message of a supervisor that has ended.
    pub(super) fn read_exit_report(&mut self, control: UnixStream) {
        let mut text = Vec::with_capacity(EXIT_REPORT_BYTES_MAX as usize);
        // A supervisor that was killed has sent nothing, and some other process may hold its end.
        if control.set_nonblocking(true).is_ok() {
            let _ = control.take(EXIT_REPORT_BYTES_MAX).read_to_end(&mut text);
        }
        self.exit_report = serde_json::from_slice(&text).ok();
    }
}

// === impl Streams ===

impl Streams {
    /// Long streams are kept in files below `directory`.
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            stdout: Spool::new(dir.to_owned()),
            stderr: Spool::new(dir.to_owned()),
        }
    }
}
