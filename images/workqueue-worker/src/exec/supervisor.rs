//! Runs between a worker and its commands, one command after the other, and ends all processes of a command together
//! with it.
//!
//! The worker starts `workqueue-worker supervise`, whose standard input is a socket. The supervisor exits when this
//! socket closes. Each command arrives there as a [`spawn_request`] with four open files:
//!
//! - A stream of control messages such as [`TERMINATE`]. When it closes, the worker has exited or abandons the command.
//!   If the input of the command is [`FORWARDED`], this stream is its standard input instead.
//! - The standard output and the standard error of the command.
//! - A pipe for the [`SupervisorEvent`]s, which closes when all processes of the command have ended.
//!
//! The supervisor is a child subreaper: the kernel makes it the parent of every process whose parent exits.
//! Thus it also finds daemons. Where the kernel refuses this, only the process group of the command is ended.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use management::huge_pages;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use processes::descendants::{PEEK, has_children, kill_and_reap};
use processes::exit_code::{self, KILLED, NOT_EXECUTABLE};
use queue::Usage;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitId, getpid, kill_process_group, set_child_subreaper, waitid,
};
use serde::{Deserialize, Serialize};
use signal_hook::consts::SIGCHLD;
use wait4::{ResUse, Wait4};

use super::record::{Exit, ExitReport};
use super::{Spawn, is_not_offered, prompt, spawn_request, timespec};

/// Second argument of a supervisor whose parent has turned huge pages off. Commands get the host's setting back.
pub(super) const RESTORE_HUGE_PAGES: &str = "--restore-huge-pages";
/// Stands for the input file of a command that reads the stream from its worker.
pub(super) const FORWARDED: &str = "-";
/// Control message to send `SIGTERM` to the command.
pub(super) const TERMINATE: &[u8] = b"t";
/// Control message to send `SIGKILL` to the command.
pub(super) const KILL: &[u8] = b"k";
/// How long a command may run after its last item.
const EXIT_GRACE: Duration = Duration::from_millis(500);
/// `EX_TEMPFAIL` of sysexits.h.
const TRY_AGAIN: u8 = 75;
/// Errors with which the machine refuses a process, memory, a descriptor or room on the disk.
const SHORTAGES: [Errno; 6] = [
    Errno::AGAIN,
    Errno::NOMEM,
    Errno::MFILE,
    Errno::NFILE,
    Errno::NOSPC,
    Errno::DQUOT,
];

/// Maximum interval between checks of a command. A grandchild that is stopped sends no `SIGCHLD` to this process,
/// and the worker may have been started with that signal blocked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A message from a supervisor to its parent.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum SupervisorEvent {
    /// The supervisor is about to start the command. Without this event, the command has certainly not run.
    Starting,
    /// The command runs with this process id, which is also the id of its process group.
    Started(u32),
    /// The machine could not start the command, for this reason.
    NotStarted(String),
    /// No machine can start the command, because its arguments are too long or have a zero byte.
    Invalid(String),
    /// The command has ended with this code. The supervisor can run another one if no process of this one is left.
    Ended { code: u8, is_reusable: bool },
}

/// The state of a supervisor process.
struct Supervisor {
    /// Gets a byte for each `SIGCHLD`.
    child_signals: UnixStream,
    /// CPU time of all earlier commands, in microseconds.
    cpu_micros: u64,
    /// Memory of the largest process of all earlier commands.
    memory_bytes: u64,
}

// === impl SupervisorEvent ===

impl SupervisorEvent {
    fn send(&self, mut pipe: &File) {
        if let Ok(text) = serde_json::to_vec(self) {
            // If the parent has ended, the control stream closes too, which ends the command.
            let _ = pipe.write_all(&text);
        }
    }

    /// Reads all events that a supervisor has sent.
    pub(super) fn read_all(text: &[u8]) -> Vec<Self> {
        serde_json::Deserializer::from_slice(text)
            .into_iter()
            .map_while(Result::ok)
            .collect()
    }
}

/// Runs commands until the parent closes the socket, and returns the exit code of this process.
pub(crate) fn main(flag: Option<OsString>) -> u8 {
    if flag.is_some_and(|flag| flag == RESTORE_HUGE_PAGES) {
        huge_pages::adopt_setting_of_parent();
    }
    match serve() {
        Ok(()) => 0,
        // The parent gets no event, and thus knows that its command has not run.
        Err(_) => TRY_AGAIN,
    }
}

