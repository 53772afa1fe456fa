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
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Resource, getrlimit};
use serde::{Deserialize, Serialize};
use tokio::io::Interest;

use super::announcement::{PROCESSES_MAX, is_image_name, sockets};
pub use super::members::Absence;
use super::members::{Member, Members};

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
    Running { member: Member, socket: String },
    Exiting,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum Message {
    /// A new process, to which each other one responds with `Running`.
    Started {
        member: Option<Member>,
        socket: String,
    },
    Running {
        member: Member,
        socket: String,
    },
    Stopped {
        socket: String,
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
    /// Joins the pod as a process with a management interface.
    ///
    /// # Errors
    /// The kernel refuses the socket.
    pub fn join(image: &str, admin: SocketAddr) -> io::Result<Self> {
        Self::open(Some(Member {
            image: image.to_owned(),
            admin: Some(admin),
        }))
    }

    fn open(member: Option<Member>) -> io::Result<Self> {
        if getrlimit(Resource::Nofile)
            .current
            .is_some_and(|limit| limit < DESCRIPTORS_MIN)
        {
            return Err(rustix::io::Errno::MFILE.into());
        }
        let (socket, name) = bind(PREFIX)?;
        socket.set_nonblocking(true)?;
        if let Some(member) = member.clone() {
            *OWN.lock() = Own::Running {
                member,
                socket: name.clone(),
            };
        }
        broadcast(&Message::Started {
            member,
            socket: name.clone(),
        });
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
            if let Some(Message::Stopped { socket }) = message {
                self.members.stopped(socket, now);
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
            Message::Started {
                member,
                socket: sender,
            } => {
                if let Own::Running { member, socket } = &*OWN.lock()
                    && sender.starts_with(PREFIX)
                {
                    send(
                        &Message::Running {
                            member: member.clone(),
                            socket: socket.clone(),
                        },
                        &sender,
                    );
                }
                if let Some(member) = member {
                    self.members.running(member, sender, now);
                }
            }
            Message::Running { member, socket } => self.members.running(member, socket, now),
            Message::Stopped { socket } => self.members.stopped(&socket, now),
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

/// Tells the neighbours that this process exits on purpose, unless [`exit_as_failed`] was called.
pub fn exit_gracefully() {
    let mut own = OWN.lock();
    if let Own::Running { socket, .. } = std::mem::replace(&mut *own, Own::Exiting) {
        broadcast(&Message::Stopped { socket });
    }
}

/// Lets the neighbours show this process as failed after its exit, even if it shuts down gracefully.
pub fn exit_as_failed() {
    *OWN.lock() = Own::Exiting;
}

/// Tells the neighbours that this process has failed before it could join them.
pub fn report_failed_start(image: &str, absence: Absence) {
    if matches!(*OWN.lock(), Own::Unknown) {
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
