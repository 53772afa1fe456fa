//! Opens the socket of a connection to a server, at an address that [`resolver`] has confirmed.
//!
//! A worker has no runtime, so it polls the lookups itself. They wake it in the same way as commands do.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake};

use mio::{Interest, Token};
use routing::config::Address;
use routing::{ConnectionState, Failure, TableIndex, UpstreamIndex};
use tokio::time::{Sleep, sleep};

use super::connection::Connection;
use super::opening::Opening;
use super::socket::Socket;
use super::tls::Tls;
use super::{KIND_UPSTREAM, Worker};
use crate::access::ServerError;
use crate::server_link::{ServerLink, is_about_tls};

type Lookup<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The step at which a new connection waits.
pub(super) enum Dial {
    Resolving(Lookup<Vec<SocketAddr>>),
    ConnectingUnix,
    Connecting(Attempt),
    Confirming(SocketAddr, Lookup<bool>),
}

/// A TCP connection that its server has not accepted yet.
pub(super) struct Attempt {
    address: SocketAddr,
    /// The other addresses of the name, in the order in which they are tried.
    untried: Vec<SocketAddr>,
    /// Ends when it is the turn of the next address. `None` if there is no other.
    timer: Option<Pin<Box<Sleep>>>,
}

/// Wakes the event loop of a worker.
pub(super) struct LoopWaker(pub(super) mio::Waker);

impl Wake for LoopWaker {
    fn wake(self: Arc<Self>) {
        // This fails only if the worker has stopped.
        let _ = self.0.wake();
    }
}

impl Worker {
    /// Begins to connect to a server.
    pub(super) fn dial(&mut self, index: UpstreamIndex) {
        self.core.upstream_connecting(index);
        match self.first_step(index) {
            Ok(step) => {
                self.dials.insert(index, step);
                self.continue_opening(index);
            }
            Err(error) => self.fail_upstream(index, &error),
        }
    }

    /// Continues the connections that may have been waiting for a lookup.
    pub(super) fn poll_lookups(&mut self) {
        for index in self.dials.keys().copied().collect::<Vec<_>>() {
            if self.core.upstream_state(index) == Some(ConnectionState::Connecting) {
                self.continue_opening(index);
            }
        }
    }

    /// Takes all steps that need no waiting. Returns whether the socket is connected to the right server.
    pub(super) fn advance_dial(&mut self, index: UpstreamIndex) -> Result<bool, ServerError> {
        while let Some(step) = self.dials.get_mut(&index) {
            let mut context = Context::from_waker(&self.waker);
            let next = match step {
                Dial::Resolving(lookup) => match lookup.as_mut().poll(&mut context) {
                    Poll::Pending => return Ok(false),
                    Poll::Ready(addresses) => {
                        self.connect_tcp(index, &addresses, Failure::HostDown.into())?
                    }
                },
                Dial::ConnectingUnix => {
                    if !self.connection(index)?.socket.connected()? {
                        return Ok(false);
                    }
                    break;
                }
                Dial::Connecting(attempt) => {
                    let is_late = attempt
                        .timer
                        .as_mut()
                        .is_some_and(|timer| timer.as_mut().poll(&mut context).is_ready());
                    let address = attempt.address;
                    let untried = attempt.untried.clone();
                    let result = match self.connection(index)?.socket.connected() {
                        Ok(true) => Ok(()),
                        Ok(false) if is_late => Err(Failure::TimedOut.into()),
                        Ok(false) => return Ok(false),
                        Err(error) => Err(error.into()),
                    };
                    self.after_attempt(index, address, &untried, result)?
                }
                Dial::Confirming(address, lookup) => match lookup.as_mut().poll(&mut context) {
                    Poll::Pending => return Ok(false),
                    Poll::Ready(false) => self.first_step(index)?,
                    Poll::Ready(true) => {
                        self.connection(index)?.address = Some(Box::new(*address));
                        break;
                    }
                },
            };
            self.dials.insert(index, next);
        }
        self.dials.remove(&index);
        Ok(true)
    }

    fn first_step(&mut self, index: UpstreamIndex) -> Result<Dial, ServerError> {
        let server = self.core.server(index);
        if let Address::Unix(path) = &server.address {
            self.add_socket(index, Socket::connect_unix(path)?)?;
            return Ok(Dial::ConnectingUnix);
        }

        let link = ServerLink::of(server);
        let Some(name) = link.name.clone() else {
            let tls_error = link.discovery_error().filter(|it| is_about_tls(it.failure));
            return Err(tls_error.unwrap_or(Failure::NoPrimary.into()));
        };
        if link
            .resolved()
            .is_some_and(|address| name.is_trusted(address))
        {
            return self.connect_tcp(index, &name.addresses(), Failure::HostDown.into());
        }
        let wait_max = link.lookup_wait_max();
        let lookup = async move { name.resolve(wait_max).await.unwrap_or_default() };
        Ok(Dial::Resolving(Box::pin(lookup)))
    }

    /// Confirms an address that has accepted the connection, or else goes on with the next one.
    fn after_attempt(
        &mut self,
        index: UpstreamIndex,
        address: SocketAddr,
        untried: &[SocketAddr],
        result: Result<(), ServerError>,
    ) -> Result<Dial, ServerError> {
        let link = ServerLink::of(self.core.server(index));
        let name = link.name.clone().ok_or(Failure::HostDown)?;
        if let Err(error) = result {
            name.try_last(address);
            return self.connect_tcp(index, untried, error);
        }
        let wait_max = link.lookup_wait_max();
        let lookup = async move { name.confirm(address, wait_max).await };
        Ok(Dial::Confirming(address, Box::pin(lookup)))
    }

    /// Begins to connect to the first of these addresses. Returns `last_error` if no address is left.
    fn connect_tcp(
        &mut self,
        index: UpstreamIndex,
        addresses: &[SocketAddr],
        last_error: ServerError,
    ) -> Result<Dial, ServerError> {
        let (&address, untried) = addresses.split_first().ok_or(last_error)?;
        match Socket::connect_tcp(address) {
            Ok(socket) => self.add_socket(index, socket)?,
            Err(error) => return self.after_attempt(index, address, untried, Err(error.into())),
        }
        let link = ServerLink::of(self.core.server(index));
        Ok(Dial::Connecting(Attempt {
            address,
            untried: untried.to_vec(),
            timer: (!untried.is_empty()).then(|| Box::pin(sleep(link.address_wait_max()))),
        }))
    }

    fn add_socket(&mut self, index: UpstreamIndex, mut socket: Socket) -> Result<(), ServerError> {
        if !socket.is_spare() {
            let detail = "the proxy has too many open files";
            return Err(ServerError::new(Failure::Refused, detail));
        }
        let token = Token(index.position() << 2 | KIND_UPSTREAM);
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll
            .registry()
            .register(socket.source(), token, interest)?;

        let server = self.core.server(index);
        let link = ServerLink::of(server);
        let access = link.access();
        let mut connection = Connection::new(socket);
        if let Some(connector) = &access.tls {
            let tls = Tls::new(connector, &server.address, link.protocol())?;
            connection.tls = Some(Box::new(tls));
        }
        self.openings.insert(index, Opening::new(access));
        self.upstreams.insert(index, connection);
        Ok(())
    }

    fn connection(&mut self, index: UpstreamIndex) -> Result<&mut Connection, Failure> {
        self.upstreams.get_mut(index).ok_or(Failure::Closed)
    }
}
