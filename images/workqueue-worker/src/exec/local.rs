//! Starts a command in this container, and observes it through its [`supervisor`].
//!
//! A supervisor whose command has ended waits for the next one, because starting it takes longer than many commands.
//! For each command, it gets a pipe for its [`SupervisorEvent`]s. This pipe closes when the command or the supervisor has
//! ended, so no optional call of the kernel is needed to wait.

use std::io::{self, PipeReader, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, ExitStatus, Stdio};
use std::time::Duration;

use parking_lot::Mutex;
use processes::{descendants, own_binary};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, kill_process_group};

use super::memory::{MeasuredItem, Measurement};
use super::supervisor::{self, SupervisorEvent};
use super::{Ended, NotStarted, Spawn, oom, own_variables, spawn_request, timespec};
use crate::IMAGE;

/// How long a supervisor may take to end the processes of its command, before it is killed itself.
const CLEAN_UP_MAX: Duration = Duration::from_secs(1);

/// Process ids of all supervisors.
static SUPERVISORS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());
/// Supervisors that wait for a command.
static IDLE: Mutex<Vec<SupervisorProcess>> = Mutex::new(Vec::new());

/// A command in this container.
#[derive(Debug)]
pub(super) struct Local {
    /// `None` after the end of the command.
    supervisor: Option<SupervisorProcess>,
    measurement: Option<Measurement>,
    events: PipeReader,
    /// Whether the command handles one item after the other.
    is_persistent: bool,
    /// Whether the supervisor stays for another command. Notifications and persistent commands start too rarely.
    keeps_supervisor: bool,
    oom_kills: u64,
}

/// A running supervisor.
#[derive(Debug)]
struct SupervisorProcess {
    child: Child,
    /// The socket through which the supervisor gets its commands.
    socket: UnixStream,
}

// === impl Local ===

impl Local {
    /// Starts a command. No step can fail after a supervisor has got it, so a command never runs unobserved.
    pub(super) fn start(
        spawn: &Spawn,
        item: Option<MeasuredItem<'_>>,
        stdio: [OwnedFd; 3],
    ) -> io::Result<Self> {
        let (events, event_writer) = io::pipe().map_err(start_error)?;
        let [stdin, stdout, stderr] = stdio.each_ref().map(AsFd::as_fd);
        let files = [stdin, stdout, stderr, event_writer.as_fd()];
        let oom_kills = oom::kills().unwrap_or(0);
        let supervisor = SupervisorProcess::give(spawn, &files).map_err(start_error)?;

        Ok(Self {
            measurement: item.map(|item| Measurement::begin(item, supervisor.child.id())),
            supervisor: Some(supervisor),
            events,
            is_persistent: spawn.is_persistent(),
            keeps_supervisor: item.is_some(),
            oom_kills,
        })
    }

    /// Measures the memory of the command for this item from now on, or for none.
    pub(super) fn measure_for(&mut self, item: Option<MeasuredItem<'_>>) {
        // An earlier measurement has the same supervisor, so it must end first.
        self.measurement = None;
        if let (Some(item), Some(supervisor)) = (item, &self.supervisor) {
            self.measurement = Some(Measurement::begin(item, supervisor.child.id()));
        }
    }

