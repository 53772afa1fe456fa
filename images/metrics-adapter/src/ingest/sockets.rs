//! Binds the sockets of pushed inputs, sets their receive buffers, and reads how many datagrams the kernel dropped.

use std::io::ErrorKind;
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use mio::{Interest, Registry, Token};
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use super::counters::{ListenerCounters, Protocol, Transport};
use super::failures::RecentFailures;

#[cfg(test)]
mod tests;

/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 1024;

/// A socket with datagrams.
#[derive(Debug)]
pub(super) struct Datagrams {
    socket: DatagramSocket,
    pub(super) counts: Arc<ListenerCounters>,
    pub(super) failures: RecentFailures,
}

/// A socket with connections.
#[derive(Debug)]
pub(super) struct Connections {
    pub(super) socket: mio::net::TcpListener,
    pub(super) counts: Arc<ListenerCounters>,
    pub(super) failures: RecentFailures,
}

#[derive(Debug)]
enum DatagramSocket {
    Udp(mio::net::UdpSocket),
    Unix(
        mio::net::UnixDatagram,
        #[expect(dead_code, reason = "kept to be dropped")] SocketFile,
    ),
}

/// Removed when it is dropped.
#[derive(Debug)]
struct SocketFile(PathBuf);

// === impl ListenerCounters ===

impl ListenerCounters {
    fn new(
        transport: Transport,
        protocol: Protocol,
        address: String,
        socket: &Socket,
    ) -> Arc<Self> {
        Arc::new(Self {
            transport,
            protocol,
            address,
            inode: rustix::fs::fstat(socket.as_fd()).map_or(0, |stat| stat.st_ino),
            receive_buffer_bytes: socket.recv_buffer_size().unwrap_or(0) as u64,
            ..Self::default()
        })
    }

    /// The kernel has counted this far, in 32 bits.
    pub(super) fn saw_drops(&self, drops: u32) {
        self.kernel_drops
            .raise(extend_counter(self.kernel_drops.get(), drops));
    }

    /// Counts lines that were rejected just now.
    pub(super) fn add_rejected(&self, lines: u64) {
        if lines > 0 {
            self.rejected_lines.add(lines);
        }
    }
}

// === impl Datagrams ===

impl Datagrams {
    /// Binds a UDP socket.
    pub(super) fn udp(address: &str, protocol: Protocol, buffer: usize) -> anyhow::Result<Self> {
        let doing = || format!("listening on udp {address} failed");
        let socket = bind(address, Type::DGRAM).with_context(doing)?;
        let local = local_address(&socket).with_context(doing)?;
        grow_receive_buffer(&socket, &local, buffer);
        let counts = ListenerCounters::new(Transport::Udp, protocol, local, &socket);
        let socket = DatagramSocket::Udp(mio::net::UdpSocket::from_std(socket.into()));
        Ok(Self {
            socket,
            counts,
            failures: RecentFailures::default(),
        })
    }

    /// Binds a unix datagram socket. A socket file that a crashed process has left is replaced.
    pub(super) fn unix(
        path: &Path,
        mode: u32,
        protocol: Protocol,
        buffer: usize,
    ) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let doing = || format!("listening on unixgram {name} failed");
        remove_abandoned_socket(path).with_context(doing)?;
        let socket = Socket::new(Domain::UNIX, Type::DGRAM, None).with_context(doing)?;
        socket
            .bind(&SockAddr::unix(path).with_context(doing)?)
            .with_context(doing)?;
        let file = SocketFile(path.to_owned());
        let permissions = std::fs::Permissions::from_mode(mode);
        std::fs::set_permissions(path, permissions).with_context(doing)?;
        socket.set_nonblocking(true).with_context(doing)?;
        grow_receive_buffer(&socket, &name, buffer);
        let counts = ListenerCounters::new(Transport::Unixgram, protocol, name, &socket);
        let socket = DatagramSocket::Unix(mio::net::UnixDatagram::from_std(socket.into()), file);
        Ok(Self {
            socket,
            counts,
            failures: RecentFailures::default(),
        })
    }

    pub(super) fn register(&mut self, registry: &Registry, token: Token) -> std::io::Result<()> {
        match &mut self.socket {
            DatagramSocket::Udp(socket) => registry.register(socket, token, Interest::READABLE),
            DatagramSocket::Unix(socket, _) => registry.register(socket, token, Interest::READABLE),
        }
    }

    pub(super) fn fd(&self) -> RawFd {
        match &self.socket {
            DatagramSocket::Udp(socket) => socket.as_raw_fd(),
            DatagramSocket::Unix(socket, _) => socket.as_raw_fd(),
        }
    }
}

// === impl Connections ===

impl Connections {
    /// Binds a TCP socket.
    pub(super) fn tcp(address: &str, protocol: Protocol) -> anyhow::Result<Self> {
        let doing = || format!("listening on tcp {address} failed");
        let socket = bind(address, Type::STREAM).with_context(doing)?;
        socket.listen(BACKLOG).with_context(doing)?;
        let local = local_address(&socket).with_context(doing)?;
        let counts = ListenerCounters::new(Transport::Tcp, protocol, local, &socket);
        Ok(Self {
            socket: mio::net::TcpListener::from_std(socket.into()),
            counts,
            failures: RecentFailures::default(),
        })
    }
}

// === impl SocketFile ===

impl Drop for SocketFile {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_file(&self.0) {
            tracing::warn!(
                file = %self.0.display(),
                %error,
                "deleting the socket file failed; the next start tries again"
            );
        }
    }
}

