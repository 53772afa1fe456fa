//! The commands with which each connection to a Redis server begins: authentication, protocol, database and role.

use cache_protocol::memcache::ReplyKind;
use cache_protocol::resp::RespVersion;
use timestamps::MonotonicUs;

use super::upstream::{PendingReply, ReplyTarget, ServerKind, Upstream};
use super::upstreams::Upstreams;
use crate::config::PoolConfig;
use crate::table::UpstreamIndex;

impl Upstream {
    /// Adds the commands with which a connection to a Redis server begins: password, then protocol,
    /// then database. Requests wait for the replies, so that none runs in the wrong database.
    pub(crate) fn queue_handshake(&mut self, conf: &PoolConfig, now: MonotonicUs) {
        // With `server_password_file`, the caller of the core authenticates.
        if let Some(password) = &conf.redis_auth
            && conf.server_password_file.is_none()
        {
            let mut command = vec![&b"AUTH"[..]];
            command.extend(conf.redis_user.as_deref().map(str::as_bytes));
            command.push(password.expose().as_bytes());
            self.queue_for(ReplyTarget::Handshake, &command, now);
        }
        if self.resp == RespVersion::Three {
            self.queue_for(ReplyTarget::Handshake, &[b"HELLO", b"3"], now);
        }
        if conf.redis_db > 0 {
            let database = conf.redis_db.to_string();
            let command = [b"SELECT", database.as_bytes()];
            self.queue_for(ReplyTarget::Handshake, &command, now);
        }
        if self.kind == ServerKind::Replica {
            if conf.cluster {
                self.queue_for(ReplyTarget::Handshake, &[b"READONLY"], now);
            }
            self.queue_for(ReplyTarget::Role, &[b"INFO", b"replication"], now);
        } else if conf.has_sentinels() {
            self.queue_for(ReplyTarget::Role, &[b"ROLE"], now);
        }
    }

    fn queue_for(&mut self, target: ReplyTarget, args: &[&[u8]], now: MonotonicUs) {
        self.out.push_handshake(args);
        self.pending.push_back(PendingReply {
            target,
            kind: ReplyKind::Line,
            replay_bytes: 0,
            deadline: self.pending.request_deadline(now),
        });
    }
}

impl Upstreams {
    /// Sends `ROLE` on a connection that owes no reply. Later requests wait for the result, as in a handshake.
    pub(crate) fn repeat_role_check(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        up.queue_for(ReplyTarget::Role, &[b"ROLE"], self.now);
        self.next_deadline = self.next_deadline.min(up.next_deadline());
        self.list_for_flush(upstream);
    }
}
