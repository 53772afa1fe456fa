//! Pauses and drains the requests of clients.

use std::sync::Arc;

use anyhow::anyhow;
use management::{Drain, Listener};

use crate::root::Root;

/// The parts of the process that accept requests.
pub(super) struct Work {
    pub(super) root: Arc<Root>,
    pub(super) listener: Arc<Listener>,
}

impl Drain for Work {
    fn stop_accepting(&self) {
        self.listener.close();
    }

    // The root refuses requests itself, because clients expect the field `error` and the headers for CORS.
    fn pause(&self) {
        self.root.set_paused(true);
    }

    fn resume(&self) {
        self.root.set_paused(false);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.listener.reopen().map_err(|error| {
            anyhow!(
                "cannot listen on {} again after the drain: {error}; trying until it works",
                self.listener.addr()
            )
        })
    }
}
