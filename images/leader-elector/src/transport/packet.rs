//! The format of packets between members.
//!
//! ```text
//! length u32 | version u16 | kind u8 | group u128 | sequence u64 | payload | code, 16 bytes
//! ```
//!
//! Numbers are big-endian. The length counts the bytes after it. The code authenticates all bytes
//! before it, and is present only if members share a secret. The payload is read after the version,
//! the code, the sequence and the group were checked.

use std::ops::Range;

use hmac::{Hmac, KeyInit, Mac};
use raft_leases::bootstrap::{GroupId, Hello};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::Refused;

/// Size of the length field.
const LENGTH_BYTES: usize = 4;
/// Size of all fields before the payload.
pub(super) const HEADER_BYTES: usize = LENGTH_BYTES + 2 + 1 + 16 + 8;
/// Half of a SHA-256. 128 bits cannot be guessed while a connection is open.
const CODE_BYTES: usize = 16;
/// Memory that is reserved for each read.
const READ_BYTES: usize = 16 * 1024;
/// A larger buffer is released when it is empty.
pub(super) const BUFFER_BYTES_KEPT: usize = 64 * 1024;

/// Kind of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Describes the sender. Sent first, and again after a change.
    Hello = 1,
    Frame = 2,
}

/// Writes and signs the packets of one direction of a connection.
#[derive(Clone)]
pub(super) struct Key {
    /// The version of the peer protocol on which both sides have agreed.
    version: u16,
    /// `None` if the packets are not signed, because TLS protects the connection or nothing does.
    code: Option<Hmac<Sha256>>,
}

/// Checks the packets of one connection.
pub(super) struct PacketVerifier {
    key: Key,
    sequence: u64,
}

/// A packet that has passed all checks.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Packet<'b> {
    pub(super) kind: Kind,
    pub(super) group: GroupId,
    pub(super) payload: &'b [u8],
}

/// Divides a stream of bytes into packets.
#[derive(Default)]
pub(super) struct PacketSplitter {
    bytes: Vec<u8>,
    /// Number of bytes that were already returned.
    taken: usize,
}

// === impl Key ===

impl Key {
    /// Packets are signed if there is a `secret`.
    pub(super) fn new(version: u16, secret: Option<&[u8; 32]>) -> Self {
        // HMAC accepts keys of any length, so this does not fail.
        let code = secret.and_then(|secret| Hmac::new_from_slice(secret).ok());
        Self { version, code }
    }

    #[cfg(test)]
    pub(super) fn version(&self) -> u16 {
        self.version
    }

    fn code_bytes(&self) -> usize {
        if self.code.is_some() { CODE_BYTES } else { 0 }
    }

    /// Appends a packet without its code. [`Key::seal`] adds the code later, because the thread that
    /// queues packets should not spend time on signing.
    pub(super) fn append(
        &self,
        bytes: &mut Vec<u8>,
        kind: Kind,
        group: GroupId,
        sequence: u64,
        payload: impl FnOnce(&mut Vec<u8>),
    ) {
        let start = bytes.len();
        bytes.extend_from_slice(&[0; LENGTH_BYTES]);
        bytes.extend_from_slice(&self.version.to_be_bytes());
        bytes.push(kind as u8);
        bytes.extend_from_slice(&group.0.to_be_bytes());
        bytes.extend_from_slice(&sequence.to_be_bytes());
        payload(bytes);
        bytes.resize(bytes.len() + self.code_bytes(), 0);
        let length = u32::try_from(bytes.len() - start - LENGTH_BYTES).unwrap_or(u32::MAX);
        bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    }

    /// Signs packets that [`Key::append`] has written, one after the other.
    pub(super) fn seal(&self, mut bytes: &mut [u8]) {
        let Some(key) = &self.code else { return };
        while let Some(length) = length(bytes) {
            let (packet, rest) = bytes.split_at_mut(LENGTH_BYTES + length);
            let (signed, code) = packet.split_at_mut(packet.len() - CODE_BYTES);
            let mac = key.clone().chain_update(&*signed).finalize().into_bytes();
            code.copy_from_slice(&mac[..CODE_BYTES]);
            bytes = rest;
        }
    }
}

// === impl PacketVerifier ===

impl PacketVerifier {
    pub(super) fn new(key: Key) -> Self {
        Self { key, sequence: 0 }
    }

    /// Checks that a packet is genuine, and that no packet is missing before it.
    pub(super) fn check<'b>(&mut self, packet: &'b [u8]) -> Result<Packet<'b>, Refused> {
        let end = packet
            .len()
            .checked_sub(self.key.code_bytes())
            .ok_or(Refused::Garbage)?;
        let (signed, code) = packet.split_at(end);
        let (header, payload) = signed
            .split_first_chunk::<HEADER_BYTES>()
            .ok_or(Refused::Garbage)?;
        let [_, _, _, _, v0, v1, kind, rest @ ..] = *header;
        if u16::from_be_bytes([v0, v1]) != self.key.version {
            return Err(Refused::Version);
        }
        if let Some(key) = &self.key.code {
            let mac = key.clone().chain_update(signed);
            mac.verify_truncated_left(code)
                .map_err(|_| Refused::Forged)?;
        }
        let mut group = [0; 16];
        let mut sequence = [0; 8];
        group.copy_from_slice(&rest[..16]);
        sequence.copy_from_slice(&rest[16..]);
        if u64::from_be_bytes(sequence) != self.sequence {
            return Err(Refused::Replayed);
        }
        self.sequence += 1;
        let kind = match kind {
            1 => Kind::Hello,
            2 => Kind::Frame,
            _ => return Err(Refused::Malformed),
        };
        Ok(Packet {
            kind,
            group: GroupId(u128::from_be_bytes(group)),
            payload,
        })
    }
}

// === impl Packet ===

impl Packet<'_> {
    /// Decodes a packet that must be a hello.
    pub(super) fn hello(&self) -> Result<Hello, Refused> {
        if self.kind != Kind::Hello {
            return Err(Refused::Malformed);
        }
        Hello::from_bytes(self.payload).map_err(|_| Refused::Malformed)
    }
}

// === impl PacketSplitter ===

impl PacketSplitter {
    /// Reads more bytes. Returns their number, or 0 at the end of the stream. Dropping the future loses
    /// no data.
    pub(super) async fn fill(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin + ?Sized),
    ) -> std::io::Result<usize> {
        if self.taken == self.bytes.len() {
            self.bytes.clear();
            self.bytes.shrink_to(BUFFER_BYTES_KEPT);
        } else {
            self.bytes.drain(..self.taken);
        }
        self.taken = 0;
        // Memory grows with the bytes that have arrived, not with the announced length.
        self.bytes.reserve(READ_BYTES);
        stream.read_buf(&mut self.bytes).await
    }

    /// Returns the next complete packet of at most `max` bytes.
    pub(super) fn take(&mut self, max: usize) -> Result<Option<&[u8]>, Refused> {
        let Some(length) = length(&self.bytes[self.taken..]) else {
            return Ok(None);
        };
        if length + LENGTH_BYTES > max {
            return Err(Refused::Oversized);
        }
        let range: Range<usize> = self.taken..self.taken + LENGTH_BYTES + length;
        if self.bytes.len() < range.end {
            return Ok(None);
        }
        self.taken = range.end;
        Ok(Some(&self.bytes[range]))
    }
}

/// Reads the length field at the start of `bytes`.
fn length(bytes: &[u8]) -> Option<usize> {
    let length = bytes.first_chunk::<LENGTH_BYTES>()?;
    Some(u32::from_be_bytes(*length) as usize)
}
