//! The reasons for which a request fails, and the errors that clients get.

use crate::Protocol;

/// Errors of Redis servers that cannot serve any request at present.
const OVERLOAD_ERRORS: [&[u8]; 3] = [b"-OOM", b"-BUSY ", b"-LOADING"];

/// Why a request has failed. Where nutcracker has an error, the text is the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Failure {
    /// The server refuses connections, or every server is ejected.
    #[error("Connection refused")]
    Refused,
    /// The server did not reply within the timeout of the pool.
    #[error("Connection timed out")]
    TimedOut,
    /// The server reset the connection.
    #[error("Connection reset by peer")]
    Reset,
    /// The server closed the connection while the proxy was writing.
    #[error("Broken pipe")]
    BrokenPipe,
    /// The reply of the server is not valid in the protocol, or no request was waiting for it.
    #[error("Invalid argument")]
    Invalid,
    /// The host name of the server has no address, or the server is ejected in a pool with
    /// `eject_mode: fail_fast`.
    #[error("Host is down")]
    HostDown,
    /// There is no route to the server.
    #[error("No route to host")]
    Unreachable,
    /// The server closed the connection.
    #[error("unknown")]
    Closed,
    /// Too many requests, or too many bytes, wait for the server.
    #[error("too many requests are waiting for this server; try again later")]
    QueueFull,
    /// The connections of the worker hold more memory than `--memory-max` allows.
    #[error("the proxy has reached its memory limit; try again later")]
    OutOfMemory,
    /// The clients of the pool have as many dedicated connections as `own_connections` allows.
    #[error(
        "too many clients block, watch or subscribe; try again later, or raise the pool's own_connections"
    )]
    DedicatedLimit,
    /// The nodes of a cluster have refused the request with redirects until its timeout.
    #[error(
        "the request was not executed, because its slot is moving in the cluster; send it again"
    )]
    SlotIsMoving,
    /// The memcached server has no meta commands, or has those of an early version: it would read the value
    /// of `ms` as commands, or reply more than once.
    #[error("the memcached server of this key is too old for meta commands")]
    TooOld,
    /// The server refused the password, user, database or protocol version when the proxy connected.
    #[error("the server refused the password, user or database of its pool")]
    Handshake,
    /// The server has rejected a new connection for another reason, such as `maxclients`.
    #[error("the server rejected the connection")]
    Rejected,
    /// The server is a replica or a Sentinel.
    #[error("the server reports that it is not a primary")]
    NotPrimary,
    /// A replica is loading, or has no recent copy of the data.
    #[error("the replica is not in sync with its primary")]
    NotInSync,
    /// No Sentinel has named the primary yet.
    #[error("no Sentinel has named the primary of this pool; the log of the proxy has the reason")]
    NoPrimary,
    /// The proxy has closed the connection, because Sentinel or the cluster names another primary.
    #[error("the server of this request was replaced by another primary before it replied")]
    Replaced,
    /// No trusted CA has signed the certificate of the server.
    #[error("TLS failed: the certificate of the server is not trusted; check tls.ca")]
    TlsUntrusted,
    /// The certificate of the server was issued for another host.
    #[error("TLS failed: the certificate of the server is for another name; check tls.server_name")]
    TlsWrongName,
    /// The present time is outside the dates of the server's certificate.
    #[error("TLS failed: the certificate of the server has expired or is not valid yet")]
    TlsExpired,
    /// The server refuses the certificate of the proxy, or the lack of one.
    #[error(
        "TLS failed: the server requires a valid client certificate; check tls.cert and tls.key"
    )]
    TlsClientCertificate,
    /// The server has not responded to the TLS handshake, or not with TLS.
    #[error("TLS failed: the server did not respond to the handshake; check that its port has TLS")]
    TlsMissing,
    /// TLS has failed for any other reason.
    #[error("TLS failed; the log of the proxy has the reason")]
    Tls,
    /// The server speaks TLS, and the pool does not.
    #[error("the server expects TLS; set the key tls in its pool")]
    TlsExpected,
}

