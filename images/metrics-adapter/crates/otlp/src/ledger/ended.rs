//! Remembers the start times of expired runs, so that a sender that returns does not count its past again.
//!
//! When the memory is used up, old resources are merged into their service, and old services into the default key.

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use timestamps::WallNs;

use super::runs::{Identity, Record};
use crate::key::Key;

const RANGES_MAX: usize = 16;
/// The estimated memory of an entry.
const ENTRY_BYTES: usize = 192;

#[derive(Debug, Default)]
pub(super) struct Ended(pub(super) HashMap<Key, Starts>);

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Starts {
    /// The key that takes these ranges when the entry is dropped.
    heir: Key,
    /// Sorted, and with both ends included.
    ranges: Vec<(WallNs, WallNs)>,
}

impl Ended {
    pub(super) fn bytes(&self) -> usize {
        self.0.len() * ENTRY_BYTES
    }

    pub(super) fn contains(&self, identity: Identity, start: WallNs) -> bool {
        let keys = [identity.resource, identity.service, Key::default()];
        let entries = keys.iter().filter_map(|key| self.0.get(key));
        let mut ranges = entries.flat_map(|entry| &entry.ranges);
        ranges.any(|(earliest, latest)| (earliest..=latest).contains(&&start))
    }

    pub(super) fn add(&mut self, runs: &[Record], bytes_max: usize) {
        for run in runs {
            if let Some(range) = run.starts {
                self.insert(run.resource, run.service, range);
            }
        }
        if self.bytes() <= bytes_max {
            return;
        }
        let mut old = Vec::from_iter(self.0.drain());
        old.sort_by_key(|(_, entry)| entry.ranges.last().copied());
        self.0.extend(old.split_off(old.len() / 2));
        for (_, Starts { heir, ranges }) in old {
            for range in ranges {
                self.insert(heir, Key::default(), range);
            }
        }
    }

    fn insert(&mut self, key: Key, heir: Key, range: (WallNs, WallNs)) {
        let entry = self.0.entry(key).or_default();
        entry.heir = heir;
        let ranges = &mut entry.ranges;
        ranges.insert(ranges.partition_point(|it| *it < range), range);
        if ranges.len() > RANGES_MAX {
            let (earliest, latest) = ranges.remove(0);
            ranges[0] = (earliest, latest.max(ranges[0].1));
        }
    }
}
