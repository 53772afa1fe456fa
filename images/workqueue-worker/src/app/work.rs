//! Pauses and drains the worker and the queue of this process.

use std::sync::Arc;

use anyhow::Context;
use management::{Drain, Listener, Load};

use crate::server::broker::Broker;
use crate::worker::Worker;

/// The parts of the process that finish their work before it ends.
#[derive(Default)]
pub(super) struct Work {
    pub(super) worker: Option<Arc<Worker>>,
    pub(super) queue: Option<Broker>,
    /// The listener of the API, if a drain closes it. It stays open during a pause, because workers must report.
    pub(super) listener: Option<Arc<Listener>>,
}

impl Drain for Work {
    fn load(&self) -> Load {
        let worker = self.worker.as_ref();
        worker.map_or_default(|worker| worker.load())
    }

    fn stop_accepting(&self) {
        self.worker.iter().for_each(|worker| worker.pause());
        self.listener.iter().for_each(|listener| listener.close());
    }

    fn pause(&self) {
        self.queue.iter().for_each(Broker::pause);
        self.worker.iter().for_each(|worker| worker.pause());
    }

    fn resume(&self) {
        // The worker comes first, because a paused worker would return the items that the queue gives it.
        self.worker.iter().for_each(|worker| worker.resume());
        self.queue.iter().for_each(Broker::resume);
    }

    fn undrain(&self) -> anyhow::Result<()> {
        self.worker.iter().for_each(|worker| worker.resume());
        let reopen = |it: &Arc<Listener>| {
            it.reopen()
                .with_context(|| format!("listening on {} again failed", it.addr()))
        };
        self.listener.as_ref().map_or(Ok(()), reopen)
    }
}
