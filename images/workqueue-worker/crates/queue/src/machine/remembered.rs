//! Ids of submitted files whose items were removed: `submit --watch` must not process them twice.
//!
//! The command queries the files that it sees. An id that was not queried in a long time belongs to a
//! file that is gone, and is removed.

use std::time::Duration;

use anyhow::Result;

use super::{Item, KnownItem, Transaction, key};
use crate::id::ItemId;

pub(super) const DAY: Duration = Duration::from_hours(24);
/// Ids are removed when no command has queried them for this time.
pub(super) const UNUSED_MAX: Duration = DAY.saturating_mul(90);

impl Transaction<'_> {
    /// Remembers an item that is being removed, if its submission wants it.
    pub(super) fn remember(&mut self, item: &Item) -> Result<()> {
        if item.remember && item.id == item.root {
            let key = key::remembered(&item.id);
            self.records.put(&key, &self.now.ticks().to_be_bytes())?;
        }
        Ok(())
    }

    /// Whether the queue has had this item. A query extends the retention of the id.
    pub(super) fn is_remembered(&mut self, id: &ItemId) -> Result<bool> {
        let key = key::remembered(id);
        let Some(last_used) = self.records.get(&key)? else {
            return Ok(false);
        };
        if self.now.since(key::read_time(&last_used)) > DAY {
            self.records.put(&key, &self.now.ticks().to_be_bytes())?;
        }
        Ok(true)
    }

    /// The progress of an item that was removed after it had ended.
    pub(super) fn remembered(&mut self, id: &ItemId) -> Result<Option<KnownItem>> {
        let is_remembered = self.is_remembered(id)?;
        Ok(is_remembered.then(|| KnownItem {
            id: id.to_owned(),
            done: 1,
            ..KnownItem::default()
        }))
    }

    /// Removes the ids of files that are gone.
    pub(super) fn forget_unused(&mut self) -> Result<()> {
        self.remove_each(key::REMEMBERED, |transaction, last_used| {
            Ok(transaction.now.since(key::read_time(last_used)) > UNUSED_MAX)
        })
    }
}
