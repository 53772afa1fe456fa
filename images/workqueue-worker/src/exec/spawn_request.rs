//! Sends a command with its open files through a Unix socket, to a supervisor or to a shim.
//!
//! A message is the length of a [`SpawnRequest`] in four bytes, and the request as JSON. Shims of all versions read
//! this format.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::net::UnixStream;

use processes::descriptors;
use queue::name::{decoded, encoded, encoded_path};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::Spawn;

/// Maximum size of a request. Linux does not accept as many arguments and variables.
const REQUEST_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// A [`Spawn`] as text. An empty path stands for no file.
#[derive(Deserialize, Serialize)]
struct SpawnRequest {
    stdin: String,
    stdout: String,
    words: Vec<String>,
    env: Vec<(String, String)>,
}

impl From<&Spawn> for SpawnRequest {
    fn from(spawn: &Spawn) -> Self {
        let words = spawn.words.iter().map(|word| encoded(word.as_bytes()));
        let variable =
            |(name, value): &(String, OsString)| (name.clone(), encoded(value.as_bytes()));
        Self {
            stdin: spawn.stdin.as_deref().map_or(String::new(), encoded_path),
            stdout: spawn.stdout.as_deref().map_or(String::new(), encoded_path),
            words: words.collect(),
            env: spawn.env.iter().map(variable).collect(),
        }
    }
}

impl From<SpawnRequest> for Spawn {
    fn from(request: SpawnRequest) -> Self {
        let bytes = |text: &String| OsString::from_vec(decoded(text));
        let path = |text: &String| (!text.is_empty()).then(|| bytes(text).into());
        let variable = |(name, value)| (name, bytes(&value));
        Self {
            stdin: path(&request.stdin),
            stdout: path(&request.stdout),
            env: request.env.into_iter().map(variable).collect(),
            words: request.words.iter().map(bytes).collect(),
        }
    }
}

/// Sends a command with its open files.
pub(super) fn send(
    mut socket: &UnixStream,
    spawn: &Spawn,
    files: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let request = serde_json::to_vec(&SpawnRequest::from(spawn))?;
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    // With one message, the receiver wakes up only once.
    let message = [&length.to_be_bytes(), request.as_slice()].concat();
    let sent = descriptors::send(socket, &message, files)?;
    socket.write_all(&message[sent..])
}

/// Reads a command with its open files. Returns `None` if the socket closes without one.
pub(super) fn receive<const FILES: usize>(
    mut socket: &UnixStream,
) -> io::Result<Option<(Spawn, [OwnedFd; FILES])>> {
    let mut length = [0; 4];
    let (received, files) = descriptors::receive(socket, &mut length)?;
    if received == 0 {
        return Ok(None);
    }
    socket.read_exact(&mut length[received..])?;
    let length = u32::from_be_bytes(length);
    if length > REQUEST_BYTES_MAX {
        return Err(ErrorKind::InvalidData.into());
    }

    let mut request = vec![0; length as usize];
    socket.read_exact(&mut request)?;
    let spawn = Spawn::from(serde_json::from_slice::<SpawnRequest>(&request)?);
    let files = files.try_into().map_err(|_| Errno::MFILE)?;
    Ok(Some((spawn, files)))
}
