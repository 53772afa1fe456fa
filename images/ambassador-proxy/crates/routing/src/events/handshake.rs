//! Handles the replies to the commands with which a connection to a Redis server begins.

use cache_protocol::description::elements;
use cache_protocol::replication::is_usable_replica;

use super::Core;
use crate::connection::upstream::ServerKind;
use crate::failure::Failure;
use crate::state::passthrough::RoleCheck;
use crate::table::UpstreamIndex;

impl Core {
    /// Handles an error with which a server has rejected a new connection. The clients that wait get this error.
    pub fn upstream_rejected(&mut self, upstream: UpstreamIndex, error: &[u8]) {
        self.upstreams.connections[upstream].unread_error = Some(error.to_vec());
        self.upstream_failed(upstream, Failure::Rejected);
    }

    /// Takes the reply of a server to `AUTH`, `HELLO` or `SELECT`.
    pub(super) fn take_handshake_reply(
        &mut self,
        upstream: UpstreamIndex,
        reply: &[u8],
    ) -> Result<(), Failure> {
        if !reply.starts_with(b"-") {
            self.advance_handshake(upstream);
            return Ok(());
        }

        let up = &mut self.upstreams.connections[upstream];
        up.unread_error = Some(reply.to_vec());
        let failure = Failure::of_handshake(reply);
        let server = &up.server.label;
        let reply = reply.trim_ascii_end().escape_ascii().to_string();
        // Each request to the server tries again.
        if failure == Failure::Handshake && up.server.login_refused(&reply) {
            tracing::warn!(target: "ambassador_proxy::routing::upstream_events", %server, %reply, "a server refused the pool's password, user, database or RESP3; requests to it fail");
        }
        Err(failure)
    }

    /// Takes the reply to `ROLE`, or that of a replica to `INFO`. If the user may not send `ROLE`, the proxy trusts the
    /// Sentinels.
    pub(super) fn take_role(
        &mut self,
        upstream: UpstreamIndex,
        reply: &[u8],
    ) -> Result<(), Failure> {
        if reply.starts_with(b"-ERR max number of clients") || reply.starts_with(b"-DENIED") {
            return self.take_handshake_reply(upstream, reply);
        }
        if self.upstreams.connections[upstream].kind == ServerKind::Replica
            && !is_usable_replica(&String::from_utf8_lossy(reply))
        {
            return Err(Failure::NotInSync);
        }
        let fields = elements(reply).unwrap_or_default();
        if (fields.first()).is_some_and(|role| !role.ends_with(b"master\r\n")) {
            return Err(Failure::NotPrimary);
        }
        if let Some(id) = self.upstreams.connections[upstream].passthrough_client()
            && !reply.starts_with(b"-NOAUTH")
        {
            self.update_client(id, |client, _| {
                let previous = client
                    .passthrough
                    .as_mut()
                    .map(|it| std::mem::take(&mut it.role_check));
                if previous == Some(RoleCheck::AfterLogin) {
                    client.flow.release();
                }
            });
        }
        self.advance_handshake(upstream);
        Ok(())
    }

    /// Counts a reply. After the last one, requests are sent.
    fn advance_handshake(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.upstreams.connections[upstream];
        up.out.count_handshake_reply();
        if up.out.handshake_replies() == 0 {
            up.server.login_accepted();
            self.upstreams.list_for_flush(upstream);
        }
    }
}
