//! Lets the commands `healthcheck` and `ctl` find the running process of their image.
//!
//! A container engine starts those commands without the flags of the container. So the running process holds a file in
//! memory open, which has its addresses. That needs no writable folder, disappears with the process, and is right for
//! port 0.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

use crate::{Image, SharedArgs};

/// A running process of an image.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) probe: SocketAddr,
    /// `None` if the process is in another network.
    pub(crate) admin: Option<Admin>,
}

/// The ways into the admin interface of a process.
#[derive(Debug, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct Admin {
    pub(crate) address: SocketAddr,
    pub(crate) socket: Option<PathBuf>,
    /// The file with the token that has the most rights.
    pub(crate) token_file: Option<PathBuf>,
}

/// Publishes the addresses of this process for as long as the result is held.
pub(crate) fn publish(
    image: &Image,
    probe: SocketAddr,
    admin: SocketAddr,
    shared: &SharedArgs,
) -> Option<File> {
    // The command may run in another working folder.
    let absolute = |path: &PathBuf| std::path::absolute(path).ok();
    let admin = Admin {
        address: admin,
        socket: shared.admin_socket.as_ref().and_then(absolute),
        token_file: shared
            .token_files()
            .next()
            .and_then(|(_, _, path)| absolute(path)),
    };
    let name = format!("{}{probe}", name_prefix(image));
    let mut file = File::from(memfd_create(name, MemfdFlags::CLOEXEC).ok()?);
    // Without the content, `healthcheck` still finds the process by the name of the file.
    let _ = file.write_all(&serde_json::to_vec(&admin).unwrap_or_default());
    Some(file)
}

/// The running process of this image, if there is exactly one.
pub(crate) fn find(image: &Image) -> Option<Process> {
    let mut all = find_all(image);
    all.pop().filter(|_| all.is_empty())
}

/// All running processes of this image whose open files this user may see.
pub(crate) fn find_all(image: &Image) -> Vec<Process> {
    let prefix = format!("/memfd:{}", name_prefix(image));
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        // A child process has the file too, for the moment between its start and its `exec`.
        if let Some(process) = read(&entry.path(), &prefix)
            && !found.contains(&process)
        {
            found.push(process);
        }
    }
    found
}

/// Looks for the published file among the open files of the process with this folder in `/proc`.
fn read(process: &Path, prefix: &str) -> Option<Process> {
    let mut files = fs::read_dir(process.join("fd")).ok()?.flatten();
    files.find_map(|file| {
        let target = fs::read_link(file.path()).ok()?;
        let probe = target.to_str()?.strip_prefix(prefix)?.split(' ').next()?;
        Some(Process {
            probe: probe.parse().ok()?,
            admin: read_admin(process, &file.path()),
        })
    })
}

fn read_admin(process: &Path, file: &Path) -> Option<Admin> {
    // Paths and hosts from another user's process are ignored: that process could make `ctl` send any file to any host
    // as a token. The addresses and paths of a process in another container mean something else here.
    let is_own = process.metadata().ok()?.uid() == rustix::process::geteuid().as_raw();
    let is_shared = |namespace: &str| {
        let own = fs::read_link(Path::new("/proc/self").join(namespace));
        fs::read_link(process.join(namespace)).ok() == own.ok()
    };
    if !is_shared("ns/net") {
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
    if !is_own || !is_shared("ns/mnt") {
        admin.socket = None;
        admin.token_file = None;
    }
    Some(admin)
}

fn name_prefix(image: &Image) -> String {
    format!("{} probe ", image.name)
}
