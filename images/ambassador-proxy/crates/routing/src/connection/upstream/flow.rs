//! Whether the worker may read from a server, and in which of its lists the connection is.

use std::mem;

#[derive(Debug, Default)]
pub(crate) struct FlowControl {
    /// Number of clients that do not read their replies from this server fast enough.
    blocking_clients: u32,
    /// Whether the connection is in the list `Upstreams::to_flush`.
    needs_flush: bool,
    /// Whether the connection is in the list `Upstreams::to_resume`.
    needs_resume: bool,
}

impl FlowControl {
    /// Whether nothing is read from the server, because of a slow client.
    #[inline]
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocking_clients > 0
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn blocking_clients(&self) -> u32 {
        self.blocking_clients
    }

    /// Counts a client that has fallen behind.
    pub(crate) fn block(&mut self) {
        self.blocking_clients += 1;
    }

    /// Counts a client that has caught up or left.
    pub(crate) fn unblock(&mut self) {
        self.blocking_clients = self.blocking_clients.saturating_sub(1);
    }

    #[inline]
    pub(crate) fn needs_flush(&self) -> bool {
        self.needs_flush
    }

    /// Returns whether the caller has to add the connection to `Upstreams::to_flush`.
    #[inline]
    pub(crate) fn schedule_flush(&mut self) -> bool {
        !mem::replace(&mut self.needs_flush, true)
    }

    #[inline]
    pub(crate) fn unschedule_flush(&mut self) {
        self.needs_flush = false;
    }

    /// Returns whether the caller has to add the connection to `Upstreams::to_resume`.
    pub(crate) fn schedule_resume(&mut self) -> bool {
        !mem::replace(&mut self.needs_resume, true)
    }

    pub(crate) fn unschedule_resume(&mut self) {
        self.needs_resume = false;
    }
}
