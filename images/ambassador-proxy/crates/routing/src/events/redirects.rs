//! Takes the redirects of a Redis Cluster out of the replies, and starts the retries.

use std::collections::HashSet;

use cache_protocol::redirect::Redirect;

use super::{Core, list_for_flush, list_for_resume};
use crate::connection::upstream::{PendingReply, ReplyTarget, ServerKind};
use crate::failure::{Failure, is_replica_error};
use crate::forward::fail_by_closing;
use crate::limits::NEVER;
use crate::redis::redirects::{keep, read};
use crate::redis::resend::follow;
use crate::redis::watch;
use crate::state::ownership::Purpose;
use crate::state::redirects::Refused;
use crate::state::replay_buffer::ReplayRequest;
use crate::state::request::{ClientId, ExpectedReply};
use crate::table::UpstreamIndex;

// === impl Core ===

impl Core {
    /// Looks at the complete reply of a node to a request that was kept. Returns whether the client must not get the
    /// reply, as with a redirect.
    #[inline]
    pub(super) fn take_redirect(
        &mut self,
        upstream: UpstreamIndex,
        pending: PendingReply,
        reply: &[u8],
    ) -> bool {
        let is_error = reply.first() == Some(&b'-');
        if !is_error && self.upstreams.redirected_clients.is_empty() {
            let up = &mut self.upstreams.connections[upstream];
            up.replay.discard(pending.replay_bytes);
            return false;
        }
        self.take_possible_redirect(upstream, pending, reply)
    }

    #[cold]
    fn take_possible_redirect(
        &mut self,
        upstream: UpstreamIndex,
        pending: PendingReply,
        reply: &[u8],
    ) -> bool {
        let up = &mut self.upstreams.connections[upstream];
        let request = up.replay.take(pending.replay_bytes);
        let ReplyTarget::Client { id, seq, fragment } = pending.target else {
            return false;
        };
        // A node refuses the commands of a transaction one by one, and then `EXEC` with another error.
        let earlier_error = up.unread_error.clone().filter(|_| reply.starts_with(b"-"));
        let purpose = up.usage.owner().map(|owner| owner.purpose);
        let error = earlier_error.as_deref().unwrap_or(reply);
        let pool = up.pool;
        let has_replica_failed = up.kind == ServerKind::Replica && is_replica_error(error);
        if has_replica_failed {
            up.server.set_bypassed(true);
            up.server.hooks.rejected(error);
        } else if self.upstreams.pool(pool).disconnects_after_reply(error)
            && (purpose.is_some() || self.needs_only_node_of(id, upstream))
        {
            self.take_cluster_down(upstream, id, seq);
            return true;
        }
        let Some(redirect) = read(&self.upstreams, upstream, error)
            .or(has_replica_failed.then_some(Redirect::ToPrimary))
        else {
            self.fail_overtaken_requests(id, seq, &request);
            return false;
        };

        let up = &mut self.upstreams.connections[upstream];
        up.unread_error = None;
        up.server.note_reply();
        if purpose.is_some() {
            self.upstreams.close_dedicated(upstream);
        }
        let refused = Refused {
            expected: ExpectedReply::new(seq, fragment, pending.kind),
            request,
            purpose,
            redirect,
        };
        self.update_client(id, |client, upstreams| match purpose {
            Some(Purpose::Finishing) => client.replies.reply(seq, watch::conflict(client)),
            Some(Purpose::Watching) => watch::redirected(client, upstreams, refused),
            _ => {
                client.session.take_blocked();
                let parts = refused.split_by_key(client);
                for part in parts.unwrap_or_else(|| vec![refused]) {
                    keep(client, upstreams, part);
                }
            }
        });
        true
    }

    fn needs_only_node_of(&mut self, id: ClientId, upstream: UpstreamIndex) -> bool {
        let lost = self.upstreams.lost_with(upstream);
        let now = self.upstreams.now;
        let client = self
            .clients
            .get_mut(id.index)
            .filter(|client| client.id == id);
        client.is_some_and(|client| client.needs_only(lost, self.upstreams.pool(client.pool), now))
    }

    /// Disconnects the client whose request `seq` has met a cluster that is down.
    fn take_cluster_down(&mut self, upstream: UpstreamIndex, id: ClientId, seq: u64) {
        let up = &mut self.upstreams.connections[upstream];
        up.unread_error = None;
        up.server.hooks.request_discovery();
        if up.usage.owner().is_some() {
            self.upstreams.close_dedicated(upstream);
        }
        self.update_client(id, |client, upstreams| {
            fail_by_closing(client, upstreams, seq)
        });
    }

    /// Fails refused requests if a later request for one of their keys was executed. This needs a node that gets a
    /// slot between two requests of a pipeline.
    fn fail_overtaken_requests(&mut self, id: ClientId, seq: u64, executed: &ReplayRequest) {
        self.update_client(id, |client, upstreams| {
            let Some(redirects) = &mut client.redirects else {
                return;
            };
            if client
                .replica_reads
                .as_ref()
                .is_some_and(|it| seq < it.reads_end)
            {
                // Only reads are in flight, and their order has no effect.
                return;
            }
            let keys: HashSet<&[u8]> = executed.keys().collect();
            let is_overtaken = |each: &mut Refused| {
                each.expected.seq < seq && each.request.keys().any(|key| keys.contains(key))
            };
            let overtaken: Vec<Refused> = redirects.refused.extract_if(.., is_overtaken).collect();
            for refused in overtaken {
                refused.fail(client, upstreams, Failure::SlotIsMoving);
            }
        });
    }

    /// Sends the refused requests of all clients that are ready for another attempt.
    #[cold]
    pub(super) fn follow_redirects(&mut self) {
        self.next_retry = NEVER;
        for id in std::mem::take(&mut self.upstreams.redirected_clients) {
            let client = self.clients.get_mut(id.index);
            let Some(client) = client.filter(|client| client.id == id) else {
                continue;
            };
            let has_changed = follow(client, &mut self.upstreams);
            if let Some(redirects) = &client.redirects
                && !redirects.refused.is_empty()
            {
                self.upstreams.redirected_clients.push(id);
                let retry_at = redirects.retry_at.unwrap_or(NEVER);
                self.next_retry = self.next_retry.min(retry_at);
            }
            if has_changed {
                self.upstreams.account_requests(client);
                list_for_flush(client, &mut self.clients_to_flush);
                list_for_resume(client, &mut self.clients_to_resume);
            }
        }
    }
}
