//! Announces an admin address in the name of an abstract Unix socket, and reads the announcements of other processes.
//!
//! Such a name is visible in exactly one network namespace, needs no shared volume, and disappears with its process.
//! The socket does not listen, so it gives no access to the process.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use http_server::Problem;
use rustix::net::{AddressFamily, SocketAddrUnix, SocketFlags, SocketType, bind, socket_with};

/// `IMAGE/ADDRESS` follows. Images of different versions share a pod, so this format must stay.
const PREFIX: &str = "container-patterns/v1/";
const SOCKETS: &str = "/proc/net/unix";
/// Maximum number of processes in a pod.
pub(super) const PROCESSES_MAX: usize = 256;

/// The name of the image at each admin address.
pub(super) type Announcements = BTreeMap<SocketAddr, String>;

/// Announces this process for as long as the result is held.
///
/// # Errors
/// The kernel refuses the socket.
pub fn announce(image: &str, admin: SocketAddr) -> io::Result<OwnedFd> {
    let name = format!("{PREFIX}{image}/{admin}");
    let socket = socket_with(
        AddressFamily::UNIX,
        SocketType::STREAM,
        SocketFlags::CLOEXEC,
        None,
    )?;
    bind(
        &socket,
        &SocketAddrUnix::new_abstract_name(name.as_bytes())?,
    )?;
    Ok(socket)
}

/// The announcements in this network namespace.
///
/// # Errors
/// `/proc` cannot be read, or there are too many.
pub(crate) async fn find() -> Result<Announcements, Problem> {
    let reading = tokio::task::spawn_blocking(|| read(BufReader::new(File::open(SOCKETS)?)));
    reading.await?.map_err(|error| {
        Problem::internal(format!("finding the pod's processes in {SOCKETS} failed: {error}; run `ctl status` in each container"))
    })
}

/// Whether a process of this image runs at another address than `own`.
pub(super) fn has_sibling(image: &str, own: Option<SocketAddr>) -> bool {
    let announced = File::open(SOCKETS).and_then(|file| read(BufReader::new(file)));
    announced
        .unwrap_or_default()
        .iter()
        .any(|(admin, other)| other == image && Some(*admin) != own)
}

fn read(sockets: impl BufRead) -> io::Result<Announcements> {
    let mut found = Announcements::new();
    for line in sockets.split(b'\n') {
        found.extend(parse(&line?));
        if found.len() > PROCESSES_MAX {
            return Err(io::Error::other(format!(
                "there are more than {PROCESSES_MAX}"
            )));
        }
    }
    Ok(found)
}

fn parse(line: &[u8]) -> Option<(SocketAddr, String)> {
    let (image, address) = abstract_name(line)?.strip_prefix(PREFIX)?.split_once('/')?;
    let address = address.parse().ok()?;
    is_image_name(image).then(|| (address, image.to_owned()))
}

fn abstract_name(line: &[u8]) -> Option<&str> {
    str::from_utf8(line)
        .ok()?
        .split_ascii_whitespace()
        .nth(7)?
        .strip_prefix('@')
}

pub(super) fn is_image_name(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || it == b'-')
}

/// The abstract sockets of this network namespace whose names have this prefix.
pub(super) fn sockets(prefix: &str) -> io::Result<Vec<String>> {
    let lines = BufReader::new(File::open(SOCKETS)?)
        .split(b'\n')
        .map_while(Result::ok);
    let names = lines.filter_map(|line| {
        abstract_name(&line)
            .filter(|name| name.starts_with(prefix))
            .map(str::to_owned)
    });
    Ok(names.take(PROCESSES_MAX).collect())
}
