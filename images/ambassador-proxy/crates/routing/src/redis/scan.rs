//! `SCAN` over all servers of a pool, one after the other, and the scans of a single key.
//!
//! A cursor of `SCAN` names the next server, and has a checksum of the list of servers and of that server's run ID.
//! If either has changed, the scan starts over: it may return a key twice, but must not miss one.
//!
//! Keys that a server stores but does not own are left out, because no command can reach them.

use cache_pools::cursors::Cursor;
use cache_protocol::decimal;
use cache_protocol::keys::Arguments;
use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::push_request;

use super::continuity;
use crate::client::Client;
use crate::config::Compat;
use crate::connection::upstreams::Upstreams;
use crate::forward::{Handled, close_after_error, fail_by_closing, forward_to, send_merged};
use crate::state::cursor::Position;
use crate::state::fragments::{Merge, MergedReply};

/// Sends `SCAN` to the server that its cursor names.
pub(super) fn scan(client: &mut Client, upstreams: &mut Upstreams, args: Arguments<'_>) -> Handled {
    let pool = upstreams.pool(client.pool);
    let servers = pool.server_count() as u64;
    let Some(cursor) = decimal(args.spans[1].of(args.frame))
        .and_then(|it| pool.plan.health.cursors.decode(it, servers))
    else {
        client.replies.reply_locally(b"-ERR invalid cursor\r\n");
        // Some clients do not read this error, and take it for the reply to their next request.
        close_after_error(client, upstreams);
        return Handled::Done;
    };
    scan_from(client, upstreams, args, cursor)
}

fn scan_from(
    client: &mut Client,
    upstreams: &mut Upstreams,
    args: Arguments<'_>,
    cursor: Cursor,
) -> Handled {
    let server = cursor.server;
    client.shards.add(Ok(server));
    let run_id = match continuity::run_id(client, upstreams, server) {
        Ok(Some(run_id)) => run_id,
        Ok(None) => return Handled::Later,
        Err(failure) => {
            client.replies.close_if_next_fails();
            forward_to(client, upstreams, Err(failure), args.frame, ReplyKind::Line);
            return Handled::Done;
        }
    };

    let pool = upstreams.pool(client.pool);
    let position = Position::new(pool, server, run_id);
    let is_valid = match cursor.checksum {
        // `SCAN` in a transaction or a script returns the server's own cursor.
        0 => cursor == Cursor::default() || !pool.is_cluster(),
        checksum => checksum == position.checksum(cursor.server_cursor),
    };
    if !is_valid {
        return scan_from(client, upstreams, args, Cursor::default());
    }

    let merged = MergedReply::new(Merge::Scan, Compat::Friendly, 1, Vec::new())
        .with_position(position)
        .with_owners(pool.owners(vec![server]));
    let seq = client.replies.expect_merged(merged);

    let server_cursor = cursor.server_cursor.to_string();
    let mut words: Vec<&[u8]> = args.words(0).collect();
    words[1] = server_cursor.as_bytes();
    let mut request = Vec::new();
    push_request(&mut request, &words);
    send_merged(client, upstreams, &[server], &request, Some(seq));
    Handled::Done
}

/// Sends `HSCAN`, `SSCAN` or `ZSCAN`. Their cursors pass unchanged, so a client is disconnected if its server may have
/// changed since the previous call.
pub(super) fn scan_key(client: &mut Client, upstreams: &mut Upstreams, args: Arguments<'_>) {
    let key = args.spans[1].of(args.frame);
    let is_continued = args.words(2).next() != Some(b"0");
    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    let server = pool.locate(key, now);
    client.shards.add(server);
    if !pool.strict {
        if server.is_ok_and(|it| continuity::note_key_scan(client, pool, it, key)) && is_continued {
            return fail_by_closing(client, upstreams, client.replies.next_seq());
        }
        // Some clients do not read an error of this command, and take it for the next reply.
        client.replies.close_if_next_fails();
    }
    forward_to(client, upstreams, server, args.frame, ReplyKind::Line);
}
