//! `WATCH`, which a client sends on a dedicated connection. The transaction after it takes the same connection.
//!
//! Some libraries do not report an error of `WATCH`, and send the transaction all the same. So a `WATCH` that has
//! failed lasts as long as a `WATCH` does in Redis: until `EXEC`, `DISCARD`, `UNWATCH` or `RESET`. To close the
//! client's connection would not be enough, because these libraries connect again and continue.

use cache_protocol::commands::Command;
use cache_protocol::keys::{Arguments, Layout};
use cache_protocol::resp::RespVersion;

use super::admission::refuse_unsupported;
use super::multi_key::{MultiKeyError, locate_keys};
use super::redirects;
use crate::client::Client;
use crate::connection::dedicated;
use crate::table::ServerIndex;

use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::forward::{Handled, fail_dedicated, sender};

use crate::state::ownership::Purpose;
use crate::state::redirects::{Attempt, Refused};

/// Handles `WATCH`.
pub(super) fn watch(
    client: &mut Client,
    upstreams: &mut Upstreams,
    command: &Command,
    args: Arguments<'_>,
) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }

    let keys = command.keys(args);
    let now = upstreams.now;
    let pool = upstreams.pool(client.pool);
    let reason = MultiKeyError::spread_in(pool).reason();
    let key = args.spans[1].of(args.frame);
    let server = match locate_keys(pool, args.frame, keys.iter().copied(), now) {
        Ok(Ok(server)) if !is_with_watched_keys(client, upstreams, server, key) => None,
        located => located.ok(),
    };
    let Some(server) = server else {
        client.session.refuse_watch();
        refuse_unsupported(client, command.name, reason);
        return Handled::Done;
    };

    client.shards.add(server);
    let sender = sender(client, args.frame.len());
    let opened = server.and_then(|server| match client.session.watch() {
        Some(claim) => Ok(claim.upstream),
        None => upstreams.open_dedicated(sender, server, Purpose::Watching),
    });
    match opened {
        Ok(upstream) => {
            upstreams.send_dedicated(upstream, sender, [dedicated::expect_reply(client)], |out| {
                out.extend_from_slice(args.frame);
            });
            let claim = client.session.begin_watch(upstream);
            claim.add_keys(args.frame, &keys);
            client.flow.await_replies();
        }
        Err(failure) => {
            client.session.lose_watch();
            let seq = client.replies.expect_reply();
            fail_dedicated(client, upstreams, seq, failure);
        }
    }
    Handled::Done
}

/// Handles a `WATCH` that a node of a cluster has refused. The connection is closed already.
pub(crate) fn redirected(client: &mut Client, upstreams: &mut Upstreams, refused: Refused) {
    let watched_keys = client
        .session
        .take_watch()
        .map_or(0, |claim| claim.keys.len());
    if watched_keys > refused.request.keys().count() {
        // An earlier `WATCH` has ended with the connection, so the transaction reports a conflict.
        client.session.lose_watch();
        return client.replies.reply(refused.expected.seq, b"+OK\r\n");
    }
    redirects::keep(client, upstreams, refused);
}

/// Sends such a `WATCH` again.
pub(super) fn send_again(
    client: &mut Client,
    upstreams: &mut Upstreams,
    attempt: Attempt,
    refused: &Refused,
) -> Result<(), Failure> {
    let upstream =
        upstreams.open_dedicated(sender(client, 0), attempt.server, Purpose::Watching)?;
    refused.send_on(client, upstreams, upstream, attempt);

    let claim = client.session.begin_watch(upstream);
    claim.is_asking = attempt.is_asking;
    for args in refused.request.commands() {
        claim.add_keys(args.frame, &Layout::From(1).keys(args));
    }
    Ok(())
}

/// Whether a key on this server can be part of the transaction after the client's `WATCH`, if there is one.
pub(super) fn is_with_watched_keys(
    client: &Client,
    upstreams: &mut Upstreams,
    server: ServerIndex,
    key: &[u8],
) -> bool {
    let Some(claim) = client.session.watch() else {
        return true;
    };
    let pool = upstreams.pool(client.pool);
    if pool.is_cluster() {
        // After a redirect, the connection leads to another server than the slot has here.
        let watched_slot = claim.keys.first().map(|watched| pool.slot(watched));
        return watched_slot == Some(pool.slot(key));
    }
    pool.ignores_keys() || upstreams.server_of(claim.upstream) == Some(server)
}

/// The reply to `EXEC` if a watched key has changed. The application then tries again.
pub(crate) fn conflict(client: &Client) -> &'static [u8] {
    if client.session.resp() == RespVersion::Three {
        b"_\r\n"
    } else {
        b"*-1\r\n"
    }
}

/// Ends the `WATCH` of a client without a transaction.
pub(super) fn unwatch(client: &mut Client, upstreams: &mut Upstreams) {
    client.session.clear_watch_failure();
    let Some(claim) = client.session.take_watch() else {
        return;
    };
    let sender = sender(client, 0);
    upstreams.send_unread(claim.upstream, sender, &[b"UNWATCH"]);
    upstreams.finish_dedicated(claim.upstream);
}
