//! Binds the listening sockets of a pool, one for each worker.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use mio::net::{TcpListener, UnixListener};
use mio::{Interest, Registry, Token};
use routing::config::{Listen, PoolConfig};
use socket2::{Domain, SockRef, Type};

use super::socket::Socket;

/// Whether an address is new, or the workers still listen on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressUse {
    New,
    Own,
}

/// Whether other sockets may bind the same port (`SO_REUSEPORT`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sharing {
    Exclusive,
    Shared,
}

/// A socket on which one worker accepts clients.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

/// Binds the address of a pool for `workers` workers.
///
/// With TCP, the sockets of several workers share the port (`SO_REUSEPORT`), and the kernel spreads the clients over
/// them. A second proxy that was started by mistake could then take half of the clients unnoticed. To prevent that,
/// the port is first bound without sharing it. This check is left out if the pool has `reuseport: true`, or if this
/// process uses the port already ([`AddressUse::Own`]).
///
/// # Errors
/// The address cannot be resolved or bound.
pub(crate) fn bind(
    pool: &PoolConfig,
    workers: usize,
    address_use: AddressUse,
) -> io::Result<Vec<Listener>> {
    match &pool.listen {
        Listen::Unix { path, mode } => {
            if address_use == AddressUse::New {
                management::listener::ensure_path_is_free(path)?;
            }
            bind_unix(path, *mode, pool.backlog, workers)
        }
        Listen::Tcp { host, port } => {
            let address = (host.as_str(), *port)
                .to_socket_addrs()?
                .next()
                .ok_or_else(|| {
                    io::Error::new(io::ErrorKind::NotFound, "the host name has no address")
                })?;
            let sharing = if pool.reuseport || workers > 1 {
                Sharing::Shared
            } else {
                Sharing::Exclusive
            };
            if sharing == Sharing::Shared && !pool.reuseport && address_use == AddressUse::New {
                // This socket must not listen, because closing it would reset an early client.
                drop(reserve(address, Sharing::Exclusive)?);
            }
            (0..workers)
                .map(|_| bind_tcp(address, pool.backlog, sharing))
                .collect()
        }
    }
}

fn reserve(address: SocketAddr, sharing: Sharing) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(sharing == Sharing::Shared)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn bind_tcp(address: SocketAddr, backlog: u32, sharing: Sharing) -> io::Result<Listener> {
    let socket = reserve(address, sharing)?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(Listener::Tcp(TcpListener::from_std(socket.into())))
}

fn bind_unix(
    path: &Path,
    mode: Option<u32>,
    backlog: u32,
    workers: usize,
) -> io::Result<Vec<Listener>> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let socket = socket2::Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.bind(&socket2::SockAddr::unix(path)?)?;
    if let Some(mode) = mode {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))?;
    }
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    let listener: std::os::unix::net::UnixListener = socket.into();
    // All workers accept from the same queue of new clients.
    (0..workers)
        .map(|_| {
            Ok(Listener::Unix(UnixListener::from_std(
                listener.try_clone()?,
            )))
        })
        .collect()
}

impl Listener {
    /// The IP address and port of the socket. `None` for a Unix socket.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self {
            Listener::Tcp(listener) => listener.local_addr().ok(),
            Listener::Unix(_) => None,
        }
    }

    pub(crate) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Listener::Tcp(listener) => registry.register(listener, token, Interest::READABLE),
            Listener::Unix(listener) => registry.register(listener, token, Interest::READABLE),
        }
    }

    /// Accepts the next client. `keepalive` turns on TCP keep-alive probes.
    pub(crate) fn accept(&self, keepalive: bool) -> io::Result<Socket> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, _) = listener.accept()?;
                // These calls fail if the client has disconnected. The first read will notice that.
                let _ = stream.set_nodelay(true);
                if keepalive {
                    let _ = SockRef::from(&stream).set_keepalive(true);
                }
                Ok(Socket::Tcp(stream))
            }
            Listener::Unix(listener) => Ok(Socket::Unix(listener.accept()?.0)),
        }
    }
}

#[test]
fn the_check_of_a_port_takes_no_client_and_notices_another_proxy() {
    let address = testing::free_address();
    let check = reserve(address, Sharing::Exclusive).unwrap();
    assert!(std::net::TcpStream::connect(address).is_err());
    drop(check);

    let _other = bind_tcp(address, 1, Sharing::Shared).unwrap();
    let error = reserve(address, Sharing::Exclusive).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
}
