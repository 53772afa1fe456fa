//! Starts child processes, and explains why a program cannot be started.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use nix::errno::Errno;
use process_wrap::std::{CommandWrap, ProcessSession, PropagateThreadDeath, ResetSigmask};
use processes::exit_code::{NOT_EXECUTABLE, NOT_FOUND};
use rustix::fs::Access;
use rustix::process::{Pid, parent_process_death_signal, set_parent_process_death_signal};

use crate::{environment, limits};

/// The shell that runs the commands of checks and hooks.
pub(crate) const SHELL: &str = "/bin/sh";

/// Whether a process may request a signal for when its parent exits. Some sandboxes refuse that.
static HAS_DEATH_SIGNAL: LazyLock<bool> = LazyLock::new(|| {
    let unchanged = parent_process_death_signal().and_then(set_parent_process_death_signal);
    unchanged.is_ok()
});

/// How a child is set apart from this process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The child stays in our process group.
    None,
    /// The child leads a new process group.
    Group,
    /// The child leads a new session, and so has no controlling terminal.
    Session,
}

/// A child that is about to be started.
pub(crate) struct Child<'a> {
    /// The file to run.
    pub(crate) path: &'a Path,
    /// The arguments, beginning with the name of the program.
    pub(crate) arguments: &'a [OsString],
    pub(crate) isolation: Isolation,
    /// The working directory, if it is not ours.
    pub(crate) dir: Option<&'a Path>,
    /// Standard input, output and error. `None` leaves ours to the child.
    pub(crate) streams: [Option<BorrowedFd<'a>>; 3],
}

/// Error: a program cannot be started.
#[derive(Debug, thiserror::Error)]
#[error("cannot start {}: {reason}", path.display())]
pub(crate) struct NotStarted {
    path: PathBuf,
    reason: String,
    /// 127 if something was not found, otherwise 126, as in shells.
    pub(crate) code: u8,
    /// Whether a limit of processes, open files or memory is the cause, so that a later try may succeed.
    pub(crate) is_at_limit: bool,
}

/// Finds the file of a program. A name without a slash is searched in the directories of `PATH`.
pub(crate) fn find(name: &OsStr) -> Result<PathBuf, NotStarted> {
    if name.as_bytes().contains(&b'/') {
        return Ok(name.into());
    }
    let search_path = environment::search_path();
    let mut not_executable = None;
    for dir in std::env::split_paths(&search_path) {
        // An empty entry means the working directory.
        let path = Path::new(".").join(dir).join(name);
        if name.is_empty() || !path.exists() {
            continue;
        }
        if path.is_file() && rustix::fs::access(&path, Access::EXEC_OK).is_ok() {
            return Ok(path);
        }
        not_executable.get_or_insert(path);
    }
    not_executable.ok_or_else(|| {
        let mut reason = format!(
            "there is no such program in PATH ({})",
            search_path.display()
        );
        if name.as_bytes().contains(&b' ') {
            reason.push_str("; give the program and each of its arguments as separate words");
        } else if Path::new(name).is_file() {
            reason = format!(
                "{reason}; for the file in the working directory, write ./{}",
                name.display()
            );
        }
        NotStarted {
            path: name.into(),
            reason,
            code: NOT_FOUND,
            is_at_limit: false,
        }
    })
}

/// Checks that a file may be run, without running it.
pub(crate) fn ensure_runnable(path: PathBuf) -> Result<PathBuf, NotStarted> {
    let error = match rustix::fs::access(&path, Access::EXEC_OK) {
        Ok(()) if path.is_file() => return Ok(path),
        Ok(()) => Errno::EACCES,
        Err(error) => Errno::from_raw(error.raw_os_error()),
    };
    Err(NotStarted::new(&path, error))
}

