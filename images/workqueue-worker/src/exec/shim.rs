//! Runs commands for a worker in another container.
//!
//! `workqueue-worker shim SOCKET` runs in the container that has the commands. The worker, which has the
//! credentials and the network, runs in the other one. Both mount a volume with the socket and with the
//! directories of attempts. For each command, the worker sends its pipes through the socket. When one of the
//! containers ends, the pipes close, so the other one notices.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use management::{Drain, Load};
use parking_lot::Mutex;
use rustix::io::Errno;

use super::memory::{MeasuredItem, MemoryMeter};
use super::{Ended, Local, NotStarted, Spawn, end_idle_supervisors, spawn_request};

/// Response for commands that are stopped because their container is shutting down. If a text follows, the command was
/// not started, and the text is the reason. Workers of all versions return the item without the loss of an attempt.
const ENDING: [u8; 2] = [0, 2];
/// Longest text after [`ENDING`].
const REASON_BYTES_MAX: u64 = 4096;
/// Pause after a command could not be started. Older workers would try again at once.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Runs commands for workers.
pub(crate) struct Shim {
    socket: PathBuf,
    /// Device and inode of the socket. Another process may replace the file.
    file: (u64, u64),
    /// Workers that wait for the end of a command.
    waiting: Mutex<BTreeMap<u64, Arc<UnixStream>>>,
    begun: AtomicU64,
    meter: Arc<MemoryMeter>,
}

// === A worker's side ===

/// Starts a command through the shim at a socket.
pub(super) fn start(socket: &Path, spawn: &Spawn, stdio: &[OwnedFd; 3]) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(socket).map_err(|error| match error.kind() {
        // The container has not started yet, or is about to end.
        ErrorKind::NotFound => Errno::CONNREFUSED.into(),
        _ => error,
    })?;
    spawn_request::send(&stream, spawn, &stdio.each_ref().map(AsFd::as_fd))?;
    Ok(stream)
}

/// Waits for the end of a command.
pub(super) fn wait(stream: &mut UnixStream) -> io::Result<Ended> {
    let mut response = [0; 2];
    match stream.read_exact(&mut response) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(Ended::Lost),
        Err(error) if error.kind() == ErrorKind::ConnectionReset => Ok(Ended::Lost),
        Err(error) => Err(error),
        Ok(()) if response == ENDING => match read_reason(stream) {
            Some(reason) => Err(NotStarted(reason).into()),
            None => Ok(Ended::Stopped),
        },
        Ok(()) if response[1] > 0 => Ok(Ended::OutOfMemory),
        Ok(()) => Ok(Ended::Exit(response[0])),
    }
}

/// Reads the text after [`ENDING`], which the shim has sent in the same write.
fn read_reason(stream: &UnixStream) -> Option<String> {
    stream.set_nonblocking(true).ok()?;
    let mut reason = Vec::new();
    // The error says that nothing further has come.
    let _ = stream.take(REASON_BYTES_MAX).read_to_end(&mut reason);
    // A command can end while its container stops, and then its exit code follows.
    let is_text = reason.len() > ENDING.len();
    is_text.then(|| String::from_utf8_lossy(&reason).into_owned())
}

// === The side of the commands ===

