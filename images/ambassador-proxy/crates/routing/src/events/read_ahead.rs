//! Goes on reading from a client that writes a long pipeline before it reads any reply.
//!
//! Backpressure would deadlock such a client. From outside, it differs from a slow reader only in how long its replies
//! stay unread. So the input that is stored for a client grows with that time, and a slow reader gets little.

use std::time::Duration;

use super::{Core, list_for_flush, list_for_resume};
use crate::client::Client;
use crate::limits::{CLIENT_BYTES_MAX, NEVER, OUT_BYTES_HIGH};
use crate::memory::budget::Budget;
use crate::table::ClientIndex;

/// How often clients with unread input are checked. The input that may be stored doubles in this time.
const STEP: Duration = Duration::from_millis(100);
/// The input that may be stored after the first step.
const FIRST_BYTES: usize = 512 * 1024;
/// A client that has used up its memory is disconnected when it has read nothing for this long.
const STALL_MAX: Duration = Duration::from_secs(4);
/// The memory of a client that stays free for its replies.
const REPLY_RESERVE_BYTES: usize = 16 * OUT_BYTES_HIGH;
/// How long other clients wait for a shared connection before the replies for a long pipeline are stored.
pub(super) const YIELD_AFTER: Duration = Duration::from_millis(10);
/// With more unread replies than this, the client may just be a slow reader, and backpressure applies again.
const YIELD_BYTES_MAX: usize = CLIENT_BYTES_MAX / 2;

impl Core {
    /// Whether the worker should try to write to a client although its socket was full. The kernel reports free space
    /// only when there is much of it, which would make a slow reader look stalled.
    pub fn client_needs_write_probe(&self, index: ClientIndex) -> bool {
        let client = &self.clients[index];
        client.flow.has_unread_input() && client.stalled_for(self.upstreams.now) >= STEP
    }

    /// Whether the worker may read from a client whose input cannot be handled now.
    pub(super) fn reads_ahead(&mut self, index: ClientIndex) -> bool {
        let watches_for_eof = self.drops_if_abandoned(index);
        let client = &mut self.clients[index];
        if client.flow.has_eof() || client.backlog.as_ref().is_some_and(|it| it.has_eof) {
            return false;
        }
        if !client.flow.blocked_upstreams().is_empty() && client.passthrough.is_none() {
            self.slow_client_check = self.slow_client_check.min(self.upstreams.now + YIELD_AFTER);
        }
        let is_allowed = watches_for_eof
            || client.backlog_bytes() < allowance(client.stalled_for(self.upstreams.now));
        if is_allowed && has_memory(client, &mut self.upstreams.budget) {
            client.backlog.get_or_insert_default();
            client.flow.set_paused(true);
            return true;
        }
        client.flow.set_unread_input(true);
        self.schedule_writer_check();
        false
    }

    /// Stores input that was read ahead. A client that is being disconnected only has to get rid of it.
    #[cold]
    pub(super) fn store_input(&mut self, index: ClientIndex, bytes: &[u8]) {
        let client = &mut self.clients[index];
        client.flow.note_read_ahead();
        if client.accepts_input() {
            client.flow.note_input(self.upstreams.now);
            client.backlog.get_or_insert_default().push(bytes);
            self.upstreams.account_requests(client);
        }
    }

    /// Handles stored input for as long as the worker could read it from the socket.
    #[cold]
    pub(super) fn handle_backlog(&mut self, index: ClientIndex) {
        while self.takes_input(index) {
            let client = &mut self.clients[index];
            let Some(piece) = client.backlog.as_mut().and_then(|it| it.pop()) else {
                if client.backlog.take().is_some_and(|it| it.has_eof) {
                    self.client_eof(index);
                }
                return;
            };
            self.handle_input(index, &piece);
        }
    }

    /// Lets the worker read more from stalled clients, and disconnects those that need too much memory.
    pub(super) fn check_writers(&mut self) {
        self.writer_check = NEVER;
        let mut has_writers = false;
        for (_, client) in self.clients.iter_mut() {
            if !client.flow.has_unread_input() {
                continue;
            }
            has_writers = true;
            let stalled_for = client.stalled_for(self.upstreams.now);
            if stalled_for < STEP {
                continue;
            }

            if stalled_for >= STALL_MAX && !has_memory(client, &mut self.upstreams.budget) {
                self.upstreams.close_for_memory(client);
            }
            client.flow.set_paused(true);
            list_for_flush(client, &mut self.clients_to_flush);
            list_for_resume(client, &mut self.clients_to_resume);
        }
        if has_writers {
            self.schedule_writer_check();
        }
    }

    fn schedule_writer_check(&mut self) {
        let due = self.upstreams.now + STEP;
        self.writer_check = self.writer_check.min(due);
    }
}

/// Whether a client with a long pipeline has the memory to store its replies, so that a shared connection is read on.
pub(super) fn may_yield(client: &Client, budget: &mut Budget) -> bool {
    (client.is_in_long_pipeline()
        || client.flow.has_written_ahead()
        || client.flow.stores_some_replies())
        && client.passthrough.is_none()
        && client.footprint() < YIELD_BYTES_MAX
        && budget.has_room_to_read_ahead()
}

/// How much input may be stored for a client that has read nothing for this long.
fn allowance(stalled_for: Duration) -> usize {
    match stalled_for.as_millis() / STEP.as_millis() {
        0 => 0,
        steps @ ..=10 => FIRST_BYTES << (steps - 1),
        _ => usize::MAX,
    }
}

/// Whether more input can be read without making any client lose its memory.
fn has_memory(client: &Client, budget: &mut Budget) -> bool {
    let is_discarded = !client.accepts_input();
    is_discarded
        || (client.footprint() + REPLY_RESERVE_BYTES < CLIENT_BYTES_MAX
            && budget.has_room_to_read_ahead())
}
