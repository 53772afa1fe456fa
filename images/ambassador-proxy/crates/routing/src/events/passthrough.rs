//! Passes the bytes of a server unchanged to the client of a pool with `passthrough: true`.

use cache_protocol::Scan;
use cache_protocol::memcache::ReplyKind;

use super::Core;
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::client::session::Session;
use crate::connection::dedicated::{close_all, is_answered};
use crate::connection::upstream::Upstream;
use crate::connection::upstreams::Upstreams;
use crate::failure::{Failure, is_demotion, is_servers_fault};
use crate::passthrough::{self, CLOSING_TIME_MAX};
use crate::state::passthrough::{Passthrough, RoleCheck};
use crate::state::request::ClientId;
use crate::table::UpstreamIndex;

impl Core {
    /// Whether the bytes of one client pass through this connection.
    pub fn is_passthrough(&self, upstream: UpstreamIndex) -> bool {
        self.upstreams.connections[upstream]
            .passthrough_client()
            .is_some()
    }

    /// Whether the worker has to close the sending side of a connection now. Returns `true` at most once.
    #[inline]
    pub fn take_half_close(&mut self, upstream: UpstreamIndex) -> bool {
        self.upstreams.connections[upstream].out.take_half_close()
    }

    /// Whether the worker has to end a closed connection with a reset. The server has nothing left to read or send.
    pub fn ends_with_reset(&self, upstream: UpstreamIndex) -> bool {
        self.upstreams.connections[upstream].out.ends_with_reset()
    }

    /// Sends `bytes` to the client `id`. Returns how many were used; the others are an incomplete line.
    pub(super) fn pass_replies(
        &mut self,
        upstream: UpstreamIndex,
        id: ClientId,
        bytes: &[u8],
    ) -> Result<usize, Failure> {
        let client = &mut self.clients[id.index];
        let state = client.passthrough.as_mut().ok_or(Failure::Invalid)?;
        let needs_primary = self
            .upstreams
            .pool(client.pool)
            .plan
            .conf
            .sentinel
            .is_some();
        let up = &mut self.upstreams.connections[upstream];
        let previously_owed = state.owed_replies;
        let (used, result) = frame_replies(state, up, bytes, needs_primary);
        let has_progress =
            state.owed_replies < previously_owed || up.reader.streams_reply() || state.is_opaque;
        up.stats.response_bytes.add(used as u64);
        up.server.note_reply();
        let is_closing = client.replies.ending() != CloseState::Open;
        if is_closing && has_progress {
            up.usage
                .set_idle_until(self.upstreams.now + CLOSING_TIME_MAX);
        }

        let replies = &bytes[..used];
        client.replies.push(replies);
        if state.role_check == RoleCheck::AfterLogin {
            if state.owed_replies == 0 || state.is_opaque {
                state.role_check = RoleCheck::Outstanding;
                client.flow.release();
                self.upstreams.repeat_role_check(upstream);
            }
        } else if client.flow.is_held() && !up.reader.streams_reply() {
            continue_after_reset(client, &mut self.upstreams, replies);
        }
        if is_closing {
            passthrough::finish(client, &mut self.upstreams);
        }
        self.after_reply(upstream, id.index);
        result.map(|()| used)
    }
}

/// Counts the replies in `bytes`. Returns how many bytes can be passed on, and whether the connection fails after them.
fn frame_replies(
    state: &mut Passthrough,
    up: &mut Upstream,
    bytes: &[u8],
    needs_primary: bool,
) -> (usize, Result<(), Failure>) {
    let mut used = 0;
    while used < bytes.len() && !state.is_opaque {
        let reply = &bytes[used..];
        match up.reader.scan(reply, ReplyKind::Line) {
            Ok(Scan::Done(length)) => {
                let is_whole = up.reader.finish_reply();
                let kind = is_whole.then_some(reply[0]);
                if kind == Some(b'-') && is_servers_fault(&reply[..length]) {
                    up.server.hooks.could_not_serve(&reply[..length]);
                }
                if kind == Some(b'-') && needs_primary && is_demotion(&reply[..length]) {
                    return (used, Err(Failure::NotPrimary));
                }
                if kind != Some(b'>') || is_confirmation(&reply[..length]) {
                    state.owed_replies = state.owed_replies.saturating_sub(1);
                }
                up.stats.responses.add(1);
                used += length;
            }
            Ok(Scan::More { .. }) => {
                let length = up.reader.pass_scanned(reply.len());
                return (used + length, Ok(()));
            }
            Err(_) => state.is_opaque = true,
        }
    }
    (bytes.len(), Ok(()))
}

/// Whether a push message of RESP3 stands for the reply to a command that subscribes or unsubscribes.
fn is_confirmation(push: &[u8]) -> bool {
    let kind = push.split(|&byte| byte == b'\n').nth(2);
    kind.is_some_and(|kind| kind.ends_with(b"subscribe\r"))
}

/// Lets a client continue if `replies` end with the reply to its `RESET`.
fn continue_after_reset(client: &mut Client, upstreams: &mut Upstreams, replies: &[u8]) {
    let last_line = replies
        .trim_ascii_end()
        .rsplit(|&byte| byte == b'\n')
        .next()
        .unwrap_or_default();
    if last_line.starts_with(b"-") && is_answered(client, upstreams) {
        // Redis before 6.2 lacks the command.
        return client.flow.release();
    }
    if last_line != b"+RESET" {
        return;
    }

    client.flow.release();
    let conf = &upstreams.pool(client.pool).plan.conf;
    if conf.requires_password() || conf.has_password() {
        client.session = Session::new(!conf.requires_password());
        client.scanner.reset();
        close_all(client, upstreams);
        client.passthrough = Some(Box::default());
        passthrough::open(client, upstreams);
    }
}
