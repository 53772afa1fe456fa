//! Saves a queue in files for `ctl state` and `--save-dir`, and restores it at the start.
//!
//! The records name the directory that has the blobs of the queue, and a running process has opened that directory. So
//! the records can be replaced only before the blobs and the queue are opened.

use std::io::{Read, Write};
use std::sync::{Arc, OnceLock};

use anyhow::{Context, Result, bail};
use management::{Handle, SavedState, State};
use parking_lot::Mutex;
use queue::has_had_items;
use queue::records::INCOMPLETE;
use queue_store::QueueStore;
use queue_store::export::{self, Lineage};

use crate::server::broker::{AfterExport, Broker};
use crate::worker::Worker;

/// The state of a process that serves a queue. It has the same content as the file of `export`.
pub(super) struct SavedQueue {
    handle: Handle,
    /// The records, while [`SavedQueue::restore_at_start`] runs.
    store: Mutex<Option<QueueStore>>,
    /// The queue, as soon as it runs.
    broker: OnceLock<Broker>,
    /// The worker of this process, if it has one.
    worker: OnceLock<Arc<Worker>>,
}

impl SavedQueue {
    pub(super) fn new(handle: &Handle) -> Arc<Self> {
        Arc::new(Self {
            handle: handle.clone(),
            store: Mutex::default(),
            broker: OnceLock::new(),
            worker: OnceLock::new(),
        })
    }

    /// Registers the state. If the queue is new, fills it from the file in `--save-dir`.
    pub(super) fn restore_at_start(self: &Arc<Self>, store: QueueStore) -> Result<QueueStore> {
        *self.store.lock() = Some(store);
        self.handle.keep_state(Arc::<Self>::clone(self));
        let store = self.store.lock().take();
        store.context("internal error: the queue was closed while its saved state was restored")
    }

    /// Lets all saves read this queue. Earlier saves fail, and leave the file as it is.
    pub(super) fn set_broker(&self, broker: &Broker) {
        self.broker.get_or_init(|| broker.clone());
    }

    /// Lets the last save return the running items of this worker to the queue first.
    pub(super) fn set_worker(&self, worker: &Arc<Worker>) {
        self.worker.get_or_init(|| Arc::clone(worker));
    }
}

impl SavedState for SavedQueue {
    fn version(&self) -> u32 {
        export::STATE_VERSION
    }

    fn save(&self, output: &mut dyn Write) -> Result<()> {
        let broker = self
            .broker
            .get()
            .context("the queue cannot be saved, because it is not open yet; try again when the process is ready")?;
        let afterwards = if self.handle.state() == State::Saving {
            AfterExport::Refuse
        } else {
            AfterExport::Serve
        };
        if afterwards == AfterExport::Refuse
            && let Some(worker) = self.worker.get()
        {
            // An item that is saved as running would count as a crash after the restore. The pause keeps the queue
            // from giving the returned items to a worker that waits.
            broker.pause();
            worker.end(super::STOP_TIMEOUT);
        }
        broker.export(output, afterwards)
    }

    fn restore(&self, _version: u32, _bytes: u64, mut input: &mut dyn Read) -> Result<()> {
        let mut store = self.store.lock();
        let Some(store) = store.as_mut() else {
            bail!(
                "a running queue cannot be replaced; stop it, and read the file into a queue without \
                 items with `workqueue-worker import FILE --state DIR`"
            );
        };
        if let Err(error) = export::import(store, &mut input, "the saved queue", Lineage::Restart) {
            // If this fails too, the queue refuses to start and says that it is incomplete.
            let _ = export::discard_unfinished(store);
            return Err(error);
        }
        Ok(())
    }

    fn is_restored_at_start(&self) -> bool {
        // Records that cannot be read are not replaced. Opening the queue reports their error.
        let mut store = self.store.lock();
        store
            .as_mut()
            .is_some_and(|store| is_new(store).unwrap_or(false))
    }
}

/// Whether a queue has never had an item, or has only the records left by an interrupted restore. A queue whose items were all
/// finished and removed is not new: an older file would make it process them again.
fn is_new(store: &mut QueueStore) -> Result<bool> {
    if store.write(|records| records.get(INCOMPLETE))?.is_some() {
        return Ok(true);
    }
    let was_used = store.write(|records| has_had_items(records))?;
    Ok(!was_used && export::may_be_replaced(store)?)
}