fn serve() -> io::Result<()> {
    // Commands also run where the kernel refuses these settings.
    let _ = processes::supervisor::take_role();
    // When the memory is full, the kernel kills commands before it kills the worker.
    let _ = std::fs::write("/proc/self/oom_score_adj", "500");

    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let (child_signals, signal_writer) = UnixStream::pair()?;
    signal_hook::low_level::pipe::register(SIGCHLD, signal_writer)?;
    let mut supervisor = Supervisor {
        child_signals,
        cpu_micros: 0,
        memory_bytes: 0,
    };

    while let Some((spawn, files)) = spawn_request::receive(&socket)? {
        // The outputs stay open to the end, because the worker takes their end for the end of the command.
        let [control, stdout, stderr, events] = files.map(|file: OwnedFd| File::from(file));
        SupervisorEvent::Starting.send(&events);
        let last_event = match start(&spawn, &control, &stdout, &stderr) {
            Ok(child) => {
                SupervisorEvent::Started(child.id()).send(&events);
                supervisor.observe(child, &control, &stderr, spawn.is_persistent())
            }
            Err(error) => start_failed(&error, &stderr),
        };
        last_event.send(&events);
    }
    Ok(())
}

/// Starts a command in a process group of its own.
fn start(spawn: &Spawn, control: &File, stdout: &File, stderr: &File) -> Result<Child> {
    let mut words = spawn.words.iter();
    let program = words.next().cloned().unwrap_or_default();
    let mut command = Command::new(&program);
    command.args(words).process_group(0);
    command.envs(spawn.env.iter().map(|(name, value)| (name, value)));

    let input: Stdio = match &spawn.stdin {
        Some(_) if spawn.is_persistent() => control.try_clone()?.into(),
        Some(path) => File::open(path)
            .context("opening the item's file as the standard input of the command failed")?
            .into(),
        None => Stdio::null(),
    };
    let output = match &spawn.stdout {
        Some(path) => File::create(path)
            .context("creating the result file for the standard output of the command failed")?,
        None => stdout.try_clone()?,
    };
    command
        .stdin(input)
        .stdout(output)
        .stderr(stderr.try_clone()?);
    huge_pages::with_host_setting(|| command.spawn())
        .with_context(|| format!("the program {} cannot be started", program.display()))
}

/// Returns the event for an error of [`start`].
fn start_failed(error: &anyhow::Error, mut stderr: &File) -> SupervisorEvent {
    let cause = error.downcast_ref::<io::Error>();
    let number = cause.and_then(Errno::from_io_error);
    // The parent reads the events at the end, so they must fit into the pipe.
    let reason = format!("{:.500}", format!("{error:#}"));
    if number.is_some_and(|number| SHORTAGES.contains(&number)) {
        return SupervisorEvent::NotStarted(reason);
    }
    let has_zero_byte =
        number.is_none() && cause.is_some_and(|it| it.kind() == ErrorKind::InvalidInput);
    if has_zero_byte || number == Some(Errno::TOOBIG) {
        return SupervisorEvent::Invalid(reason);
    }

    // The worker may have ended.
    let _ = stderr.write_all(format!("{}: {error:#}\n", crate::IMAGE.name).as_bytes());
    SupervisorEvent::Ended {
        code: cause.map_or(NOT_EXECUTABLE, exit_code::of_start_error),
        is_reusable: true,
    }
}

// === impl Supervisor ===

impl Supervisor {
    /// Waits for the end of a command, ends its other processes, and reports to the worker.
    fn observe(
        &mut self,
        child: Child,
        mut control: &File,
        mut stderr: &File,
        is_persistent: bool,
    ) -> SupervisorEvent {
        let command = Pid::from_child(&child);
        let terminal_stop = self.handle_control(command, control, is_persistent);
        // Until the command is waited for, no other process can get the number of its group.
        let _ = kill_process_group(command, Signal::KILL);
        let ended = child.wait4();
        kill_and_reap(&[]);

        let Ok(mut ended) = ended else {
            return SupervisorEvent::Ended {
                code: KILLED,
                is_reusable: false,
            };
        };
        if let Some(signal) = terminal_stop {
            ended.status = ExitStatus::from_raw(signal.as_raw());
            // The worker may have ended.
            let _ = writeln!(stderr, "\n{}", prompt::EXPLANATION);
        }
        if !is_persistent && let Ok(text) = serde_json::to_vec(&self.exit_report(&ended)) {
            // An older worker cannot read it.
            let _ = control.write_all(&text);
        }
        SupervisorEvent::Ended {
            code: exit_code::of_status(ended.status),
            is_reusable: !has_children(),
        }
    }

