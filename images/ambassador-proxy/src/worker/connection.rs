//! A socket that is registered with epoll, and whether it can be read and written.
//!
//! Epoll reports only changes (edge-triggered). So the worker remembers that a socket is readable until a read has
//! taken everything, and that it is writable until a write was incomplete.

use std::io::{self, ErrorKind, Write};
use std::marker::PhantomData;
use std::net::SocketAddr;

use routing::{Failure, TableIndex};

use super::socket::Socket;
use super::tls::Tls;
use crate::access::ServerError;

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) socket: Socket,
    /// Whether there may be bytes to read.
    pub(super) readable: bool,
    /// Whether the send buffer of the kernel may have room.
    pub(super) writable: bool,
    /// Whether the connection is in the list of those that are read in the next turn.
    pub(super) is_listed: bool,
    /// Whether the peer has closed its side. Epoll reports nothing more, so the worker reads until the end.
    peer_has_closed: bool,
    /// `None` for clients, and for servers without TLS.
    pub(super) tls: Option<Box<Tls>>,
    /// The confirmed address of a server. Boxed, because clients have none.
    pub(super) address: Option<Box<SocketAddr>>,
}

impl Connection {
    /// The socket of a client, which can be read and written at once.
    pub(super) fn accepted(socket: Socket) -> Connection {
        Connection {
            readable: true,
            writable: true,
            ..Connection::new(socket)
        }
    }

    /// A socket for which an event will report when it can be read and written.
    pub(super) fn new(socket: Socket) -> Connection {
        Connection {
            socket,
            readable: false,
            writable: false,
            is_listed: false,
            peer_has_closed: false,
            tls: None,
            address: None,
        }
    }

    /// Remembers what an event reports.
    pub(super) fn handle_event(&mut self, event: &mio::event::Event) {
        self.readable |= event.is_readable() || event.is_read_closed() || event.is_error();
        self.writable |= event.is_writable();
        self.peer_has_closed |= event.is_read_closed() || event.is_error();
    }

    /// Reads from the socket.
    ///
    /// A read that does not fill the buffer has taken everything, so the next one waits for an event. If the peer has
    /// closed its side, the next read finds the end of the stream.
    #[inline]
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let result = uninterrupted(|| self.socket.read(buffer));
        match &result {
            Ok(length) if *length == buffer.len() || self.peer_has_closed => {}
            _ => self.readable = false,
        }
        result
    }

    /// Writes to the socket. An incomplete write has filled the send buffer, so the next one waits for an event.
    #[inline]
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let result = uninterrupted(|| self.socket.write(bytes));
        self.writable = matches!(&result, Ok(length) if *length == bytes.len());
        result
    }

    /// Reads once from a server, and passes what it has sent to `deliver`. `buffer` is memory for reading.
    #[inline]
    pub(super) fn receive(
        &mut self,
        buffer: &mut [u8],
        mut deliver: impl FnMut(&[u8]),
    ) -> Result<(), ServerError> {
        let bytes = match self.read(buffer) {
            Ok(0) => return Err(Failure::Closed.into()),
            Ok(length) => &buffer[..length],
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error.into()),
        };
        match &mut self.tls {
            Some(tls) => tls.decrypt(bytes, deliver),
            None => {
                deliver(bytes);
                Ok(())
            }
        }
    }

    /// Writes the first of `bytes` to a server, and returns how many. `None` if the next write has to wait for an
    /// event; it must then begin with the same bytes. `buffer` is memory for reading.
    #[inline]
    pub(super) fn send(
        &mut self,
        bytes: &[u8],
        buffer: &mut [u8],
    ) -> Result<Option<usize>, ServerError> {
        let result = match &mut self.tls {
            Some(tls) => {
                let result = tls.write(&mut self.socket, bytes);
                self.writable = result.is_ok();
                result
            }
            None => self.write(bytes),
        };
        match result {
            Ok(sent) => Ok(Some(sent)),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(self.explain_write_error(error, buffer)),
        }
    }

    /// Looks for a TLS alert that explains why the server has closed the connection.
    #[cold]
    pub(super) fn explain_write_error(
        &mut self,
        error: io::Error,
        buffer: &mut [u8],
    ) -> ServerError {
        if self.tls.is_some()
            && let Err(alert) = self.receive(buffer, |_| {})
            && alert.detail.is_some()
        {
            return alert;
        }
        error.into()
    }

    /// Signals to a server that no further request follows.
    pub(super) fn half_close(&mut self) {
        if let Some(tls) = &mut self.tls {
            tls.close(&mut self.socket);
        }
        // If the connection has failed, the next read reports that.
        let _ = self.socket.shut_down_write();
    }

    /// Closes a connection to a server.
    pub(super) fn close(mut self) {
        if let Some(tls) = &mut self.tls {
            tls.close(&mut self.socket);
        }
    }
}

/// Repeats a system call that a signal has interrupted.
#[inline]
fn uninterrupted(mut call: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// The sockets of clients or of servers. Each has the index that the core has given it.
pub(super) struct Connections<I>(Vec<Option<Connection>>, PhantomData<I>);

impl<I: TableIndex> Connections<I> {
    pub(super) fn new() -> Self {
        Self(Vec::new(), PhantomData)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, index: I) -> Option<&mut Connection> {
        self.0.get_mut(index.position())?.as_mut()
    }

    pub(super) fn insert(&mut self, index: I, connection: Connection) {
        let position = index.position();
        if self.0.len() <= position {
            self.0.resize_with(position + 1, || None);
        }
        self.0[position] = Some(connection);
    }

    pub(super) fn remove(&mut self, index: I) -> Option<Connection> {
        self.0.get_mut(index.position())?.take()
    }

    /// All indices up to the highest that has had a socket.
    pub(super) fn indices(&self) -> impl Iterator<Item = I> + use<I> {
        (0..self.0.len()).map(I::new)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (I, &Connection)> {
        self.indices()
            .zip(&self.0)
            .filter_map(|(index, slot)| Some((index, slot.as_ref()?)))
    }

    /// Adds a connection to the list `unread` for the next turn, if there may be more to read.
    pub(super) fn list_if_readable(&mut self, unread: &mut Vec<I>, index: I) {
        if let Some(connection) = self.get_mut(index)
            && connection.readable
            && !connection.is_listed
        {
            connection.is_listed = true;
            unread.push(index);
        }
    }
}
