//! Encrypts a connection to a server.
//!
//! All requests of a turn are encrypted together, so they share a record and a system call. The worker reads into its
//! own buffer, and everything that was read is decrypted at once. So no data waits here for which epoll has no event.

use std::io::{self, BufRead, ErrorKind, Write};

use cache_protocol::Protocol;
use routing::Failure;
use routing::config::Address;
use rustls::ClientConnection;

use super::records::{Records, WRITE_BYTES_MAX};
use super::socket::Socket;
use crate::access::{Connector, ServerError};

/// The state of TLS on one connection.
#[derive(Debug)]
pub(super) struct Tls {
    session: ClientConnection,
    /// How many bytes of requests are encrypted, but not completely written. The core keeps them until then, so that it
    /// does not take the connection for idle.
    unwritten_bytes: usize,
    /// `None` for Redis, which accepts records that end anywhere.
    records: Option<Records>,
}

impl Tls {
    pub(super) fn new(
        connector: &Connector,
        address: &Address,
        protocol: Protocol,
    ) -> Result<Tls, ServerError> {
        let mut session = ClientConnection::new(connector.config()?, connector.name_of(address)?)?;
        // `write` keeps the limit, because it has to know where a record ends.
        session.set_buffer_limit(None);
        Ok(Tls {
            session,
            unwritten_bytes: 0,
            records: (protocol == Protocol::Memcache).then(Records::default),
        })
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// Encrypts and writes the first of `bytes`, and returns how many. After `WouldBlock`, the next call must begin
    /// with the same bytes.
    pub(super) fn write(&mut self, socket: &mut Socket, bytes: &[u8]) -> io::Result<usize> {
        if self.unwritten_bytes == 0 {
            let length = match &mut self.records {
                Some(records) => records.take(bytes),
                None => bytes.len().min(WRITE_BYTES_MAX),
            };
            self.session.writer().write_all(&bytes[..length])?;
            self.unwritten_bytes = length;
        }
        self.flush(socket)?;
        Ok(std::mem::take(&mut self.unwritten_bytes))
    }

    /// Writes all records that are waiting.
    pub(super) fn flush(&mut self, socket: &mut Socket) -> io::Result<()> {
        while self.session.wants_write() {
            match self.session.write_tls(socket) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Decrypts bytes that the server has sent, and passes the content of each complete record to `deliver`.
    pub(super) fn decrypt(
        &mut self,
        mut bytes: &[u8],
        mut deliver: impl FnMut(&[u8]),
    ) -> Result<(), ServerError> {
        while !bytes.is_empty() {
            self.session.read_tls(&mut bytes)?;
            // Replies that have arrived before an error are valid.
            let state = self.session.process_new_packets();
            let mut reader = self.session.reader();
            while let Ok(content @ [_, ..]) = reader.fill_buf() {
                let length = content.len();
                deliver(content);
                reader.consume(length);
            }
            if state?.peer_has_closed() {
                return Err(Failure::Closed.into());
            }
        }
        Ok(())
    }

    /// Sends `close_notify`. Otherwise the server logs an error.
    pub(super) fn close(&mut self, socket: &mut Socket) {
        self.session.send_close_notify();
        // The connection is closed in any case.
        let _ = self.flush(socket);
    }
}