impl From<&std::io::Error> for Failure {
    fn from(error: &std::io::Error) -> Self {
        use std::io::ErrorKind as Kind;
        match error.kind() {
            Kind::ConnectionReset => Failure::Reset,
            Kind::BrokenPipe => Failure::BrokenPipe,
            Kind::TimedOut => Failure::TimedOut,
            Kind::HostUnreachable | Kind::NetworkUnreachable => Failure::Unreachable,
            Kind::InvalidInput => Failure::Invalid,
            _ => Failure::Refused,
        }
    }
}

impl Failure {
    /// Classifies an error reply to `AUTH`, `HELLO` or `SELECT` on a new connection. Most of these errors have the
    /// code `ERR`, so only their text shows whether the settings of the pool are wrong.
    pub fn of_handshake(reply: &[u8]) -> Failure {
        let reply = String::from_utf8_lossy(reply).to_lowercase();
        let words = [
            "pass", "auth", "noperm", "db index", "select", "noproto", "hello",
        ];
        if words.iter().any(|word| reply.contains(word)) && !reply.contains("protected mode") {
            Failure::Handshake
        } else {
            Failure::Rejected
        }
    }

    /// Whether a direct client would see a connection error, after which libraries reconnect.
    pub fn is_lost_server(self) -> bool {
        matches!(
            self,
            Failure::Refused
                | Failure::TimedOut
                | Failure::Reset
                | Failure::BrokenPipe
                | Failure::HostDown
                | Failure::Unreachable
                | Failure::Closed
                | Failure::NotPrimary
                | Failure::NoPrimary
                | Failure::Replaced
                | Failure::TlsMissing
        )
    }

    /// The error reply for a client.
    pub fn reply(self, protocol: Protocol) -> String {
        match protocol {
            Protocol::Redis => format!("-ERR {self}\r\n"),
            Protocol::Memcache => format!("SERVER_ERROR {self}\r\n"),
        }
    }
}

/// Whether this reply means that the server cannot serve any request at present.
#[inline]
pub fn is_overload_error(reply: &[u8]) -> bool {
    reply.first() == Some(&b'-') && OVERLOAD_ERRORS.iter().any(|error| reply.starts_with(error))
}

/// Whether an error is caused by the state of the server, and not by the request.
pub fn is_servers_fault(reply: &[u8]) -> bool {
    const OTHERS: [&[u8]; 3] = [b"-MISCONF ", b"-NOREPLICAS ", b"-MASTERDOWN "];
    is_overload_error(reply)
        || is_read_only(reply)
        || OTHERS.iter().any(|error| reply.starts_with(error))
}

/// Whether a replica has rejected a write.
pub fn is_read_only(error: &[u8]) -> bool {
    // Errors of scripts and transactions quote the original one.
    error.starts_with(b"-READONLY ")
        || memchr::memmem::find(error, b"READONLY You can't write").is_some()
}

/// Whether an error means that the server has become a replica.
pub fn is_demotion(error: &[u8]) -> bool {
    is_read_only(error) || is_forced_unblock(error)
}

/// Whether an error ends a blocking command because of a failover. Redis closes the connection after it.
pub fn is_forced_unblock(error: &[u8]) -> bool {
    error.starts_with(b"-UNBLOCKED force unblock")
}

/// Whether a node has refused a request because its cluster has lost a primary, or because it has just started.
pub fn is_cluster_down(reply: &[u8]) -> bool {
    reply.starts_with(b"-CLUSTERDOWN ")
}

/// Whether an error of a replica describes the replica itself, so that its primary may still serve the request.
pub fn is_replica_error(reply: &[u8]) -> bool {
    is_overload_error(reply)
        || is_cluster_down(reply)
        || reply.starts_with(b"-MASTERDOWN ")
        || is_demotion(reply)
}
