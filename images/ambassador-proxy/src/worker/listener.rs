//! Binds the listening sockets of a pool, one for each worker.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use mio::net::{TcpListener, TcpStream, UnixListener};
use mio::{Interest, Registry, Token};
use routing::config::{Listen, PoolConfig};
use socket2::{Domain, SockRef, TcpKeepalive, Type};
use tracing::{debug, warn};

use super::socket::Socket;

/// The times of Redis. Without probes, a client whose machine has disappeared would keep its connections for ever.
const CLIENT_KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(300))
    .with_interval(Duration::from_secs(100))
    .with_retries(3);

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

/// The sockets on which one worker accepts the clients of a pool.
#[derive(Debug)]
pub(crate) enum Listener {
    /// One socket, or one for each loopback address of a name such as `localhost`.
    Tcp(Vec<TcpListener>),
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
            let addresses: Vec<_> = (host.as_str(), *port).to_socket_addrs()?.collect();
            let sockets = bind_host(&addresses, |address| {
                bind_for_workers(address, pool, workers, address_use)
            })?;

            let mut per_worker: Vec<Vec<_>> = (0..workers).map(|_| Vec::new()).collect();
            for of_address in sockets {
                for (of_worker, socket) in per_worker.iter_mut().zip(of_address) {
                    of_worker.push(socket);
                }
            }
            Ok(per_worker.into_iter().map(Listener::Tcp).collect())
        }
    }
}

/// Binds the first address of a host name. For a loopback address, also binds the name's loopback address of the other
/// family, because some clients of `localhost` use only 127.0.0.1, and others only `::1`.
fn bind_host<T>(
    addresses: &[SocketAddr],
    bind: impl Fn(SocketAddr) -> io::Result<T>,
) -> io::Result<Vec<T>> {
    let &first = addresses
        .first()
        .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the host name has no address"))?;
    let mut bound = vec![bind(first)?];

    let is_counterpart = |other: &&SocketAddr| {
        first.ip().is_loopback() && other.ip().is_loopback() && other.is_ipv4() != first.is_ipv4()
    };
    if let Some(&address) = addresses.iter().find(is_counterpart) {
        match bind(address) {
            Ok(sockets) => bound.push(sockets),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                warn!(%address, listen = %first, "another socket has the pool's second loopback address; listening only on the first");
            }
            // Containers without IPv6 list `::1` in /etc/hosts too.
            Err(error) => {
                debug!(%address, %error, "cannot listen on the pool's second loopback address")
            }
        }
    }
    Ok(bound)
}

/// Binds one socket for each worker.
fn bind_for_workers(
    address: SocketAddr,
    pool: &PoolConfig,
    workers: usize,
    address_use: AddressUse,
) -> io::Result<Vec<TcpListener>> {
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

fn reserve(address: SocketAddr, sharing: Sharing) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(sharing == Sharing::Shared)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn bind_tcp(address: SocketAddr, backlog: u32, sharing: Sharing) -> io::Result<TcpListener> {
    let socket = reserve(address, sharing)?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(TcpListener::from_std(socket.into()))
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
    /// The IP addresses and ports of the sockets. Empty for a Unix socket.
    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        match self {
            Listener::Tcp(sockets) => sockets.iter().flat_map(TcpListener::local_addr).collect(),
            Listener::Unix(_) => Vec::new(),
        }
    }

    pub(crate) fn register(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Listener::Tcp(sockets) => sockets
                .iter_mut()
                .try_for_each(|socket| registry.register(socket, token, Interest::READABLE)),
            Listener::Unix(listener) => registry.register(listener, token, Interest::READABLE),
        }
    }

    /// Accepts the next client. `keepalive` turns on TCP keep-alive probes.
    pub(crate) fn accept(&self, keepalive: bool) -> io::Result<Socket> {
        match self {
            Listener::Tcp(sockets) => {
                let stream = accept_from_any(sockets)?;
                // These calls fail if the client has disconnected. The first read will notice that.
                let _ = stream.set_nodelay(true);
                if keepalive {
                    let _ = SockRef::from(&stream).set_tcp_keepalive(&CLIENT_KEEPALIVE);
                }
                Ok(Socket::Tcp(stream))
            }
            Listener::Unix(listener) => Ok(Socket::Unix(listener.accept()?.0)),
        }
    }
}

/// Fails with `WouldBlock` only if no socket has a client, because all share one token.
fn accept_from_any(sockets: &[TcpListener]) -> io::Result<TcpStream> {
    for socket in sockets {
        match socket.accept() {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            result => return result.map(|(stream, _)| stream),
        }
    }
    Err(io::ErrorKind::WouldBlock.into())
}

#[test]
fn only_a_loopback_name_gets_a_second_address_and_works_without_it() {
    let bound = |hosts: &[&str], taken: &str| {
        let addresses: Vec<_> = hosts
            .iter()
            .map(|it| SocketAddr::new(it.parse().unwrap(), 1))
            .collect();
        let bind = |address: SocketAddr| match address.ip().to_string() {
            host if host == taken => Err(io::ErrorKind::AddrInUse.into()),
            host => Ok(host),
        };
        bind_host(&addresses, bind)
            .map(|hosts| hosts.join(" "))
            .ok()
    };
    assert_eq!(bound(&["::1", "127.0.0.1"], "").unwrap(), "::1 127.0.0.1");
    assert_eq!(
        bound(&["127.0.0.1", "127.0.1.1", "::1"], "").unwrap(),
        "127.0.0.1 ::1"
    );
    assert_eq!(
        bound(&["2001:db8::1", "192.0.2.1"], "").unwrap(),
        "2001:db8::1"
    );
    assert_eq!(bound(&["::1", "127.0.0.1"], "127.0.0.1").unwrap(), "::1");
    assert_eq!(bound(&["::1", "127.0.0.1"], "::1"), None);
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