    /// Becomes ready when the command has ended. Without flags, the events before that wake no thread.
    pub(super) fn end_event(&self) -> PollFd<'_> {
        PollFd::new(&self.events, PollFlags::empty())
    }

    /// Waits for the end of the command.
    ///
    /// # Errors
    /// [`NotStarted`], if this machine could not start the command.
    pub(super) fn wait(&mut self) -> io::Result<Ended> {
        let Some(supervisor) = self.supervisor.take() else {
            return Ok(Ended::Stopped);
        };
        let mut text = Vec::with_capacity(256);
        // After an error, the last event is missing, as if the supervisor had been killed.
        let _ = self.events.read_to_end(&mut text);
        self.measurement = None;

        let last_event = SupervisorEvent::read_all(&text).pop();
        if let Some(SupervisorEvent::Ended {
            code,
            is_reusable: true,
        }) = last_event
            && self.keeps_supervisor
        {
            IDLE.lock().push(supervisor);
            return Ok(self.ended_with(code));
        }

        // Where the kernel does not let this process adopt orphans, the command of a killed supervisor would run on
        // beside the next attempt. A persistent command may have ended long ago, and another process may have its
        // id; it ends by itself when its input closes.
        if !self.is_persistent
            && let Some(SupervisorEvent::Started(id)) = last_event
            && let Some(group) = Pid::from_raw(id.cast_signed())
        {
            let _ = kill_process_group(group, Signal::KILL);
        }
        let status = supervisor.end()?;

        match last_event {
            None => {
                let reason =
                    format!("the worker's supervisor process exited immediately ({status})");
                Err(NotStarted(reason).into())
            }
            Some(SupervisorEvent::NotStarted(reason)) => Err(NotStarted(reason).into()),
            Some(SupervisorEvent::Invalid(reason)) => Err(io::Error::other(reason)),
            Some(SupervisorEvent::Starting | SupervisorEvent::Started(_)) => {
                Ok(self.ended_with(processes::exit_code::KILLED))
            }
            Some(SupervisorEvent::Ended { code, .. }) => Ok(self.ended_with(code)),
        }
    }

    fn ended_with(&self, code: u8) -> Ended {
        match code {
            processes::exit_code::KILLED if oom::kills().unwrap_or(0) > self.oom_kills => {
                Ended::OutOfMemory
            }
            code => Ended::Exit(code),
        }
    }

    /// Waits for a supervisor that is killing its command, and kills the supervisor if that takes too long.
    pub(super) fn abandon(&mut self) {
        let time_limit = timespec(CLEAN_UP_MAX);
        let has_ended = retry_on_intr(|| poll(&mut [self.end_event()], Some(&time_limit))) == Ok(1);
        if !has_ended && let Some(supervisor) = &mut self.supervisor {
            self.keeps_supervisor = false;
            let _ = supervisor.child.kill();
        }
        let _ = self.wait();
    }
}

// === impl SupervisorProcess ===

impl SupervisorProcess {
    /// Gives a command to a waiting supervisor, or to a new one.
    fn give(spawn: &Spawn, files: &[BorrowedFd<'_>]) -> io::Result<Self> {
        loop {
            let idle = IDLE.lock().pop();
            let is_new = idle.is_none();
            let supervisor = idle.map_or_else(Self::start, Ok)?;
            let Err(error) = spawn_request::send(&supervisor.socket, spawn, files) else {
                return Ok(supervisor);
            };
            // A supervisor may have been killed while it waited.
            supervisor.end()?;
            if is_new {
                return Err(error);
            }
        }
    }

    /// Starts a supervisor, which gets none of the variables that configure this binary.
    fn start() -> io::Result<Self> {
        let (socket, supervisor_socket) = UnixStream::pair()?;
        let mut command = own_binary::command(IMAGE.name);
        command.arg(processes::supervisor::NAME);
        if management::huge_pages::is_own_setting() {
            command.arg(supervisor::RESTORE_HUGE_PAGES);
        }
        for name in own_variables() {
            command.env_remove(name);
        }
        command.stdin(OwnedFd::from(supervisor_socket));
        command.stdout(Stdio::null()).stderr(Stdio::null());
        // Ctrl-C on a terminal is for the worker, which then decides about its commands.
        command.process_group(0);

        // The lock keeps `kill_and_reap` from taking the new supervisor for an orphan.
        let mut supervisors = SUPERVISORS.lock();
        let child = command.spawn()?;
        supervisors.push(Pid::from_child(&child));
        Ok(Self { child, socket })
    }

    /// Ends a supervisor that has no command, or waits for one that was killed.
    fn end(self) -> io::Result<ExitStatus> {
        let Self { mut child, socket } = self;
        drop(socket);
        let status = child.wait()?;

        let mut supervisors = SUPERVISORS.lock();
        supervisors.retain(|&pid| pid != Pid::from_child(&child));
        if status.code().is_none() {
            // A supervisor that was killed leaves its processes to this one.
            descendants::kill_and_reap(&supervisors);
        }
        Ok(status)
    }
}

/// Ends the supervisors that wait for a command. The next commands get new ones.
pub(crate) fn end_idle_supervisors() {
    let idle = std::mem::take(&mut *IDLE.lock());
    for supervisor in idle {
        // The supervisor exits in any case, because its socket is closed.
        let _ = supervisor.end();
    }
}

/// Reports a command that did not reach a supervisor as an error of the worker, not of the item.
fn start_error(error: io::Error) -> io::Error {
    let reason = format!("the worker's supervisor process cannot be started: {error}");
    NotStarted(reason).into()
}
