//! `SCAN` over all servers of a pool, one after the other.
//!
//! The cursor that a client gets contains the server to ask next and the cursor of that server:
//! `cursor of the server * number of servers + index of the server`. So the client can continue a scan through any
//! connection, and also through another proxy with the same configuration.
//!
//! The primaries of a cluster change by themselves. So there the cursor also contains a checksum of their names, and a
//! scan begins again if they have changed. `SCAN` may return a key twice, but must not miss one.
//!
//! Keys that a server stores but does not own are left out, because no command can reach them.

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::push_request;
use cache_protocol::{Span, decimal};

use super::client::Client;
use super::failure::Failure;
use super::forward::{fail_fragment, sender};
use super::fragments::{Merge, MergedReply};
use super::pool::Pool;
use super::requests::close_after_error;
use super::upstreams::{ExpectedReply, Upstreams};
use crate::placement::crc16;

/// Number of different checksums of the primaries of a cluster.
const CHECKSUMS: u64 = 1024;

/// The server that a call of `SCAN` goes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Index of the server in the configuration.
    pub(crate) server: u64,
    /// Number of servers in the configuration.
    pub(crate) servers: u64,
    /// The checksum of the servers, if they are the primaries of a cluster.
    pub(crate) checksum: Option<u64>,
}

impl Position {
    /// The cursor for the client when this server has replied with `cursor`. `None` if the result has more than
    /// 64 bits.
    pub(crate) fn next_cursor(self, cursor: u64) -> Option<u64> {
        let next_cursor = self.next_cursor_without_checksum(cursor)?;
        match self.checksum {
            Some(checksum) if next_cursor > 0 => {
                Some(next_cursor.checked_mul(CHECKSUMS)? + checksum)
            }
            _ => Some(next_cursor),
        }
    }

    fn next_cursor_without_checksum(self, cursor: u64) -> Option<u64> {
        if cursor > 0 {
            return cursor.checked_mul(self.servers)?.checked_add(self.server);
        }
        // The client has all keys of this server, so the scan continues with the next one.
        // The cursor 0 ends the scan.
        let next_server = self.server + 1;
        if next_server < self.servers {
            Some(next_server)
        } else {
            Some(0)
        }
    }
}

/// Sends `SCAN` to the server that its cursor names.
pub(super) fn scan(client: &mut Client, upstreams: &mut Upstreams, frame: &[u8], args: &[Span]) {
    let servers = upstreams.pool(client.pool).server_count() as u64;
    let Some(cursor) = decimal(args[1].of(frame)) else {
        client.answer(b"-ERR invalid cursor\r\n");
        // Some clients do not read this error, and take it for the reply to their next request.
        return close_after_error(client, upstreams);
    };
    let checksum = checksum_of(upstreams.pool(client.pool));
    let cursor = match checksum {
        Some(checksum) if cursor % CHECKSUMS == checksum => cursor / CHECKSUMS,
        Some(_) => 0,
        None => cursor,
    };
    let position = Position {
        server: cursor % servers,
        servers,
        checksum,
    };

    let merged = MergedReply::new(Merge::Scan(position), false, 1, Vec::new());
    let pool = upstreams.pool(client.pool);
    let owners = pool.owners(vec![position.server as usize]);
    let seq = client.expect_merged(merged.with_owners(owners));
    let expected = ExpectedReply {
        seq,
        fragment: 0,
        kind: ReplyKind::Line,
    };
    let server_cursor = (cursor / servers).to_string();
    let mut server_args: Vec<&[u8]> = args.iter().map(|arg| arg.of(frame)).collect();
    server_args[1] = server_cursor.as_bytes();
    let sent: Result<u32, Failure> = upstreams.check_memory_budget().and_then(|()| {
        let server = position.server as usize;
        upstreams.send(sender(client, frame.len()), server, Some(expected), |out| {
            push_request(out, &server_args);
        })
    });
    if let Err(failure) = sent {
        fail_fragment(client, upstreams, expected, failure);
    }
}

/// The checksum of the primaries of a cluster. `None` for any other pool.
fn checksum_of(pool: &Pool) -> Option<u64> {
    let servers = pool.is_cluster().then_some(&pool.plan.health.servers)?;
    let labels: String = servers.iter().map(|server| server.label.as_str()).collect();
    Some(u64::from(crc16(labels.as_bytes())) % CHECKSUMS)
}
