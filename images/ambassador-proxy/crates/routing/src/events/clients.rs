//! Handles what happens on the connections of clients: they connect, send requests, read replies and
//! disconnect.

use std::sync::atomic::Ordering::Relaxed;

use cache_protocol::Protocol;

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::dedicated::{self, disconnect};
use crate::connection::upstreams::Upstreams;
use crate::failure::Failure;
use crate::limits::OUT_BYTES_LOW;
use crate::passthrough;
use crate::redis::local;
use crate::refusal::TOO_MANY_CLIENTS;
use crate::requests::{handle_remainder, handle_requests};
use crate::state::passthrough::Passthrough;
use crate::state::request::ClientId;
use crate::table::{ClientIndex, PoolIndex};

impl Core {
    /// Adds a client that has connected to the pool with the index `pool`.
    ///
    /// # Errors
    /// The pool has as many clients as it may have, or was removed. The bytes are for the client.
    pub fn accept(&mut self, pool: PoolIndex) -> Result<ClientId, &'static [u8]> {
        let now = self.upstreams.now;
        let served = self.upstreams.pools[pool].as_mut().ok_or(&b""[..])?;
        let clients_max = served.plan.conf.client_connections;
        let all_clients = &served.plan.health.clients;
        // Other workers count in the same place, so the client is counted before the check.
        let previous_clients = all_clients.fetch_add(1, Relaxed);
        if clients_max > 0 && previous_clients >= clients_max {
            all_clients.fetch_sub(1, Relaxed);
            self.stats.refused_clients.add(1);
            return Err(match served.protocol {
                Protocol::Redis => TOO_MANY_CLIENTS,
                Protocol::Memcache => b"SERVER_ERROR max number of clients reached\r\n",
            });
        }

