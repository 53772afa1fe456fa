//! Connects to a program under test, over TCP or a Unix socket.

use std::fmt;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

/// Where a program accepts connections.
#[derive(Clone)]
pub(crate) enum Address {
    /// A TCP port on loopback.
    Port(u16),
    Socket(PathBuf),
}

/// A connection of either kind.
pub(crate) trait Stream: Read + Write + AsFd {}

impl<S: Read + Write + AsFd> Stream for S {}

impl Address {
    /// Opens a connection that does not block, and sends each write at once.
    pub(crate) fn connect(&self) -> io::Result<Box<dyn Stream>> {
        match self {
            Self::Port(port) => {
                let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, *port))?;
                stream.set_nodelay(true)?;
                stream.set_nonblocking(true)?;
                Ok(Box::new(stream))
            }
            Self::Socket(path) => {
                let stream = UnixStream::connect(path)?;
                stream.set_nonblocking(true)?;
                Ok(Box::new(stream))
            }
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port) => write!(formatter, "127.0.0.1:{port}"),
            Self::Socket(path) => path.display().fmt(formatter),
        }
    }
}
