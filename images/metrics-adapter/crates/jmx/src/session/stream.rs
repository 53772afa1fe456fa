//! A TCP stream with a deadline instead of timeouts, in TLS or not.

#[cfg(test)]
mod tests;

use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use socket2::{SockRef, TcpKeepalive};

/// Longest wait for a connection to one address. There may be other addresses, and a client is waiting.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// Time without traffic before a TCP keepalive probe is sent, and between two probes.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// A connection ends when the JVM's host has acknowledged neither data nor probes for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A connected stream.
#[derive(Debug)]
pub(super) enum Stream {
    Plain(DeadlineStream),
    Tls(Box<StreamOwned<ClientConnection, DeadlineStream>>),
}

/// TCP whose reads and writes fail with [`ErrorKind::TimedOut`] after a point in time.
#[derive(Debug)]
pub(super) struct DeadlineStream {
    tcp: TcpStream,
    deadline: Instant,
}

// === impl Stream ===

impl Stream {
    /// Connects to the first address of a host that takes it. Resolving the name is the system's
    /// business and has the system's timeouts.
    pub(super) fn connect(
        host: &str,
        port: u16,
        tls: Option<&Arc<ClientConfig>>,
        deadline: Instant,
    ) -> io::Result<Self> {
        let bare = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'))
            .unwrap_or(host);
        let addresses: Vec<SocketAddr> = (bare, port).to_socket_addrs()?.collect();
        let tcp = connect_to_any(&addresses, deadline, CONNECT_MAX)?;
        tcp.set_nodelay(true)?;
        detect_dead_peer(&tcp)?;
        let timed = DeadlineStream { tcp, deadline };
        let Some(config) = tls else {
            return Ok(Self::Plain(timed));
        };
        let name = ServerName::try_from(bare.to_owned())
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        let client = ClientConnection::new(Arc::clone(config), name)
            .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
        Ok(Self::Tls(Box::new(StreamOwned::new(client, timed))))
    }

    pub(super) fn set_deadline(&mut self, deadline: Instant) {
        match self {
            Self::Plain(timed) => timed.deadline = deadline,
            Self::Tls(stream) => stream.sock.deadline = deadline,
        }
    }

    /// Closes the connection immediately, without sending anything.
    pub(super) fn shutdown(&mut self) {
        let timed = match self {
            Self::Plain(timed) => timed,
            Self::Tls(stream) => &mut stream.sock,
        };
        // The error of an already closed connection does not matter.
        let _ = timed.tcp.shutdown(Shutdown::Both);
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self, Self::Tls(_))
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(timed) => timed.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(timed) => timed.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(timed) => timed.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

// === impl DeadlineStream ===

impl Read for DeadlineStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.tcp.set_read_timeout(Some(time_left(self.deadline)?))?;
        self.tcp.read(buffer)
    }
}

impl Write for DeadlineStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.tcp
            .set_write_timeout(Some(time_left(self.deadline)?))?;
        self.tcp.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.tcp.flush()
    }
}

/// Lets the kernel tell a host that is gone from a JVM that is slow, so that a caller can wait as long as the
/// connection lives.
fn detect_dead_peer(tcp: &TcpStream) -> io::Result<()> {
    let socket = SockRef::from(tcp);
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE)
        .with_interval(KEEPALIVE);
    socket.set_tcp_keepalive(&keepalive)?;
    socket.set_tcp_user_timeout(Some(SILENCE_MAX))
}

/// Connects to the first address that accepts. Each address gets its share of the remaining time,
/// and at most `max`, so that an address that drops packets leaves time for the next ones.
fn connect_to_any(
    addresses: &[SocketAddr],
    deadline: Instant,
    max: Duration,
) -> io::Result<TcpStream> {
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host name has no address");
    for (address, to_come) in addresses.iter().zip((1..=addresses.len() as u32).rev()) {
        let left = time_left(deadline)?;
        let share = (left / to_come).min(max).max(Duration::from_micros(1));
        match TcpStream::connect_timeout(address, share) {
            Ok(tcp) => return Ok(tcp),
            // The caller's time is not up, only that for a connection.
            Err(error) if is_timeout(&error) && left > share => {
                failure = io::Error::other(format!("no connection within {share:?}"));
            }
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

pub(super) fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

fn time_left(deadline: Instant) -> io::Result<Duration> {
    let left = deadline.saturating_duration_since(Instant::now());
    // The system takes less than a microsecond for no timeout at all.
    if left < Duration::from_micros(1) {
        Err(ErrorKind::TimedOut.into())
    } else {
        Ok(left)
    }
}