        self.generation = self.generation.wrapping_add(1);
        let id = ClientId {
            index: self.clients.next_index(),
            generation: self.generation,
        };
        let mut client = Client::new(id, pool, served.protocol, now);
        client
            .session
            .set_authenticated(!served.plan.conf.requires_password());
        client.flow.set_proxy_paused(self.holds_requests);
        let is_passthrough = served.plan.conf.passthrough;
        client.passthrough = is_passthrough.then(|| {
            Box::new(Passthrough {
                awaits_resume: self.holds_requests,
                ..Passthrough::default()
            })
        });
        self.clients.insert(client);
        served.clients += 1;
        served.plan.counters.pool.client_connections.add(1);
        self.stats.accepted.add(1);
        if is_passthrough && !self.holds_requests {
            self.update_client(id, passthrough::open);
        }
        Ok(id)
    }

    /// Whether the worker may read from this client now. If not, the core lists the client in
    /// [`Core::take_clients_to_resume`] when the worker may read again.
    #[inline]
    pub fn client_wants_read(&mut self, index: ClientIndex) -> bool {
        let client = &mut self.clients[index];
        client.flow.set_unread_input(false);
        (client.backlog.is_none() && self.takes_input(index)) || self.reads_ahead(index)
    }

    /// Whether more input of a client can be handled now. Pauses the client otherwise.
    #[inline]
    pub(super) fn takes_input(&mut self, index: ClientIndex) -> bool {
        let client = &mut self.clients[index];
        let is_full = |upstream| self.upstreams.streaming_is_full(upstream);
        let has_room = (client.streaming.is_some() || client.takes_requests())
            && !client.streaming_upstream().is_some_and(is_full);
        client.flow.set_paused(!has_room);
        // Only reading shows that a blocked client has disconnected.
        (has_room || client.session.blocked().is_some())
            && client.accepts_input()
            && !client.flow.has_eof()
    }

    /// Handles bytes that a client has sent.
    #[inline]
    pub fn client_input(&mut self, index: ClientIndex, bytes: &[u8]) {
        if self.clients[index].backlog.is_some() {
            return self.store_input(index, bytes);
        }
        self.handle_input(index, bytes);
    }

    #[inline]
    pub(super) fn handle_input(&mut self, index: ClientIndex, bytes: &[u8]) {
        let client = &mut self.clients[index];
        let previous_input = client.flow.last_input();
        client.flow.note_input(self.upstreams.now);
        let first_new_seq = client.replies.next_seq();
        if client.remainder.is_empty() {
            let used = handle_requests(client, &mut self.upstreams, bytes);
            if client.accepts_input() {
                client.remainder.extend_from_slice(&bytes[used..]);
            }
        } else {
            client.remainder.extend_from_slice(bytes);
            handle_remainder(client, &mut self.upstreams);
        }
        let requests = client.replies.next_seq().saturating_sub(first_new_seq);
        self.activity.note_input(previous_input, requests);
        self.after_client_input(index, first_new_seq);
    }

    /// Handles the kept requests of a client that was paused.
    pub fn client_resume(&mut self, index: ClientIndex) {
        let client = &mut self.clients[index];
        client.flow.resume();
        let first_new_seq = client.replies.next_seq();
        handle_remainder(client, &mut self.upstreams);
        self.after_client_input(index, first_new_seq);
        if self.clients[index].backlog.is_some() {
            self.handle_backlog(index);
        }
    }

    /// Counts the memory of a client after its requests were handled, keeps the limits for memory, and lists the
    /// client if it has output. Also starts to time a sample of the new requests.
    #[inline]
    fn after_client_input(&mut self, index: ClientIndex, first_new_seq: u64) {
        let client = &mut self.clients[index];
        if first_new_seq == 0 {
            local::note_default_database(client, &self.upstreams.pool(client.pool).plan);
        }

        // A blocking command is always the last request. It waits on purpose, so it is not timed.
        let end_seq = client
            .replies
            .next_seq()
            .saturating_sub(u64::from(client.session.blocked().is_some()));
        let sampler = &mut self.upstreams.pool(client.pool).sampler;
        client
            .timed
            .start(sampler, first_new_seq..end_seq, client.flow.last_input());

        self.upstreams.account_requests(client);
        // A pipeline that arrives faster than the servers work waits in the buffers of the kernel.
        if std::mem::take(&mut self.upstreams.has_met_long_queue)
            || self.upstreams.budget.is_congested()
        {
            client.flow.await_replies();
        }
        if client.is_over_limit() {
            self.upstreams.close_for_memory(client);
        }
        if !client.replies.output().is_empty() || client.is_finished() {
            list_for_flush(client, &mut self.clients_to_flush);
        }
        self.keep_memory_limit();
    }

    /// Handles the end of the stream: the client will send nothing more, but may still read replies.
    pub fn client_eof(&mut self, index: ClientIndex) {
        let is_abandoned = self.drops_if_abandoned(index);
        let client = &mut self.clients[index];
        if let Some(backlog) = &mut client.backlog
            && !is_abandoned
        {
            backlog.has_eof = true;
            return;
        }
        let pool = self.upstreams.pool(client.pool);
        if !client.flow.has_eof() && client.replies.ending() == CloseState::Open {
            pool.plan.counters.pool.client_eof.add(1);
        }
        client.flow.note_eof();
        if is_abandoned {
            return self.drop_abandoned_requests(index);
        }
        if client.passthrough.is_some() {
            passthrough::finish(client, &mut self.upstreams);
        }
        if client.session.blocked().is_some() {
            disconnect(client, &mut self.upstreams);
            self.upstreams.account_requests(client);
        }
        let streaming = client.streaming.as_ref();
        if streaming.is_some_and(|streaming| streaming.upstream.is_some()) {
            // The server has received half a request, and must not take it for a complete one.
            client.replies.end(CloseState::Now);
        }
        list_for_flush(client, &mut self.clients_to_flush);
    }

    /// Handles a failure of the connection of a client.
    pub fn client_failed(&mut self, index: ClientIndex) {
        let client = &mut self.clients[index];
        if client.replies.ending() != CloseState::Now {
            self.upstreams.pool_stats(client.pool).client_err.add(1);
        }
        client.replies.end(CloseState::Now);
        list_for_flush(client, &mut self.clients_to_flush);
        if self.drops_if_abandoned(index) {
            self.drop_abandoned_requests(index);
        }
    }

    /// The bytes to write to a client.
    #[inline]
    pub fn client_output(&self, index: ClientIndex) -> &[u8] {
        self.clients[index].replies.output().pending()
    }

    /// Removes the first `bytes` bytes of a client's output, which were written.
    #[inline]
    pub fn client_sent(&mut self, index: ClientIndex, bytes: usize) {
        let is_crowded = self.upstreams.budget.is_crowded(self.clients.len());
        let client = &mut self.clients[index];
        client.replies.consume(bytes);
        if is_crowded {
            client.free_spare_room();
        }
        client.flow.note_output(self.upstreams.now);
        record_latency(client, client.replies.first_seq(), &mut self.upstreams);
        client.account(&mut self.upstreams.budget);
        if client.replies.output().len() < OUT_BYTES_LOW {
            client.flow.note_caught_up();
            if !client.flow.blocked_upstreams().is_empty() {
                unblock_upstreams(client, &mut self.upstreams);
            }
        }
        if client.flow.is_paused() && client.takes_requests() {
            list_for_resume(client, &mut self.clients_to_resume);
        }
    }

    /// Moves the clients that the worker has to write to or disconnect into the empty `list`.
    #[inline]
    pub fn take_clients_to_flush(&mut self, list: &mut Vec<ClientIndex>) {
        debug_assert!(list.is_empty());
        self.upstreams.budget.settle();
        std::mem::swap(list, &mut self.clients_to_flush);
        for &index in list.iter() {
            self.clients[index].flow.unschedule_flush();
        }
    }

    /// Moves the clients that were paused, and may send requests again, into `list`. The worker calls
    /// [`Core::client_resume`] for each, and reads from it again.
    pub fn take_clients_to_resume(&mut self, list: &mut Vec<ClientIndex>) {
        list.append(&mut self.clients_to_resume);
    }

    /// Whether the worker has to close the connection of a client now.
    #[inline]
    pub fn client_is_finished(&self, index: ClientIndex) -> bool {
        self.clients[index].is_finished()
    }

    /// Whether the connection of a client is closed as soon as its present output was written.
    #[inline]
    pub fn client_ends_with_output(&self, index: ClientIndex) -> bool {
        let client = &self.clients[index];
        client.replies.ends_with_output() && client.passthrough_upstream().is_none()
    }

    /// Whether a client that is to be disconnected may still send requests, because it does not know
    /// that the proxy closes the connection.
    pub fn client_lingers(&self, index: ClientIndex) -> bool {
        let client = &self.clients[index];
        client.replies.ending() == CloseState::AfterReplies && !client.flow.has_eof()
    }

    /// Whether the clients of a pool get keep-alive probes.
    pub fn keeps_alive(&self, pool: PoolIndex) -> bool {
        self.upstreams.pools[pool]
            .as_ref()
            .is_some_and(|pool| pool.plan.conf.tcpkeepalive)
    }

    /// Whether there is a client with this index.
    pub fn has_client(&self, index: ClientIndex) -> bool {
        self.clients.contains(index)
    }

    /// Removes a client whose connection the worker has closed. Later replies to it are discarded.
    pub fn remove_client(&mut self, index: ClientIndex) {
        let mut client = self.clients.remove(index);
        // Requests that their client abandoned are the slowest ones, and must not vanish from the histogram.
        record_latency(&mut client, u64::MAX, &mut self.upstreams);
        unblock_upstreams(&mut client, &mut self.upstreams);
        dedicated::close_all(&mut client, &mut self.upstreams);
        client.leave(&mut self.upstreams.budget);
        let streaming = client.streaming.as_ref();
        if let Some(upstream) = streaming.and_then(|streaming| streaming.upstream) {
            // The server has received half a request. Only closing the connection ends that request.
            self.fail_half_request(upstream, Failure::Closed);
        }

        let pool = self.upstreams.pool(client.pool);
        pool.clients -= 1;
        pool.plan.health.clients.fetch_sub(1, Relaxed);
        pool.plan.counters.pool.client_connections.sub(1);

        self.clients_to_resume.retain(|&listed| listed != index);
        if client.flow.unschedule_flush() {
            self.clients_to_flush.retain(|&listed| listed != index);
        }
        self.drop_pool_if_unused(client.pool);
    }
}

/// Records the latency of a client's timed requests whose numbers are below `end_seq`.
#[inline]
fn record_latency(client: &mut Client, end_seq: u64, upstreams: &mut Upstreams) {
    if client.timed.is_empty() {
        return;
    }
    let now = upstreams.now;
    let histogram = upstreams.pool(client.pool).plan.latency.as_ref();
    client.timed.finish(end_seq, now, histogram);
}

/// Lets the worker read again from the servers that had to wait for this client.
pub(super) fn unblock_upstreams(client: &mut Client, upstreams: &mut Upstreams) {
    for upstream in client.flow.unblock_upstreams() {
        let Some(up) = upstreams.connections.get_mut(upstream) else {
            continue;
        };
        up.flow.unblock();
        if up.flow.is_blocked() {
            continue;
        }
        let deadline = up.restart_timeouts(upstreams.now);
        upstreams.next_deadline = upstreams.next_deadline.min(deadline);
        if up.flow.schedule_resume() {
            upstreams.to_resume.push(upstream);
        }
    }
}
