//! Checks the replies that clients get, and the reason for each closed connection.

use cache_protocol::Scan;
use cache_protocol::description::elements;
use cache_protocol::resp::ReplyScan;

use super::clients::{Expected, Key, Peer};
use super::nodes::{Mode, Role};
use super::{FAILING_SHARD, World};

impl World {
    /// Lets a client read everything that its socket holds.
    pub(super) fn take_replies(&mut self, peer: &mut Peer) {
        peer.inbox.append(&mut peer.wire);
        while let Scan::Done(length) = ReplyScan::default().scan(&peer.inbox).unwrap() {
            let rest = peer.inbox.split_off(length);
            let reply = std::mem::replace(&mut peer.inbox, rest);
            let expected = peer.expected.pop_front().expect("a request for each reply");
            self.judge_reply(peer, &expected, &reply);
        }
    }

    fn judge_reply(&mut self, peer: &mut Peer, expected: &Expected, reply: &[u8]) {
        if reply.starts_with(b"-") || reply == b"*-1\r\n" {
            peer.has_got_error = true;
            return self.judge_error(peer, expected, str::from_utf8(reply).unwrap());
        }
        match expected {
            Expected::Status(text, _) => assert_eq!(reply, text.as_bytes()),
            Expected::Write(key) => {
                assert_eq!(reply, b"+OK\r\n");
                assert!(self.nodes.has_executed(*key), "never executed: {key:?}");
                peer.confirmed[key.shard] = key.number;
            }
            Expected::Read(key) => self.judge_value(peer, *key, reply),
            Expected::Array(parts) => {
                let replies = elements(reply).unwrap();
                assert_eq!(replies.len(), parts.len());
                for (part, reply) in parts.iter().zip(replies) {
                    self.judge_reply(peer, part, reply);
                }
            }
        }
    }

    fn judge_value(&mut self, peer: &Peer, key: Key, reply: &[u8]) {
        let (_, text) = str::from_utf8(reply).unwrap().split_once('\n').unwrap();
        let fields: Vec<&str> = text.splitn(3, ' ').collect();
        assert_eq!(
            fields[0].parse(),
            Ok(key.number),
            "the reply to another request"
        );
        assert!(
            fields[2] == "x".repeat(key.padding) + "\r\n",
            "a damaged value"
        );

        if peer.has_resent && key.shard == FAILING_SHARD {
            return;
        }
        let write: usize = fields[1].parse().unwrap();
        assert!(write < key.number, "{key:?} sees the later write {write}");
        // A write that has timed out may be executed after later ones.
        if write < peer.confirmed[key.shard] && !peer.has_got_error {
            let may_lag = self.setting.replicas_per_shard > 0 && !key.needs_primary;
            assert!(may_lag, "{key:?} misses an earlier write");
            self.cases.insert("replica lags");
        }
    }

    fn judge_error(&mut self, peer: &Peer, expected: &Expected, error: &str) {
        if self.setting.small_budget.is_some() && error.contains("memory limit") {
            self.cases.insert("refused for memory");
            return;
        }
        // A transaction whose `WATCH` was refused must not run.
        if error == "*-1\r\n" && self.cases.contains("refused for memory") {
            return;
        }
        // A replica that hangs looks like one that executes a slow read.
        if error.contains("timed out")
            && self.cases.contains("replica hangs")
            && suits_replica(expected)
        {
            return;
        }
        // The keys of input that was read ahead are unknown. After a failover, the later requests of the same
        // client need the new primary, which is healthy.
        let must_stay = peer.healthy_end.is_some()
            || self.cases.contains("read-ahead")
            || self.cases.contains("failover in a cluster");
        self.note(
            "error instead of a disconnect",
            self.setting.disconnects && must_stay,
        );
        let is_lost = self.has_lost_primary && expected.needs_failing_shard();
        // A lost `WATCH` is a conflict, and a redirect to a node that discovery does not find in time is an error.
        let is_moved = error == "*-1\r\n"
            || (error.contains("slot is moving") && self.cases.contains("failover in a cluster"));
        assert!(
            is_lost && (is_moved || must_stay || !self.setting.disconnects),
            "{error:?} for {expected:?}, after {:?}",
            self.cases
        );
        self.cases.insert("error for a lost primary");
    }

    pub(super) fn judge_close(&mut self, mut peer: Peer) {
        let has_last_replies = !peer.wire.is_empty();
        self.take_replies(&mut peer);
        let unanswered = peer.expected.front();
        if unanswered.is_none() && peer.has_sent_eof {
            return;
        }
        if self.setting.small_budget.is_some() && self.stats.over_memory.get() > 0 {
            self.cases.insert("closed for memory");
            return;
        }
        // A client that has written everything and still does not read is a slow reader indeed.
        let has_waited = peer.has_sent_eof && peer.waits_after_half_close();
        if has_waited && self.stats.slow_clients.get() > self.slow_readers {
            self.slow_readers += 1;
            return;
        }
        assert_eq!(
            self.stats.slow_clients.get(),
            self.slow_readers,
            "a writer was taken for a slow reader"
        );

        let is_lost =
            self.has_lost_primary && unanswered.is_some_and(Expected::needs_failing_shard);
        if !peer.inbox.is_empty() {
            // No other server can complete a large reply of which the client has a part.
            let has_lost_replica = self.cases.contains("replica fails while replying");
            assert!(
                is_lost || has_lost_replica,
                "half a reply to {unanswered:?}"
            );
            return;
        }
        let disconnects = self.setting.disconnects || peer.watches_failing_shard;
        assert!(is_lost && disconnects, "closed before {unanswered:?}");

        let primary = self.nodes.find(FAILING_SHARD, Role::Primary).unwrap();
        self.note(
            "closed after CLUSTERDOWN",
            self.nodes.all[primary].mode == Mode::ClusterDown,
        );
        self.note("closed after owed replies", has_last_replies);

        // A lost `WATCH` disconnects any client, and libraries do not resend such a transaction.
        if !peer.watches_failing_shard {
            assert!(
                peer.healthy_end.is_none_or(|end| end > peer.received),
                "a client of a healthy shard was closed"
            );
            if !self.rng.one_in(4) {
                self.resend(peer);
            }
        }
    }
}

fn suits_replica(expected: &Expected) -> bool {
    match expected {
        Expected::Read(key) => !key.needs_primary,
        Expected::Array(parts) => parts.iter().all(suits_replica),
        Expected::Status(..) | Expected::Write(_) => false,
    }
}
