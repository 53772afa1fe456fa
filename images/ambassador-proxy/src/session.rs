//! A connection on which the proxy sends its own queries to a server, for health checks and discovery.

mod reply;

use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use cache_protocol::Scan;
use cache_protocol::resp::{ReplyScan, push_request};
use resolver::{LOOKUP_WITHIN, Name};
use routing::Failure;
use routing::config::Address;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tls::{NameCheck, Setup, Verifier};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::access::{Access, Login, LoginAttempt, Refusals, ServerError};
pub(crate) use reply::Reply;

/// Longest reply, in bytes. A cluster whose slots are scattered has long ones.
const REPLY_BYTES_MAX: usize = 16 << 20;
/// After this time without traffic, the kernel checks that the server still exists.
const KEEPALIVE_AFTER: Duration = Duration::from_secs(15);
/// Pause between such checks while the server does not respond. Linux drops the connection after nine.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A server, and how to connect to it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target<'a> {
    pub address: &'a Address,
    pub access: &'a Access,
    /// Longest time for each step, such as connecting or a reply.
    pub timeout: Duration,
}

/// The role that a Redis server reports for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Primary,
    /// A replica or a Sentinel.
    Other,
    /// The server demands a password that only the clients have. Their connections check the role.
    Locked,
    /// The server does not respond, or the user lacks permission for `ROLE`.
    Unknown,
}

/// An open connection.
pub(crate) struct Session {
    stream: Box<dyn Stream>,
    /// Received bytes that belong to the next replies.
    input: Vec<u8>,
    timeout: Duration,
    address: Address,
    refusals: Arc<Refusals>,
}

// === impl Target ===

impl Target<'_> {
    /// Connects, with TLS if the pool has it.
    pub(crate) async fn open(self) -> Result<Session, ServerError> {
        let mut stream = self.connect().await?;
        if let Some(tls) = &self.access.tls {
            let connector = TlsConnector::from(tls.config()?);
            let handshake = connector.connect(tls.name_of(self.address)?, stream);
            stream = match timeout(self.timeout, handshake).await {
                Ok(Ok(stream)) => Box::new(stream),
                Ok(Err(error)) => return Err(ServerError::from(error).in_handshake()),
                Err(_) => return Err(Failure::TlsMissing.into()),
            };
        }
        Ok(Session {
            stream,
            input: Vec::new(),
            address: self.address.clone(),
            refusals: Arc::clone(&self.access.refusals),
            timeout: self.timeout,
        })
    }

    /// Connects, and authenticates if the pool has a password.
    pub(crate) async fn open_and_log_in(self) -> Result<Session, ServerError> {
        let mut session = self.open().await?;
        if let Some(login) = &self.access.login {
            session.log_in(login).await?;
        }
        Ok(session)
    }

    /// Whether anything listens at the address, even a server that hangs.
    pub(crate) async fn accepts_connections(self) -> bool {
        self.connect().await.is_ok()
    }

    /// Replaces the error of a connection that the server has closed, if the reason is that the server expects TLS.
    pub(crate) async fn explain(self, error: ServerError) -> ServerError {
        if error.is_closed_connection() && self.access.tls.is_none() && self.speaks_tls().await {
            return Failure::TlsExpected.into();
        }
        error
    }

    /// Begins a TLS handshake that trusts no CA. A server with TLS gets as far as its certificate, or an alert.
    async fn speaks_tls(self) -> bool {
        let verifier = Verifier::new(tls::authorities(&[]), NameCheck::Never);
        let Ok(config) = Setup::default().client(verifier, None) else {
            return false;
        };
        let Ok(stream) = self.connect().await else {
            return false;
        };
        // An IP address is not sent to the server, so it does not matter which one this is.
        let name = ServerName::from(std::net::Ipv4Addr::UNSPECIFIED);
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let Ok(Err(error)) = timeout(self.timeout, handshake).await else {
            return false;
        };
        let failure = ServerError::from(error).failure;
        matches!(
            failure,
            Failure::TlsUntrusted | Failure::TlsExpired | Failure::Tls
        )
    }

    async fn connect(self) -> Result<Box<dyn Stream>, ServerError> {
        if let Address::Unix(path) = self.address {
            let stream = within(self.timeout, UnixStream::connect(path)).await?;
            return Ok(Box::new(stream));
        }
        let name = Name::existing(&self.address.to_string());
        let wait_max = if name.is_new() {
            LOOKUP_WITHIN
        } else {
            self.timeout
        };
        let addresses = name
            .resolve(wait_max)
            .await
            .map_err(|error| ServerError::new(Failure::HostDown, error.to_string()))?;

        let mut last_error = Failure::HostDown.into();
        for address in addresses {
            let connecting = async { timeout(self.timeout, TcpStream::connect(address)).await? };
            match name.connect(address, self.timeout, connecting).await {
                Ok(stream) => {
                    stream.set_nodelay(true)?;
                    keep_alive(&stream)?;
                    return Ok(Box::new(stream));
                }
                Err(error) => last_error = error.into(),
            }
        }
        Err(last_error)
    }
}

