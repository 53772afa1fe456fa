//! A step between this process and the program: the binary is started once more, and replaces itself by the program.
//!
//! The step is needed in three cases. On a terminal, the program's process group must be in the foreground before its
//! first instruction, or its first read would stop it. With socket activation, `LISTEN_PID` must hold the program's
//! process ID, which is not known earlier. And a binary for another processor must get a clear error, while the usual
//! way to start a program would give it to the shell as a script.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd;

use crate::config;
use crate::spawn::{self, NotStarted};
use crate::terminal::Terminal;

/// The first argument of a step that takes the terminal. The exit code for a failure, the path of the program
/// and all its arguments follow.
const IN_TERMINAL: &str = "--start-in-terminal";
/// The first argument of a step that does not.
const DIRECTLY: &str = "--start-directly";

/// The file and the arguments that start a program through the step; `None` if this binary cannot be found.
/// `not_started_code` replaces the exit codes 126 and 127.
pub(crate) fn command(
    path: &Path,
    arguments: &[OsString],
    takes_terminal: bool,
    not_started_code: Option<u8>,
) -> Option<(PathBuf, Vec<OsString>)> {
    let own_binary = PathBuf::from("/proc/self/exe");
    let kind = if takes_terminal {
        IN_TERMINAL
    } else {
        DIRECTLY
    };
    let code = not_started_code.map(|code| code.to_string());
    let step = [
        crate::IMAGE.name.into(),
        kind.into(),
        code.unwrap_or_default().into(),
        path.into(),
    ];
    own_binary
        .exists()
        .then(|| (own_binary, [&step[..], arguments].concat()))
}

/// Becomes the program if this process is the step. Returns `None` if it is not, and otherwise only after a failure.
pub(crate) fn main() -> Option<NotStarted> {
    let mut words = std::env::args_os().skip(1);
    let kind = words
        .next()
        .filter(|kind| kind == IN_TERMINAL || kind == DIRECTLY)?;
    let not_started_code = words.next()?.to_str().and_then(|code| code.parse().ok());
    let path = PathBuf::from(words.next()?);
    let arguments: Vec<CString> = words
        .filter_map(|word| CString::new(word.as_bytes()).ok())
        .collect();

    if kind == IN_TERMINAL
        && let Some(terminal) = Terminal::open()
    {
        // Neither call can fail with a valid signal.
        let background_write = SigSet::from(Signal::SIGTTOU);
        let _ = background_write.thread_block();
        terminal.give_to(unistd::getpgrp());
        let _ = background_write.thread_unblock();
    }
    // Rust ignores SIGPIPE, and the program would inherit that. A handler is not inherited.
    let _ = signal_hook::flag::register(Signal::SIGPIPE as i32, Arc::default());

    let Ok(file) = CString::new(path.as_os_str().as_bytes()) else {
        return Some(NotStarted::new(&path, Errno::EINVAL));
    };
    let environment: Vec<CString> = config::environment_of_program()
        .iter()
        .filter_map(|entry| CString::new(entry.as_bytes()).ok())
        .collect();
    // Only `execvpe` gives a script without the line `#!` to the shell.
    let Err(error) = if spawn::is_foreign_binary(&path) {
        unistd::execve(&file, &arguments, &environment)
    } else {
        unistd::execvpe(&file, &arguments, &environment)
    };
    let mut failure = NotStarted::new(&path, error);
    failure.code = not_started_code.unwrap_or(failure.code);
    Some(failure)
}
