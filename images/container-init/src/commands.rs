//! Runs the commands of health checks and hooks.
//!
//! Only the supervisor may wait for children, because it reaps all of them. It reports the exit codes of commands here.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use management::COMMAND_OUTPUT;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::sync::oneshot;

use crate::limits::{self, Reserve};
use crate::scratch;
use crate::spawn::{self, Child, Isolation, NotStarted, SHELL};

/// How many bytes from the end of a failed command's output are shown.
const OUTPUT_TAIL_BYTES: u64 = 300;
/// How many bytes from the end of a hook's standard error are logged.
const LOGGED_BYTES: u64 = 2000;
/// How many processes are reserved for a hook: a shell, and the two commands of a pipe.
const HOOK_PROCESSES: usize = 3;
/// Below this limit of processes, the program needs all that the interface leaves.
const LIMIT_FOR_RESERVE: u64 = 16;

/// The commands of health checks and hooks.
#[derive(Default)]
pub(crate) struct Commands {
    /// The commands that are running, with the channel for the exit code of each.
    running: Mutex<HashMap<Pid, oneshot::Sender<u8>>>,
    /// Reserved PIDs for the processes of a hook, which the program cannot use up. `None` while a hook has it.
    reserve: Mutex<Option<Reserve>>,
    /// Whether a hook has the reserve and hardly any other process is free. A check must not use those PIDs.
    is_reserved_for_hook: AtomicBool,
}

/// Why a command has not succeeded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error("the PID limit is reached; raise it, for example with --pids-limit")]
    PidLimit,
    #[error("the command is empty")]
    Empty,
    #[error("creating a file for the output of the command failed: {0}")]
    OutputFile(io::Error),
    #[error(transparent)]
    NotStarted(#[from] NotStarted),
    #[error("the command failed with exit code {code}{tail}")]
    Failed { code: u8, tail: String },
    #[error("container-init is exiting and did not wait for the command")]
    Abandoned,
}

/// Fills the reserve again when the hook that has used it exits.
struct RefillGuard<'c>(&'c Commands);

/// Logs what a hook has written to its standard error, also after a timeout.
struct LogGuard(File);

/// Kills a command with its children if its result is not awaited any more, as after a timeout.
struct KillGuard<'c> {
    commands: &'c Commands,
    pid: Pid,
}

impl Commands {
    /// Reserves PIDs for the processes of one hook, so that the hook can run when the program has reached the limit.
    pub(crate) fn reserve_for_hooks(&self, runtime: &tokio::runtime::Handle) {
        if limits::processes_max() >= LIMIT_FOR_RESERVE {
            self.fill_reserve();
            limits::start_blocking_threads(runtime);
        }
    }

    fn fill_reserve(&self) {
        *self.reserve.lock() = Some(Reserve::new(HOOK_PROCESSES, 0));
    }

    /// Runs the command of a health check.
    pub(crate) async fn run_check(&self, line: &str) -> Result<(), CommandError> {
        if self.is_reserved_for_hook.load(Ordering::SeqCst) {
            return Err(CommandError::PidLimit);
        }
        let printed = stream_file()?;
        match self
            .run(line, [&stream_file()?, &printed, &printed])
            .await?
        {
            0 => Ok(()),
            code => Err(CommandError::failed(code, &[&printed])),
        }
    }

    /// Runs the command of a hook, with the PIDs that are reserved for hooks. `input` and `output` are the standard
    /// input and output; the default input is empty.
    pub(crate) async fn run_hook(
        &self,
        line: &str,
        input: Option<&File>,
        output: Option<&File>,
    ) -> Result<(), CommandError> {
        let reserve = self.reserve.lock().take();
        let _refill = reserve.is_some().then(|| RefillGuard(self));
        if reserve.is_some() && !limits::can_spawn(HOOK_PROCESSES) {
            self.is_reserved_for_hook.store(true, Ordering::SeqCst);
        }
        drop(reserve);

        let (empty, printed) = (stream_file()?, stream_file()?);
        let errors = LogGuard(stream_file()?);
        let streams = [
            input.unwrap_or(&empty),
            output.unwrap_or(&printed),
            &errors.0,
        ];
        match self.run(line, streams).await? {
            0 => Ok(()),
            code => {
                let error = CommandError::failed(code, &[&printed, &errors.0]);
                // The caller logs the error, which has the text.
                let _ = errors.0.set_len(0);
                Err(error)
            }
        }
    }

