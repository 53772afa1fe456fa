//! A connection to a Redis server. The crate `redis` has one too, but does not let its user check certificates.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use redis::{ConnectionLike, Parser, RedisResult, Value};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

/// Longest wait for a connection.
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// Longest wait for the response to a small command.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The server gets one more second for this number of bytes in a command.
const BYTES_PER_SECOND: u64 = 8 * 1024 * 1024;

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

/// Sends one command at a time. It must not be used after an error of the network.
pub(super) struct Connection {
    /// The socket below `stream`, for its time limits.
    socket: TcpStream,
    stream: Box<dyn Stream>,
    parser: Parser,
    response_timeout: Duration,
}

impl Connection {
    pub(super) fn plain(address: &(String, u16)) -> io::Result<Self> {
        let socket = connect(address)?;
        let stream = Box::new(socket.try_clone()?);
        Ok(Self::over(socket, stream))
    }

    /// Connects to a server whose certificate must have this name.
    pub(super) fn tls(
        address: &(String, u16),
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Self> {
        let mut socket = connect(address)?;
        let mut session = ClientConnection::new(config, name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            session.complete_io(&mut socket)?;
        }
        let stream = Box::new(StreamOwned::new(session, socket.try_clone()?));
        Ok(Self::over(socket, stream))
    }

    fn over(socket: TcpStream, stream: Box<dyn Stream>) -> Self {
        Self {
            socket,
            stream,
            parser: Parser::new(),
            response_timeout: RESPONSE_TIMEOUT,
        }
    }

    fn send(&mut self, command: &[u8]) -> RedisResult<()> {
        let response_timeout = RESPONSE_TIMEOUT + time_for(command.len());
        if response_timeout != self.response_timeout {
            self.socket.set_read_timeout(Some(response_timeout))?;
            self.response_timeout = response_timeout;
        }

        let Err(error) = self
            .stream
            .write_all(command)
            .and_then(|()| self.stream.flush())
        else {
            return Ok(());
        };
        // A server that closes the connection in the middle of a command may have said why.
        if matches!(
            error.kind(),
            ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
        ) {
            self.parser.parse_value(&mut self.stream)?.extract_error()?;
        }
        Err(error.into())
    }
}

impl ConnectionLike for Connection {
    fn req_packed_command(&mut self, command: &[u8]) -> RedisResult<Value> {
        self.send(command)?;
        self.parser.parse_value(&mut self.stream)
    }

    fn req_packed_commands(&mut self, _: &[u8], _: usize, _: usize) -> RedisResult<Vec<Value>> {
        Err((redis::ErrorKind::Client, "pipelines are not supported").into())
    }

    fn supports_pipelining(&self) -> bool {
        false
    }

    fn get_db(&self) -> i64 {
        0
    }

    fn check_connection(&mut self) -> bool {
        redis::cmd("PING").exec(self).is_ok()
    }

    fn is_open(&self) -> bool {
        true
    }
}

/// The additional time that a server may take to store this number of bytes.
pub(super) fn time_for(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / BYTES_PER_SECOND)
}

fn connect(address: &(String, u16)) -> io::Result<TcpStream> {
    let mut last_error = io::Error::new(ErrorKind::NotFound, "its host name does not resolve");
    for address in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&address, CONNECT_WITHIN) {
            Ok(socket) => {
                socket.set_nodelay(true)?;
                socket.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
                socket.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
                return Ok(socket);
            }
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}
