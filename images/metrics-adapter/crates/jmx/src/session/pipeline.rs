//! Sends many calls without waiting for each reply. The calls in flight are limited to what the buffers between both
//! sides can hold. Otherwise each side could wait for the other one to read.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use crate::rmi::{Connection, Method, ObjectId};
use crate::serialization::{Graph, JavaError, NodeId, Problem};

use super::SessionError;
use super::stream::Stream;

/// Maximum number of calls in flight.
const CALLS_MAX: usize = 512;

/// Maximum total size of the calls in flight, in bytes. A single call may be larger.
const BYTES_MAX: usize = 64 * 1024;

/// Bytes of a JMX call, except for its names.
const CALL_BYTES: usize = 256;

/// A connection to the server of an object, and how it was reached.
#[derive(Debug)]
pub(super) struct ServerConnection {
    pub(super) connection: Connection<Stream>,
    pub(super) host: String,
    pub(super) port: u16,
}

/// A stream to the connection object of a session. There may be several: the server serves each on a thread of its own.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) reached: ServerConnection,
    pub(super) object: ObjectId,
    pub(super) graph: Graph,
    /// The stream has lost its position in a message, so nothing more can be read.
    pub(super) broken: bool,
}

/// Calls of one method, each with its index.
pub(super) struct Calls<'a> {
    pub(super) method: Method,
    pub(super) range: Range<usize>,
    /// Approximate size of the arguments, in bytes.
    pub(super) size: &'a dyn Fn(usize) -> usize,
    /// Appends the arguments.
    pub(super) send: &'a mut dyn FnMut(usize, &mut Vec<u8>),
}

/// Why some calls got no reply.
#[derive(Debug)]
pub(super) enum PipelineError {
    /// The server or this client aborted the reply to the oldest call in flight.
    Aborted(SessionError),
    /// The next reply does not begin where expected: too little or too much of the previous one was read.
    OutOfSync(SessionError),
    /// The connection failed.
    Failed(SessionError),
}

/// Receives a reply: its index, its graph, and the result or the exception.
pub(super) type OnReply<'a> = dyn FnMut(usize, &Graph, Result<NodeId, NodeId>) + 'a;

// === impl ServerConnection ===

impl ServerConnection {
    pub(super) fn name(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }
}

// === impl Pipeline ===

impl Pipeline {
    pub(super) fn new(reached: ServerConnection, object: ObjectId) -> Self {
        Self {
            reached,
            object,
            graph: Graph::default(),
            broken: false,
        }
    }

    /// One call, one reply.
    pub(super) fn call(
        &mut self,
        method: Method,
        deadline: Instant,
        arguments: impl FnOnce(&mut Vec<u8>),
    ) -> Result<NodeId, SessionError> {
        self.check()?;
        let connection = &mut self.reached.connection;
        connection.stream().set_deadline(deadline);
        arguments(connection.call(&self.object, method));
        let reply = connection
            .flush()
            .and_then(|()| connection.reply(&mut self.graph, false));
        match reply {
            Ok(reply) => reply
                .result
                .map_err(|thrown| SessionError::remote(self.graph.throwable(thrown))),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Sends the call that closes the session. Returns false if sending fails.
    pub(super) fn send_close(&mut self, method: Method, deadline: Instant) -> bool {
        let connection = &mut self.reached.connection;
        connection.stream().set_deadline(deadline);
        connection.call(&self.object, method);
        !self.broken && connection.flush().is_ok()
    }

    /// Sends all calls and reads their replies in order.
    pub(super) fn call_all(
        &mut self,
        calls: Calls<'_>,
        deadline: Instant,
        each: &mut OnReply<'_>,
    ) -> Result<(), PipelineError> {
        self.check().map_err(PipelineError::Failed)?;
        self.reached.connection.stream().set_deadline(deadline);
        let Calls {
            method,
            range,
            size,
            send,
        } = calls;
        let mut next = range.start;
        let mut in_flight: VecDeque<usize> = VecDeque::with_capacity(CALLS_MAX);
        let mut bytes = 0;
        for index in range.clone() {
            // Half a window at a time: one system call for many calls.
            if in_flight.len() <= CALLS_MAX / 2 && bytes <= BYTES_MAX / 2 {
                while next < range.end && in_flight.len() < CALLS_MAX {
                    let more = size(next) + CALL_BYTES;
                    if bytes + more > BYTES_MAX && bytes > 0 {
                        break;
                    }
                    send(next, self.reached.connection.call(&self.object, method));
                    in_flight.push_back(more);
                    bytes += more;
                    next += 1;
                }
                if let Err(error) = self.reached.connection.flush() {
                    return Err(PipelineError::Failed(self.failed(error)));
                }
            }
            bytes -= in_flight.pop_front().unwrap_or(0);
            match self.reached.connection.reply(&mut self.graph, false) {
                Ok(reply) => {
                    if let Err(thrown) = reply.result {
                        let error = SessionError::remote(self.graph.throwable(thrown));
                        if error.is_connection() {
                            self.broken = true;
                            return Err(PipelineError::Failed(error));
                        }
                    }
                    each(index, &self.graph, reply.result);
                }
                Err(error) => return Err(self.stopped(error)),
            }
            // Replies that have already arrived can be read without waiting.
            if Instant::now() >= deadline && index + 1 < range.end {
                self.broken = true;
                return Err(PipelineError::Failed(SessionError::Deadline));
            }
        }
        Ok(())
    }

    /// Some replies cannot be read: an `Externalizable` does not say where its data ends, and `writeObject` may leave
    /// out fields that its class declares. Others are too large. In both cases, the replies for other beans are not
    /// lost.
    fn stopped(&mut self, error: JavaError) -> PipelineError {
        let failed = matches!(error.problem, Problem::Io(_) | Problem::End);
        let within = self.reached.connection.is_within_reply();
        let error = self.failed(error);
        match (failed, within) {
            (true, _) => PipelineError::Failed(error),
            (false, true) => PipelineError::Aborted(error),
            (false, false) => PipelineError::OutOfSync(error),
        }
    }

    fn check(&self) -> Result<(), SessionError> {
        if self.broken {
            let source = std::io::ErrorKind::NotConnected.into();
            return Err(SessionError::Io {
                target: self.reached.name(),
                source,
            });
        }
        Ok(())
    }

    fn failed(&mut self, error: JavaError) -> SessionError {
        self.broken = true;
        SessionError::of_stream(error, &self.reached.name())
    }
}
