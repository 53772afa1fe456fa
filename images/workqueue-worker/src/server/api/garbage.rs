//! Garbage collection: removes expired items, and then the blobs that nothing needs.

use std::time::SystemTime;

use anyhow::Result;
use queue::{Adoption, Choice, Collected, FORGOTTEN_MAX, Leftovers, State, ask};

use super::{Api, LOG_TARGET};
use crate::protocol::blobs::{BLOB_AGE, attempt_dir, log_key};
use crate::storage::blobs::{Inherited, Needed};

impl Api {
    /// Removes items that ended long ago, and blobs of this queue that no item needs.
    pub(crate) async fn collect(&self) -> Result<Collected> {
        let changed = self.forget_expired().await?;
        let removed = self.blobs.sweep(&self.needed_blobs().await?).await?;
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

    /// Makes the blobs of the original queue this queue's own, and removes those that no item needs.
    pub(super) async fn adopt_blobs(&self, adoption: Adoption) -> Result<Collected> {
        self.ensure_adoptable(adoption).await?;
        self.blobs.adopt_inherited().await?;
        self.collect().await
    }

    /// Lists blobs that no item needs, and removes nothing.
    pub(super) async fn leftovers(&self, inherited: Inherited) -> Result<Leftovers> {
        let needed = self.needed_blobs().await?;
        self.blobs.leftovers(&needed, inherited).await
    }

    /// Lists the blobs that [`Api::adopt_blobs`] would remove.
    pub(super) async fn leftovers_if_adopted(&self, adoption: Adoption) -> Result<Leftovers> {
        self.ensure_adoptable(adoption).await?;
        self.leftovers(Inherited::Always).await
    }

    async fn ensure_adoptable(&self, adoption: Adoption) -> Result<()> {
        if adoption.force {
            return Ok(());
        }
        let keys = self.broker.ask(ask::Blobs).await?;
        self.blobs.ensure_originals_idle(&keys).await
    }

    /// A blob is first new, then belongs to a running attempt, and is then named by an item. The three are read in
    /// this order, so that no blob is missed on its way.
    async fn needed_blobs(&self) -> Result<Needed> {
        let since = SystemTime::now() - BLOB_AGE;
        let prefixes = self.prefixes_of_attempts().await?;
        let keys = self.broker.ask(ask::Blobs).await?;
        Ok(Needed {
            keys,
            prefixes,
            since,
        })
    }

    /// Where running attempts store their blobs. A worker names them only when it has uploaded the last one.
    async fn prefixes_of_attempts(&self) -> Result<Vec<String>> {
        let mut prefixes = Vec::new();
        let mut choice = Choice {
            state: Some(State::Leased),
            brief: Some(true),
            ..Choice::default()
        };
        loop {
            let page = self.broker.ask(ask::List(choice.clone())).await?;
            prefixes.extend(
                page.items
                    .iter()
                    .flat_map(|item| [attempt_dir(item), log_key(item)]),
            );
            choice.after = page.next;
            if choice.after.is_none() {
                return Ok(prefixes);
            }
        }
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
