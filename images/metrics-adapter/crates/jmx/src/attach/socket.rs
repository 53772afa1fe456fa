//! Opens the socket on which a JVM accepts commands.

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt, fchown};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::socket::{getsockopt, sockopt};
use nix::unistd::Pid;
use rustix::fs::OFlags;
use socket2::{Domain, SockAddr, Socket, Type};

use super::process::Process;
use super::{AttachError, SignalBackoff};

/// Interval between checks for the socket. A JVM needs tens of milliseconds to open it.
const PAUSE: Duration = Duration::from_millis(10);

/// Connects to the socket through which tools attach to a JVM. If the socket does not exist yet, the JVM is asked to
/// open it.
pub(super) fn open(
    process: &Process,
    backoff: &mut SignalBackoff,
    deadline: Instant,
) -> Result<UnixStream, AttachError> {
    let path = process.path(&format!("root/tmp/.java_pid{}", process.status.inner_pid));
    let unusable = |what| AttachError::Socket {
        path: path.clone(),
        what,
    };
    if !exists(&path)? {
        request_socket(process, &path, backoff, deadline)?;
    }
    check(process, &path)?;
    let pid = process.pid;
    let stream = connect(pid, &path, deadline)?;
    // The socket file may have been replaced in the meantime, so the peer must be the JVM itself.
    let peer = getsockopt(&stream, sockopt::PeerCredentials)
        .map_err(|error| connect_error(pid, error.into()))?;
    if peer.pid() != pid.as_raw() {
        return Err(unusable(format!(
            "process {} listens on this socket instead of the JVM {pid}",
            peer.pid()
        )));
    }
    Ok(stream)
}

/// Connects, and waits for room in the queue of a JVM that is busy or stopped.
pub(super) fn connect(pid: Pid, path: &Path, deadline: Instant) -> Result<UnixStream, AttachError> {
    let failed = |source| connect_error(pid, source);
    let address = SockAddr::unix(path).map_err(failed)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed)?;
    // A blocking connect would have no timeout.
    socket.set_nonblocking(true).map_err(failed)?;
    while let Err(error) = socket.connect(&address) {
        match error.kind() {
            ErrorKind::Interrupted => {}
            ErrorKind::WouldBlock if Instant::now() < deadline => pause(),
            ErrorKind::WouldBlock => {
                let what = "accept a connection";
                return Err(AttachError::Deadline { pid, what });
            }
            _ => return Err(failed(error)),
        }
    }
    socket.set_nonblocking(false).map_err(failed)?;
    Ok(OwnedFd::from(socket).into())
}

fn connect_error(pid: Pid, source: std::io::Error) -> AttachError {
    let doing = "connecting to the JVM failed";
    AttachError::Io { pid, doing, source }
}

/// Signals the JVM to open its socket, and waits for the socket.
fn request_socket(
    process: &Process,
    socket: &Path,
    backoff: &mut SignalBackoff,
    deadline: Instant,
) -> Result<(), AttachError> {
    let no_socket = AttachError::Deadline {
        pid: process.pid,
        what: "open its socket",
    };
    if !backoff.allows(process.pid, Instant::now()) {
        return Err(no_socket);
    }

    let _mark = TriggerFile::put(process)?;
    process.quit()?;
    let start = Instant::now();
    let half = deadline.saturating_duration_since(start) / 2;
    let mut again = true;
    while !exists(socket)? {
        let now = Instant::now();
        if now >= deadline {
            backoff.failed(process.pid, now);
            return Err(no_socket);
        }
        // The first signal may have arrived before the JVM had set itself up.
        if again && now.duration_since(start) >= half {
            again = false;
            process.quit()?;
        }
        pause();
    }
    Ok(())
}

#[expect(
    clippy::disallowed_methods,
    reason = "polls a condition that has a deadline"
)]
fn pause() {
    std::thread::sleep(PAUSE);
}

fn exists(path: &Path) -> Result<bool, AttachError> {
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(AttachError::Socket {
            path: path.to_owned(),
            what: error.to_string(),
        }),
    }
}

/// Other users can also write to the temporary directory, so the socket must belong to the JVM.
fn check(process: &Process, path: &Path) -> Result<(), AttachError> {
    let unusable = |what| AttachError::Socket {
        path: path.to_owned(),
        what,
    };
    let metadata = path
        .symlink_metadata()
        .map_err(|error| unusable(error.to_string()))?;
    if !metadata.file_type().is_socket() {
        return Err(unusable(
            "expected the socket of a JVM, found another file".into(),
        ));
    }
    if metadata.uid() != process.status.uid {
        return Err(unusable(format!(
            "the socket belongs to user {}, and the JVM to user {}",
            metadata.uid(),
            process.status.uid
        )));
    }
    if metadata.mode() & 0o066 != 0 {
        return Err(unusable(format!(
            "the socket is open to other users (mode {:o})",
            metadata.mode() & 0o777
        )));
    }
    Ok(())
}

/// The file that makes the JVM open its attach socket on SIGQUIT. Dropping this removes the file.
struct TriggerFile {
    path: PathBuf,
}

// === impl TriggerFile ===

impl TriggerFile {
    /// In its working directory, or, where that cannot be written to, in its temporary directory.
    fn put(process: &Process) -> Result<Self, AttachError> {
        let name = format!(".attach_pid{}", process.status.inner_pid);
        let first = process.path(&format!("cwd/{name}"));
        Self::create(process, first)
            .or_else(|_| Self::create(process, process.path(&format!("root/tmp/{name}"))))
            .map_err(|source| AttachError::Io {
                pid: process.pid,
                doing: "writing the file .attach_pid to its working directory and to /tmp failed",
                source,
            })
    }

    fn create(process: &Process, path: PathBuf) -> std::io::Result<Self> {
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK;
        let mut options = OpenOptions::new();
        // An old file is good enough. The flags prevent that a link leads out of the directory, and that opening a pipe
        // blocks.
        options
            .write(true)
            .create(true)
            .mode(0o600)
            .custom_flags(flags.bits().cast_signed());
        let file: File = options.open(&path)?;
        let mark = Self { path };
        // JVMs before 11 want the file to be their own, root's is not enough.
        if file.metadata()?.uid() != process.status.uid {
            fchown(&file, Some(process.status.uid), Some(process.status.gid))?;
        }
        Ok(mark)
    }
}

impl Drop for TriggerFile {
    fn drop(&mut self) {
        // A leftover file is harmless, and the next tool that attaches reuses it.
        let _ = std::fs::remove_file(&self.path);
    }
}