impl Shim {
    /// Creates a socket, and serves it on threads of its own.
    ///
    /// # Errors
    /// Another process listens on the socket, or the socket cannot be created.
    pub(crate) fn start(socket: &Path) -> Result<Arc<Self>> {
        let meter = Arc::new(MemoryMeter::default());
        meter.start()?;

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
            begun: 0.into(),
            meter,
        });
        let accepting = Arc::clone(&shim);
        thread::Builder::new()
            .name("shim".to_owned())
            .spawn(move || accepting.accept(&listener))
            .context(
                "starting the shim's thread that accepts commands failed; raise the process limit",
            )?;
        Ok(shim)
    }

    /// Gives each connection a thread of its own.
    fn accept(self: &Arc<Self>, listener: &UnixListener) {
        for stream in listener.incoming() {
            let stream = match stream {
                Ok(stream) => Arc::new(stream),
                Err(error) => {
                    tracing::warn!(%error, "the shim could not accept a connection from its worker; \
                                            trying again in 0.1 seconds");
                    #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
                    thread::sleep(ERROR_PAUSE);
                    continue;
                }
            };
            let shim = Arc::clone(self);
            let served_stream = Arc::clone(&stream);
            let command = thread::Builder::new().name("command".to_owned());
            if let Err(error) = command.spawn(move || shim.serve(&served_stream)) {
                refuse(&stream, &format!("the shim cannot start a thread: {error}"));
            }
        }
    }

    /// Runs the command of a connection, and counts it.
    fn serve(&self, stream: &Arc<UnixStream>) {
        let number = self.begun.fetch_add(1, Relaxed);
        self.waiting.lock().insert(number, Arc::clone(stream));

        match run_command(stream, &self.meter) {
            Ok(()) => {}
            Err(error) if NotStarted::is_cause_of(&error) => refuse(stream, &error.to_string()),
            Err(error) => {
                tracing::warn!(%error, "running a command for a worker failed; the \
                                                  worker counts it as a crash and tries again")
            }
        }

        self.waiting.lock().remove(&number);
    }

    /// Notifies the workers that their commands are stopped, so that no item loses an attempt. Removes the
    /// socket.
    pub(crate) fn end(&self) {
        for stream in std::mem::take(&mut *self.waiting.lock()).into_values() {
            // The worker may have ended.
            let _ = (&*stream).write_all(&ENDING);
        }
        let _ = fs::remove_file(self.aside());
        end_idle_supervisors();
    }

    /// Path of the socket while no new commands are accepted.
    fn aside(&self) -> PathBuf {
        self.socket.with_extension("closed")
    }
}

impl Drain for Shim {
    fn load(&self) -> Load {
        Load {
            in_flight: self.waiting.lock().len() as u64,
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
                error = error.to_string(),
                socket = %self.socket.display(),
                "putting the socket back after a pause failed; workers cannot reach this shim until it is restarted"
            );
        }
    }

    fn undrain(&self) -> Result<()> {
        Ok(fs::rename(self.aside(), &self.socket)?)
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Notifies a worker that its command was not started.
fn refuse(mut stream: &UnixStream, reason: &str) {
    tracing::warn!(
        reason,
        "the shim cannot start a command; its item loses no attempt, and the worker tries again"
    );
    // Waiting supervisors may hold the very processes and descriptors that the command lacks.
    end_idle_supervisors();
    #[expect(clippy::disallowed_methods, reason = "backoff before a retry")]
    thread::sleep(ERROR_PAUSE);
    // The worker may have ended.
    let _ = stream.write_all(&[&ENDING, reason.as_bytes()].concat());
}

/// The item of a command that runs for one item. Released workers name it only in the variables of the command.
fn item_of<'a>(spawn: &'a Spawn, meter: &'a Arc<MemoryMeter>) -> Option<MeasuredItem<'a>> {
    if spawn.is_persistent() {
        return None;
    }
    let variable = |expected: &str| {
        spawn
            .env
            .iter()
            .find_map(|(name, value)| (name == expected).then_some(value))
    };
    Some(MeasuredItem {
        meter,
        id: variable("WQ_ITEM_ID")?.to_str()?,
        dir: Path::new(variable("WQ_ITEM")?).parent()?,
    })
}

/// Runs the command that a worker sends, and responds with its exit status.
fn run_command(mut stream: &UnixStream, meter: &Arc<MemoryMeter>) -> io::Result<()> {
    let request = spawn_request::receive(stream)
        .map_err(|error| NotStarted(format!("the shim did not get the command: {error}")))?;
    let Some((spawn, stdio)) = request else {
        // Another shim has checked whether this socket is in use.
        return Ok(());
    };
    let response = match Local::start(&spawn, item_of(&spawn, meter), stdio)?.wait()? {
        Ended::OutOfMemory => [0, 1],
        Ended::Exit(code) => [code, 0],
        // The connection closes without a response, which the worker takes for a crash.
        _ => return Ok(()),
    };
    stream.write_all(&response)
}
