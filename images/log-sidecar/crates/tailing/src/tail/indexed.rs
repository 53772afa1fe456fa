//! A map whose items are also indexed in sorted lists, so that no query has to visit all items.
//!
//! Invariant: a list is never read while it is stale. The map notes which items were borrowed for a change, and the only
//! way to the lists, [`Indexed::lists`], first indexes these items again.

use std::collections::{BTreeMap, BTreeSet};

use timestamps::MonotonicMs;

/// The lists in which an item may be indexed. Each entry has a number, by which its list is sorted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum List {
    /// Items whose other entries become outdated at this time.
    Outdated,
    /// Files that are checked for changes at this time.
    Poll,
    /// Logs with an upload that is due, by urgency.
    Upload,
    /// Logs with whole lines that have waited since this time.
    Waiting,
    /// Logs whose content is not known yet.
    Unseen,
    /// Logs whose first upload waits for a search.
    AwaitsSearch,
    /// Logs with a loss that is not recorded yet.
    UnrecordedLoss,
    /// Items by their number of unsaved bytes.
    Unsaved,
    /// Logs by the length of their incomplete last line.
    Unfinished,
    /// Logs by their number of bytes in the buffer.
    Buffered,
    /// Deleted files by their size.
    Deleted,
    /// Deleted files by their number of unsaved bytes.
    Pinned,
    /// Deleted files of this size that are saved and stay open.
    Held,
    /// Open files, in the order in which they are closed when descriptors run out.
    Open,
    /// Closed files that must be read, in the order in which they get a descriptor.
    AwaitsDescriptor,
    /// Items by the hashes of their names and other keys.
    Keys,
}

const LISTS: usize = List::Keys as usize + 1;

/// The place of an item in a list.
pub(super) type Entry = (List, u64);

pub(super) struct Indexed<K, V> {
    /// Boxed, because the map leaves half of its capacity unused.
    items: BTreeMap<K, Box<Item<V>>>,
    /// The items whose entries may be outdated.
    changed: BTreeSet<K>,
    lists: [BTreeSet<(u64, K)>; LISTS],
    /// The sum of the numbers in each list. Sums of times and hashes wrap around, and are not used.
    sums: [u64; LISTS],
}

/// The lists of a map, which are current and cannot change for as long as this value exists.
pub(super) struct Lists<'m, K, V>(&'m Indexed<K, V>);

struct Item<V> {
    value: V,
    entries: Box<[StoredEntry]>,
}

/// An [`Entry`] in 9 bytes instead of 16. Each of thousands of files has up to a dozen.
#[derive(Clone, Copy, PartialEq)]
struct StoredEntry(List, [u8; 8]);

