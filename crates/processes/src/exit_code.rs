//! Chooses exit codes as a shell does.

use std::io::{self, ErrorKind};
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

/// The program exists, but cannot be run.
pub const NOT_EXECUTABLE: u8 = 126;
/// The program does not exist.
pub const NOT_FOUND: u8 = 127;
/// `SIGKILL` has ended the command.
pub const KILLED: u8 = 128 + 9;

/// The code for a command that could not be started.
#[must_use]
pub fn of_start_error(error: &io::Error) -> u8 {
    match error.kind() {
        ErrorKind::NotFound => NOT_FOUND,
        _ => NOT_EXECUTABLE,
    }
}

/// The code for a command that has ended.
#[must_use]
pub fn of_status(status: ExitStatus) -> u8 {
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    code.or(status.signal().map(of_signal)).unwrap_or(KILLED)
}

/// The code for a command that this signal has ended.
#[must_use]
pub fn of_signal(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(KILLED)
}
