//! The commands with which each connection to a Redis server begins: authentication, protocol, database and role.

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp;

use super::upstream::{PendingReply, ReplyTarget, Upstream};
use crate::config::PoolConfig;

impl Upstream {
    /// Adds the commands with which a connection to a Redis server begins: password, then protocol,
    /// then database. Requests wait for the replies, so that none runs in the wrong database.
    pub(crate) fn queue_handshake(&mut self, conf: &PoolConfig, now_us: u64) {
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
        if conf.sentinel.is_some() {
            self.queue_for(ReplyTarget::Role, &[b"ROLE"], now_us);
        }
        self.handshake_bytes = self.out.len();
    }

    fn queue_handshake_command(&mut self, args: &[&[u8]], now_us: u64) {
        self.queue_for(ReplyTarget::Handshake, args, now_us);
    }

    fn queue_for(&mut self, target: ReplyTarget, args: &[&[u8]], now_us: u64) {
        resp::push_request(self.out.tail(), args);
        self.pending_replies.push_back(PendingReply {
            target,
            kind: ReplyKind::Line,
            replay_bytes: 0,
            deadline_us: self.request_deadline_us(now_us),
        });
        self.handshake_replies += 1;
    }
}
