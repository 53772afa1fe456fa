//! Decides whether an imported queue may remove the blobs of its original.
//!
//! A test of a backup and a real restore have the same records, and a stopped original looks like a lost one. So only
//! the operator can tell. The confirmation is an object that is named after the queue's own directory. Each import takes
//! a new directory, and therefore needs a new confirmation.

use anyhow::Result;
use object_store::path::Path as Key;
use object_store::{ObjectStoreExt, PutPayload};

use super::Blobs;
use crate::own_files::{ADOPTED_SUFFIX, QUEUES_DIR};
use crate::storage::unless_missing;

impl Blobs {
    /// The directories of the queues from which this one was imported.
    pub(super) fn inherited(&self) -> Vec<Key> {
        self.queue_dir.lock().inherited.clone()
    }

    /// Whether no original can still need an inherited blob.
    pub(super) async fn owns_inherited(&self) -> Result<bool> {
        if self.is_private || self.inherited().is_empty() {
            return Ok(true);
        }
        let confirmation = unless_missing(self.store.head(&self.confirmation()).await)?;
        Ok(confirmation.is_some())
    }

    /// Records that the originals are gone for good.
    pub(crate) async fn adopt_inherited(&self) -> Result<()> {
        if !self.owns_inherited().await? {
            let empty = PutPayload::new();
            self.store.put(&self.confirmation(), empty).await?;
        }
        Ok(())
    }

    /// This object is beside the queue's directory, where clients cannot write and garbage collection does not look.
    fn confirmation(&self) -> Key {
        let own = self.own();
        let name = format!("{}{ADOPTED_SUFFIX}", own.filename().unwrap_or_default());
        self.shared.clone().join(QUEUES_DIR).join(name)
    }
}