    /// Handles the worker's control messages. Returns when the command has ended, or must be killed. If the terminal
    /// has stopped the command, the result is that signal.
    fn handle_control(
        &self,
        command: Pid,
        mut control: &File,
        is_persistent: bool,
    ) -> Option<Signal> {
        // The data on the stream of a persistent command is for the command, so only its end is of interest.
        let interest = if is_persistent {
            PollFlags::empty()
        } else {
            PollFlags::IN
        };
        loop {
            let mut watched = [
                PollFd::new(&self.child_signals, PollFlags::IN),
                PollFd::new(control, interest),
            ];
            // After an error, such as an interruption by the signal, nothing is ready.
            let _ = poll(&mut watched, Some(&timespec(POLL_INTERVAL)));
            let [has_signal, has_message] = watched.map(|it| !it.revents().is_empty());
            if self.has_ended(command, has_signal) {
                return None;
            }
            if let Some(signal) = prompt::stop_of_command(command) {
                return Some(signal);
            }
            if !has_message {
                if !has_signal && let Some(signal) = prompt::stop_of_descendant() {
                    return Some(signal);
                }
                continue;
            }
            if is_persistent {
                self.wait_for_exit(command);
                return None;
            }

            let mut message = [0];
            if control.read_exact(&mut message).is_err() || message != *TERMINATE {
                return None;
            }
            // The command may have ended just now.
            let _ = kill_process_group(command, Signal::TERM);
        }
    }

    /// Gives a persistent command some time to exit by itself, after the worker has closed its standard input.
    fn wait_for_exit(&self, command: Pid) {
        let deadline = Instant::now() + EXIT_GRACE;
        while let Some(left) = deadline.checked_duration_since(Instant::now()) {
            let mut watched = [PollFd::new(&self.child_signals, PollFlags::IN)];
            let has_signal = poll(&mut watched, Some(&timespec(left))) == Ok(1);
            if self.has_ended(command, has_signal) {
                return;
            }
        }
    }

    /// Whether a command has ended. Waiting signals are taken first, so that a later end wakes this process again.
    fn has_ended(&self, command: Pid, has_signal: bool) -> bool {
        if has_signal {
            let _ = (&self.child_signals).read(&mut [0; 64]);
        }
        !matches!(waitid(WaitId::Pid(command), PEEK), Ok(None))
    }

    /// How a command ended, and what it has used together with all processes that it started.
    fn exit_report(&mut self, ended: &ResUse) -> ExitReport {
        let mut usage = Usage {
            cpu_ms: management::duration::millis(ended.rusage.utime + ended.rusage.stime),
            memory_bytes: ended.rusage.maxrss,
        };
        // Only the totals of this process include the processes for which the command has not waited.
        if let Ok(total) = getrusage(UsageWho::RUSAGE_CHILDREN) {
            let micros =
                |time: TimeVal| (time.tv_sec() * 1_000_000 + time.tv_usec()).cast_unsigned();
            let cpu_micros = micros(total.user_time()) + micros(total.system_time());
            usage.cpu_ms = cpu_micros.saturating_sub(self.cpu_micros) / 1000;
            self.cpu_micros = cpu_micros;

            let memory_bytes = total.max_rss().cast_unsigned() * 1024;
            if memory_bytes > self.memory_bytes {
                usage.memory_bytes = memory_bytes;
                self.memory_bytes = memory_bytes;
            }
        }

        let number = |number: Option<i32>| number.and_then(|it| u8::try_from(it).ok());
        let exit = Exit {
            code: number(ended.status.code()).unwrap_or_default(),
            signal: number(ended.status.signal()).unwrap_or_default(),
        };
        ExitReport { exit, usage }
    }
}

/// Makes this process the parent of all processes that a killed supervisor leaves.
pub(crate) fn adopt_orphans() -> Result<()> {
    match set_child_subreaper(Some(getpid())) {
        Err(error) if is_not_offered(error) => {
            tracing::warn!(
                %error,
                "this system refuses PR_SET_CHILD_SUBREAPER; commands run as usual, but a daemon \
                 that a command starts is not ended with the command"
            );
            Ok(())
        }
        result => result.context(
            "prctl(PR_SET_CHILD_SUBREAPER) failed; the worker needs it to end the processes that \
             a command leaves",
        ),
    }
}
