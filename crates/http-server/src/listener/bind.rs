//! Binds listening sockets.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixStream;
use std::path::Path;

use socket2::{Domain, Socket, Type};

/// How many connections may wait to be accepted. The system may have a lower limit.
const BACKLOG: i32 = 4096;

/// Binds `[HOST]:PORT`. Without a host, binds all IPv4 and IPv6 addresses.
pub(super) fn name(listen: &str) -> io::Result<TcpListener> {
    let addresses: Vec<SocketAddr> = match listen.strip_prefix(':') {
        Some(port) => {
            let port = port.parse::<u16>().map_err(io::Error::other)?;
            (Ipv6Addr::UNSPECIFIED, port).to_socket_addrs()?.collect()
        }
        None => listen.to_socket_addrs()?.collect(),
    };
    first(addresses)
}

/// Binds the first of these addresses that can be bound. IPv4 addresses are tried first, because some clients of
/// `localhost` use only IPv4.
///
/// An address that is in use ends the search with an error. Otherwise two processes could listen under the same host
/// name and port without noticing.
pub(super) fn first(mut addresses: Vec<SocketAddr>) -> io::Result<TcpListener> {
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host name has no address");
    for at in addresses {
        match address(at) {
            Err(error) if error.kind() != ErrorKind::AddrInUse => failure = error,
            result => return result,
        }
    }
    Err(failure)
}

/// Binds one address. `[::]` means all IPv4 and IPv6 addresses, whatever the system's default is. On a system without
/// IPv6, it means all IPv4 addresses.
pub fn address(at: SocketAddr) -> io::Result<TcpListener> {
    let both_families = || {
        let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
        socket.set_only_v6(false)?;
        socket.set_reuse_address(true)?;
        socket.bind(&at.into())?;
        prepared(socket.into())
    };
    let at = match at {
        SocketAddr::V6(all) if all.ip().is_unspecified() => match both_families() {
            Err(error) if error.kind() != ErrorKind::AddrInUse => {
                SocketAddr::from((Ipv4Addr::UNSPECIFIED, all.port()))
            }
            result => return result,
        },
        at => at,
    };
    prepared(TcpListener::bind(at)?)
}

/// Checks that a Unix socket may be created at a path: nothing is there, or only a socket that a dead process has
/// left behind.
///
/// # Errors
/// The path has a file that is not a socket, or a socket on which a process listens.
pub fn ensure_path_is_free(path: &Path) -> io::Result<()> {
    if std::fs::symlink_metadata(path).is_ok_and(|it| !it.file_type().is_socket()) {
        let message = "the path is taken by a file that is not a socket";
        return Err(io::Error::new(ErrorKind::AlreadyExists, message));
    }
    if UnixStream::connect(path).is_ok() {
        Err(ErrorKind::AddrInUse.into())
    } else {
        Ok(())
    }
}

/// Makes a socket non-blocking, and lets it listen with a backlog of [`BACKLOG`] connections.
pub(super) fn prepared(socket: TcpListener) -> io::Result<TcpListener> {
    socket.set_nonblocking(true)?;
    // The standard library listens with a backlog of only 128. A second call of `listen` raises it.
    rustix::net::listen(&socket, BACKLOG)?;
    Ok(socket)
}
