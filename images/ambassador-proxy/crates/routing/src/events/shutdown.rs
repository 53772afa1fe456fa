//! Disconnects clients while the proxy shuts down.

use std::time::Duration;

use super::{Core, list_for_flush};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::connection::dedicated::disconnect;
use crate::limits::NEVER;
use crate::redis::blocking;

/// For this long, all clients are served, so that those that connect for one web request can finish it.
const SERVED_FOR: Duration = Duration::from_millis(500);
/// For this long, a client may complete a pipeline or a transaction, or leave its replies unread.
const COMPLETED_WITHIN: Duration = Duration::from_millis(1200);

impl Core {
    /// Disconnects clients that have sent nothing for `idle_us`, and wait for no reply or are blocked. Returns how
    /// many clients are left. Called while the proxy shuts down.
    pub fn close_idle(&mut self, idle_us: u64) -> usize {
        let now_us = self.upstreams.now_us;
        for (_, client) in self.clients.iter_mut() {
            let wait_us = idle_us.max(blocking::SHUTDOWN_WAIT_US_MIN);
            if client.session.blocked().is_some() && now_us >= client.flow.last_input_us() + wait_us
            {
                disconnect(client, &mut self.upstreams);
                self.upstreams.account_requests(client);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            let last_progress_us = client.flow.last_progress_us();
            let has_stalled =
                !client.replies.output().is_empty() && now_us >= last_progress_us + wait_us;
            let gets_messages =
                client.session.subscriber().is_some() || client.passthrough.is_some();
            if gets_messages && has_stalled {
                // The subscriber would never get to the end of its messages.
                client.replies.end(CloseState::Now);
                list_for_flush(client, &mut self.clients_to_flush);
            }

            if client.passthrough.is_some() {
                let deadline_us = if crate::passthrough::is_idle(client, &self.upstreams) {
                    client.flow.last_input_us() + idle_us
                } else if client.replies.output().is_empty() {
                    client.flow.last_input_us() + wait_us
                } else {
                    NEVER
                };
                if now_us >= deadline_us {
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
                && now_us >= client.flow.last_input_us() + idle_us;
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
        let now_us = self.upstreams.now_us;
        for pool in 0..self.upstreams.pools.len() {
            self.disconnect_clients(pool, |client| {
                client.replies.ending() == CloseState::Open
                    && client.session.blocked().is_none()
                    && (is_overdue || is_between_requests(client))
            });
        }
        for (_, client) in self.clients.iter_mut() {
            let silence =
                Duration::from_micros(now_us.saturating_sub(client.flow.last_progress_us()));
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