/// Deletes a socket file on which no process listens. Fails if the path has any other file.
fn remove_abandoned_socket(path: &Path) -> anyhow::Result<()> {
    let Ok(metadata) = path.symlink_metadata() else {
        return Ok(());
    };
    if !metadata.file_type().is_socket() {
        anyhow::bail!(
            "the path of the Unix socket is taken by another kind of file; delete that file or use another path"
        );
    }

    match UnixDatagram::unbound()?.connect(path) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => anyhow::bail!(
            "the socket file exists already, and connecting to it failed: {error}; delete it if no other \
             process uses it"
        ),
        Ok(()) => anyhow::bail!(
            "the socket file exists already, and another process listens on it; stop that process or use \
             another path"
        ),
    }
    std::fs::remove_file(path).context("deleting the socket file of a former process failed")?;
    tracing::info!(file = %path.display(), "replacing a socket file on which no process listens");
    Ok(())
}

/// Reads from /proc how many datagrams the kernel has dropped for each UDP socket of `counts`.
///
/// The kernel can also report this number with each datagram, but then receiving takes a twentieth more time.
pub(super) fn read_kernel_drops<'a>(counts: impl IntoIterator<Item = &'a ListenerCounters>) {
    let tables = ["/proc/self/net/udp", "/proc/self/net/udp6"];
    let mut text = None;
    for counts in counts {
        if counts.transport != Transport::Udp {
            continue;
        }
        let read = || {
            tables
                .map(|path| std::fs::read_to_string(path).unwrap_or_default())
                .concat()
        };
        if let Some(drops) = drops_of(text.get_or_insert_with(read), counts.inode) {
            counts.saw_drops(drops);
        }
    }
}

/// The last column of the row of a socket.
fn drops_of(table: &str, inode: u64) -> Option<u32> {
    table.lines().find_map(|row| {
        let mut columns = row.split_ascii_whitespace().skip(9);
        (columns.next()?.parse() == Ok(inode)).then_some(())?;
        // Older kernels write it with a sign.
        columns
            .nth(2)?
            .parse::<i64>()
            .ok()
            .map(|drops| drops as u32)
    })
}

/// Extends a wrapping 32-bit counter to 64 bits: returns the value nearest to `known` that has
/// `low` as its low bits.
fn extend_counter(known: u64, low: u32) -> u64 {
    const ROUND: u64 = 1 << 32;
    let same_round = known / ROUND * ROUND + u64::from(low);
    if same_round + ROUND / 2 < known {
        same_round + ROUND
    } else if same_round > known + ROUND / 2 && same_round >= ROUND {
        same_round - ROUND
    } else {
        same_round
    }
}

/// Binds `host:port`; without a host, on all addresses of both families where there are two.
fn bind(address: &str, kind: Type) -> anyhow::Result<Socket> {
    let (host, port) = address.rsplit_once(':').context(
        "the address to listen on has no port; expected host:port, such as 127.0.0.1:8125",
    )?;
    let port: u16 = port.parse().ok().context(
        "the address to listen on is invalid: expected a port from 0 to 65535 after the colon",
    )?;
    let host = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    if host.is_empty() {
        let all = SocketAddr::from(([0_u16; 8], port));
        // A kernel without IPv6 has the other family only.
        return bind_to(all, kind)
            .or_else(|_| bind_to(SocketAddr::from(([0_u8; 4], port)), kind))
            .map_err(Into::into);
    }
    let addresses: Vec<SocketAddr> = (host, port).to_socket_addrs()?.collect();
    bind_first(addresses, kind)
}

/// Binds the first available address. IPv4 is preferred, as in the original exporters, because senders that support
/// only one family support IPv4.
fn bind_first(mut addresses: Vec<SocketAddr>, kind: Type) -> anyhow::Result<Socket> {
    addresses.sort_by_key(SocketAddr::is_ipv6);
    let mut refused = None;
    for address in addresses {
        match bind_to(address, kind) {
            Ok(socket) => return Ok(socket),
            // The error for the preferred address is the most useful one.
            Err(error) => refused = refused.or(Some(error)),
        }
    }
    Err(refused.map_or_else(
        || anyhow::anyhow!("the host name has no IP address"),
        Into::into,
    ))
}

fn bind_to(address: SocketAddr, kind: Type) -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.ip().is_unspecified() && address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    if kind == Type::STREAM {
        socket.set_reuse_address(true)?;
    }
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    Ok(socket)
}

fn local_address(socket: &Socket) -> anyhow::Result<String> {
    let address = socket.local_addr()?.as_socket();
    Ok(address
        .context("the kernel reports no IP address for the listening socket")?
        .to_string())
}

/// Raises the receive buffer, past the system's limit where that is allowed.
fn grow_receive_buffer(socket: &Socket, address: &str, wanted: usize) {
    if wanted == 0 {
        return;
    }
    if setsockopt(socket, sockopt::RcvBufForce, &wanted).is_err()
        && let Err(error) = socket.set_recv_buffer_size(wanted)
    {
        tracing::warn!(
            address,
            wanted,
            %error,
            "setting the size of the receive buffer failed; bursts of datagrams may be lost"
        );
        return;
    }
    // The kernel doubles the requested size, to account for its own overhead.
    let got = socket.recv_buffer_size().unwrap_or(0) / 2;
    if got < wanted {
        let limit = "net.core.rmem_max";
        tracing::warn!(
            address,
            wanted,
            got,
            limit,
            "the host limits the receive buffer to less than requested; bursts of \
             datagrams may be lost"
        );
    } else {
        tracing::debug!(
            address,
            wanted,
            got,
            "the receive buffer has the requested size"
        );
    }
}
