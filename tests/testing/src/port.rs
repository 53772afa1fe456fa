//! Reserves ports for programs that are started later.

use std::net::{Ipv4Addr, SocketAddr};
use std::process;

use parking_lot::Mutex;
use socket2::{Domain, Socket, Type};

/// First port of a range that few programs use for their servers.
const SERVER_PORTS: u16 = 10_000;
/// First port that Linux gives to clients. After a test with many connections, few of these ports are
/// free in a row.
const CLIENT_PORTS: u16 = 32_768;

/// Sockets that are bound but never listen. While they exist, the kernel gives their ports to no other
/// program that requests a free port.
static HELD: Mutex<Vec<Socket>> = Mutex::new(Vec::new());

/// Reserves a TCP port of 127.0.0.1 until this process exits. Connections to the port are refused until
/// a server listens there. The server must set `SO_REUSEADDR`, as nearly all servers do.
///
/// # Panics
/// There is no free port.
pub fn free_port() -> u16 {
    hold(Ipv4Addr::LOCALHOST).port()
}

/// The first of `count` TCP ports in a row of 127.0.0.1, each reserved as by [`free_port`]. This is for
/// commands that compute their ports from a single number.
///
/// # Panics
/// There are not that many free ports in a row.
pub fn free_ports(count: u16) -> u16 {
    let blocks = (CLIENT_PORTS - SERVER_PORTS) / count;
    // Two processes seldom begin with the same block.
    let begin = u16::try_from(process::id() % u32::from(blocks)).unwrap();
    for block in (begin..blocks).chain(0..begin) {
        let first = SERVER_PORTS + block * count;
        let sockets: Option<Vec<Socket>> = (first..first + count).map(reserve).collect();
        if let Some(sockets) = sockets {
            HELD.lock().extend(sockets);
            return first;
        }
    }
    panic!("there are no {count} free ports in a row");
}

/// Binds a port, unless another socket is bound to it.
fn reserve(port: u16) -> Option<Socket> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).ok()?;
    socket
        .bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into())
        .ok()?;
    // Reuse is allowed only after binding, because two sockets that both allow it could be bound to the same port.
    socket.set_reuse_address(true).ok()?;
    Some(socket)
}

/// Reserves a TCP port like [`free_port`], but at a loopback address that no other process uses. So the
/// UDP port of the same number is free as well.
///
/// # Panics
/// There is no free port.
pub fn free_address() -> SocketAddr {
    let [_, a, b, c] = process::id().to_be_bytes();
    hold(Ipv4Addr::new(127, a, b, c))
}

fn hold(ip: Ipv4Addr) -> SocketAddr {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.set_reuse_address(true).unwrap();
    socket.bind(&SocketAddr::from((ip, 0)).into()).unwrap();
    let address = socket.local_addr().unwrap().as_socket().unwrap();
    HELD.lock().push(socket);
    address
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn ports_in_a_row_are_kept_for_servers_of_their_owner() {
        let [first, second] = [free_ports(3), free_ports(3)];
        assert!(first.abs_diff(second) >= 3, "{first} and {second}");

        let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap();
        let servers: Vec<TcpListener> = (first..first + 3).map(listen).collect();
        assert_eq!(servers.len(), 3);
    }
}
