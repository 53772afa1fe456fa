//! Runs the [`Writer`] in a process of its own.
//!
//! Starting a command closes a copy of each open descriptor, and closing a file waits for a FUSE or NFS volume that
//! hangs. So the process that starts hooks, checks and the program must have no file open on the volume of the logs.
//!
//! Both sides send frames through a socket: four bytes of length, and then lines or a [`Report`] as JSON.

use std::io::{self, Read, Write};
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::OnceLock;

use nix::sys::signal::SigSet;
use rustix::process::Pid;

use super::writer::{Report, Writer};
use crate::spawn::{Child, Isolation};
use crate::{process_tree, trampoline};

/// The first argument of the helper. The directory follows.
const ARGUMENT: &str = "--write-logs-to";

static PID: OnceLock<Pid> = OnceLock::new();

/// The connection to the helper.
pub(super) struct Helper {
    socket: UnixStream,
}

impl Helper {
    /// Returns `None` if no process can be started, or if `/proc` does not tell it apart from those of the program.
    pub(super) fn start(dir: &Path) -> Option<Self> {
        let path = trampoline::own_binary().filter(|_| process_tree::are_visible())?;
        let (socket, other_end) = UnixStream::pair().ok()?;
        let child = Child {
            path,
            arguments: &[path.into(), ARGUMENT.into(), dir.into()],
            isolation: Isolation::Session,
            dir: None,
            streams: [Some(other_end.as_fd()); 3],
        };
        let pid = child.start().ok()?;
        PID.get_or_init(|| pid);
        Some(Self { socket })
    }

    /// Waits until the helper has written these lines.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<Report> {
        send(&self.socket, lines)?;
        let mut report = Vec::new();
        receive(&self.socket, &mut report)?;
        Ok(serde_json::from_slice(&report)?)
    }
}

impl Drop for Helper {
    /// Waits until the helper has released its log, so that the next container can reuse that.
    fn drop(&mut self) {
        // Both calls fail only if the helper has exited.
        let _ = self.socket.shutdown(Shutdown::Write);
        let _ = io::copy(&mut self.socket, &mut io::sink());
    }
}

/// Whether this process is the helper, which does not belong to the program.
pub(crate) fn is_helper(pid: Pid) -> bool {
    PID.get() == Some(&pid)
}

/// Writes lines until the socket is closed, if this process is the helper. Returns `None` if it is not.
pub(crate) fn helper_main() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    arguments.next().filter(|first| first == ARGUMENT)?;
    let dir = PathBuf::from(arguments.next()?);

    // A signal for all processes of a service must not cost its last lines. Blocking cannot fail with valid signals.
    let _ = SigSet::all().thread_block();
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    let mut writer = Writer::new(&dir);
    let mut lines = Vec::new();
    while receive(&socket, &mut lines).is_ok() {
        let report = serde_json::to_vec(&writer.write(&lines)).ok()?;
        // After an error, receiving fails too.
        let _ = send(&socket, &report);
    }
    Some(ExitCode::SUCCESS)
}

fn send(mut socket: &UnixStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).map_err(io::Error::other)?;
    socket.write_all(&length.to_ne_bytes())?;
    socket.write_all(frame)
}

fn receive(mut socket: &UnixStream, frame: &mut Vec<u8>) -> io::Result<()> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    frame.resize(u32::from_ne_bytes(length) as usize, 0);
    socket.read_exact(frame)
}
