//! Lets the commands `healthcheck` and `ctl` find the running process of their image.
//!
//! A container engine starts those commands without the flags of the container. So the running process holds a file in
//! memory open, which has its addresses. That needs no writable directory, disappears with the process, and is right
//! for port 0.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};
use settings::Image;

/// Stands for the probe address of a process that has no interface.
const NO_INTERFACE: &str = "off";
/// Stands for the probe address of a process that has no interface and no work.
const IDLE: &str = "idle";

/// The error of a command whose container runs without an interface.
pub(crate) const INTERFACE_IS_OFF: &str = "the process in this container has no management interface, as with --interface off, --idle or the name tini";

/// A running process of an image.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Process {
    /// `None` if the interface of the process is turned off.
    pub(crate) probe: Option<SocketAddr>,
    /// `None` if the process is in another network, or has no interface.
    pub(crate) admin: Option<Admin>,
    /// Whether the process only holds the namespaces of its container.
    pub(crate) is_idle: bool,
    /// Whether the process has the same mount namespace as this one.
    pub(crate) is_in_this_container: bool,
}

/// How the admin interface of a process can be reached.
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Admin {
    /// The address of the admin port.
    pub address: SocketAddr,
    /// The path of the admin socket.
    pub socket: Option<PathBuf>,
    /// The file with the token that has the most permissions.
    pub token_file: Option<PathBuf>,
}

/// Publishes the addresses of this process for as long as the result is held.
#[must_use]
pub fn publish(image: &Image, probe: SocketAddr, mut admin: Admin) -> Option<File> {
    // The command may run in another working directory.
    let absolute = |path: PathBuf| std::path::absolute(path).ok();
    admin.socket = admin.socket.and_then(absolute);
    admin.token_file = admin.token_file.and_then(absolute);

    let name = format!("{}{probe}", name_prefix(image));
    let mut file = File::from(memfd_create(name, MemfdFlags::CLOEXEC).ok()?);
    // Without the content, `healthcheck` still finds the process by the name of the file.
    let _ = file.write_all(&serde_json::to_vec(&admin).unwrap_or_default());
    Some(file)
}

/// Announces that this process has no interface, for as long as the result is held. `healthcheck` and `ctl` then report
/// that, instead of querying another container that has the default ports.
#[must_use]
pub fn without_interface(image: &Image) -> Option<File> {
    announce(image, NO_INTERFACE)
}

/// Announces a process that has nothing to do, and so is healthy for as long as it runs.
#[must_use]
pub fn idle(image: &Image) -> Option<File> {
    announce(image, IDLE)
}

fn announce(image: &Image, state: &str) -> Option<File> {
    let name = format!("{}{state}", name_prefix(image));
    memfd_create(name, MemfdFlags::CLOEXEC).ok().map(File::from)
}

/// The running processes of this image that a command may mean: those of its own container. Only if that container
/// has none, as on the host, these are all processes whose open files this user may see.
pub(crate) fn candidates(image: &Image) -> Vec<Process> {
    let prefix = format!("/memfd:{}", name_prefix(image));
    let mut found = Vec::new();
    for pid in processes::pids() {
        // A child process has the file too, for the moment between its start and its `exec`.
        if let Some(process) = read(Path::new(&format!("/proc/{pid}")), &prefix)
            && !found.contains(&process)
        {
            found.push(process);
        }
    }

    if found.iter().any(|process| process.is_in_this_container) {
        found.retain(|process| process.is_in_this_container);
    }
    found
}

/// Whether the processes are those of this container, and none of them has an interface.
pub(crate) fn lack_interface(processes: &[Process]) -> bool {
    let lacks_interface = |it: &Process| it.is_in_this_container && it.probe.is_none();
    !processes.is_empty() && processes.iter().all(lacks_interface)
}

/// Looks for the published file among the open files of the process with this directory in `/proc`.
fn read(process: &Path, prefix: &str) -> Option<Process> {
    fs::read_dir(process.join("fd"))
        .ok()?
        .flatten()
        .find_map(|file| {
            let target = fs::read_link(file.path()).ok()?;
            let probe = target.to_str()?.strip_prefix(prefix)?.split(' ').next()?;
            Some(Process {
                probe: probe.parse().ok(),
                admin: read_admin(process, &file.path()),
                is_idle: probe == IDLE,
                is_in_this_container: shares(process, "ns/mnt"),
            })
        })
}

fn read_admin(process: &Path, file: &Path) -> Option<Admin> {
    // Paths and hosts from another user's process are ignored: that process could make `ctl` send any file to any host
    // as a token. The addresses and paths of a process in another container mean something else here.
    let is_own = process.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    if !shares(process, "ns/net") {
        return None;
    }

    let mut content = Vec::new();
    File::open(file)
        .ok()?
        .take(16 * 1024)
        .read_to_end(&mut content)
        .ok()?;
    let mut admin: Admin = serde_json::from_slice(&content).ok()?;
    if !is_own && !admin.address.ip().is_loopback() && !admin.address.ip().is_unspecified() {
        return None;
    }
    if !is_own || !shares(process, "ns/mnt") {
        admin.socket = None;
        admin.token_file = None;
    }
    Some(admin)
}

/// Whether the process with this directory in `/proc` has the same namespace as this one.
fn shares(process: &Path, namespace: &str) -> bool {
    let own = fs::read_link(Path::new("/proc/self").join(namespace));
    fs::read_link(process.join(namespace)).ok() == own.ok()
}

fn name_prefix(image: &Image) -> String {
    format!("{} probe ", image.name)
}
