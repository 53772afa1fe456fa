//! Closes connections in a way that lets clients read their last replies.
//!
//! If a client still sends while the proxy closes the connection, the kernel resets it, and the client loses the
//! replies that it has not read. So the proxy first closes only its own side. It reads and discards what the client
//! sends until the client closes the connection too.

use std::io::ErrorKind;
use std::time::Duration;

use mio::{Interest, Registry, Token};
use slab::Slab;
use timestamps::MonotonicUs;

use super::socket::Socket;
use super::{KIND_LINGERING, READS_PER_TURN};

/// Longest wait for a client to close its side.
const LINGER_MAX: Duration = Duration::from_secs(30);
/// Maximum number of lingering connections. Further ones are closed at once.
const LINGERING_MAX: usize = 4096;

/// Connections whose last reply was written, and whose clients have not closed their side.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    /// Each socket with the time at which it is closed in any case.
    sockets: Slab<(Socket, MonotonicUs)>,
}

impl Lingering {
    /// Closes the proxy's side of a connection, and waits until the client closes its own.
    pub(super) fn take(&mut self, mut socket: Socket, registry: &Registry, now: MonotonicUs) {
        if self.sockets.len() >= LINGERING_MAX || socket.shut_down_write().is_err() {
            return;
        }
        let entry = self.sockets.vacant_entry();
        let token = Token(entry.key() << 2 | KIND_LINGERING);
        // This fails for a client that was refused, because its socket was not registered. That does no harm.
        let _ = registry.deregister(socket.source());
        if registry
            .register(socket.source(), token, Interest::READABLE)
            .is_ok()
        {
            entry.insert((socket, now + LINGER_MAX));
        }
    }

    /// Reads and discards what a client has sent. Closes the connection if the client has closed its side.
    pub(super) fn drain(&mut self, index: usize, buffer: &mut [u8], registry: &Registry) {
        let Some((socket, _)) = self.sockets.get_mut(index) else {
            return;
        };
        for _ in 0..READS_PER_TURN {
            match socket.read(buffer) {
                Ok(1..) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => {
                    self.sockets.remove(index);
                    return;
                }
            }
        }
        // There may be more to read. Registering the socket again causes another event.
        let token = Token(index << 2 | KIND_LINGERING);
        let _ = registry.reregister(socket.source(), token, Interest::READABLE);
    }

    /// Closes the connections that have waited too long for their clients.
    pub(super) fn expire(&mut self, now: MonotonicUs) {
        self.sockets.retain(|_, (_, until)| now < *until);
    }
}
