//! The pools of a worker and all its connections to servers: sends requests and opens connections.

use std::sync::Arc;

use cache_pools::index::IndexVec;
use cache_protocol::resp::RespVersion;
use timestamps::{MonotonicUs, WallUs};

use super::upstream::{PendingReply, ReplyTarget, Upstream};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::client::shards::Lost;
use crate::counters::{PoolStats, WorkerStats};
use crate::failure::Failure;
use crate::limits::{NEVER, STREAMING_BYTES_HIGH, UPSTREAM_BYTES_MAX, UPSTREAM_REQUESTS_MAX};
use crate::memory::budget::Budget;
use crate::pool::Pool;
use crate::state::replay_buffer::ReplayBuffer;
use crate::state::request::{ClientId, ExpectedReply, Sender};
use crate::state::split::SplitPlan;
use crate::state::transaction::push_transaction;
use crate::table::{ClientIndex, PoolIndex, ServerIndex, Table, TableIndex, UpstreamIndex};
use crate::time::WallClock;

/// A connection that holds at most this many bytes gets requests even if other queues have used up their memory.
const SHORT_QUEUE_BYTES: usize = 64 * 1024;
/// A client that adds to a longer queue waits for its replies, so that its pipeline alone never fills the queue.
const LONG_QUEUE_BYTES: usize = UPSTREAM_BYTES_MAX / 4;

/// Which side has moved a large request forward.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    OfClient,
    OfServer,
}

#[derive(Debug)]
pub(crate) struct Upstreams {
    /// All pools. `None` is a free place, which a pool had that was removed.
    pub(crate) pools: IndexVec<PoolIndex, Option<Pool>>,
    pub(crate) connections: Table<UpstreamIndex, Upstream>,
    /// Connections that the worker has to open, write to or close. Each is listed once.
    pub(crate) to_flush: Vec<UpstreamIndex>,
    /// Connections that the worker may read again. Each is listed once.
    pub(crate) to_resume: Vec<UpstreamIndex>,
    /// The time of the worker's clock.
    pub(crate) now: MonotonicUs,
    pub(crate) wall_clock: WallClock,
    /// No deadline of a connection is earlier than this.
    pub(crate) next_deadline: MonotonicUs,
    /// The memory that all clients and connections of the worker hold, and its limit.
    pub(crate) budget: Budget,
    pub(crate) stats: Arc<WorkerStats>,
    /// The plan of the last split request. The next one uses its memory again.
    pub(crate) spare_plan: SplitPlan,
    /// The clients with requests that a node of a cluster has refused.
    pub(crate) redirected_clients: Vec<ClientId>,
    /// Whether the input that is being handled has added a request to a queue of more than [`LONG_QUEUE_BYTES`].
    pub(crate) has_met_long_queue: bool,
}

// === impl Upstreams ===

impl Upstreams {
    #[inline]
    pub(crate) fn pool(&mut self, index: PoolIndex) -> &mut Pool {
        self.pools[index]
            .as_mut()
            .expect("a pool outlives its clients and connections")
    }

    /// The counters of this worker for a pool.
    pub(crate) fn pool_stats(&mut self, index: PoolIndex) -> &PoolStats {
        &self.pool(index).plan.counters.pool
    }

    /// Checks that there is memory for another request.
    #[inline]
    pub(crate) fn check_memory_budget(&mut self) -> Result<(), Failure> {
        if self.budget.has_room() {
            return Ok(());
        }
        self.stats.over_memory.add(1);
        Err(Failure::OutOfMemory)
    }

    /// Checks that there is memory for a request of this length to wait in a long queue.
    pub(crate) fn check_memory_to_queue(&mut self, request_bytes: usize) -> Result<(), Failure> {
        if self.budget.has_room_to_queue(request_bytes) {
            return Ok(());
        }
        self.stats.over_memory.add(1);
        Err(Failure::OutOfMemory)
    }

    /// Checks that a connection has room for another request.
    #[inline]
    fn check_queue(
        &mut self,
        upstream: UpstreamIndex,
        request_bytes: usize,
    ) -> Result<(), Failure> {
        let up = &self.connections[upstream];
        if up.accounted_bytes() <= SHORT_QUEUE_BYTES {
            return Ok(());
        }
        if up.out.len() > UPSTREAM_BYTES_MAX || up.pending.len() >= UPSTREAM_REQUESTS_MAX {
            return Err(Failure::QueueFull);
        }
        self.has_met_long_queue |= up.out.len() > LONG_QUEUE_BYTES;
        self.check_memory_to_queue(request_bytes)
    }

