//! Runs a command within limits: its time, the memory for its output, and the processes that it starts.
//!
//! The parent of the command is another process of this binary, the [`supervisor`]. When the command exits, the
//! supervisor kills all processes that the command has started, also daemons.

mod local;
mod log;
pub(crate) mod memory;
mod oom;
pub(crate) mod persistent;
mod prompt;
pub(crate) mod push;
mod record;
pub(crate) mod shim;
mod spawn_request;
mod spool;
pub(crate) mod supervisor;

use std::ffi::OsString;
use std::io::{self, PipeReader, Write};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use queue::Verdict;
use rustix::buffer::spare_capacity;
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::{Errno, retry_on_intr};
use tokio::sync::Notify;

use local::Local;
pub(crate) use local::end_idle_supervisors;
pub(crate) use log::Log;
use memory::MeasuredItem;
use record::Stream;
pub(crate) use record::{Exit, Record, Streams};

/// How long the output of a command is read after the command has ended. A process that escaped its
/// supervisor could keep the output open for ever.
const OUTPUT_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 64 * 1024;

/// A command, and its limits.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) spawn: Spawn,
    /// Longest time that the command may take.
    pub(crate) timeout: Option<Duration>,
    /// Time between `SIGTERM` and `SIGKILL` when the command is stopped.
    pub(crate) grace: Duration,
}

/// How a command ended.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Ended {
    /// The command has exited with this code. For a signal, the code is 128 and its number.
    Exit(u8),
    /// The kernel has killed a process, because the memory was full.
    OutOfMemory,
    /// The container in which the command ran has ended.
    Lost,
    /// The server that runs the items cannot be reached, for this reason.
    Away(String),
    /// The command was stopped after its timeout.
    TimedOut,
    /// The worker has stopped the command.
    Stopped,
    /// The command has reported an error, and whether another attempt may help.
    Refused(String, Verdict),
}

/// The command did not run, for a reason that has nothing to do with its item, such as too many processes.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotStarted(String);

/// Lets another thread stop a running command.
#[derive(Debug)]
pub(crate) struct Stop {
    event: OwnedFd,
    notify: Notify,
    requested: AtomicBool,
}

/// Where commands are run.
#[derive(Clone, Debug)]
pub(crate) enum ExecTarget {
    /// In this container.
    Here,
    /// In the container of the [`shim`] that listens at this socket.
    Shim(PathBuf),
}

/// A command for a supervisor.
#[derive(Debug, Default)]
pub(crate) struct Spawn {
    /// Program and arguments. No shell reads them.
    pub(crate) words: Vec<OsString>,
    /// Variables that the command gets in addition to those of this process.
    pub(crate) env: Vec<(String, OsString)>,
    /// File that the command reads as its standard input.
    pub(crate) stdin: Option<PathBuf>,
    /// File for the standard output. Without it, the output is a part of the log.
    pub(crate) stdout: Option<PathBuf>,
}

/// A stream that a command writes to.
#[derive(Debug)]
struct Pipe {
    reader: PipeReader,
    stream: Stream,
}

/// A command with its supervisor.
#[derive(Debug)]
enum Process {
    Here(Local),
    Elsewhere(UnixStream),
}

// === impl NotStarted ===

impl NotStarted {
    /// Whether an error says that a command was not started.
    pub(crate) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<Self>())
    }
}

impl From<NotStarted> for io::Error {
    fn from(error: NotStarted) -> Self {
        Self::other(error)
    }
}

// === impl Stop ===

impl Stop {
    pub(crate) fn new() -> io::Result<Arc<Self>> {
        let event = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
        Ok(Arc::new(Self {
            event,
            notify: Notify::new(),
            requested: AtomicBool::new(false),
        }))
    }

    /// Requests that the command stops.
    pub(crate) fn request(&self) {
        self.requested.store(true, Ordering::Release);
        // The write can only fail if the counter is full, and then the command knows already.
        let _ = rustix::io::write(&self.event, &1_u64.to_ne_bytes());
        self.notify.notify_one();
    }

