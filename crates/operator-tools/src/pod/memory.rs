//! Lets the processes of a pod remember each other, so that the survivors can name one that has crashed.
//!
//! Each process has an abstract datagram socket. It tells all others when it starts, and when it shuts down gracefully.
//! No message waits for its receiver, so a frozen neighbour delays nothing but a query.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::SocketAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};
use settings::Effective;
use tokio::io::Interest;

use super::announcement::{PROCESSES_MAX, has_sibling, is_image_name, sockets};
use super::crashes::{self, Crashes, ProgramId};
use super::launch::Launch;
pub use super::members::Absence;
use super::members::{Departure, Member, Members};

/// Images of different versions share a pod, so these names and [`Message`] must stay.
const PREFIX: &str = "container-patterns/memory/";
const QUERY_PREFIX: &str = "container-patterns/query/";
const MESSAGE_BYTES_MAX: usize = 256;
const REPLY_BYTES_MAX: usize = PROCESSES_MAX * MESSAGE_BYTES_MAX;
/// After this many messages, the other tasks of the thread get their turn.
const BATCH_MAX: usize = 1_024;
/// With a lower limit, the image needs all descriptors for its work.
const DESCRIPTORS_MIN: u64 = 128;
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// The state that this process has announced to its neighbours.
static OWN: Mutex<Own> = Mutex::new(Own::Unknown);

enum Own {
    Unknown,
    /// The process is a one-off command, whose result the pod ignores.
    Command,
    Running {
        identity: Identity,
        socket: String,
    },
    Exiting,
}

struct Identity {
    member: Member,
    program: ProgramId,
    role: Role,
}

/// Whether the pod needs a process.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Role {
    Service,
    /// A user may have started the process, which has its own port or is the only one of its image.
    Manual,
    /// A user may have started the process beside a member of the same image, without naming a port for it.
    Guest,
}

/// A process that joins the pod.
pub struct Newcomer<'a> {
    /// The name of the image.
    pub image: &'a str,
    /// The address of the admin interface.
    pub admin: SocketAddr,
    /// Whether the user has chosen the admin port.
    pub has_named_port: bool,
    /// The settings, by which the neighbours recognize the process after a restart.
    pub settings: &'a Effective,
    /// Whether the process runs in Kubernetes, where no one-off container joins a pod.
    pub in_kubernetes: bool,
}

/// How the program of a wrapper has exited.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProgramExit {
    /// The program was asked to stop.
    Stopped,
    /// The exit code is 0.
    Succeeded,
    /// The exit code reports an error.
    Failed,
    /// A signal such as SIGKILL or SIGSEGV has terminated the program.
    Killed,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    /// A new process, to which each other one responds with `Running`.
    Started {
        member: Option<Member>,
        program: Option<ProgramId>,
        socket: String,
    },
    Running {
        member: Member,
        program: Option<ProgramId>,
        socket: String,
    },
    /// A further response to `Started`, if the new process keeps crashing.
    CrashLoop(Crashes),
    Stopping {
        socket: String,
    },
    Stopped {
        socket: String,
        #[serde(default)]
        departure: Departure,
    },
    FailedToStart {
        image: String,
        absence: Absence,
    },
    /// Requests the list of absent members.
    Query {
        socket: String,
    },
}

/// This process's part of the pod's memory.
pub struct Memory {
    socket: UnixDatagram,
    name: String,
    members: Members,
}

impl Memory {
    /// Joins the pod as a process with a management interface. Returns `None` for a one-off command, or if the kernel
    /// refuses the socket.
    #[must_use]
    pub fn join(newcomer: &Newcomer<'_>) -> Option<Self> {
        if matches!(*OWN.lock(), Own::Command) {
            return None;
        }
        let program = ProgramId::of_this_process(newcomer.image, newcomer.settings);
        let launch = Launch::of_this_process();
        if launch != Launch::Nested {
            crashes::load(program, newcomer.in_kubernetes);
        }

        let role = match launch {
            Launch::Service => Role::Service,
            Launch::Attached if newcomer.in_kubernetes => Role::Service,
            _ if newcomer.has_named_port || !has_sibling(newcomer.image, Some(newcomer.admin)) => {
                Role::Manual
            }
            Launch::Nested => Role::Guest,
            Launch::Attached => {
                run_as_command();
                return None;
            }
        };
        let member = Member {
            image: newcomer.image.to_owned(),
            admin: Some(newcomer.admin),
        };
        Self::open(Some(Identity {
            member,
            program,
            role,
        }))
        .ok()
    }

