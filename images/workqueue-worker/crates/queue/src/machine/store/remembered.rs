//! Ids of submitted files whose items were removed: `submit --watch` must not process them twice.
//!
//! The command queries the files that it sees. An id that was not queried in a long time belongs to a
//! file that is gone, and is removed.

use std::time::Duration;

use anyhow::Result;
use timestamps::WallMs;

use super::{key, remove_each};
use crate::id::ItemId;
use crate::item::Item;
use crate::machine::message::KnownItem;
use crate::records::Records;

pub(crate) const DAY: Duration = Duration::from_hours(24);
/// Ids are removed when no command has queried them for this time.
pub(crate) const UNUSED_MAX: Duration = DAY.saturating_mul(90);

/// Remembers an item that is being removed, if its submission wants it.
pub(crate) fn remember(records: &mut dyn Records, now: WallMs, item: &Item) -> Result<()> {
    if item.remember && item.id == item.root {
        let key = key::remembered(&item.id);
        records.put(&key, &now.ticks().to_be_bytes())?;
    }
    Ok(())
}

/// Whether the queue has had this item. A query extends the retention of the id.
pub(crate) fn is_remembered(records: &mut dyn Records, now: WallMs, id: &ItemId) -> Result<bool> {
    let key = key::remembered(id);
    let Some(last_used) = records.get(&key)? else {
        return Ok(false);
    };
    if now.since(key::read_time(&last_used)) > DAY {
        records.put(&key, &now.ticks().to_be_bytes())?;
    }
    Ok(true)
}

/// The progress of an item that was removed after it had ended.
pub(crate) fn progress(
    records: &mut dyn Records,
    now: WallMs,
    id: &ItemId,
) -> Result<Option<KnownItem>> {
    let is_remembered = is_remembered(records, now, id)?;
    Ok(is_remembered.then(|| KnownItem {
        id: id.to_owned(),
        done: 1,
        ..KnownItem::default()
    }))
}

/// Removes the ids of files that are gone.
pub(crate) fn forget_unused(records: &mut dyn Records, now: WallMs) -> Result<()> {
    remove_each(records, key::REMEMBERED, |_, last_used| {
        Ok(now.since(key::read_time(last_used)) > UNUSED_MAX)
    })
}
