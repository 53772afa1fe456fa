//! Decides whether an imported queue may remove the blobs of its original.
//!
//! A test of a backup and a real restore have the same records, and a stopped original looks like a lost one. So only
//! the operator can tell, unless the original has written since the import. The confirmation is an object that is named after the queue's own directory. Each import takes
//! a new directory, and therefore needs a new confirmation.

use std::collections::BTreeSet;
use std::time::SystemTime;

use anyhow::Result;
use futures_util::TryStreamExt;
use object_store::path::Path as Key;
use object_store::{ObjectStoreExt, PutPayload};

use super::Blobs;
use crate::own_files::{ADOPTED_SUFFIX, QUEUES_DIR};
use crate::storage::unless_missing;

/// Error: this object shows that the original of an imported queue has worked since the import.
#[derive(Debug, thiserror::Error)]
#[error(
    "nothing was adopted, because the original queue has stored {0} since the import, and may still need its \
     blobs; if that queue is gone for good, add --force"
)]
pub(crate) struct OriginalInUse(Key);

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

    /// Fails with [`OriginalInUse`] if an original has stored a blob since the import. `keys` are those that the
    /// records of this queue name.
    pub(crate) async fn ensure_originals_idle(&self, keys: &BTreeSet<String>) -> Result<()> {
        let Some(imported_at) = self.queue_dir.lock().imported_at else {
            return Ok(());
        };
        if self.owns_inherited().await? {
            return Ok(());
        }

        let named: BTreeSet<Key> = keys
            .iter()
            .flat_map(|key| self.objects_in_dirs(key))
            .collect();
        for dir in self.inherited() {
            if let Some(object) = self.written_since(&dir, imported_at, &named).await? {
                return Err(OriginalInUse(object).into());
            }
        }
        Ok(())
    }

    /// Finds an object that a queue has stored in `dir` after the import.
    async fn written_since(
        &self,
        dir: &Key,
        imported_at: SystemTime,
        named: &BTreeSet<Key>,
    ) -> Result<Option<Key>> {
        let mut found = None;
        let mut objects = self.store.list(Some(dir));
        while let Some(object) = objects.try_next().await? {
            if SystemTime::from(object.last_modified) <= imported_at {
                continue;
            }
            // This blob existed before the export, and a queue never rewrites one. So the directory was copied here,
            // and its times prove nothing.
            if named.contains(&object.location) {
                return Ok(None);
            }
            found.get_or_insert(object.location);
        }
        Ok(found)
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