#[cfg(test)]
thread_local! {
    /// How many items and entries this thread has visited. Tests of growth count these instead of time.
    pub(super) static VISITS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

fn count_visit() {
    #[cfg(test)]
    VISITS.set(VISITS.get() + 1);
}

// === impl Indexed ===

impl<K: Copy + Default + Ord, V> Indexed<K, V> {
    pub(super) fn new() -> Self {
        Self {
            items: BTreeMap::new(),
            changed: BTreeSet::new(),
            lists: Default::default(),
            sums: [0; LISTS],
        }
    }

    pub(super) fn contains_key(&self, key: &K) -> bool {
        self.items.contains_key(key)
    }

    pub(super) fn get(&self, key: &K) -> Option<&V> {
        count_visit();
        self.items.get(key).map(|item| &item.value)
    }

    pub(super) fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        count_visit();
        let item = self.items.get_mut(key)?;
        self.changed.insert(*key);
        Some(&mut item.value)
    }

    /// Adds an item under a key that is not in use.
    pub(super) fn insert(&mut self, key: K, value: V) {
        let entries = Box::default();
        self.items.insert(key, Box::new(Item { value, entries }));
        self.changed.insert(key);
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        self.enter(*key, &[]);
        self.changed.remove(key);
        self.items.remove(key).map(|item| item.value)
    }

    /// Removes an item if a condition holds for it, and returns whether it did.
    pub(super) fn remove_if(&mut self, key: &K, condition: impl FnOnce(&V) -> bool) -> bool {
        self.get(key).is_some_and(condition) && self.remove(key).is_some()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.items
            .iter()
            .inspect(|_| count_visit())
            .map(|(key, item)| (key, &item.value))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.outdate_all();
        self.items
            .iter_mut()
            .map(|(key, item)| (key, &mut item.value))
    }

    /// The keys of the items for which a condition holds.
    pub(super) fn select(&self, condition: impl Fn(&K, &V) -> bool) -> Vec<K> {
        self.iter()
            .filter(|(key, value)| condition(key, value))
            .map(|(key, _)| *key)
            .collect()
    }

    /// Notes that a setting has changed on which the entries of all items depend.
    pub(super) fn outdate_all(&mut self) {
        self.changed = self.items.keys().copied().collect();
    }

    /// Brings the lists up to date, which takes time only for the items that have changed or whose entries have expired.
    pub(super) fn lists(
        &mut self,
        now: MonotonicMs,
        mut add_entries: impl FnMut(&V, &mut Vec<Entry>),
    ) -> Lists<'_, K, V> {
        let mut entries = Vec::new();
        while let Some(key) = self.next_outdated(now) {
            entries.clear();
            entries.reserve(LISTS);
            if let Some(value) = self.get(&key) {
                add_entries(value, &mut entries);
            }
            self.enter(key, &entries);
        }
        Lists(self)
    }

    /// Returns an item that must be indexed again, because it has changed or its entries have expired.
    fn next_outdated(&mut self, now: MonotonicMs) -> Option<K> {
        self.changed.pop_first().or_else(|| {
            let (ticks, key) = *self.lists[List::Outdated as usize].first()?;
            (MonotonicMs::new(ticks) <= now).then_some(key)
        })
    }

    /// Replaces the entries of an item.
    fn enter(&mut self, key: K, entries: &[Entry]) {
        let Some(item) = self.items.get_mut(&key) else {
            return;
        };
        let stored = |(list, number): &Entry| StoredEntry(*list, number.to_ne_bytes());
        let entries: Box<[StoredEntry]> = entries.iter().map(stored).collect();
        for StoredEntry(list, bytes) in item.entries.iter().filter(|old| !entries.contains(old)) {
            let number = u64::from_ne_bytes(*bytes);
            self.lists[*list as usize].remove(&(number, key));
            let sum = &mut self.sums[*list as usize];
            *sum = sum.wrapping_sub(number);
        }
        for StoredEntry(list, bytes) in entries.iter().filter(|new| !item.entries.contains(new)) {
            let number = u64::from_ne_bytes(*bytes);
            self.lists[*list as usize].insert((number, key));
            let sum = &mut self.sums[*list as usize];
            *sum = sum.wrapping_add(number);
        }
        item.entries = entries;
    }
}

// === impl Lists ===

impl<K: Copy + Default + Ord, V> Lists<'_, K, V> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        self.0.get(key)
    }

    fn list(&self, list: List) -> &BTreeSet<(u64, K)> {
        &self.0.lists[list as usize]
    }

    pub(super) fn count(&self, list: List) -> usize {
        self.list(list).len()
    }

    pub(super) fn sum(&self, list: List) -> u64 {
        self.0.sums[list as usize]
    }

    /// The entry with the lowest number, and among these with the lowest key.
    pub(super) fn first(&self, list: List) -> Option<(u64, K)> {
        self.list(list).first().copied()
    }

    /// All entries of a list, beginning with the highest number.
    pub(super) fn descending(&self, list: List) -> Vec<(u64, K)> {
        self.list(list).iter().rev().copied().collect()
    }

    /// The items whose number in a list is at most `limit`, in the order of their keys.
    fn up_to(&self, list: List, limit: u64) -> Vec<K> {
        let mut keys: Vec<K> = self
            .list(list)
            .iter()
            .take_while(|(number, _)| *number <= limit)
            .map(|(_, key)| *key)
            .collect();
        keys.sort_unstable();
        keys
    }

    /// The earliest time in a list that is sorted by time.
    pub(super) fn earliest(&self, list: List) -> Option<MonotonicMs> {
        self.first(list).map(|(ticks, _)| MonotonicMs::new(ticks))
    }

    /// The items whose time has come in a list that is sorted by time, in the order of their keys.
    pub(super) fn due(&self, list: List, now: MonotonicMs) -> Vec<K> {
        self.up_to(list, now.ticks())
    }

    /// All items of a list, in the order of their keys.
    pub(super) fn all(&self, list: List) -> Vec<K> {
        self.up_to(list, u64::MAX)
    }

    /// The items that have this hash in [`List::Keys`], in the order of their keys.
    pub(super) fn with_hash(&self, hash: u64) -> impl Iterator<Item = K> {
        let entries = self
            .list(List::Keys)
            .range((hash, K::default())..)
            .take_while(move |(number, _)| *number == hash);
        entries.inspect(|_| count_visit()).map(|(_, key)| *key)
    }

    /// The items that have any of these hashes in [`List::Keys`]. An item may come more than once.
    pub(super) fn with_hashes(&self, hashes: &[u64]) -> impl Iterator<Item = K> {
        hashes.iter().flat_map(|hash| self.with_hash(*hash))
    }
}
