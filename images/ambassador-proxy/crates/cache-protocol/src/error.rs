//! The errors after which a stream of requests or replies cannot be read any further.

/// The bytes are not acceptable in the protocol, so the connection has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// The length in a RESP header is not a number.
    #[error("invalid length")]
    InvalidLength,
    /// A request announces too many arguments.
    #[error("invalid multibulk length")]
    InvalidArrayLength,
    /// An argument has a negative length, or is too long.
    #[error("invalid bulk length")]
    InvalidBulkLength,
    /// A request is an inline command, which nutcracker does not accept.
    #[error("expected '*'")]
    ExpectedArray,
    /// A request has no command, which nutcracker does not accept.
    #[error("empty request")]
    EmptyRequest,
    /// An argument is not a bulk string.
    #[error("expected '$'")]
    ExpectedBulk,
    /// An argument does not have the length that it announces.
    #[error("a bulk string does not end with CRLF")]
    UnterminatedBulk,
    /// An inline command exceeds the limit for a line.
    #[error("too big inline request")]
    InlineTooLong,
    /// A quoted argument of an inline command is not closed properly.
    #[error("unbalanced quotes in request")]
    UnbalancedQuotes,
    /// A client speaks the binary protocol of memcached.
    #[error("the binary protocol is not supported")]
    BinaryProtocol,
    /// A memcached command exceeds the limit for a line.
    #[error("line too long")]
    LineTooLong,
    /// A memcached value does not have the length that its command announces.
    #[error("bad data chunk")]
    BadDataChunk,
    /// A client speaks HTTP.
    #[error("this port serves Redis or memcached, not HTTP")]
    Http,
    /// A request exceeds the limit of its pool.
    #[error("the request is larger than the pool's request_max")]
    RequestTooLarge,
    /// A reply exceeds the limit for a line.
    #[error("a line of a reply is too long")]
    ReplyLineTooLong,
    /// A memcached reply announces a value without a usable length.
    #[error("a value has no valid length")]
    InvalidValueLength,
    /// A Redis reply lacks its line ending.
    #[error("a reply does not end with CRLF")]
    UnterminatedReply,
    /// The first byte of a Redis reply is not a type of RESP.
    #[error("a reply has an unknown type")]
    UnknownReplyType,
}
