//! Runs commands for a worker in another container.
//!
//! `workqueue-worker shim SOCKET` runs in the container that has the commands. The worker, which has the
//! credentials and the network, runs in the other one. Both mount a volume with the socket and with the
//! folders of attempts. For each command, the worker sends its pipes through the socket. When one of the
//! containers ends, the pipes close, so the other one notices.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread;

use anyhow::{Context, Result, ensure};
use management::{Drain, Load, lock};
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};

use super::{Ended, Local, Spawn};
use crate::name::{decoded, encoded};

/// Longest order. Linux does not accept as many arguments and variables.
const ORDER_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// Answer for commands that end because their container was asked to stop.
const ENDING: [u8; 2] = [0, 2];

/// Runs commands for workers.
pub(crate) struct Shim {
    socket: PathBuf,
    /// Device and inode of the socket. Another process may replace the file.
    file: (u64, u64),
    /// Workers that wait for the end of a command.
    waiting: Mutex<BTreeMap<u64, UnixStream>>,
    running: AtomicU64,
    begun: AtomicU64,
}

/// A [`Spawn`] as text.
#[derive(Deserialize, Serialize)]
struct Order {
    stdin: String,
    stdout: String,
    words: Vec<String>,
    env: Vec<(String, String)>,
}

// === impl Order ===

impl From<&Spawn> for Order {
    fn from(spawn: &Spawn) -> Self {
        let text = |path: &Path| encoded(path.as_os_str().as_bytes());
        let words = spawn.words.iter().map(|word| encoded(word.as_bytes()));
        let env = spawn
            .env
            .iter()
            .map(|(name, value)| (name.clone(), encoded(value.as_bytes())));
        Self {
            stdin: text(&spawn.stdin),
            stdout: text(&spawn.stdout),
            words: words.collect(),
            env: env.collect(),
        }
    }
}

impl From<Order> for Spawn {
    fn from(order: Order) -> Self {
        let bytes = |text: &String| OsString::from_vec(decoded(text));
        let env = order
            .env
            .into_iter()
            .map(|(name, value)| (name, bytes(&value)));
        Self {
            stdin: bytes(&order.stdin).into(),
            stdout: bytes(&order.stdout).into(),
            env: env.collect(),
            words: order.words.iter().map(bytes).collect(),
        }
    }
}

// === A worker's side ===

/// Asks the shim at a socket to start a command.
pub(super) fn start(socket: &Path, spawn: &Spawn, stdio: &[OwnedFd; 3]) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(socket).map_err(|error| match error.kind() {
        // The container has not started yet, or is about to end.
        ErrorKind::NotFound => Errno::CONNREFUSED.into(),
        _ => error,
    })?;
    let order = serde_json::to_vec(&Order::from(spawn))?;
    let length = u32::try_from(order.len())
        .map_err(io::Error::other)?
        .to_be_bytes();
    let descriptors = stdio.each_ref().map(AsFd::as_fd);
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    sendmsg(
        &stream,
        &[IoSlice::new(&length)],
        &mut control,
        SendFlags::NOSIGNAL,
    )?;
    stream.write_all(&order)?;
    Ok(stream)
}

/// Waits for the end of a command.
pub(super) fn wait(stream: &mut UnixStream) -> io::Result<Ended> {
    let mut answer = [0; 2];
    match stream.read_exact(&mut answer) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Ended::Lost),
        Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(Ended::Lost),
        Err(error) => Err(error),
        Ok(()) if answer == ENDING => Ok(Ended::Stopped),
        Ok(()) if answer[1] > 0 => Ok(Ended::OutOfMemory),
        Ok(()) => Ok(Ended::Exit(answer[0])),
    }
}

// === The side of the commands ===

