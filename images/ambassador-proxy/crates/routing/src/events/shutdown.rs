//! Disconnects clients while the proxy shuts down.

use std::time::Duration;

use super::{Core, list_for_flush};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::dedicated::{disconnect, is_answered};
use crate::limits::NEVER;
use crate::redis::blocking;

/// For this long, all clients are served, so that those that connect for one web request can finish it.
const SERVED_FOR: Duration = Duration::from_millis(500);
/// For this long, a client may complete a pipeline or a transaction, or leave its replies unread.
const COMPLETED_WITHIN: Duration = Duration::from_millis(1200);

impl Core {
    /// Disconnects clients that have sent nothing for `idle_time`, and wait for no reply or are blocked. Returns how
    /// many clients are left. Called while the proxy shuts down.
    pub fn close_idle(&mut self, idle_time: Duration) -> usize {
        let now = self.upstreams.now;
        for (_, client) in self.clients.iter_mut() {
            let wait_time = idle_time.max(blocking::SHUTDOWN_WAIT_MIN);
            if client.session.blocked().is_some() && now >= client.flow.last_input() + wait_time {
                disconnect(client, &mut self.upstreams);
                self.upstreams.account_requests(client);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            let last_progress = client.flow.last_progress();
            let has_stalled =
                !client.replies.output().is_empty() && now >= last_progress + wait_time;
            let gets_messages =
                client.session.subscriber().is_some() || client.passthrough.is_some();
            if gets_messages && has_stalled {
                // The subscriber would never get to the end of its messages.
                client.replies.end(CloseState::Now);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            if client.passthrough.is_some() {
                let deadline = if is_answered(client, &self.upstreams) {
                    client.flow.last_input() + idle_time
                } else if client.replies.output().is_empty() {
                    client.flow.last_input() + wait_time
                } else {
                    NEVER
                };
                if now >= deadline {
                    crate::passthrough::finish(client, &mut self.upstreams);
                    list_for_flush(client, &mut self.clients_to_flush);
                }
                continue;
            }

            let is_idle = client.replies.in_flight() == 0
                && !client.flow.is_held()
                && client.remainder.is_empty()
                && client.backlog_bytes() == 0
                && client.streaming.is_none()
                && now >= client.flow.last_input() + idle_time;
            if is_idle {
                client.replies.end(CloseState::AfterReplies);
                list_for_flush(client, &mut self.clients_to_flush);
            }
        }
        self.clients.len()
    }

    /// Disconnects busy clients too, after the replies that they are owed. `elapsed` is the time since the listeners
    /// were closed.
    pub fn close_between_requests(&mut self, elapsed: Duration) {
        if elapsed < SERVED_FOR {
            return;
        }
        let is_overdue = elapsed >= COMPLETED_WITHIN;
        let now = self.upstreams.now;
        for pool in self.upstreams.pools.indices() {
            self.disconnect_clients(pool, |client| {
                client.replies.ending() == CloseState::Open
                    && client.session.blocked().is_none()
                    && (is_overdue || is_between_requests(client))
            });
        }
        for (_, client) in self.clients.iter_mut() {
            let silence = now.since(client.flow.last_progress());
            if client.session.blocked().is_some() {
                // An element may be on its way, and would be lost if the connection were closed at once.
                client.replies.end(CloseState::AfterReplies);
                if is_overdue {
                    disconnect(client, &mut self.upstreams);
                    self.upstreams.account_requests(client);
                    list_for_flush(client, &mut self.clients_to_flush);
                }
            }
            let is_awaited = client.streaming.is_some() || !client.replies.output().is_empty();
            if is_overdue && is_awaited && silence >= COMPLETED_WITHIN {
                client.replies.end(CloseState::Now);
                list_for_flush(client, &mut self.clients_to_flush);
            }
        }
    }
}

fn is_between_requests(client: &Client) -> bool {
    let is_passing = client
        .passthrough
        .as_ref()
        .is_some_and(|it| it.tail.is_some() || (it.may_block && it.owed_replies > 0));
    client.remainder.is_empty()
        && !is_passing
        && !client.is_in_long_pipeline()
        && client.session.transaction().is_none()
}
