//! Redis commands that wait at the server, such as `BLPOP` and `WAIT`. Each gets a dedicated connection.
//!
//! The timeout of the pool does not apply to their replies. The proxy keeps reading from a blocked client, to notice
//! at once when it disconnects: the server must not take an element from a list for a client that is gone.

use std::time::Duration;

use cache_protocol::keys::Key;

use super::continuity;
use super::multi_key::Server;
use crate::client::Client;
use crate::connection::dedicated::{self, disconnect};

use crate::connection::upstreams::Upstreams;
use crate::ejection::Version;
use crate::failure::Failure;
use crate::forward::{Handled, fail_dedicated, sender};
use crate::limits::NEVER;
use crate::state::ownership::{PinnedConnection, Purpose};
use crate::state::redirects::{Attempt, Refused};

/// During a shutdown, a blocking command has at least this time for its reply. A command that finds an element
/// replies at once, and the element would be lost if its client were disconnected then.
pub(crate) const SHUTDOWN_WAIT_MIN: Duration = Duration::from_millis(500);

/// Sends a blocking command to the `server` of its `keys`, which are parts of `frame`.
pub(super) fn send(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: Server,
    frame: &[u8],
    keys: &[Key],
) -> Handled {
    send_after(client, upstreams, server, None, frame, keys)
}

/// Sends `WAIT` or `WAITAOF` to the only server of a pool.
///
/// These commands wait for the earlier writes of their connection, but the client's writes took other connections.
/// So a command that replicas get too is sent first. A replica that has this command has all writes before it.
/// The client is disconnected if another server may have received them.
pub(super) fn send_wait(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: Server,
    frame: &[u8],
) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }
    let is_unbroken = continuity::is_unbroken(client, upstreams.pool(client.pool));
    let server = if is_unbroken {
        server
    } else {
        Err(Failure::Replaced)
    };
    match server.and_then(|server| continuity::run_id(client, upstreams, server)) {
        Ok(None) => return Handled::Later,
        Ok(run_id) => client.continuity.written_to = run_id,
        Err(failure) => return send(client, upstreams, Err(failure), frame, &[]),
    }

    // No pattern matches a sharded channel, so no subscriber sees this message. Before Redis 7, any command will do.
    let version = upstreams.pool(client.pool).plan.health.version();
    let marker: &[&[u8]] = if version >= Version::new(7, 0, 0) {
        &[b"SPUBLISH", b"ambassador-proxy:wait", b""]
    } else {
        &[b"PING"]
    };
    send_after(client, upstreams, server, Some(marker), frame, &[])
}

/// Sends a blocking command, after the command `marker` if there is one.
fn send_after(
    client: &mut Client,
    upstreams: &mut Upstreams,
    server: Server,
    marker: Option<&[&[u8]]>,
    frame: &[u8],
    keys: &[Key],
) -> Handled {
    if client.replies.in_flight() > 0 {
        return Handled::Later;
    }
    if client.flow.has_eof() {
        disconnect(client, upstreams);
        return Handled::Done;
    }

    client.shards.add(server);
    let sender = sender(client, frame.len());
    let opened =
        server.and_then(|server| upstreams.open_dedicated(sender, server, Purpose::Blocking));
    let upstream = match opened {
        Ok(upstream) => upstream,
        Err(failure) => {
            let seq = client.replies.expect_reply();
            fail_dedicated(client, upstreams, seq, failure);
            return Handled::Done;
        }
    };

    if let Some(marker) = marker {
        if upstreams.connections[upstream].run_id != client.continuity.written_to {
            continuity::request_run_id(client, upstreams, upstream);
        }
        upstreams.send_unread(upstream, sender, marker);
    }
    upstreams.send_dedicated(upstream, sender, [dedicated::expect_reply(client)], |out| {
        out.extend_from_slice(frame);
    });
    let mut claim = PinnedConnection::new(upstream);
    claim.add_keys(frame, keys);
    block(client, upstreams, claim);
    Handled::Done
}

/// Sends a blocking command again, which a node of a cluster has refused. Its own timeout begins again.
pub(super) fn send_again(
    client: &mut Client,
    upstreams: &mut Upstreams,
    attempt: Attempt,
    refused: &Refused,
) -> Result<(), Failure> {
    if client.flow.has_eof() {
        disconnect(client, upstreams);
        return Ok(());
    }
    let upstream =
        upstreams.open_dedicated(sender(client, 0), attempt.server, Purpose::Blocking)?;
    refused.send_on(client, upstreams, upstream, attempt);
    block(client, upstreams, PinnedConnection::new(upstream));
    Ok(())
}

/// Lets a client wait for the last reply on its dedicated connection, without a time limit.
fn block(client: &mut Client, upstreams: &mut Upstreams, claim: Box<PinnedConnection>) {
    let up = &mut upstreams.connections[claim.upstream];
    if let Some(pending) = up.pending.back_mut() {
        pending.deadline = NEVER;
    }
    client.session.block(claim);
    client.flow.await_replies();
}