impl Shim {
    /// Creates a socket, and serves it on threads of its own.
    ///
    /// # Errors
    /// Another process listens on the socket, or the socket cannot be created.
    pub(crate) fn start(socket: &Path) -> Result<Arc<Self>> {
        let failed = || format!("creating the socket {} failed", socket.display());
        ensure!(
            UnixStream::connect(socket).is_err(),
            "another process listens on the socket {}; stop it, or use another socket",
            socket.display()
        );
        if let Ok(found) = fs::symlink_metadata(socket) {
            ensure!(
                found.file_type().is_socket(),
                "{} exists and is not a socket; remove it, or use another path",
                socket.display()
            );
            fs::remove_file(socket).with_context(failed)?;
        }
        let listener = UnixListener::bind(socket).with_context(failed)?;
        // The containers of a pod may run as different users of the same group.
        fs::set_permissions(socket, Permissions::from_mode(0o660)).with_context(failed)?;
        let shim = Arc::new(Self {
            socket: socket.to_owned(),
            file: identity(socket).with_context(failed)?,
            waiting: Mutex::default(),
            running: 0.into(),
            begun: 0.into(),
        });
        let accepting = Arc::clone(&shim);
        thread::Builder::new()
            .name("shim".to_owned())
            .spawn(move || {
                for stream in listener.incoming() {
                    let shim = Arc::clone(&accepting);
                    let serve = move |stream: UnixStream| {
                        let number = shim.begun.fetch_add(1, Relaxed);
                        shim.running.fetch_add(1, Relaxed);
                        let waiting = stream.try_clone().map(|waiting| {
                            lock(&shim.waiting).insert(number, waiting);
                        });
                        if let Err(error) = waiting.and_then(|()| serve(stream)) {
                            tracing::warn!(%error, "running a command for a worker failed; the \
                                                    worker counts it as a crash and tries again");
                        }
                        lock(&shim.waiting).remove(&number);
                        shim.running.fetch_sub(1, Relaxed);
                    };
                    // If there is no thread, the connection closes, and the worker tries again.
                    let served = stream.and_then(|stream| {
                        let command = thread::Builder::new().name("command".to_owned());
                        command.spawn(move || serve(stream))
                    });
                    if let Err(error) = served {
                        tracing::warn!(%error, "the shim could not accept a connection from its worker; \
                                                trying again in 0.1 seconds");
                        thread::park_timeout(std::time::Duration::from_millis(100));
                    }
                }
            })?;
        Ok(shim)
    }

    /// Tells the workers that their commands are stopped, so that no item loses an attempt. Removes the
    /// socket.
    pub(crate) fn end(&self) {
        for mut stream in std::mem::take(&mut *lock(&self.waiting)).into_values() {
            // The worker may have ended.
            let _ = stream.write_all(&ENDING);
        }
        let _ = fs::remove_file(self.aside());
    }

    /// Path of the socket while no new commands are accepted.
    fn aside(&self) -> PathBuf {
        self.socket.with_extension("closed")
    }
}

impl Drain for Shim {
    fn load(&self) -> Load {
        Load {
            in_flight: self.running.load(Relaxed),
            taken: self.begun.load(Relaxed),
        }
    }

    fn stop_accepting(&self) {
        if identity(&self.socket).is_ok_and(|file| file == self.file) {
            // The socket may have been moved already.
            let _ = fs::rename(&self.socket, self.aside());
        }
    }

    // A command that waited here would use up its timeout. A worker that finds no socket returns the item instead,
    // without the loss of an attempt.
    fn pause(&self) {
        self.stop_accepting();
    }

    fn resume(&self) {
        if let Err(error) = self.undrain() {
            tracing::error!(
                error,
                socket = %self.socket.display(),
                "putting the socket back after a pause failed; workers cannot reach this shim until it is restarted"
            );
        }
    }

    fn undrain(&self) -> Result<(), String> {
        fs::rename(self.aside(), &self.socket).map_err(|error| error.to_string())
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Runs a command as a worker asks, and tells how it ended.
fn serve(mut stream: UnixStream) -> io::Result<()> {
    let mut length = [0; 4];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let received = recvmsg(
        &stream,
        &mut [IoSliceMut::new(&mut length)],
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    let descriptors = control.drain().filter_map(|message| match message {
        RecvAncillaryMessage::ScmRights(descriptors) => Some(descriptors),
        _ => None,
    });
    let descriptors: Vec<OwnedFd> = descriptors.flatten().collect();
    if received.bytes == 0 {
        // Another shim has checked whether this socket is in use.
        return Ok(());
    }
    stream.read_exact(&mut length[received.bytes..])?;
    let (length, odd) = (u32::from_be_bytes(length), || {
        io::Error::from(ErrorKind::InvalidData)
    });
    let stdio: [OwnedFd; 3] = descriptors.try_into().map_err(|_| odd())?;
    if length > ORDER_BYTES_MAX {
        return Err(odd());
    }
    let mut order = Vec::new();
    (&stream).take(length.into()).read_to_end(&mut order)?;
    let spawn = Spawn::from(serde_json::from_slice::<Order>(&order)?);
    let answer = match Local::start(&spawn, stdio)?.wait()? {
        Ended::OutOfMemory => [0, 1],
        Ended::Exit(code) => [code, 0],
        // The connection closes without an answer, which the worker takes for a crash.
        _ => return Ok(()),
    };
    stream.write_all(&answer)
}