    /// Runs a command line with the shell, and returns its exit code. Without a shell, the line is split at its spaces.
    async fn run(&self, line: &str, streams: [&File; 3]) -> Result<u8, CommandError> {
        let arguments: Vec<OsString> = if Path::new(SHELL).exists() {
            [SHELL, "-c", line].map(OsString::from).into()
        } else {
            line.split_whitespace().map(OsString::from).collect()
        };
        let name = arguments.first().ok_or(CommandError::Empty)?;
        let path = spawn::find(name)?;
        let child = Child {
            path: &path,
            arguments: &arguments,
            isolation: Isolation::Session,
            dir: None,
            streams: streams.map(|file| Some(file.as_fd())),
        };

        let (sender, exit_code) = oneshot::channel();
        let _guard = {
            // The lock keeps the supervisor from reporting the exit of the command before its id is known here.
            let mut running = self.running.lock();
            let pid = child.start()?;
            running.insert(pid, sender);
            KillGuard {
                commands: self,
                pid,
            }
        };
        exit_code.await.map_err(|_| CommandError::Abandoned)
    }

    /// Runs `reap` while no command is being started. The standard library itself waits for a child that fails to
    /// start.
    pub(crate) fn while_none_starts<T>(&self, reap: impl FnOnce() -> T) -> T {
        let _running = self.running.lock();
        reap()
    }

    /// Reports the exit of a child. Returns whether the child was a command.
    pub(crate) fn exited(&self, pid: Pid, exit_code: u8) -> bool {
        let Some(sender) = self.running.lock().remove(&pid) else {
            return false;
        };
        // The receiver is gone after a timeout.
        let _ = sender.send(exit_code);
        true
    }

    /// Kills all running commands with their children, because this process is about to exit.
    pub(crate) fn kill_all(&self) {
        for group in self.running.lock().keys() {
            // The command may have exited at this moment.
            let _ = kill_process_group(*group, Signal::KILL);
        }
    }

    /// Whether this is the process group of a running command.
    pub(crate) fn has_group(&self, group: Pid) -> bool {
        self.running.lock().contains_key(&group)
    }
}

impl CommandError {
    /// The message has the end of what the command has printed to each file.
    fn failed(code: u8, printed: &[&File]) -> Self {
        let tail = printed
            .iter()
            .filter_map(|file| tail(file, OUTPUT_TAIL_BYTES))
            .fold(String::new(), |all, text| all + COMMAND_OUTPUT + &text);
        Self::Failed { code, tail }
    }
}

impl Drop for LogGuard {
    fn drop(&mut self) {
        if let Some(stderr) = tail(&self.0, LOGGED_BYTES) {
            tracing::info!(stderr, "a hook wrote to its standard error");
        }
    }
}

impl Drop for KillGuard<'_> {
    fn drop(&mut self) {
        if self.commands.has_group(self.pid) {
            // The command may have exited at this moment.
            let _ = kill_process_group(self.pid, Signal::KILL);
        }
    }
}

impl Drop for RefillGuard<'_> {
    fn drop(&mut self) {
        self.0.fill_reserve();
        self.0.is_reserved_for_hook.store(false, Ordering::SeqCst);
    }
}

/// An empty file. Unlike a pipe, it never makes a command wait for its reader.
fn stream_file() -> Result<File, CommandError> {
    // Without a file, the command can still run, and only its messages are lost.
    let null_device = |_| File::options().read(true).write(true).open("/dev/null");
    scratch::file(None)
        .or_else(null_device)
        .map_err(CommandError::OutputFile)
}

/// The end of a command's output, unless that is blank.
fn tail(printed: &File, bytes_max: u64) -> Option<String> {
    let length = printed.metadata().ok()?.len();
    let mut bytes = vec![0; length.min(bytes_max) as usize];
    let count = printed
        .read_at(&mut bytes, length.saturating_sub(bytes_max))
        .ok()?;
    let text = String::from_utf8_lossy(&bytes[..count]).trim().to_owned();
    (!text.is_empty()).then_some(text)
}
