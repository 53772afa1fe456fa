//! Records which versions of an input another version has followed.
//!
//! A watcher submits only the files that the queue does not know. A file that was put back is known, and its results
//! can look complete, but those of the version in between have replaced them or are about to.

use anyhow::Result;

use crate::id::ItemId;
use crate::item::Item;
use crate::machine::message::Version;
use crate::machine::meta_variant;
use crate::machine::store::{key, remove_each};
use crate::name::hash;
use crate::records::Records;

/// Makes a submitted item the latest version of its input.
pub(super) fn make_latest(records: &mut dyn Records, item: &Item, version: &Version) -> Result<()> {
    // Under another name or with other metadata, the same file is another input.
    let variant = version
        .variant
        .clone()
        .unwrap_or_else(|| meta_variant(&item.meta));
    let input = hash(&format!("{} {variant} {}", version.source, item.name));
    let key = key::latest_version(input);

    if is_superseded(records, &item.id)? {
        records.remove(&key::superseded(&item.id))?;
    }
    match records.get(&key)? {
        Some(id) if id == item.id.as_bytes() => return Ok(()),
        Some(id) => records.put(&key::superseded(&key::read_id(&id)?), &id)?,
        None => {}
    }
    records.put(&key, item.id.as_bytes())
}

pub(super) fn is_superseded(records: &dyn Records, id: &ItemId) -> Result<bool> {
    Ok(records.get(&key::superseded(id))?.is_some())
}

/// Removes the records of the items that the queue neither has nor remembers.
pub(crate) fn forget_unknown(records: &mut dyn Records) -> Result<()> {
    remove_each(records, key::VERSION_ORDER, |records, _, id| {
        let id = key::read_id(id)?;
        Ok(
            records.get(&key::item(&id))?.is_none()
                && records.get(&key::remembered(&id))?.is_none(),
        )
    })
}