    /// Waits until another thread calls [`Self::request`].
    async fn requested(&self) {
        self.notify.notified().await;
    }

    /// Whether a thread has called [`Self::request`].
    pub(crate) fn is_requested(&self) -> bool {
        self.requested.load(Ordering::Acquire)
    }
}

// === impl ExecTarget ===

impl ExecTarget {
    /// The context for errors of commands that could not run.
    pub(crate) fn run_failure(&self) -> String {
        match self {
            Self::Here => "running the command failed".to_owned(),
            Self::Shim(socket) => {
                let socket = socket.display();
                format!("running the command through the `shim` at {socket} failed")
            }
        }
    }

    fn start(
        &self,
        spawn: &Spawn,
        item: Option<MeasuredItem<'_>>,
        stdio: [OwnedFd; 3],
    ) -> io::Result<Process> {
        Ok(match self {
            Self::Here => Process::Here(Local::start(spawn, item, stdio)?),
            Self::Shim(socket) => {
                let stream = shim::start(socket, spawn, &stdio);
                Process::Elsewhere(stream.map_err(|error| NotStarted(error.to_string()))?)
            }
        })
    }
}

// === impl Spawn ===

impl Spawn {
    /// Whether the command handles one item after the other.
    fn is_persistent(&self) -> bool {
        self.stdin.as_deref() == Some(Path::new(supervisor::FORWARDED))
    }
}

// === impl Process ===

impl Process {
    fn wait(&mut self) -> io::Result<Ended> {
        match self {
            Self::Here(local) => local.wait(),
            Self::Elsewhere(stream) => shim::wait(stream),
        }
    }

    /// Kills a command that ignored the request to stop. The `shim` does this for its commands.
    fn abandon(&mut self) {
        if let Self::Here(local) = self {
            local.abandon();
        }
    }

    /// Measures the memory of the command for this item from now on, or for none. The `shim` cannot do this for
    /// its commands.
    fn measure_for(&mut self, item: Option<MeasuredItem<'_>>) {
        if let Self::Here(local) = self {
            local.measure_for(item);
        }
    }

    /// Becomes ready when the command has ended.
    fn end_event(&self) -> PollFd<'_> {
        match self {
            Self::Here(local) => local.end_event(),
            // The `shim` sends nothing before the end.
            Self::Elsewhere(stream) => PollFd::new(stream, PollFlags::IN),
        }
    }
}

// === impl Task ===

impl Task {
    /// Runs the command to its end, and records what is known of it. A notification has no `item`.
    ///
    /// # Errors
    /// This machine cannot run the command, or cannot keep its output.
    pub(crate) fn run_and_record(
        &self,
        place: &ExecTarget,
        item: Option<MeasuredItem<'_>>,
        stop: &Stop,
        record: &mut Record,
    ) -> io::Result<Ended> {
        let (mut control, supervisor_end) = UnixStream::pair()?;
        let (stdout, stdout_writer) = io::pipe()?;
        let mut pipes = vec![Pipe {
            reader: stdout,
            stream: Stream::Stdout,
        }];
        let stderr_writer = if record.streams.is_some() {
            let (stderr, writer) = io::pipe()?;
            pipes.push(Pipe {
                reader: stderr,
                stream: Stream::Stderr,
            });
            writer
        } else {
            // With one pipe, lines of both streams keep their order.
            stdout_writer.try_clone()?
        };

        let stdio = [
            supervisor_end.into(),
            stdout_writer.into(),
            stderr_writer.into(),
        ];
        let mut process = place.start(&self.spawn, item, stdio)?;
        let watched = self.watch(&process, &mut control, pipes, stop, record);

        // The supervisor kills the processes that are left when it reads the end of this stream.
        let _ = control.shutdown(Shutdown::Write);
        if !matches!(watched, Ok(None)) {
            process.abandon();
        }
        let ended = match watched? {
            Some(reason) => reason,
            None => process.wait()?,
        };
        record.read_exit_report(control);
        Ok(ended)
    }

