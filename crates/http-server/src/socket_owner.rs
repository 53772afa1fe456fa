//! Finds the user who owns the other end of a local TCP connection.
//!
//! Every user of a host can reach its loopback addresses, so the address of a client permits nothing. The kernel knows
//! the owner of each socket in this network namespace; see sock_diag(7).

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::LazyLock;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, AF_INET6, IPPROTO_TCP, TCP_LISTEN};
use netlink_packet_sock_diag::inet::{ExtensionFlags, InetRequest, SocketId, StateFlags};
use parking_lot::Mutex;
use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink};

/// Stays open, so that a process without free descriptors can still be managed.
static KERNEL: LazyLock<Option<Mutex<OwnedFd>>> = LazyLock::new(|| {
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let protocol = Some(netlink::SOCK_DIAG);
    let socket =
        rustix::net::socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, protocol);
    socket.ok().map(Mutex::new)
});

/// The number that the kernel shows for all users that this user namespace does not map, if there are such users.
static UNMAPPED_USER: LazyLock<Option<u32>> = LazyLock::new(|| {
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    if map.split_whitespace().eq(["0", "0", "4294967295"]) {
        return None;
    }
    let number = fs::read_to_string("/proc/sys/kernel/overflowuid").unwrap_or_default();
    Some(number.trim().parse().unwrap_or(65534))
});

/// A socket as the kernel describes it.
#[derive(Clone, Copy, Debug)]
struct Socket {
    user: u32,
    /// Zero if no process has the socket open. The user is then zero too, which does not mean root.
    inode: u64,
}

/// Opens what a lookup needs, while descriptors are still free.
pub(crate) fn prepare() {
    LazyLock::force(&KERNEL);
    LazyLock::force(&UNMAPPED_USER);
}

/// Whether root or the user of this process has the socket with which `client` is connected to `server`.
pub(crate) fn is_own_user_or_root(client: SocketAddr, server: SocketAddr) -> bool {
    // Emulators and sandboxes such as QEMU and gVisor have only the table, which takes milliseconds to read.
    let socket = ask_kernel(client, server).or_else(|_| search_tables(client, server));
    socket.is_ok_and(|Socket { user, inode }| {
        let has_owner = inode != 0 && Some(user) != *UNMAPPED_USER;
        has_owner && [0, rustix::process::geteuid().as_raw()].contains(&user)
    })
}

fn ask_kernel(client: SocketAddr, server: SocketAddr) -> io::Result<Socket> {
    let request = InetRequest {
        family: if client.is_ipv4() { AF_INET } else { AF_INET6 },
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id: SocketId {
            source_address: client.ip(),
            source_port: client.port(),
            destination_address: server.ip(),
            destination_port: server.port(),
            interface_id: 0,
            // This value matches every socket.
            cookie: [0xff; 8],
        },
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    // The kernel responds before the write returns.
    let kernel = KERNEL.as_ref().ok_or(io::ErrorKind::Unsupported)?.lock();
    rustix::io::write(&*kernel, &bytes)?;
    let mut buffer = [0; 1024];
    let length = rustix::io::read(&*kernel, &mut buffer)?;
    let response = NetlinkMessage::<SockDiagMessage>::deserialize(&buffer[..length])
        .map_err(|error| io::Error::other(error.to_string()))?;
    match response.payload {
        // If the connection is gone, the kernel describes a listener on the client's port instead.
        NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(socket))
            if socket.header.state != TCP_LISTEN =>
        {
            Ok(Socket {
                user: socket.header.uid,
                inode: socket.header.inode.into(),
            })
        }
        _ => Err(io::ErrorKind::NotFound.into()),
    }
}

fn search_tables(client: SocketAddr, server: SocketAddr) -> io::Result<Socket> {
    for table in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
        for row in BufReader::new(File::open(table)?).lines() {
            if let Some(socket) = socket_in_row(&row?, client, server) {
                return Ok(socket);
            }
        }
    }
    Err(io::ErrorKind::NotFound.into())
}

/// Returns the socket of a row if it has these addresses; see `proc_net(5)`.
fn socket_in_row(row: &str, client: SocketAddr, server: SocketAddr) -> Option<Socket> {
    let columns: Vec<&str> = row.split_whitespace().collect();
    let [_, local, remote, _, _, _, _, user, _, inode, ..] = columns[..] else {
        return None;
    };
    (parse_address(local)? == client && parse_address(remote)? == server).then_some(Socket {
        user: user.parse().ok()?,
        inode: inode.parse().ok()?,
    })
}

/// An address has one or four words of 32 bits, each in the byte order of this machine.
fn parse_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = hex::decode(words).ok()?;
    for word in bytes.as_chunks_mut::<4>().0 {
        *word = u32::from_be_bytes(*word).to_ne_bytes();
    }
    let ip = match <[u8; 4]>::try_from(bytes) {
        Ok(bytes) => IpAddr::from(bytes),
        Err(bytes) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?),
    };
    let port = u16::from_str_radix(port, 16).ok()?;
    Some(SocketAddr::new(ip.to_canonical(), port))
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn a_client_has_an_owner_until_it_closes_its_socket() {
        // Java connects to IPv4 addresses with an IPv6 socket.
        for (listened, connected) in [
            ("127.0.0.1", "127.0.0.1"),
            ("127.0.0.1", "::ffff:127.0.0.1"),
            ("::1", "::1"),
        ] {
            let connection = TcpListener::bind((listened, 0)).and_then(|listener| {
                let stream = TcpStream::connect((connected, listener.local_addr()?.port()))?;
                Ok((stream, listener.accept()?))
            });
            let Ok((stream, (accepted, client))) = connection else {
                assert!(connected.contains(':'), "only IPv6 may be missing");
                continue;
            };
            let server = accepted.local_addr().unwrap();

            assert!(is_own_user_or_root(client, server), "{connected}");
            let inode = rustix::fs::fstat(&stream).unwrap().st_ino;
            assert_eq!(search_tables(client, server).unwrap().inode, inode);
            if let Ok(socket) = ask_kernel(client, server) {
                assert_eq!(socket.inode, inode);
            }

            drop(stream);
            assert!(!is_own_user_or_root(client, server), "{connected}");
        }
    }
}
