//! Starts the program through a trampoline: this binary runs once more, prepares the process, and execs the program.
//!
//! The trampoline is needed in three cases. On a terminal, the program's process group must be in the foreground before
//! its first instruction, or its first read would stop it. With socket activation, `LISTEN_PID` must hold the program's
//! process ID, which is not known earlier. And a binary for another CPU must get a clear error, while the usual way to
//! start a program would give it to the shell as a script.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd;

use crate::environment;
use crate::spawn::{self, NotStarted};
use crate::terminal::Terminal;

/// How the program gets a terminal before it starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TerminalAction {
    None,
    /// The trampoline puts its process group into the foreground.
    Foreground,
    /// The trampoline also blocks the signals with which a terminal suspends a program, as catatonit does.
    ForegroundWithoutSuspension,
    /// The trampoline makes its standard input the controlling terminal of its new session.
    Control,
}

impl TerminalAction {
    const ALL: [Self; 4] = [
        Self::None,
        Self::Foreground,
        Self::ForegroundWithoutSuspension,
        Self::Control,
    ];

    /// The first argument of the trampoline. The exit code for a failure, the path of the program and all its arguments
    /// follow.
    fn argument(self) -> &'static str {
        match self {
            Self::None => "--start-directly",
            Self::Foreground => "--start-in-terminal",
            Self::ForegroundWithoutSuspension => "--start-without-suspension",
            Self::Control => "--start-in-own-terminal",
        }
    }

    fn apply(self) {
        // Blocking and unblocking cannot fail with valid signals.
        match self {
            Self::None => {}
            Self::Foreground => {
                let background_write = SigSet::from(Signal::SIGTTOU);
                let _ = background_write.thread_block();
                go_to_foreground();
                let _ = background_write.thread_unblock();
            }
            Self::ForegroundWithoutSuspension => {
                let _ = (Signal::SIGTSTP | Signal::SIGTTIN | Signal::SIGTTOU).thread_block();
                go_to_foreground();
            }
            Self::Control => {
                // Without a controlling terminal, the program can still read and write.
                let _ = rustix::process::ioctl_tiocsctty(std::io::stdin());
            }
        }
    }
}

fn go_to_foreground() {
    if let Some(terminal) = Terminal::open() {
        terminal.give_to(unistd::getpgrp());
    }
}

/// The binary of this process; `None` without `/proc`.
pub(crate) fn own_binary() -> Option<&'static Path> {
    Some(Path::new("/proc/self/exe")).filter(|path| path.exists())
}

/// The file and the arguments that start a program through the trampoline; `None` if this binary cannot be found.
/// `not_started_code` replaces the exit codes 126 and 127.
pub(crate) fn command(
    path: &Path,
    arguments: &[OsString],
    action: TerminalAction,
    not_started_code: Option<u8>,
) -> Option<(PathBuf, Vec<OsString>)> {
    let own_binary = own_binary()?.to_owned();
    let code = not_started_code.map(|code| code.to_string());
    let own_arguments = [
        crate::IMAGE.name.into(),
        action.argument().into(),
        code.unwrap_or_default().into(),
        path.into(),
    ];
    Some((own_binary, [&own_arguments[..], arguments].concat()))
}

/// Becomes the program if this process is the trampoline. Returns `None` if it is not, and otherwise only after a
/// failure.
pub(crate) fn main() -> Option<NotStarted> {
    let mut words = std::env::args_os().skip(1);
    let first = words.next()?;
    let action = TerminalAction::ALL
        .into_iter()
        .find(|action| first == action.argument())?;
    let not_started_code = words.next()?.to_str().and_then(|code| code.parse().ok());
    let path = PathBuf::from(words.next()?);
    let arguments: Vec<CString> = words
        .filter_map(|word| CString::new(word.as_bytes()).ok())
        .collect();

    action.apply();
    // Rust ignores SIGPIPE, and the program would inherit that. A handler is not inherited.
    let _ = signal_hook::flag::register(Signal::SIGPIPE as i32, Arc::default());

    let Ok(file) = CString::new(path.as_os_str().as_bytes()) else {
        return Some(NotStarted::new(&path, Errno::EINVAL));
    };
    let environment: Vec<CString> = environment::of_program()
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
