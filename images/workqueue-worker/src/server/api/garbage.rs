//! Garbage collection: removes expired items, and then the blobs that nothing needs.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use queue::{Collected, FORGOTTEN_MAX, Leftovers, ask};

use super::{Api, LOG_TARGET};

/// A younger blob is kept, because its item may not name it yet.
const BLOB_AGE: Duration = Duration::from_hours(1);

impl Api {
    /// Removes items that ended long ago, and blobs of this queue that no item needs.
    pub(crate) async fn collect(&self) -> Result<Collected> {
        if self.blobs.has_to_remember() {
            self.blobs.remember(self.broker.ask(ask::Blobs).await?);
        }
        let changed = self.forget_expired().await?;
        // The time is read before the list of needed blobs, so blobs that are not on the list yet are newer.
        let before = SystemTime::now() - BLOB_AGE;
        let needed = self.broker.ask(ask::Blobs).await?;
        let removed = self.blobs.sweep(&needed, before).await?;
        let Collected { blobs, bytes, .. } = removed;
        if blobs > 0 {
            tracing::info!(
                target: LOG_TARGET,
                blobs,
                bytes,
                "removed stored files (blobs) that no item needs"
            );
        }
        Ok(Collected { changed, ..removed })
    }

    /// Lists blobs that no item needs, and removes nothing.
    pub(super) async fn leftovers(&self) -> Result<Leftovers> {
        let before = SystemTime::now() - BLOB_AGE;
        let needed = self.broker.ask(ask::Blobs).await?;
        self.blobs.leftovers(&needed, before).await
    }

    /// Removes all expired items, in steps between which the queue serves other requests. Returns their number.
    async fn forget_expired(&self) -> Result<u64> {
        let mut total = 0;
        loop {
            let removed = self.broker.ask(ask::Forget(self.retention)).await?.changed;
            total += removed;
            if removed < FORGOTTEN_MAX as u64 {
                return Ok(total);
            }
        }
    }
}