// === impl Session ===

impl Session {
    /// Authenticates to a Redis server or a Sentinel.
    pub(crate) async fn log_in(&mut self, login: &Login) -> Result<(), ServerError> {
        let mut attempt = LoginAttempt::default();
        let mut refusal = "the password file cannot be read".to_owned();
        while let Some(command) = login.next_command(&mut attempt) {
            self.send(&command).await?;
            let Reply::Error(reply) = self.reply().await? else {
                login.accepted(&self.address, &attempt);
                return Ok(());
            };
            if Failure::of_handshake(reply.as_bytes()) == Failure::Rejected {
                return Err(ServerError::new(Failure::Rejected, reply));
            }
            refusal = reply;
        }
        let detail = format!("authentication failed: {refusal}");
        Err(ServerError::new(Failure::Handshake, detail))
    }

    /// Sends Redis commands together, and returns their replies. A missing permission gets into the log and the status.
    pub(crate) async fn query<const N: usize>(
        &mut self,
        commands: [&[&str]; N],
    ) -> Result<[Reply; N], ServerError> {
        let replies = self.attempt(commands).await?;
        for (command, reply) in commands.into_iter().zip(&replies) {
            self.refusals.note(&self.address, command, reply.refusal());
        }
        Ok(replies)
    }

    /// Does the same as [`Session::query`] for commands that have an alternative, so that a refusal does not matter.
    pub(crate) async fn attempt<const N: usize>(
        &mut self,
        commands: [&[&str]; N],
    ) -> Result<[Reply; N], ServerError> {
        let mut request = Vec::new();
        for command in commands {
            let args: Vec<&[u8]> = command.iter().map(|arg| arg.as_bytes()).collect();
            push_request(&mut request, &args);
        }
        self.send(&request).await?;

        let mut replies = [const { Reply::Nil }; N];
        for reply in &mut replies {
            *reply = self.reply().await?;
        }
        Ok(replies)
    }

    pub(crate) async fn role(&mut self) -> Role {
        let Ok([reply]) = self.query([&["ROLE"]]).await else {
            return Role::Unknown;
        };
        match reply.items().first().map(Reply::text) {
            Some("master") => Role::Primary,
            Some(_) => Role::Other,
            None if matches!(&reply, Reply::Error(text) if text.starts_with("NOAUTH")) => {
                Role::Locked
            }
            None => Role::Unknown,
        }
    }

    /// Sends a memcached command, and returns the first line of the reply.
    pub(crate) async fn query_line(&mut self, command: &str) -> Result<String, ServerError> {
        self.send(command.as_bytes()).await?;
        while !self.input.contains(&b'\n') {
            within(self.timeout, self.receive()).await?;
        }
        let text = String::from_utf8_lossy(&self.input);
        Ok(text.lines().next().unwrap_or_default().to_owned())
    }

    /// Waits without a limit for the next reply of a Redis server, such as a published message.
    pub(crate) async fn message(&mut self) -> Result<Reply, ServerError> {
        let invalid = || ServerError::unusable("the reply is not valid RESP");
        let mut scan = ReplyScan::default();
        loop {
            if !self.input.is_empty()
                && let Scan::Done(length) = scan.scan(&self.input).map_err(|_| invalid())?
            {
                let reply = Reply::parse(&self.input[..length]).ok_or_else(invalid);
                self.input.drain(..length);
                return reply;
            }
            self.receive().await?;
        }
    }

    async fn reply(&mut self) -> Result<Reply, ServerError> {
        within(self.timeout, self.message()).await
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), ServerError> {
        let written = within(self.timeout, self.stream.write_all(bytes)).await;
        let result = written.and(within(self.timeout, self.stream.flush()).await);
        if let Err(error) = &result
            && error.failure != Failure::TimedOut
        {
            // Before it closed the connection, the server may have sent a TLS alert with the reason.
            timeout(self.timeout, self.receive())
                .await
                .unwrap_or(Ok(()))?;
        }
        result
    }

    async fn receive(&mut self) -> Result<(), ServerError> {
        if self.input.len() > REPLY_BYTES_MAX {
            return Err(ServerError::unusable("the reply is longer than 16 MiB"));
        }
        self.input.reserve(8 * 1024);
        match self.stream.read_buf(&mut self.input).await? {
            0 => Err(Failure::Closed.into()),
            _ => Ok(()),
        }
    }
}

/// Lets the kernel notice a server whose machine has disappeared. A connection that waits for a published message or
/// for a blocking command has no timeout.
pub(crate) fn keep_alive(socket: &impl AsFd) -> std::io::Result<()> {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_AFTER)
        .with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(socket).set_tcp_keepalive(&keepalive)
}

/// Runs a step with a timeout.
async fn within<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, impl Into<ServerError>>>,
) -> Result<T, ServerError> {
    timeout(limit, step)
        .await
        .map_err(|_| Failure::TimedOut)?
        .map_err(Into::into)
}
