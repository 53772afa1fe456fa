//! Accepts new clients.

use std::io::{ErrorKind, Write};
use std::time::Duration;

use mio::{Interest, Token};
use routing::{PoolIndex, TableIndex};
use timestamps::MonotonicUs;

use super::connection::Connection;
use super::listener::Listener;
use super::socket::Socket;
use super::{KIND_CLIENT, Worker};

/// Pause after accepting has failed, for example because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about clients that cannot be accepted.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A listener with the pool whose clients connect there.
#[derive(Debug)]
pub(super) struct PoolListener {
    pub(super) listener: Listener,
    /// Index of the pool in the core.
    pub(super) pool: PoolIndex,
    /// Whether clients may wait to be accepted. Epoll reports new clients only once.
    pub(super) may_have_clients: bool,
    /// After a failure, the worker does not accept clients before this time.
    pub(super) retry_at: MonotonicUs,
}

impl Worker {
    /// Handles the event that clients wait at a listener.
    pub(super) fn listener_event(&mut self, index: usize) {
        if let Some(Some(listener)) = self.listeners.get_mut(index) {
            listener.may_have_clients = true;
            self.accept(index);
        }
    }

    /// Accepts clients again after the pause that follows a failure.
    pub(super) fn retry_listeners(&mut self) {
        for index in 0..self.listeners.len() {
            let Some(listener) = &self.listeners[index] else {
                continue;
            };
            if listener.may_have_clients && listener.retry_at <= self.now {
                self.accept(index);
            }
        }
    }

    /// Accepts the clients that wait at all listeners. The kernel would disconnect them if the listeners were closed
    /// before.
    pub(super) fn accept_waiting(&mut self) {
        for index in 0..self.listeners.len() {
            self.accept(index);
        }
    }

    /// Accepts all clients that wait at a listener.
    fn accept(&mut self, index: usize) {
        while let Some(listener) = &mut self.listeners[index] {
            let pool = listener.pool;
            match listener.listener.accept(self.core.keeps_alive(pool)) {
                Ok(socket) if socket.is_spare() => self.add_client(pool, socket),
                // The client is disconnected. Health checks and the admin port need the last file descriptors.
                Ok(_) => self.warn_of_refused_clients(&"too many open files"),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    listener.may_have_clients = false;
                    return;
                }
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    listener.retry_at = self.now + ACCEPT_PAUSE;
                    return self.warn_of_refused_clients(&error);
                }
            }
        }
    }

    /// Logs that clients cannot be served, but not for each of them, because there may be very many.
    fn warn_of_refused_clients(&mut self, error: &dyn std::fmt::Display) {
        if self.now >= self.next_accept_warning {
            self.next_accept_warning = self.now + WARNING_INTERVAL;
            tracing::warn!(%error, "failed to accept new clients; they are disconnected or left waiting");
        }
    }

    fn add_client(&mut self, pool: PoolIndex, mut socket: Socket) {
        let id = match self.core.accept(pool) {
            Ok(id) => id,
            Err(refusal) => {
                // The send buffer of a new socket is empty, so it has room for one line.
                let _ = socket.write(refusal);
                return self.lingering.take(socket, self.poll.registry(), self.now);
            }
        };
        let token = Token(id.index.position() << 2 | KIND_CLIENT);
        let interest = Interest::READABLE | Interest::WRITABLE;
        let registry = self.poll.registry();
        if let Err(error) = registry.register(socket.source(), token, interest) {
            tracing::warn!(%error, "closing a new client: its connection could not be added to epoll");
            self.core.remove_client(id.index);
            return;
        }
        self.clients.insert(id.index, Connection::accepted(socket));
    }
}
