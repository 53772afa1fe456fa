//! The messages between `exec` and its supervisor. No call waits, because the other process may be frozen.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use processes::descriptors;
use rustix::io::Errno;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, socketpair};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::deadlines::Deadlines;
use super::program::StartFailure;

const MESSAGE_BYTES_MAX: usize = 8 * 1024;
const SEND_FLAGS: SendFlags = SendFlags::DONTWAIT.union(SendFlags::NOSIGNAL);

/// A message from `exec` to the supervisor.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SupervisorRequest {
    /// The lease was renewed.
    Extend(Deadlines),
    /// Terminate the command, first with `SIGTERM`.
    Stop,
    /// Pass a signal on to the command.
    Signal { number: i32, is_from_terminal: bool },
}

/// A message from the supervisor to `exec`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum SupervisorEvent {
    NotStarted(StartFailure),
    /// The supervisor holds these deadlines.
    Extended(Deadlines),
    /// All processes of the command have got `SIGTERM`.
    Terminated,
    /// The first process has succeeded, and the supervisor waits for its background jobs. `Exited` follows only if
    /// they finish by themselves.
    InBackground,
    /// The command has succeeded, but has left processes behind.
    Daemonized,
    /// The first process of the command has exited. Others may still run.
    Exited {
        exit_code: u8,
        by_itself: bool,
    },
    /// No process of the command is left.
    Finished,
}

/// The result of looking for a message.
pub(super) enum Received<T> {
    Message(T),
    Nothing,
    /// The other process has exited, and all its messages were read.
    Closed,
}

/// When the supervisor terminates the processes of the command.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Policy {
    pub(super) deadlines: Deadlines,
    /// Whether background jobs may finish after the first process has succeeded. Daemons never may.
    pub(super) waits_for_background: bool,
}

/// The first message to the supervisor.
pub(super) struct Assignment {
    pub(super) policy: Policy,
    /// The standard input for the command, because that of the supervisor is its socket.
    pub(super) stdin: OwnedFd,
    /// The directory of `--lock`. It stays locked for as long as any process has this descriptor.
    pub(super) lock: Option<OwnedFd>,
}

/// Creates the sockets of `exec` and of the supervisor. The [`Assignment`] is already on its way.
pub(super) fn open(
    policy: Policy,
    stdin: BorrowedFd<'_>,
    lock: Option<BorrowedFd<'_>>,
) -> io::Result<(OwnedFd, OwnedFd)> {
    let (own_socket, supervisor_socket) = socketpair(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
        None,
    )?;
    let files: Vec<_> = [stdin].into_iter().chain(lock).collect();
    descriptors::send(&own_socket, &serde_json::to_vec(&policy)?, &files)?;
    Ok((own_socket, supervisor_socket))
}

/// Reads the first message, which [`open`] has sent.
pub(super) fn accept(socket: impl AsFd) -> io::Result<Assignment> {
    let mut text = [0; MESSAGE_BYTES_MAX];
    let (length, files) = descriptors::receive(socket, &mut text)?;
    let mut files = files.into_iter();
    Ok(Assignment {
        policy: serde_json::from_slice(&text[..length])?,
        stdin: files.next().ok_or(Errno::BADMSG)?,
        lock: files.next(),
    })
}

/// Sends a message. It is dropped if the other process has exited or has stopped reading; the deadlines cover both.
pub(super) fn send(socket: impl AsFd, message: &impl Serialize) {
    if let Ok(text) = serde_json::to_vec(message) {
        let _ = rustix::net::send(socket, &text, SEND_FLAGS);
    }
}

pub(super) fn receive<T: DeserializeOwned>(socket: impl AsFd) -> Received<T> {
    let mut text = [0; MESSAGE_BYTES_MAX];
    loop {
        return match recv(&socket, &mut text, RecvFlags::DONTWAIT) {
            // A process that exits with unread messages causes one reset. Its own last messages follow.
            Err(Errno::CONNRESET | Errno::INTR) => continue,
            Err(Errno::AGAIN) => Received::Nothing,
            Err(_) | Ok((0, _)) => Received::Closed,
            Ok((length, _)) => {
                serde_json::from_slice(&text[..length]).map_or(Received::Closed, Received::Message)
            }
        };
    }
}
