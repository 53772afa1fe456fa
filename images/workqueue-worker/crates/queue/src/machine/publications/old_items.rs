//! Finds out which records the items need that outlast the retention, such as dead-lettered or delayed ones.

use std::collections::HashSet;

use anyhow::Result;
use timestamps::WallMs;

use super::Publication;
use crate::id::{self, ItemId};
use crate::item::Item;
use crate::machine::store::key::{self, Owner};
use crate::machine::store::{each, remembered};
use crate::machine::view::View;
use crate::records::Records;

/// The inputs and paths of the items from before the retention.
pub(crate) struct OldItems {
    /// Later records are kept in any case.
    before: WallMs,
    /// No remaining item or submission is older.
    since: WallMs,
    names: HashSet<String>,
    /// The sources of the inputs that are not rows.
    sources: HashSet<String>,
    /// The first keys of the inputs' lists of outputs.
    owners: HashSet<Vec<u8>>,
    /// The keys of the publications of finished items.
    paths: HashSet<Vec<u8>>,
    has_row: bool,
}

impl OldItems {
    pub(crate) fn read(view: View<'_>, before: WallMs, since: WallMs) -> Result<Self> {
        let mut old = Self {
            before,
            since,
            names: HashSet::new(),
            sources: HashSet::new(),
            owners: HashSet::new(),
            paths: HashSet::new(),
            has_row: false,
        };
        if since < before {
            each(view.records, key::ITEM, |_, value| {
                let item: Item = serde_json::from_slice(value)?;
                if item.created_at < before {
                    old.add(view, &item);
                }
                Ok(())
            })?;
        }
        Ok(old)
    }

    fn add(&mut self, view: View<'_>, item: &Item) {
        self.names.insert(name_of(&item.root).to_owned());
        let [owner, _] = key::outputs(&Owner::input_of(item));
        self.owners.insert(owner);
        match &item.origin {
            Some(origin) if origin.is_of_row() => self.has_row = true,
            Some(origin) => drop(self.sources.insert(origin.source.clone())),
            None => {}
        }
        if let Some(directory) = view.layout.publish_directory(item) {
            let paths = item
                .published_names()
                .map(|name| key::publication(directory, name));
            self.paths.extend(paths);
        }
    }

    /// Whether a record of this time stays.
    fn keeps(&self, time: WallMs, is_needed: bool) -> bool {
        time >= self.before || (time >= self.since && is_needed)
    }

    /// An old item needs the publications at its own paths, and those that it must not overwrite.
    pub(super) fn keeps_publication(
        &self,
        records: &dyn Records,
        key: &[u8],
        last: &Publication,
    ) -> Result<bool> {
        let must_yield = match &last.origin {
            // A row yields to the rows of any table, for as long as the queue remembers them.
            Some(origin) if origin.is_of_row() => {
                self.has_row
                    && remembered::is_remembered(records, &id::first_step(&last.item).into())?
            }
            Some(origin) => self.sources.contains(&origin.source),
            None => false,
        };
        let is_needed = must_yield
            || last.is_of_reduce != Some(false)
            || self.paths.contains(key)
            || self.names.contains(name_of(&last.item));
        Ok(self.keeps(last.at, is_needed))
    }

    /// For the record of a file that an input or a series has published.
    pub(super) fn keeps_output(&self, key: &[u8], time: WallMs, is_of_reduce: bool) -> bool {
        let owner = key.split_inclusive(|byte| *byte == 0).next().unwrap_or(key);
        self.keeps(time, is_of_reduce || self.owners.contains(owner))
    }

    /// For the invalidation that the call with this item has left.
    pub(crate) fn keeps_invalidation(&self, key: &[u8], time: WallMs, item: &ItemId) -> bool {
        let is_of_series = key.starts_with(&key::invalidated_series(&"".into()));
        self.keeps(time, is_of_series || self.names.contains(name_of(item)))
    }
}

/// The name of the input from which an item came.
fn name_of(id: &ItemId) -> &str {
    id::name_before_hash(id::first_step(id))
}
