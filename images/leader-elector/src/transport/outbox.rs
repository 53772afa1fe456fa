//! Sends frames to connected members.

use std::sync::Arc;

use raft_leases::MemberId;
use raft_leases::bootstrap::Hello;
use raft_leases::wire::Frame;

use super::counters::add;
use super::table::Shared;

/// Sends frames to members. Cheap to clone, and usable from any thread.
#[derive(Clone)]
pub(crate) struct Outbox {
    pub(super) shared: Arc<Shared>,
}

// === impl Outbox ===

impl Outbox {
    /// Queues a frame. Returns false if there is no connection to this member, if it belongs to another
    /// group, or if its queue is full. Never waits.
    #[must_use]
    pub(crate) fn send(&self, to: MemberId, frame: Frame) -> bool {
        let group = self.shared.own_hello.borrow().group_id();
        let route = self.shared.route(to);
        let is_queued = route.is_some_and(|route| route.send(group, &frame));

        let counters = &self.shared.counters;
        let counter = if is_queued {
            &counters.frames_out
        } else {
            &counters.dropped
        };
        add(counter, 1);
        is_queued
    }

    /// Changes the hello of this member, and sends it to all connected members.
    pub(crate) fn set_hello(&self, hello: Hello) {
        self.shared.own_hello.send_replace(Arc::new(hello));
    }
}
