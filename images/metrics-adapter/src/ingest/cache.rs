//! Remembers the effect of statsd lines, so that a repeated line need not be parsed.
//!
//! The key is the line without its values: the bytes before the first `:`, and those from the
//! first `|` on. The same bytes passed parser, mapping and escaping before, so a hit needs none of
//! them, nor a check for UTF-8.
//!
//! Both entries and bytes are bounded. Eviction uses the CLOCK algorithm: an entry starts without its second chance and
//! gets it with the first hit, so a flood of names that never come back pushes out other such names, not the lines that
//! do come back.
//!
//! Every series that is sent has an entry, so entries are small: the keys of all entries are in one
//! text, and lines that do the same with different series share one [`Effect`].

use std::hash::{BuildHasher, Hasher};

use hashbrown::{DefaultHashBuilder, HashTable};

use statsd::registry::SeriesId;

mod effects;
#[cfg(test)]
mod tests;

pub(super) use effects::Effect;
use effects::Effects;

/// Longer keys are not remembered.
const KEY_BYTES_MAX: usize = 1024;
/// Bytes of keys per entry, on average, that the cache may hold.
const KEY_BYTES_MEAN: usize = 160;
/// Maximum number of bytes of keys in a cache of any size. With as many bytes of removed keys, positions still fit into
/// 32 bits.
const CACHE_BYTES_MAX: usize = 1 << 30;
/// Bytes of removed keys that are always tolerated, so that a small cache is not compacted all the time.
const REMOVED_BYTES_MIN: usize = 4096;

/// Where the values of a line go.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Target {
    /// Into a series.
    Series(SeriesId),
    /// A rule discards them.
    Dropped,
}

#[derive(Debug, Default)]
pub(super) struct Cache {
    table: HashTable<u32>,
    entries: Vec<Entry>,
    /// Keys of all entries, each as `name:rest`, and keys of entries that were removed since the last
    /// [`Cache::compact`].
    text: Vec<u8>,
    effects: Effects,
    hasher: DefaultHashBuilder,
    entries_max: usize,
    bytes_max: usize,
    bytes: usize,
    hand: usize,
    /// The entry of the last line that was found or remembered.
    last: u32,
    /// Lookups.
    pub(super) gets: u64,
    /// Lookups that found something.
    pub(super) hits: u64,
    /// Number of evicted entries.
    pub(super) evictions: u64,
}

/// A line; 32 bytes.
#[derive(Debug)]
struct Entry {
    target: Target,
    /// Position in [`Cache::effects`].
    effect: u32,
    /// Position of the key in [`Cache::text`].
    start: u32,
    /// Bytes of the key before the colon.
    name_bytes: u16,
    /// Bytes of the key after the colon.
    rest_bytes: u16,
    /// The entry of the line that came after this one last time. It may have gone since.
    next: u32,
    /// The same line came after this one the last two times.
    is_in_sequence: bool,
    second_chance: bool,
}

/// A line at the beginning of a text, which was expected there.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpectedLine<'c, 't> {
    /// Entry of the line, for [`Cache::found`].
    pub(super) index: u32,
    pub(super) target: Target,
    pub(super) effect: &'c Effect,
    /// Between the first colon and the first bar after it.
    pub(super) values: &'t [u8],
    /// The text after the line.
    pub(super) rest: &'t [u8],
}

/// A line cut for the lookup.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Key<'a> {
    /// Before the first colon.
    pub(super) name: &'a [u8],
    /// From the first bar after it on.
    pub(super) rest: &'a [u8],
}

// === impl Cache ===

impl Cache {
    /// At most `entries_max` entries; none with 0.
    pub(super) fn new(entries_max: usize) -> Self {
        let entries_max = entries_max.min(u32::MAX as usize);
        Self {
            entries_max,
            bytes_max: entries_max
                .saturating_mul(KEY_BYTES_MEAN)
                .min(CACHE_BYTES_MAX),
            ..Self::default()
        }
    }

    /// Number of entries.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Bytes of all keys.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// To be given to the other methods.
    #[inline]
    pub(super) fn hash(&self, key: Key<'_>) -> u64 {
        hash(&self.hasher, key)
    }

