//! Looks for the program of a command, and explains why it cannot be started.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use processes::exit_code::{self, NOT_EXECUTABLE};
use rustix::fs::{Access, access};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use crate::config::ExecConfig;

/// Where the C library looks for programs if `PATH` is not set.
const DEFAULT_SEARCH_PATH: &str = "/bin:/usr/bin";

/// Why a command cannot be started.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct StartFailure {
    pub(super) exit_code: u8,
    pub(super) reason: String,
}

impl StartFailure {
    pub(super) fn new(program: &OsStr, error: &io::Error) -> Self {
        let exit_code = exit_code::of_start_error(error);
        let program = program.to_string_lossy();
        Self {
            exit_code,
            reason: format!("the program {program:.500} cannot be started: {error}"),
        }
    }

    /// The command has not started, because its supervisor has not.
    pub(super) fn of_supervisor(error: &anyhow::Error) -> Self {
        Self {
            exit_code: NOT_EXECUTABLE,
            reason: format!("{error:#}"),
        }
    }
}

/// Makes sure that the program exists and is executable. Otherwise a follower would show a mistake only when the
/// leader has failed.
pub(super) fn check(config: &ExecConfig) -> Result<(), StartFailure> {
    let program = config.command.first().cloned().unwrap_or_default();
    let result = if program.as_bytes().contains(&b'/') {
        check_file(Path::new(&program))
    } else {
        let search_path = config.search_path.as_deref();
        search(
            &program,
            search_path.unwrap_or(DEFAULT_SEARCH_PATH.as_ref()),
        )
    };
    result.map_err(|error| StartFailure::new(&program, &error.into()))
}

fn search(program: &OsStr, search_path: &OsStr) -> Result<(), Errno> {
    let mut error = Errno::NOENT;
    for directory in std::env::split_paths(search_path) {
        let path = directory.join(program);
        match check_file(&path) {
            Ok(()) => return Ok(()),
            Err(refusal) if path.is_file() => error = refusal,
            Err(_) => {}
        }
    }
    Err(error)
}

fn check_file(path: &Path) -> Result<(), Errno> {
    if path.is_dir() {
        return Err(Errno::ISDIR);
    }
    access(path, Access::EXEC_OK)
}
