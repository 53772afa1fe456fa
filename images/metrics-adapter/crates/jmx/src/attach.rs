//! Starts the JMX agent of a JVM that was started without any flag for it. The JVM must be in the same process
//! namespace.
//!
//! HotSpot has an interface for its own tools. A tool creates the file `.attach_pid<pid>` in the JVM's working or
//! temporary directory and sends SIGQUIT. The JVM then opens a unix socket `.java_pid<pid>`, which accepts commands.
//! One command starts the JMX agent, another one returns its address. Source of the protocol:
//! `attachListener_posix.cpp` and `VirtualMachineImpl` of OpenJDK.
//!
//! SIGQUIT terminates a process that does not expect it. So it is sent only to processes that have loaded HotSpot and
//! catch this signal. It is sent through a pidfd, because another process may have got the same number in the meantime.
//! Only the JVM's own agent is loaded into the JVM.
//!
//! The JVM accepts only tools that run with its own user and group, or as root. The kernel also refuses access to
//! `/proc/<pid>` if the JVM has a capability that this process lacks. In Kubernetes, set `shareProcessNamespace` and
//! the same `runAsUser` and `runAsGroup`. With `-XX:+DisableAttachMechanism` the interface is closed. With `-Xrs`,
//! under which the JVM handles no signals, the socket is open from the start, and no signal is needed.

mod backoff;
mod command;
mod process;
mod socket;

use std::path::PathBuf;
use std::time::Instant;

use nix::unistd::Pid;

pub use backoff::SignalBackoff;
use process::Process;

#[cfg(test)]
mod tests;

/// Which JVM.
#[derive(Clone, Debug)]
pub enum Selector {
    /// The process with this number, as we see it.
    Pid(Pid),
    /// The only JVM whose command line, arguments joined by spaces, the pattern is found in. The adapter's own process
    /// is excluded.
    Pattern(regex::Regex),
}

/// A JVM with its local agent running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Attached {
    /// The process as we see it.
    pub pid: Pid,
    /// `service:jmx:rmi://127.0.0.1/stub/…`, for [`Target::from_url`]: where the agent is and what
    /// to log in at, without password and TLS. It holds for as long as the process lives.
    ///
    /// [`Target::from_url`]: super::session::Target::from_url
    pub url: String,
}

/// Why a JVM cannot be attached to.
#[derive(Debug, thiserror::Error)]
pub enum AttachError {
    /// No such process, or none that fits.
    #[error("found no JVM {0}; it must run on this machine, in the same PID namespace")]
    None(String),
    /// More than one fits.
    #[error(
        "found more than one JVM {pattern}: processes {:?}; narrow the pattern",
        numbers(pids)
    )]
    Many {
        /// The pattern that no command line matched.
        pattern: String,
        /// The processes.
        pids: Vec<Pid>,
    },
    /// The kernel does not let us look at the process.
    #[error(
        "process {pid}: cannot read {path}: {source}; the JVM must run as the same user as this \
         process, and without further capabilities"
    )]
    Inaccessible {
        /// The process.
        pid: Pid,
        /// The file in `/proc`.
        path: PathBuf,
        /// The system's reason.
        source: std::io::Error,
    },
    /// The process does not run on HotSpot.
    #[error("process {0} does not run on a HotSpot JVM (it has not loaded libjvm.so)")]
    NotHotSpot(Pid),
    /// SIGQUIT would terminate the process.
    #[error(
        "cannot attach to process {0}: it does not handle SIGQUIT, which would kill it; start the JVM \
         without -Xrs"
    )]
    WouldDie(Pid),
    /// The process belongs to another user.
    #[error(
        "cannot attach to process {pid}: it runs as {theirs}, and this process as {ours}; a JVM \
         accepts only its own user and group"
    )]
    OtherUser {
        /// The process.
        pid: Pid,
        /// Effective user and group of the process.
        theirs: String,
        /// Effective user and group of the adapter.
        ours: String,
    },
    /// The socket is not one that a JVM makes.
    #[error("{path}: {what}")]
    Socket {
        /// Path of the file, through `/proc`.
        path: PathBuf,
        /// The reason.
        what: String,
    },
    /// A system call failed.
    #[error("process {pid}: {doing}: {source}")]
    Io {
        /// The process.
        pid: Pid,
        /// The operation that failed.
        doing: &'static str,
        /// The system's reason.
        source: std::io::Error,
    },
    /// The deadline has passed.
    #[error(
        "the JVM with process ID {pid} did not {what} in time; was it started with \
         -XX:+DisableAttachMechanism?"
    )]
    Deadline {
        /// The process.
        pid: Pid,
        /// The event that did not happen in time.
        what: &'static str,
    },
    /// The JVM rejected the command.
    #[error("the JVM with process ID {pid} refused the command {command}: {text} (code {code})")]
    Refused {
        /// The process.
        pid: Pid,
        /// The command.
        command: &'static str,
        /// The error code of the JVM.
        code: String,
        /// The message of the JVM.
        text: String,
    },
    /// The JVM has no agent after the command to start one.
    #[error("the JVM with process ID {0} started its JMX agent, but does not say at which address")]
    NoAddress(Pid),
}

/// Starts the local agent of a JVM, unless it runs already, and returns its address.
///
/// # Errors
/// [`AttachError`]. The process is unharmed in any case.
pub fn attach(which: &Selector, deadline: Instant) -> Result<Attached, AttachError> {
    attach_with_backoff(which, &mut SignalBackoff::default(), deadline)
}

/// Like [`attach`], for a caller that retries. A JVM that did not open its socket is signalled ever more rarely.
///
/// # Errors
/// As [`attach`]. While the JVM may not be signalled, the error of the last attempt is returned at once.
pub fn attach_with_backoff(
    which: &Selector,
    backoff: &mut SignalBackoff,
    deadline: Instant,
) -> Result<Attached, AttachError> {
    let process = Process::find(which)?;
    let pid = process.pid;
    let mut execute = |command: &command::Command| {
        let stream = socket::open(&process, backoff, deadline)?;
        command::execute(stream, pid, command, deadline)
    };
    if let Some(url) = command::address(&execute(&command::PROPERTIES)?) {
        return Ok(Attached { pid, url });
    }
    execute(&command::START)?;
    let url =
        command::address(&execute(&command::PROPERTIES)?).ok_or(AttachError::NoAddress(pid))?;
    Ok(Attached { pid, url })
}

fn numbers(pids: &[Pid]) -> Vec<i32> {
    pids.iter().copied().map(Pid::as_raw).collect()
}