    fn open(identity: Option<Identity>) -> io::Result<Self> {
        if getrlimit(Resource::Nofile)
            .current
            .is_some_and(|limit| limit < DESCRIPTORS_MIN)
        {
            return Err(rustix::io::Errno::MFILE.into());
        }
        let (socket, name) = bind(PREFIX)?;
        socket.set_nonblocking(true)?;
        let started = Message::Started {
            member: identity.as_ref().map(|it| it.member.clone()),
            program: identity.as_ref().map(|it| it.program),
            socket: name.clone(),
        };
        if let Some(identity) = identity {
            *OWN.lock() = Own::Running {
                identity,
                socket: name.clone(),
            };
        }
        broadcast(&started);
        Ok(Self {
            socket,
            name,
            members: Members::default(),
        })
    }

    /// Serves the neighbours until the process exits. `start` is the time from which periodic tasks count.
    pub async fn serve(mut self, start: tokio::time::Instant) {
        let Ok(watched) = self
            .socket
            .try_clone()
            .and_then(tokio::net::UnixDatagram::from_std)
        else {
            return;
        };
        loop {
            let has_members = !self.members.is_empty();
            let mut is_due = false;
            tokio::select! {
                _ = watched.readable() => {}
                () = lifecycle::moment(start, CHECK_INTERVAL), if has_members => is_due = true,
            }
            if is_due {
                self.update();
            } else {
                // This error tells the runtime that the socket is empty.
                let _ = watched.try_io(Interest::READABLE, || match self.update() {
                    BATCH_MAX => Ok(()),
                    _ => Err(io::ErrorKind::WouldBlock.into()),
                });
            }
            tokio::task::yield_now().await;
        }
    }

    /// Handles the waiting messages, and checks who still runs. Returns the number of messages.
    fn update(&mut self) -> usize {
        // List the sockets before reading messages, so that a graceful shutdown is never taken for a crash.
        let running = sockets(PREFIX);
        let mut buffer = [0; MESSAGE_BYTES_MAX];
        let receive = || {
            self.socket
                .recv(&mut buffer)
                .ok()
                .map(|length| serde_json::from_slice(&buffer[..length]).ok())
        };
        let messages: Vec<Option<Message>> = std::iter::from_fn(receive).take(BATCH_MAX).collect();
        let count = messages.len();

        let now = Instant::now();
        for message in &messages {
            match message {
                Some(Message::Stopping { socket }) => self.members.stopping(socket.clone()),
                Some(Message::Stopped { socket, departure }) => {
                    self.members.stopped(socket, *departure, now)
                }
                _ => {}
            }
        }
        if let Ok(running) = running {
            self.members.check(&running, now);
        }
        for message in messages.into_iter().flatten() {
            self.handle(message, now);
        }
        count
    }

    fn handle(&mut self, message: Message, now: Instant) {
        match message {
            Message::Started { socket, .. } if socket == self.name => {}
            Message::Started { socket, .. } if !socket.starts_with(PREFIX) => {}
            Message::Started {
                member,
                program,
                socket: sender,
            } => {
                if let Some(member) = member {
                    let crashes = self.members.running(member, program, sender.clone(), now);
                    if crashes.is_loop(SystemTime::now()) {
                        send(&Message::CrashLoop(crashes), &sender);
                    }
                }
                if let Own::Running { identity, socket } = &*OWN.lock() {
                    let running = Message::Running {
                        member: identity.member.clone(),
                        program: Some(identity.program),
                        socket: socket.clone(),
                    };
                    send(&running, &sender);
                }
            }
            Message::Running {
                member,
                program,
                socket,
            } => {
                self.members.running(member, program, socket, now);
            }
            Message::CrashLoop(earlier) => crashes::learn(earlier),
            Message::Stopping { socket } => self.members.stopping(socket),
            Message::Stopped { socket, departure } => self.members.stopped(&socket, departure, now),
            Message::FailedToStart { image, absence } => {
                self.members.failed_to_start(image, absence, now)
            }
            Message::Query { socket } => {
                if socket.starts_with(QUERY_PREFIX) {
                    send(&self.members.absent(), &socket);
                }
            }
        }
    }
}

/// Remembers the pod's processes on a thread, in a process that has no management interface.
///
/// # Errors
/// The kernel refuses the socket or the thread.
pub fn observe() -> io::Result<()> {
    let mut memory = Memory::open(None)?;
    resource_limits::blocking::spawn_thread("pod-memory", move || {
        loop {
            let timeout = Timespec::try_from(CHECK_INTERVAL)
                .ok()
                .filter(|_| !memory.members.is_empty());
            let waited = poll(
                &mut [PollFd::new(&memory.socket, PollFlags::IN)],
                timeout.as_ref(),
            );
            if waited.is_err_and(|error| error != rustix::io::Errno::INTR) {
                return;
            }
            memory.update();
        }
    })?;
    Ok(())
}