impl Child<'_> {
    /// Starts the child, with no signal blocked. If the kernel allows it, the child gets SIGTERM when the calling
    /// thread ends first.
    pub(crate) fn start(&self) -> Result<Pid, NotStarted> {
        self.spawn().map_err(|error| {
            if let Some(dir) = self.dir {
                // The explanation looks at the file, whose path may be relative. A failure only makes it less exact.
                let _ = std::env::set_current_dir(dir);
            }
            let number = error.raw_os_error().map_or(Errno::EINVAL, Errno::from_raw);
            NotStarted::new(self.path, number)
        })
    }

    fn spawn(&self) -> io::Result<Pid> {
        let stream = |number: usize| match self.streams[number] {
            Some(stream) => stream.try_clone_to_owned().map(Stdio::from),
            None => Ok(Stdio::inherit()),
        };
        let mut command = Command::new(self.path);
        command.arg0(&self.arguments[0]).args(&self.arguments[1..]);
        command
            .stdin(stream(0)?)
            .stdout(stream(1)?)
            .stderr(stream(2)?);
        if let Some(dir) = self.dir {
            command.current_dir(dir);
        }
        if self.isolation == Isolation::Group {
            command.process_group(0);
        }

        let mut command = CommandWrap::from(command);
        if self.isolation == Isolation::Session {
            command.wrap(ProcessSession);
        }
        if *HAS_DEATH_SIGNAL {
            command.wrap(PropagateThreadDeath::default());
        }
        command.wrap(ResetSigmask);
        let pid = command.spawn()?.id();
        Pid::from_raw(pid.cast_signed()).ok_or_else(|| Errno::ESRCH.into())
    }
}

/// Whether a file is neither a script nor a program for this CPU. An emulator may still be able to run it.
pub(crate) fn is_foreign_binary(path: &Path) -> bool {
    // The numbers of x86-64 and of aarch64 in an ELF header.
    let machine: u16 = if cfg!(target_arch = "x86_64") {
        62
    } else {
        183
    };
    let start = first_bytes(path);
    let is_native =
        start.starts_with(b"\x7fELF") && start.get(18..20) == Some(&machine.to_le_bytes());
    !is_native && start.contains(&0)
}

impl NotStarted {
    /// Explains the error of the system with a look at the file.
    pub(crate) fn new(path: &Path, error: Errno) -> Self {
        let start = first_bytes(path);
        let reason = match error {
            Errno::ENOENT if path.exists() => missing_interpreter(&start),
            Errno::ENOENT | Errno::ENOTDIR => "the file does not exist".to_owned(),
            Errno::EACCES if path.is_dir() => "it is a directory".to_owned(),
            Errno::EACCES => "permission denied; make the file executable with chmod +x, and check that its file \
                              system is not mounted with noexec".to_owned(),
            Errno::ENOEXEC if !start.contains(&0) => "the script has no shebang line such as #!/bin/sh".to_owned(),
            Errno::ENOEXEC => "it is not an executable for this CPU architecture; the image may be built for another platform".to_owned(),
            Errno::EAGAIN => "the PID limit is reached; raise it, for example with --pids-limit".to_owned(),
            error => error.desc().to_lowercase(),
        };
        let is_missing = matches!(error, Errno::ENOENT | Errno::ENOTDIR);
        Self {
            path: path.to_owned(),
            reason,
            code: if is_missing {
                NOT_FOUND
            } else {
                NOT_EXECUTABLE
            },
            is_at_limit: limits::is_reached(error),
        }
    }
}

/// Explains why the system reports "no such file" about a file that exists.
fn missing_interpreter(start: &[u8]) -> String {
    let Some(line) = start.strip_prefix(b"#!") else {
        return "its dynamic linker is missing; it may be built for another C library, such as glibc instead of musl".to_owned();
    };
    let line =
        String::from_utf8_lossy(line.split(|byte| *byte == b'\n').next().unwrap_or_default());
    if line.ends_with('\r') {
        return "the script has Windows line endings (CRLF), so its interpreter is not found; save it with LF".to_owned();
    }
    let interpreter = line.split_whitespace().next().unwrap_or_default();
    format!(
        "its interpreter {interpreter} does not exist; install it, or change the first line of the script"
    )
}

fn first_bytes(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Opening a named pipe would wait. A file that cannot be read is explained without its content.
    if path.is_file() {
        let _ = std::fs::File::open(path).and_then(|file| file.take(256).read_to_end(&mut bytes));
    }
    bytes
}