    /// Returns what a line does, and where its values go.
    #[inline]
    pub(super) fn get(&mut self, hash: u64, key: Key<'_>) -> Option<(Target, &Effect)> {
        self.gets += 1;
        let index = self.find(hash, key)?;
        self.hits += 1;
        self.record_successor(index);
        let entry = &mut self.entries[index as usize];
        entry.second_chance = true;
        Some((entry.target, self.effects.get(entry.effect)))
    }

    #[inline]
    fn find(&self, hash: u64, key: Key<'_>) -> Option<u32> {
        let is_same = |&index: &u32| self.entries[index as usize].has_key(&self.text, key);
        self.table.find(hash, is_same).copied()
    }

    /// Looks whether a text begins with the line that came after the last one before.
    ///
    /// Applications send the same lines in the same order again and again. Comparing a line with the expected one takes
    /// a third of the time that it takes to find its end and to look it up.
    #[inline]
    pub(super) fn expected<'t>(&self, text: &'t [u8]) -> Option<ExpectedLine<'_, 't>> {
        let last = self.entries.get(self.last as usize)?;
        if !last.is_in_sequence {
            return None;
        }
        let entry = self.entries.get(last.next as usize)?;
        let (name_and_colon, fields) = entry
            .line(&self.text)
            .split_at(entry.name_bytes as usize + 1);

        let values = text.strip_prefix(name_and_colon)?;
        let end = values
            .iter()
            .position(|byte| matches!(byte, b'|' | b'\n'))?;
        let (values, after) = values.split_at(end);
        let after_fields = match fields {
            // Two bytes, such as `|c`, are compared without a call.
            [bar, kind] => after.strip_prefix(&[*bar, *kind])?,
            _ => after.strip_prefix(fields)?,
        };
        let rest = match after_fields {
            [] => &[],
            [b'\n', rest @ ..] => rest,
            _ => return None,
        };
        Some(ExpectedLine {
            index: last.next,
            target: entry.target,
            effect: self.effects.get(entry.effect),
            values,
            rest,
        })
    }

    /// Counts an expected line as found.
    #[inline]
    pub(super) fn found(&mut self, index: u32) {
        self.gets += 1;
        self.hits += 1;
        self.entries[index as usize].second_chance = true;
        self.last = index;
    }

    /// Records that this entry followed the previous one, to predict the next line.
    #[inline]
    fn record_successor(&mut self, index: u32) {
        if let Some(last) = self.entries.get_mut(self.last as usize) {
            last.is_in_sequence = last.next == index;
            last.next = index;
        }
        self.last = index;
    }

    /// Remembers a line, or what it does now.
    pub(super) fn insert(&mut self, hash: u64, key: Key<'_>, target: Target, effect: Effect) {
        let key_bytes = key.name.len() + key.rest.len();
        if self.entries_max == 0 || key_bytes > KEY_BYTES_MAX.min(self.bytes_max) {
            return;
        }
        if let Some(index) = self.find(hash, key) {
            let effect = self.effects.add(effect);
            let entry = &mut self.entries[index as usize];
            entry.target = target;
            let old_effect = std::mem::replace(&mut entry.effect, effect);
            self.effects.release(old_effect);
            return;
        }

        while self.entries.len() >= self.entries_max || self.bytes + key_bytes > self.bytes_max {
            self.evict();
        }
        let removed_bytes = self.text.len() - self.bytes - self.entries.len();
        if removed_bytes > self.bytes.max(REMOVED_BYTES_MIN) {
            self.compact();
        }

        let index = u32::try_from(self.entries.len()).expect("at most entries_max, a u32");
        self.entries.push(Entry {
            target,
            effect: self.effects.add(effect),
            start: u32::try_from(self.text.len()).expect("little more than 2 * CACHE_BYTES_MAX"),
            name_bytes: u16::try_from(key.name.len()).expect("at most KEY_BYTES_MAX"),
            rest_bytes: u16::try_from(key.rest.len()).expect("at most KEY_BYTES_MAX"),
            next: 0,
            is_in_sequence: false,
            second_chance: false,
        });
        self.text.extend_from_slice(key.name);
        self.text.push(b':');
        self.text.extend_from_slice(key.rest);
        self.bytes += key_bytes;

        self.table.insert_unique(hash, index, |&index| {
            self::hash(&self.hasher, self.entries[index as usize].key(&self.text))
        });
        self.record_successor(index);
    }

    /// Forgets one line.
    pub(super) fn remove(&mut self, hash: u64, key: Key<'_>) {
        if let Some(index) = self.find(hash, key) {
            self.take_out(index as usize);
        }
    }

    /// Forgets all lines.
    pub(super) fn clear(&mut self) {
        self.table.clear();
        self.entries.clear();
        self.text.clear();
        self.effects = Effects::default();
        self.bytes = 0;
        self.hand = 0;
    }

    /// There is at least one entry: `insert` takes none that is longer than all may be.
    fn evict(&mut self) {
        loop {
            if self.hand >= self.entries.len() {
                self.hand = 0;
            }
            let entry = &mut self.entries[self.hand];
            if !std::mem::take(&mut entry.second_chance) {
                break;
            }
            self.hand += 1;
        }
        self.take_out(self.hand);
        self.evictions += 1;
        // The entry that came from the end is as new as any: it is not the next to go.
        self.hand += 1;
    }

    /// The last entry takes the place.
    fn take_out(&mut self, index: usize) {
        let last = self.entries.len() - 1;
        if let Some(bucket) = self.bucket(index)
            && let Ok(found) = self.table.get_bucket_entry(bucket)
        {
            found.remove();
        }
        if index != last
            && let Some(bucket) = self.bucket(last)
            && let Some(at) = self.table.get_bucket_mut(bucket)
        {
            *at = u32::try_from(index).expect("below the index of the last");
        }

        let removed = self.entries.swap_remove(index);
        self.bytes -= usize::from(removed.name_bytes) + usize::from(removed.rest_bytes);
        self.effects.release(removed.effect);
    }

    /// The place of an entry in the table.
    fn bucket(&self, index: usize) -> Option<usize> {
        let hash = self.hash(self.entries[index].key(&self.text));
        self.table
            .find_bucket_index(hash, |&other| other as usize == index)
    }

    /// Drops the keys of entries that were removed.
    #[cold]
    fn compact(&mut self) {
        let mut text = Vec::with_capacity(self.bytes + self.entries.len() + KEY_BYTES_MAX);
        for entry in &mut self.entries {
            let line = entry.line(&self.text);
            entry.start = u32::try_from(text.len()).expect("no longer than the text before");
            text.extend_from_slice(line);
        }
        self.text = text;
    }
}

