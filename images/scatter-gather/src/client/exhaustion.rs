//! Tells a lack of descriptors or ports from an address that cannot be reached.

use std::io;
use std::net::{Ipv6Addr, SocketAddr, UdpSocket};

use rustix::io::Errno;

/// Whether connecting to `address` failed because this process cannot open more connections.
pub(super) fn is_cause_of(error: &io::Error, address: SocketAddr) -> bool {
    match Errno::from_io_error(error) {
        Some(Errno::NFILE | Errno::MFILE) => true,
        // No local port is free, or the machine has no IPv6 address to connect from.
        Some(Errno::ADDRNOTAVAIL) => address.is_ipv4() || !lacks_source_address(address),
        _ => false,
    }
}

/// Connecting a UDP socket selects a source address, but sends nothing and needs no TCP port.
fn lacks_source_address(address: SocketAddr) -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))
        .and_then(|socket| socket.connect(address))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}