    /// Checks that there is memory for a request, and room for it on the client's connection to each of the `servers`.
    #[inline]
    pub(crate) fn check_room(
        &mut self,
        sender: Sender,
        servers: impl Iterator<Item = ServerIndex>,
    ) -> Result<(), Failure> {
        self.check_memory_budget()?;
        for server in servers {
            let pool = self.pool(sender.pool);
            if let Some(upstream) = pool.connection(server, sender.resp, sender.id.index) {
                self.check_queue(upstream, sender.request_bytes)?;
            }
        }
        Ok(())
    }

    /// The Unix time.
    pub(crate) fn wall_time(&self) -> WallUs {
        self.wall_clock.at(self.now)
    }

    /// Adds a connection to the list of those that the worker has to open, write to or close.
    #[inline]
    pub(crate) fn list_for_flush(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        if up.flow.schedule_flush() {
            self.to_flush.push(upstream);
        }
    }

    /// The shard that a failure of this connection affects. A shard keeps its name in a failover.
    pub(crate) fn lost_with(&self, upstream: UpstreamIndex) -> Lost {
        let up = &self.connections[upstream];
        let conf = self.pools[up.pool].as_ref().map(|pool| &pool.plan.conf);
        let primary = conf.and_then(|conf| conf.find_primary(|it| it.label == up.server.label));
        primary.map_or(Lost::Absent, Lost::Shard)
    }

    // === Requests ===

