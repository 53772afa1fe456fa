//! JRMP, the wire protocol of Java RMI: handshake, calls, returns, registry lookup.
//!
//! A [`Connection`] is one stream to one endpoint. Calls are collected and sent by [`Connection::flush`]; a server
//! reads and replies to them in order, so many may be in flight. A reply has no length: it ends where its object ends.
//!
//! Not here: distributed garbage collection (the server of JMX holds its connections itself, until
//! they have been idle for two minutes), class loading, HTTP tunnelling.
//!
//! Source: Java RMI specification, chapter 10; `sun.rmi.transport`.

mod remote;
#[cfg(test)]
mod tests;

use std::io::{Read, Write};

use crate::serialization::{self, Graph, Input, JavaError, Limits, NodeId, Problem, Reader};

pub use remote::{Remote, SocketFactory, StubError};

/// `JRMI`, version 2, stream protocol.
const HANDSHAKE: [u8; 7] = *b"JRMI\x00\x02\x4b";

/// The server accepts the protocol.
const ACK: u8 = 0x4e;

const CALL: u8 = 0x50;
const RETURN: u8 = 0x51;
const DGC_ACK: u8 = 0x54;

const RETURN_VALUE: u8 = 1;
const RETURN_EXCEPTION: u8 = 2;

/// A buffer that has grown beyond this size is freed.
const OUT_KEPT_BYTES: usize = 256 * 1024;

/// Names an object within its server.
pub type ObjectId = [u8; 22];

/// Names a reply that carries remote objects, so that its arrival can be acknowledged.
pub type ReplyId = [u8; 14];

/// The well-known object id of an RMI registry.
pub const REGISTRY: ObjectId = [0; 22];

/// Identifies the method of a call. The registry uses operation numbers, and all other objects use hashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Method {
    /// Number of the operation; -1 if the hash alone identifies the method.
    pub operation: i32,
    /// First eight bytes, least significant first, of the SHA-1 of name and descriptor.
    pub hash: i64,
}

/// `lookup` of the registry: the third operation of its skeleton.
pub const LOOKUP: Method = Method {
    operation: 2,
    hash: 4_905_912_898_345_647_071,
};

/// The kind of return value that an RMI call has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Returns {
    /// One object, which may be null.
    Object,
    /// No value.
    Void,
}

/// The result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply {
    /// To be acknowledged if remote objects are in it.
    pub id: ReplyId,
    /// The result, or what was thrown.
    pub result: Result<NodeId, NodeId>,
}

/// A stream to an endpoint.
#[derive(Debug)]
pub struct Connection<S> {
    input: Input<S>,
    out: Vec<u8>,
    limits: Limits,
    /// Whether the last reply had a valid header.
    within_reply: bool,
}

// === impl Method ===

impl Method {
    /// A method of an interface.
    #[must_use]
    pub const fn hashed(hash: i64) -> Self {
        Self {
            operation: -1,
            hash,
        }
    }
}

// === impl Connection ===

impl<S: Read + Write> Connection<S> {
    /// Sends and receives the handshake.
    ///
    /// # Errors
    /// Errors of the stream, and [`Problem::Unexpected`] if the server does not speak JRMP.
    pub fn open(stream: S, limits: Limits) -> Result<Self, JavaError> {
        let mut connection = Self {
            input: Input::new(stream),
            out: Vec::new(),
            limits,
            within_reply: false,
        };
        connection.out.extend(HANDSHAKE);
        connection.flush()?;
        let input = &mut connection.input;
        let found = input.u8()?;
        if found != ACK {
            return input.unexpected(found, "the greeting of an RMI server");
        }
        // The server sends the address from which it sees this client, and expects it back.
        let length = input.u16()?;
        let host = input.short(length)?.to_vec();
        input.i32()?;
        connection.out.extend(length.to_be_bytes());
        connection.out.extend(host);
        connection.out.extend([0; 4]);
        Ok(connection)
    }

    /// Begins a call; its arguments are to be appended with the functions of [`crate::serialization`].
    pub fn call(&mut self, object: &ObjectId, method: Method) -> &mut Vec<u8> {
        self.out.push(CALL);
        serialization::push_header(&mut self.out);
        // A block of 34 bytes.
        self.out.extend([0x77, 0x22]);
        self.out.extend(object);
        self.out.extend(method.operation.to_be_bytes());
        self.out.extend(method.hash.to_be_bytes());
        &mut self.out
    }

    /// Acknowledges a reply that had remote objects in it; goes with the next call.
    pub fn acknowledge(&mut self, id: &ReplyId) {
        self.out.push(DGC_ACK);
        self.out.extend(id);
    }

    /// Sends the buffered output.
    ///
    /// # Errors
    /// Fails if writing to the stream fails.
    pub fn flush(&mut self) -> Result<(), JavaError> {
        let stream = self.input.source();
        let sent = stream.write_all(&self.out).and_then(|()| stream.flush());
        self.out.clear();
        self.out.shrink_to(OUT_KEPT_BYTES);
        sent.map_err(|error| self.input.error(Problem::Io(error)))
    }

    /// Reads the reply to the oldest call that has none yet.
    ///
    /// # Errors
    /// The stream's and those of serialization. After [`Problem::Aborted`] the next reply can be
    /// read, if the server sends one; after any other error nothing can.
    pub fn reply(&mut self, graph: &mut Graph, returns: Returns) -> Result<Reply, JavaError> {
        self.within_reply = false;
        let mut reader = Reader::new(&mut self.input, graph, &self.limits);
        let found = reader.input().u8()?;
        if found != RETURN {
            return reader.input().unexpected(found, "the reply to a call");
        }
        reader.header()?;
        let head: [u8; 15] = reader.block()?;
        let [kind, id @ ..] = head;
        self.within_reply = matches!(kind, RETURN_VALUE | RETURN_EXCEPTION);
        let result = match kind {
            RETURN_VALUE if returns == Returns::Void => Ok(NodeId::NULL),
            RETURN_VALUE => Ok(reader.object()?),
            RETURN_EXCEPTION => Err(reader.object()?),
            found => {
                let expected = "a returned value or an exception";
                return reader.input().unexpected(found, expected);
            }
        };
        Ok(Reply { id, result })
    }

    /// Whether the last [`Connection::reply`] that failed had a valid header. In that case the object in the reply
    /// caused the error.
    #[must_use]
    pub fn is_within_reply(&self) -> bool {
        self.within_reply
    }

    /// The stream, for its deadline.
    pub fn stream(&mut self) -> &mut S {
        self.input.source()
    }
}
