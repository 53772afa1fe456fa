//! Refuses new items while the store lacks room, so that the others can still finish and expire.

use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::Result;
use queue::{Content, Request, Submitted};
use tokio::sync::oneshot;
use tracing::warn;

use super::{LOG_TARGET, QueueThread, refuse};
use crate::disk;
use crate::server::broker::PendingRequest;

/// While space is short, so many remembered inputs are forgotten for each submitted item, which takes about their room.
const EVICTED_PER_ITEM: usize = 10;
/// The size of an item's records without its text.
const ITEM_BYTES: usize = 1024;
const MEMORY_FULL: &str = "the memory of the Redis server is full, so new items are refused; raise its `maxmemory`, \
                           or shorten `retention` so that finished items are removed sooner";
const DISK_FULL: &str = "the queue's disk is nearly full, so new items are refused until finished ones have expired; \
                         enlarge the volume of --state, or shorten `retention`";

impl QueueThread {
    /// Takes the submissions out of the batch and refuses them, if they do not fit.
    pub(super) fn refuse_without_room(&mut self, batch: &mut Vec<PendingRequest>) -> Result<()> {
        let items = batch.iter().flat_map(submitted);
        let count = items.clone().count();
        if count == 0 {
            return Ok(());
        }
        let bytes: usize = items.map(stored_bytes).sum();
        let dir = self
            .store
            .dir()
            .filter(|_| self.latest.keeps_reserve.load(Ordering::Relaxed));
        let free_bytes = dir.and_then(disk::free_bytes);

        let was_full = self.is_full;
        self.is_full = !self.store.has_room(bytes as u64, free_bytes)?;
        let reason = if self.store.is_shared() {
            MEMORY_FULL
        } else {
            DISK_FULL
        };
        self.latest.statistics.lock().full_at = self.is_full.then(Instant::now);
        if !self.is_full {
            return Ok(());
        }
        if !was_full {
            warn!(target: LOG_TARGET, "{reason}");
        }
        let submissions = batch.extract_if(.., |pending| !submitted(pending).is_empty());
        refuse(submissions.map(|pending| pending.response), reason);
        batch.push(PendingRequest {
            request: Request::Evict(count * EVICTED_PER_ITEM),
            // No one waits for the response.
            response: oneshot::channel().0,
        });
        Ok(())
    }
}

fn submitted(pending: &PendingRequest) -> &[Submitted] {
    match &pending.request {
        Request::Submit(submission) => &submission.items,
        _ => &[],
    }
}

fn stored_bytes(item: &Submitted) -> usize {
    let texts = item.files.iter().map(|file| match &file.content {
        Content::Text(text) => text.len(),
        Content::Blob(_) | Content::Path(_) => 0,
    });
    ITEM_BYTES + texts.sum::<usize>()
}