/// Declares this process a one-off command, which the pod neither misses nor takes for a member that has returned.
pub fn run_as_command() {
    let mut own = OWN.lock();
    if matches!(*own, Own::Unknown) {
        *own = Own::Command;
    }
}

/// Tells the neighbours of a stop signal, so that they count no crash if the engine kills this process at its timeout.
pub fn report_stop_signal() {
    if let Own::Running { socket, .. } = &*OWN.lock() {
        broadcast(&Message::Stopping {
            socket: socket.clone(),
        });
    }
}

/// Tells the neighbours that this process exits on purpose, unless [`report_program_exit`] has reported otherwise.
pub fn exit_gracefully() {
    leave(Departure::Shutdown);
}

fn leave(departure: Departure) {
    let mut own = OWN.lock();
    if let Own::Running { socket, .. } = std::mem::replace(&mut *own, Own::Exiting) {
        broadcast(&Message::Stopped { socket, departure });
    }
}

/// Reports that this process is about to exit because its program has exited.
pub fn report_program_exit(exit: ProgramExit) {
    match exit {
        ProgramExit::Stopped | ProgramExit::Succeeded => crashes::forget(),
        ProgramExit::Failed | ProgramExit::Killed => crashes::record(),
    }

    let role = match &*OWN.lock() {
        Own::Running { identity, .. } => identity.role,
        Own::Unknown | Own::Command | Own::Exiting => return,
    };
    match exit {
        ProgramExit::Stopped if role == Role::Guest => leave(Departure::CommandEnded),
        ProgramExit::Succeeded if role != Role::Service => leave(Departure::CommandEnded),
        ProgramExit::Failed if role == Role::Guest => leave(Departure::CommandFailed),
        // Without a message, the neighbours miss this process.
        ProgramExit::Failed | ProgramExit::Killed => *OWN.lock() = Own::Exiting,
        ProgramExit::Stopped | ProgramExit::Succeeded => {}
    }
}

/// Tells the neighbours that this process has failed before it could join them, unless it is a one-off command.
pub fn report_failed_start(image: &str, absence: Absence) {
    if !matches!(*OWN.lock(), Own::Unknown) {
        return;
    }
    let is_command = Launch::of_this_process() == Launch::Attached && has_sibling(image, None);
    if !is_command {
        broadcast(&Message::FailedToStart {
            image: image.to_owned(),
            absence,
        });
    }
}

/// The processes that any neighbour misses. Blocks while a neighbour does not reply.
pub(super) fn query() -> io::Result<BTreeMap<Member, Absence>> {
    // A socket holds only ten messages by default, so each neighbour replies to its own.
    let mut waiting = Vec::new();
    for neighbour in sockets(PREFIX)? {
        let (socket, name) = bind(QUERY_PREFIX)?;
        if send(&Message::Query { socket: name }, &neighbour) {
            waiting.push(socket);
        }
    }

    let deadline = Instant::now() + QUERY_TIMEOUT;
    let mut absent = BTreeMap::new();
    let mut buffer = vec![0; REPLY_BYTES_MAX];
    for socket in waiting {
        socket.set_read_timeout(Some(
            (deadline - Instant::now()).max(Duration::from_millis(1)),
        ))?;
        let Ok(length) = socket.recv(&mut buffer) else {
            continue;
        };
        let reply: Vec<(Member, Absence)> =
            serde_json::from_slice(&buffer[..length]).unwrap_or_default();
        for (member, absence) in reply {
            if is_image_name(&member.image) && absent.len() < PROCESSES_MAX {
                let known = absent.entry(member).or_insert(absence);
                *known = absence.max(*known);
            }
        }
    }
    Ok(absent)
}

fn bind(prefix: &str) -> io::Result<(UnixDatagram, String)> {
    let name = format!("{prefix}{:016x}", RandomState::new().hash_one(()));
    Ok((
        UnixDatagram::bind_addr(&net::SocketAddr::from_abstract_name(&name)?)?,
        name,
    ))
}

fn broadcast(message: &Message) {
    for neighbour in sockets(PREFIX).unwrap_or_default() {
        send(message, &neighbour);
    }
}

/// Returns whether the message was queued. Unread messages count against their sender, so each has a new one.
fn send(message: &impl Serialize, receiver: &str) -> bool {
    let sent = UnixDatagram::unbound().and_then(|socket| {
        socket.set_nonblocking(true)?;
        socket.send_to_addr(
            &serde_json::to_vec(message)?,
            &net::SocketAddr::from_abstract_name(receiver)?,
        )
    });
    sent.is_ok()
}
