//! Takes a new connection to a server through the steps before the core uses it: TLS, and authentication with
//! `server_password_file`.

use std::io::ErrorKind;
use std::sync::Arc;

use routing::Failure;
use routing::ejection::Server;
use tracing::warn;

use super::connection::Connection;
use crate::access::{Access, Login, LoginAttempt, ServerError};

/// Longest reply to `AUTH`, in bytes.
const REPLY_BYTES_MAX: usize = 4096;

/// A connection that is not ready for requests yet.
#[derive(Debug)]
pub(super) struct Opening {
    access: Arc<Access>,
    attempt: LoginAttempt,
    /// The part of the command `AUTH` that is not written yet.
    unsent: Vec<u8>,
    /// Whether the reply to `AUTH` is not complete yet.
    awaits_reply: bool,
    /// The last reply to `AUTH`, as far as it has arrived.
    reply: Vec<u8>,
}

/// How far a connection has come.
#[derive(Debug)]
pub(super) enum Progress {
    /// The server has to respond. If it does not, clients get this error.
    WaitsForServer(Failure),
    /// The server refuses all known passwords, and the file may be about to get the new one.
    WaitsForPassword,
    /// The server has sent this error, which is not about the password.
    Rejected(Vec<u8>),
    Ready,
}

impl Opening {
    pub(super) fn new(access: Arc<Access>) -> Opening {
        Opening {
            access,
            attempt: LoginAttempt::default(),
            unsent: Vec::new(),
            awaits_reply: false,
            reply: Vec::new(),
        }
    }

    /// Does all steps that are possible without waiting. `buffer` is memory for reading.
    pub(super) fn advance(
        &mut self,
        connection: &mut Connection,
        server: &Server,
        buffer: &mut [u8],
    ) -> Result<Progress, ServerError> {
        if !drive_handshake(connection, buffer)? {
            // Redis takes the handshake for the beginning of a command, and waits for the rest.
            return Ok(Progress::WaitsForServer(Failure::TlsMissing));
        }

        let access = Arc::clone(&self.access);
        match access.login.as_ref().filter(|login| login.has_file()) {
            Some(login) => self.log_in(login, connection, server, buffer),
            None => Ok(Progress::Ready),
        }
    }

    /// Tries one password after the other.
    fn log_in(
        &mut self,
        login: &Login,
        connection: &mut Connection,
        server: &Server,
        buffer: &mut [u8],
    ) -> Result<Progress, ServerError> {
        loop {
            if !self.awaits_reply {
                let Some(command) = login.next_command(&mut self.attempt) else {
                    return self.report_refusal(login, server);
                };
                self.unsent = command;
                self.reply.clear();
                self.awaits_reply = true;
            }
            if !self.exchange(connection, buffer)? {
                return Ok(Progress::WaitsForServer(Failure::TimedOut));
            }
            self.awaits_reply = false;
            match self.reply.first() {
                Some(b'+') => {
                    login.accepted(&server.address, &self.attempt);
                    server.login_accepted();
                    return Ok(Progress::Ready);
                }
                Some(b'-') if Failure::of_handshake(&self.reply) == Failure::Handshake => {}
                Some(b'-') => return Ok(Progress::Rejected(std::mem::take(&mut self.reply))),
                _ => return Err(Failure::Invalid.into()),
            }
        }
    }

    /// Sends `AUTH` and reads the reply. Returns whether the reply is complete.
    fn exchange(
        &mut self,
        connection: &mut Connection,
        buffer: &mut [u8],
    ) -> Result<bool, ServerError> {
        while !self.unsent.is_empty() {
            match connection.send(&self.unsent, buffer)? {
                Some(sent) => drop(self.unsent.drain(..sent)),
                None => return Ok(false),
            }
        }
        while connection.readable && !self.reply.ends_with(b"\n") {
            connection.receive(buffer, |bytes| self.reply.extend_from_slice(bytes))?;
            if self.reply.len() > REPLY_BYTES_MAX {
                return Err(Failure::Invalid.into());
            }
        }
        Ok(self.reply.ends_with(b"\n"))
    }

    fn report_refusal(&self, login: &Login, server: &Server) -> Result<Progress, ServerError> {
        let reply = self.reply.trim_ascii_end().escape_ascii().to_string();
        if server.login_refused(&reply) {
            warn!(server = %server.label, %reply, "a server refused server_user or the password in server_password_file; requests on new connections fail");
        }
        if login.refused() {
            Ok(Progress::WaitsForPassword)
        } else {
            Err(Failure::Handshake.into())
        }
    }
}

/// Goes on with the TLS handshake. Returns whether it is complete, or the connection has no TLS.
fn drive_handshake(connection: &mut Connection, buffer: &mut [u8]) -> Result<bool, ServerError> {
    while let Some(tls) = &mut connection.tls {
        match tls.flush(&mut connection.socket) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(connection.explain_write_error(error, buffer)),
        }
        if !tls.is_handshaking() {
            break;
        }
        if !connection.readable {
            return Ok(false);
        }
        connection
            .receive(buffer, |_| {})
            .map_err(ServerError::in_handshake)?;
    }
    Ok(true)
}
