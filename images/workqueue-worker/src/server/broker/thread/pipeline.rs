//! Chooses the pipeline with which the queue is opened, and announces it to the other processes of a queue on Redis.

use anyhow::Result;
use queue::pipeline::Pipeline;
use queue::records::MemoryRecords;
use queue::{Counters, Queue};
use queue_store::QueueStore;
use timestamps::WallMs;

use super::QueueThread;

/// Reads the queue from its records. A queue on Redis may have a later pipeline than this one, and keeps it.
pub(super) fn open_queue(
    store: &mut QueueStore,
    pipeline: Pipeline,
    counters: Counters,
    now: WallMs,
) -> Result<Queue> {
    let pipeline = store.pipeline_to_serve()?.unwrap_or(pipeline);
    let is_shared = store.is_shared();
    let queue = store.write_at_opening(|records| {
        let mut queue = Queue::open(records, pipeline, now)?;
        queue.counters = counters;
        if is_shared {
            // The first transaction always writes the summary. Later, this would count as a change for clients.
            queue.transact(records, Vec::new(), [], now)?;
        }
        Ok(queue)
    })?;
    store.publish(queue.pipeline())?;
    Ok(queue)
}

impl QueueThread {
    /// Announces a reloaded pipeline to the other processes, unless the queue has refused it.
    pub(super) fn publish_reload(&mut self, reloaded: Option<&Pipeline>) -> Result<()> {
        let Some(pipeline) = reloaded.filter(|pipeline| *pipeline == self.queue.pipeline()) else {
            return Ok(());
        };
        self.store.reload(pipeline)?;
        self.store.publish(pipeline)
    }

    /// Keeps a reloaded pipeline for the time when this process takes over.
    pub(super) fn reload_while_closed(&mut self, pipeline: Pipeline) -> Result<()> {
        let mut queue = Queue::open(&mut MemoryRecords::default(), pipeline, self.clock.now())?;
        self.store.reload(queue.pipeline())?;
        queue.counters = self.queue.counters;
        self.queue = queue;
        self.other_pipeline = None;
        Ok(())
    }
}
