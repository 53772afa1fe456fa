//! Handles the replies to the commands with which a connection to a Redis server begins.

use super::Core;
use crate::failure::Failure;

impl Core {
    /// Takes the reply of a server to a command of the handshake. After the last one, requests are sent.
    pub(super) fn take_handshake_reply(
        &mut self,
        upstream: u32,
        reply: &[u8],
    ) -> Result<(), Failure> {
        let up = &mut self.upstreams.connections[upstream as usize];
        if reply.starts_with(b"-") {
            let server = &up.server.label;
            let reply = reply.trim_ascii_end().escape_ascii().to_string();
            // Each request to the server tries again.
            if up.server.login_refused(&reply) {
                tracing::warn!(target: "ambassador_proxy::routing::upstream_events", %server, %reply, "a server refused the pool's password, user, database or RESP3; requests to it fail");
            }
            return Err(Failure::Handshake);
        }
        up.handshake_replies -= 1;
        if up.handshake_replies == 0 {
            up.server.login_accepted();
            self.upstreams.list_for_flush(upstream);
        }
        Ok(())
    }
}
