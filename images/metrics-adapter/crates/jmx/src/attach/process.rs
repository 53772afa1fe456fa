//! Finds JVMs in `/proc`, and checks whether they can be attached to.

use std::io::Read;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::unistd::Pid;
use rustix::process::{
    PidfdFlags, Signal, getegid, geteuid, getpid, pidfd_open, pidfd_send_signal,
};

use super::{AttachError, Selector};

/// Longest command line that a pattern is looked for in.
const COMMAND_BYTES_MAX: u64 = 64 << 10;
/// Longest list of mappings; a JVM has a few thousand.
const MAPS_BYTES_MAX: u64 = 16 << 20;
const STATUS_BYTES_MAX: u64 = 64 << 10;
/// The third bit of a mask is signal 3, SIGQUIT.
const SIGQUIT_BIT: u64 = 1 << 2;

/// A process that runs on HotSpot and belongs to the adapter's user.
#[derive(Debug)]
pub(super) struct Process {
    /// Process id in the namespace of this process.
    pub(super) pid: Pid,
    /// The status at the time when the process was found.
    pub(super) status: Status,
    fd: OwnedFd,
}

/// The needed fields of `/proc/<pid>/status`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Status {
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// Process id in the namespace of the JVM.
    pub(super) inner_pid: Pid,
    pub(super) catches_sigquit: bool,
}

// === impl Process ===

impl Process {
    pub(super) fn find(which: &Selector) -> Result<Self, AttachError> {
        match which {
            Selector::Pid(pid) => Self::open(*pid),
            Selector::Pattern(pattern) => {
                let wanted = format!("with {:?} in its command line", pattern.as_str());
                let fitting = pids()
                    .filter(|pid| command_line(*pid).is_some_and(|line| pattern.is_match(&line)))
                    .map(|pid| (pid, runs_hotspot(pid).ok()));
                let fitting = jvms(fitting);
                match fitting[..] {
                    [] => Err(AttachError::None(wanted)),
                    [pid] => Self::open(pid),
                    _ => Err(AttachError::Many {
                        pattern: wanted,
                        pids: fitting,
                    }),
                }
            }
        }
    }

    fn open(pid: Pid) -> Result<Self, AttachError> {
        let none = || AttachError::None(format!("with process ID {pid}"));
        let number = Some(pid.as_raw())
            .filter(|pid| *pid > 0)
            .and_then(rustix::process::Pid::from_raw)
            .ok_or_else(none)?;
        // The pidfd is opened first, so that the checks below see the process that would get the
        // signal.
        let fd = pidfd_open(number, PidfdFlags::empty()).map_err(|error| match error {
            rustix::io::Errno::SRCH | rustix::io::Errno::INVAL => none(),
            error => AttachError::Io {
                pid,
                doing: "opening a file descriptor for the process (pidfd_open) failed",
                source: error.into(),
            },
        })?;
        let status = status(pid)?;
        let uid = geteuid().as_raw();
        let gid = getegid().as_raw();
        if uid != 0 && (uid, gid) != (status.uid, status.gid) {
            return Err(AttachError::OtherUser {
                pid,
                theirs: format!("user {} and group {}", status.uid, status.gid),
                ours: format!("user {uid} and group {gid}"),
            });
        }
        if !runs_hotspot(pid)? {
            return Err(AttachError::NotHotSpot(pid));
        }
        Ok(Self { pid, status, fd })
    }

    /// Sends SIGQUIT, unless that would terminate the process.
    pub(super) fn quit(&self) -> Result<(), AttachError> {
        if !status(self.pid)?.catches_sigquit {
            return Err(AttachError::WouldDie(self.pid));
        }
        pidfd_send_signal(&self.fd, Signal::QUIT).map_err(|error| AttachError::Io {
            pid: self.pid,
            doing: "sending SIGQUIT failed",
            source: error.into(),
        })
    }

    /// Returns a path below the process's directory in `/proc`.
    pub(super) fn path(&self, inside: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/{inside}", self.pid))
    }
}

// === impl Status ===

impl Status {
    /// `None` if a line is missing or is not as the kernel writes it.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            text.lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
                .map(str::trim)
        };
        // Real, effective, saved, of the file system.
        let effective = |name| field(name)?.split_whitespace().nth(1)?.parse().ok();
        // One number per namespace, the innermost last. Kernels without namespaces have no line.
        let inner_pid = field("NSpid")
            .or_else(|| field("Pid"))?
            .split_whitespace()
            .last()?;
        let caught = u64::from_str_radix(field("SigCgt")?, 16).ok()?;
        Some(Self {
            uid: effective("Uid")?,
            gid: effective("Gid")?,
            inner_pid: Pid::from_raw(inner_pid.parse().ok()?),
            catches_sigquit: caught & SIGQUIT_BIT != 0,
        })
    }
}

fn status(pid: Pid) -> Result<Status, AttachError> {
    let bytes = read(pid, "status", STATUS_BYTES_MAX)?;
    Status::parse(&String::from_utf8_lossy(&bytes)).ok_or_else(|| AttachError::Inaccessible {
        pid,
        path: format!("/proc/{pid}/status").into(),
        source: std::io::Error::other("its lines are not in the known format"),
    })
}

/// Selects the processes that run on HotSpot. Without such a process, selects those that cannot be examined, because
/// the reason for that helps the user. A program that starts a JVM for another user has the same command line as the
/// JVM.
pub(super) fn jvms(found: impl Iterator<Item = (Pid, Option<bool>)>) -> Vec<Pid> {
    let mut known = Vec::new();
    let mut hidden = Vec::new();
    for (pid, is_jvm) in found {
        match is_jvm {
            Some(true) => known.push(pid),
            Some(false) => {}
            None => hidden.push(pid),
        }
    }
    if known.is_empty() { hidden } else { known }
}

/// Whether HotSpot's library is mapped. Other virtual machines name their library differently, or have no attach
/// interface.
fn runs_hotspot(pid: Pid) -> Result<bool, AttachError> {
    let maps = read(pid, "maps", MAPS_BYTES_MAX)?;
    Ok(memchr::memmem::find(&maps, b"/libjvm.so").is_some())
}

fn read(pid: Pid, name: &str, bytes_max: u64) -> Result<Vec<u8>, AttachError> {
    let path = PathBuf::from(format!("/proc/{pid}/{name}"));
    let mut bytes = Vec::new();
    match std::fs::File::open(&path).and_then(|file| file.take(bytes_max).read_to_end(&mut bytes)) {
        Ok(_) => Ok(bytes),
        Err(source) => Err(AttachError::Inaccessible { pid, path, source }),
    }
}

/// All processes but ours.
fn pids() -> impl Iterator<Item = Pid> {
    let own = getpid();
    processes::pids()
        .filter(move |pid| *pid != own)
        .map(|pid| Pid::from_raw(pid.as_raw_pid()))
}

fn command_line(pid: Pid) -> Option<String> {
    let bytes = read(pid, "cmdline", COMMAND_BYTES_MAX).ok()?;
    let line = String::from_utf8_lossy(&bytes).replace('\0', " ");
    (!line.trim().is_empty()).then(|| line.trim_end().to_owned())
}