    /// Reads the output of a command until it ends, and enforces the limits. Returns why the command was
    /// ended early, if it was.
    fn watch(
        &self,
        process: &Process,
        control: &mut UnixStream,
        mut pipes: Vec<Pipe>,
        stop: &Stop,
        record: &mut Record,
    ) -> io::Result<Option<Ended>> {
        let mut buffer = Vec::with_capacity(READ_BYTES);
        let mut deadline = self.timeout.map(|timeout| Instant::now() + timeout);
        let mut reason = None;
        let mut has_ended = false;

        while !pipes.is_empty() {
            let mut watched: Vec<PollFd<'_>> = pipes
                .iter()
                .map(|pipe| &pipe.reader)
                .map(|reader| PollFd::new(reader, PollFlags::IN))
                .collect();
            if !has_ended {
                watched.push(process.end_event());
            }
            if reason.is_none() {
                watched.push(PollFd::new(&stop.event, PollFlags::IN));
            }
            poll_until(&mut watched, deadline)?;
            let is_ready: Vec<bool> = watched.iter().map(|it| !it.revents().is_empty()).collect();

            let is_late = deadline.is_some_and(|at| at <= Instant::now());
            if !has_ended && is_ready[pipes.len()] {
                has_ended = true;
                deadline = Some(Instant::now() + OUTPUT_DRAIN_TIMEOUT);
            } else if reason.is_none() && stop.is_requested() {
                reason = Some(Ended::Stopped);
                deadline = Some(Instant::now() + self.grace);
                send_control(control, supervisor::TERMINATE);
            } else if is_late && has_ended {
                return Ok(reason);
            } else if is_late && reason.is_some() {
                has_ended = true;
                deadline = Some(Instant::now() + OUTPUT_DRAIN_TIMEOUT);
                send_control(control, supervisor::KILL);
            } else if is_late {
                reason = Some(Ended::TimedOut);
                deadline = Some(Instant::now() + self.grace);
                send_control(control, supervisor::TERMINATE);
            }

            for at in (0..pipes.len()).rev().filter(|at| is_ready[*at]) {
                buffer.clear();
                match rustix::io::read(&pipes[at].reader, spare_capacity(&mut buffer)) {
                    Ok(0) => drop(pipes.remove(at)),
                    Ok(length) => record.push(pipes[at].stream, &buffer[..length])?,
                    Err(Errno::INTR) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        Ok(reason)
    }
}

/// Whether an error is one with which old kernels, sandboxes and file systems refuse a call that they do not offer.
pub(crate) fn is_not_offered(error: Errno) -> bool {
    matches!(
        error,
        Errno::NOSYS | Errno::INVAL | Errno::PERM | Errno::ACCESS | Errno::OPNOTSUPP
    )
}

/// Names of the variables that configure this binary.
fn own_variables() -> impl Iterator<Item = OsString> {
    let prefix = crate::IMAGE.variable("");
    std::env::vars_os()
        .map(|(name, _)| name)
        .filter(move |name| name.as_encoded_bytes().starts_with(prefix.as_bytes()))
}

/// Sends a control message to a supervisor, which may have just exited.
fn send_control(control: &mut UnixStream, message: &[u8]) {
    let _ = control.write_all(message);
}

/// Waits until a descriptor is ready or the deadline has passed. A signal does not end the wait.
fn poll_until(watched: &mut [PollFd<'_>], deadline: Option<Instant>) -> rustix::io::Result<usize> {
    retry_on_intr(|| {
        let left = deadline.map(|at| timespec(at.saturating_duration_since(Instant::now())));
        poll(watched, left.as_ref())
    })
}

fn timespec(duration: Duration) -> Timespec {
    Timespec {
        tv_sec: duration.as_secs().cast_signed(),
        tv_nsec: duration.subsec_nanos().into(),
    }
}
