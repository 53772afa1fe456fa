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

use crate::client::Client;
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::{close_after_error, fail_fragment, sender};
use crate::placement::crc16;
use crate::pool::Pool;
use crate::state::cursor::{CHECKSUMS, Position};
use crate::state::fragments::{Merge, MergedReply};
use crate::state::request::ExpectedReply;

/// Sends `SCAN` to the server that its cursor names.
pub(super) fn scan(client: &mut Client, upstreams: &mut Upstreams, frame: &[u8], args: &[Span]) {
    let servers = upstreams.pool(client.pool).server_count() as u64;
    let Some(cursor) = decimal(args[1].of(frame)) else {
        client.replies.answer(b"-ERR invalid cursor\r\n");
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
    let seq = client.replies.expect_merged(merged.with_owners(owners));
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
