//! Sends many calls without waiting for each reply. The calls in flight are limited to what the buffers between both
//! sides can hold. Otherwise each side could wait for the other one to read.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use crate::rmi::{Connection, Method, ObjectId, Returns};
use crate::serialization::{Graph, JavaError, NodeId, Problem};

use super::stream::Stream;
use super::{SessionError, methods};

/// Maximum number of calls in flight.
const CALLS_MAX: usize = 512;

/// Maximum total size of the calls in flight, in bytes. A single call may be larger.
const BYTES_MAX: usize = 64 * 1024;

/// Bytes of a JMX call, except for its names.
const CALL_BYTES: usize = 256;
/// Time limit for the call that closes a session.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// A stream to a remote object, which after the login is the connection object of a session. There may be several: the
/// server serves each on a thread of its own.
#[derive(Debug)]
pub(super) struct Pipeline {
    pub(super) connection: Connection<Stream>,
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) object: ObjectId,
    pub(super) graph: Graph,
    /// The stream has lost its position in a message, so nothing more can be read.
    pub(super) broken: bool,
}

/// Calls of one method, one for each item.
pub(super) struct Calls<'a, T> {
    pub(super) method: Method,
    pub(super) items: &'a [T],
    /// Approximate size of the arguments, in bytes.
    pub(super) size: fn(&T) -> usize,
    /// Appends the arguments.
    pub(super) send: fn(&T, &mut Vec<u8>),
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

/// Receives a reply: the item of its call, its graph, and the result or the exception.
pub(super) type OnReply<'a, T> = dyn FnMut(&T, &Graph, Result<NodeId, NodeId>) + 'a;

// === impl Pipeline ===

impl Pipeline {
    /// The address of the server, for error messages.
    pub(super) fn name(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// One call, one reply.
    pub(super) fn call(
        &mut self,
        method: Method,
        deadline: Instant,
        arguments: impl FnOnce(&mut Vec<u8>),
    ) -> Result<NodeId, SessionError> {
        self.check()?;
        self.connection.stream().set_deadline(deadline);
        arguments(self.connection.call(&self.object, method));
        self.connection
            .flush()
            .map_err(|error| self.failed(error))?;

        let result = self
            .connection
            .reply(&mut self.graph, Returns::Object)
            .map_err(|error| self.failed(error))?
            .result;
        result.map_err(|thrown| SessionError::remote(self.graph.throwable(thrown)))
    }

    /// Sends the call that closes the session. Returns whether a reply can be expected.
    pub(super) fn send_close(&mut self) -> bool {
        if self.broken {
            return false;
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        self.connection.stream().set_deadline(deadline);
        self.connection.call(&self.object, methods::CLOSE);
        self.connection.flush().is_ok()
    }

    /// Sends all calls and reads their replies in order.
    pub(super) fn call_all<T>(
        &mut self,
        calls: Calls<'_, T>,
        deadline: Instant,
        each: &mut OnReply<'_, T>,
    ) -> Result<(), PipelineError> {
        self.check().map_err(PipelineError::Failed)?;
        self.connection.stream().set_deadline(deadline);
        let mut next = 0;
        let mut in_flight: VecDeque<usize> = VecDeque::with_capacity(CALLS_MAX);
        let mut bytes = 0;
        for (index, item) in calls.items.iter().enumerate() {
            // Half a window at a time: one system call for many calls.
            if in_flight.len() <= CALLS_MAX / 2 && bytes <= BYTES_MAX / 2 {
                while next < calls.items.len() && in_flight.len() < CALLS_MAX {
                    let more = (calls.size)(&calls.items[next]) + CALL_BYTES;
                    if bytes + more > BYTES_MAX && bytes > 0 {
                        break;
                    }
                    let out = self.connection.call(&self.object, calls.method);
                    (calls.send)(&calls.items[next], out);
                    in_flight.push_back(more);
                    bytes += more;
                    next += 1;
                }
                if let Err(error) = self.connection.flush() {
                    return Err(PipelineError::Failed(self.failed(error)));
                }
            }
            bytes -= in_flight.pop_front().unwrap_or(0);
            let result = self
                .connection
                .reply(&mut self.graph, Returns::Object)
                .map_err(|error| self.stopped(error))?
                .result;
            if let Err(thrown) = result {
                let error = SessionError::remote(self.graph.throwable(thrown));
                if error.is_connection() {
                    self.broken = true;
                    return Err(PipelineError::Failed(error));
                }
            }
            each(item, &self.graph, result);
            // Replies that have already arrived can be read without waiting.
            if Instant::now() >= deadline && index + 1 < calls.items.len() {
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
        let within = self.connection.is_within_reply();
        let error = self.failed(error);
        match (failed, within) {
            (true, _) => PipelineError::Failed(error),
            (false, true) => PipelineError::Aborted(error),
            (false, false) => PipelineError::OutOfSync(error),
        }
    }

    fn check(&self) -> Result<(), SessionError> {
        if self.broken {
            let source = ErrorKind::NotConnected.into();
            return Err(SessionError::of_io(source, &self.name()));
        }
        Ok(())
    }

    fn failed(&mut self, error: JavaError) -> SessionError {
        self.broken = true;
        SessionError::of_stream(error, &self.name())
    }
}