    /// Adds a request to the output of a connection to `server`, and opens the connection if
    /// necessary. `write` appends the bytes. `expected` is `None` if the server sends no reply.
    #[inline]
    pub(crate) fn send(
        &mut self,
        sender: Sender,
        server: ServerIndex,
        expected: Option<ExpectedReply>,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<UpstreamIndex, Failure> {
        let upstream = self.shared_connection(sender, server)?;
        self.check_queue(upstream, sender.request_bytes)?;
        self.append(upstream, sender, expected, write);
        Ok(upstream)
    }

    /// The connection that a client uses for a server. Opens it if necessary.
    #[inline]
    pub(crate) fn shared_connection(
        &mut self,
        sender: Sender,
        server: ServerIndex,
    ) -> Result<UpstreamIndex, Failure> {
        let pool = self.pool(sender.pool);
        match pool.connection(server, sender.resp, sender.id.index) {
            Some(upstream) => Ok(upstream),
            None => self.open_shared(sender, server),
        }
    }

    /// Adds a request to the output of a connection.
    #[inline]
    pub(crate) fn append(
        &mut self,
        upstream: UpstreamIndex,
        sender: Sender,
        expected: Option<ExpectedReply>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let now = self.now;
        let up = &mut self.connections[upstream];
        if !up.is_busy() {
            up.noreply_requests = 0;
        }
        let previous_bytes = up.out.len();
        write(up.out.tail());
        let request_bytes = (up.out.len() - previous_bytes) as u64;
        if up.buffers_for_replay() {
            up.replay.add(&up.out.pending()[previous_bytes..]);
        }

        if let Some(expected) = expected {
            let deadline = up.pending.request_deadline(now);
            up.pending.push_back(PendingReply {
                target: ReplyTarget::client(sender.id, expected),
                kind: expected.kind,
                replay_bytes: up.replay.take_new_length(),
                deadline,
            });
            self.next_deadline = self.next_deadline.min(deadline);
        }

        up.out.count_request();
        up.stats.requests.add(1);
        up.stats.request_bytes.add(request_bytes);
        if up.flow.schedule_flush() {
            self.to_flush.push(upstream);
        }
        up.account(&mut self.budget);
    }

    /// Sends `count` commands between `MULTI` and `EXEC`. The client gets only the reply to `EXEC`.
    /// The caller has called [`Upstreams::check_room`].
    pub(crate) fn send_transaction(
        &mut self,
        sender: Sender,
        server: ServerIndex,
        commands: &[u8],
        count: usize,
        expected: ExpectedReply,
    ) -> Result<(), Failure> {
        let upstream = self.shared_connection(sender, server)?;
        self.append(upstream, sender, None, |out| {
            push_transaction(out, commands)
        });

        let unread = std::iter::repeat_n(ReplyTarget::Unread, count + 1);
        let last_reply = ReplyTarget::client(sender.id, expected);
        self.expect_replies(upstream, unread.chain([last_reply]));
        Ok(())
    }

    // === Split requests ===

    /// Finds the servers of all `keys`. Give the plan back with [`Upstreams::recycle_plan`] or
    /// [`Upstreams::finish_fragments`].
    pub(crate) fn split<'a>(
        &mut self,
        pool: PoolIndex,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> SplitPlan {
        let mut plan = std::mem::take(&mut self.spare_plan);
        plan.clear();
        let now = self.now;
        plan.place(self.pool(pool), keys, now);
        plan
    }

    /// Takes a plan back, so that the next split request uses its memory again.
    pub(crate) fn recycle_plan(&mut self, plan: SplitPlan) {
        self.spare_plan = plan;
    }

    /// The output of the connection that has got a fragment, to append the keys of the fragment.
    /// `None` if sending the fragment has failed.
    #[inline]
    pub(crate) fn fragment_tail(
        &mut self,
        plan: &SplitPlan,
        fragment: u16,
    ) -> Option<&mut Vec<u8>> {
        let queued = plan.fragments[usize::from(fragment)].queued?;
        Some(self.connections[queued.upstream].out.tail())
    }

    /// Counts the fragments of a request when all keys were appended, and takes the plan back.
    pub(crate) fn finish_fragments(&mut self, pool: PoolIndex, plan: SplitPlan) {
        for queued in plan.fragments.iter().filter_map(|target| target.queued) {
            let up = &self.connections[queued.upstream];
            let appended_bytes = up.out.len() - queued.out_bytes;
            up.stats.request_bytes.add(appended_bytes as u64);
            self.account_upstream(queued.upstream);
        }
        let count = plan.fragments.len() as u64;
        self.pool_stats(pool).fragments.add(count);
        self.recycle_plan(plan);
    }

    // === Opening and closing ===

    /// Adds a new connection to a server, for which the worker will open a socket.
    pub(crate) fn open(
        &mut self,
        sender: Sender,
        server: ServerIndex,
    ) -> Result<UpstreamIndex, Failure> {
        let now = self.now;
        let pool = self.pool(sender.pool);
        if let Err(failure) = pool.may_connect(server, now) {
            // Also during the pause between two attempts to connect, each request that fails counts
            // as a failure. Otherwise clients would get more errors until the server is ejected.
            pool.count_failure(server, now);
            return Err(failure);
        }

        let up = Upstream::new(pool, sender.pool, server, sender.resp, now);
        self.next_deadline = self.next_deadline.min(up.link.connect_deadline());
        let upstream = self.connections.insert(up);
        self.list_for_flush(upstream);
        Ok(upstream)
    }

    /// Opens a connection that the client of a request shares with other clients.
    fn open_shared(
        &mut self,
        sender: Sender,
        server: ServerIndex,
    ) -> Result<UpstreamIndex, Failure> {
        let upstream = self.open(sender, server)?;
        let client = sender.id.index;
        self.pool(sender.pool)
            .set_connection(server, sender.resp, client, upstream);

        // These buffers fill and drain in every turn. To free them each time would cost a page fault per 4 KiB.
        let shared: usize = self
            .pools
            .iter()
            .flatten()
            .map(|pool| pool.connections.len() * pool.plan.connections_per_server)
            .sum();
        let spare_bytes = self.budget.spare_bytes_for(2 * shared);
        let up = &mut self.connections[upstream];
        up.out.keep_capacity(spare_bytes);
        up.replay.keep_capacity(spare_bytes);
        Ok(upstream)
    }

    /// Gets a connection that a large request uses alone.
    pub(crate) fn open_for_streaming(
        &mut self,
        sender: Sender,
        server: ServerIndex,
    ) -> Result<UpstreamIndex, Failure> {
        // Spare connections speak RESP2.
        let spare = if sender.resp == RespVersion::Three {
            None
        } else {
            self.pool(sender.pool).take_spare(server)
        };
        let upstream = match spare {
            Some(upstream) => upstream,
            None => self.open(sender, server)?,
        };
        self.connections[upstream].usage.begin_streaming(sender.id);
        Ok(upstream)
    }

    /// Opens a connection to each server of a pool before the first request (`preconnect`).
    pub(crate) fn preconnect(&mut self, pool: PoolIndex) {
        // The connections are those that the client with the index 0 will use.
        let sender = Sender {
            id: ClientId {
                index: ClientIndex::new(0),
                generation: 0,
            },
            pool,
            resp: RespVersion::Two,
            request_bytes: 0,
        };
        for server in self.pool(pool).primaries() {
            // If this fails, the first request tries again.
            let _ = self.open_shared(sender, server);
        }
    }

    /// Ends the use of a connection by a single large request, which has got its reply.
    pub(crate) fn release(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        up.usage.end_streaming();

        let is_reusable = up.is_idle() && up.resp == RespVersion::Two;
        let pool = up.pool;
        let server = up.server_index.filter(|_| is_reusable);
        let is_kept = server.is_some_and(|server| self.pool(pool).keep_spare(server, upstream));
        if !is_kept {
            self.close_upstream(upstream);
        }
    }

    /// Removes a connection from its pool. The worker will close the socket.
    pub(crate) fn close_upstream(&mut self, upstream: UpstreamIndex) {
        let up = &mut self.connections[upstream];
        if up.link.is_closed() {
            return;
        }
        let was_in_use = up.is_ready();
        up.link.close();
        up.replay = ReplayBuffer::default();
        up.account(&mut self.budget);
        let pool = up.pool;
        if let Some(server) = up.server_index {
            if was_in_use {
                self.pool(pool).connections[server].note_end_of(upstream);
            }
            self.pool(pool).forget_connection(server, upstream);
        }
        self.list_for_flush(upstream);
    }

    // === Large requests ===

    /// Whether so much of a large request waits for the server that its client is not read.
    pub(crate) fn streaming_is_full(&self, upstream: UpstreamIndex) -> bool {
        let waiting_bytes = self.connections[upstream].out.len();
        waiting_bytes > STREAMING_BYTES_HIGH || (waiting_bytes > 0 && self.budget.is_congested())
    }

    /// Updates the deadline of a large request that is not complete.
    ///
    /// The timeout runs while bytes wait for the server, and begins again when the server takes
    /// some of them. There is no deadline while the proxy waits for the client.
    pub(crate) fn update_streaming_deadline(
        &mut self,
        upstream: UpstreamIndex,
        progress: Progress,
    ) {
        let now = self.now;
        let up = &mut self.connections[upstream];
        let Some(timeout) = up.pending.timeout() else {
            return;
        };
        if up.pending.timed_out() > 0 {
            return;
        }
        let server_is_busy = !up.out.is_empty();
        let Some(pending) = up.pending.back_mut() else {
            return;
        };

        if !server_is_busy {
            pending.deadline = NEVER;
        } else if progress == Progress::OfServer || pending.deadline == NEVER {
            pending.deadline = now + timeout;
            self.next_deadline = self.next_deadline.min(pending.deadline);
        }
    }

    // === Deadlines and memory ===

    /// Finds the earliest deadline of all connections again.
    pub(crate) fn refresh_deadline(&mut self) {
        let deadlines = self.connections.iter().map(|(_, up)| up.next_deadline());
        self.next_deadline = deadlines.min().unwrap_or(NEVER);
    }

    /// Updates the number of bytes that a client holds in memory, after its stored requests have changed.
    #[inline]
    pub(crate) fn account_requests(&mut self, client: &mut Client) {
        client.request_bytes = client.count_request_bytes();
        client.account(&mut self.budget);
    }

    /// Disconnects a client whose requests and replies need more memory than it can get.
    #[cold]
    pub(crate) fn close_for_memory(&mut self, client: &mut Client) {
        if client.replies.ending() == CloseState::Now {
            return;
        }
        self.stats.over_memory.add(1);
        client.replies.end(CloseState::Now);
        tracing::warn!(
            target: "ambassador_proxy::routing",
            pool = self.pool(client.pool).plan.conf.name,
            bytes = client.footprint(),
            "closed a client whose requests and unread replies exceed the memory limit; send shorter pipelines, or \
             raise --memory-max, of which one client can use up to 256 MiB"
        );
    }

    /// Updates the number of bytes that a connection holds in memory.
    #[inline]
    pub(crate) fn account_upstream(&mut self, upstream: UpstreamIndex) {
        self.connections[upstream].account(&mut self.budget);
    }
}