#[inline]
fn hash(hasher: &DefaultHashBuilder, key: Key<'_>) -> u64 {
    let mut hasher = hasher.build_hasher();
    hasher.write(key.name);
    hasher.write(key.rest);
    hasher.finish()
}

// === impl Entry ===

impl Entry {
    /// The key with its colon, out of [`Cache::text`].
    #[inline]
    fn line<'t>(&self, text: &'t [u8]) -> &'t [u8] {
        let bytes = usize::from(self.name_bytes) + 1 + usize::from(self.rest_bytes);
        &text[self.start as usize..][..bytes]
    }

    #[inline]
    fn has_key(&self, text: &[u8], key: Key<'_>) -> bool {
        let own = self.key(text);
        // The usual endings, such as `|c` and `|ms`, are compared without a call.
        let has_same_rest = match *own.rest {
            [bar, kind] => *key.rest == [bar, kind],
            [bar, first, second] => *key.rest == [bar, first, second],
            _ => key.rest == own.rest,
        };
        has_same_rest && own.name == key.name
    }

    #[inline]
    fn key<'t>(&self, text: &'t [u8]) -> Key<'t> {
        let (name, rest) = self.line(text).split_at(usize::from(self.name_bytes));
        Key {
            name,
            rest: &rest[1..],
        }
    }
}
