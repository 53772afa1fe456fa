//! The commands with which each connection to a Redis server begins: the login, the protocol and the database.

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp;

use super::Core;
use super::failure::Failure;
use super::upstream::{PendingReply, ReplyTarget, Upstream};
use crate::config::PoolConfig;

impl Upstream {
    /// Adds the commands with which a connection to a Redis server begins: password, then protocol,
    /// then database. Requests wait for the replies, so that none runs in the wrong database.
    pub(super) fn queue_handshake(&mut self, conf: &PoolConfig, now_us: u64) {
        // With `server_password_file`, the caller of the core logs in.
        if let Some(password) = &conf.redis_auth
            && conf.server_password_file.is_none()
        {
            let password = password.expose().as_bytes();
            match &conf.redis_user {
                Some(user) => {
                    self.queue_handshake_command(&[b"AUTH", user.as_bytes(), password], now_us);
                }
                None => self.queue_handshake_command(&[b"AUTH", password], now_us),
            }
        }
        if self.resp3 {
            self.queue_handshake_command(&[b"HELLO", b"3"], now_us);
        }
        if conf.redis_db > 0 {
            let database = conf.redis_db.to_string();
            self.queue_handshake_command(&[b"SELECT", database.as_bytes()], now_us);
        }
        self.handshake_bytes = self.out.len();
    }

    fn queue_handshake_command(&mut self, args: &[&[u8]], now_us: u64) {
        resp::push_request(self.out.tail(), args);
        self.pending_replies.push_back(PendingReply {
            target: ReplyTarget::Handshake,
            kind: ReplyKind::Line,
            kept_bytes: 0,
            deadline_us: self.request_deadline_us(now_us),
        });
        self.handshake_replies += 1;
    }
}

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
