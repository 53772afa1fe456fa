//! Stores what lines do. Most applications send thousands of different lines that differ only in their series, so each
//! effect is stored once, with the number of lines that have it.

use std::hash::{BuildHasher as _, Hash, Hasher};

use hashbrown::{DefaultHashBuilder, HashTable};
use statsd::Repeat;
use statsd::registry::TtlSecs;

#[cfg(test)]
mod tests;

/// The effect of a line on its values, whatever series they go to.
#[derive(Clone, Copy, Debug)]
pub(in crate::ingest) struct Effect {
    /// How a value is used; never [`Repeat::Never`].
    pub(in crate::ingest) repeat: Repeat,
    /// Factor of the rule.
    pub(in crate::ingest) scale: f64,
    /// Time to live that the rule gives its series.
    pub(in crate::ingest) ttl: TtlSecs,
    /// A rule made the name.
    pub(in crate::ingest) mapped: bool,
    /// The series has at least one label.
    pub(in crate::ingest) tagged: bool,
    /// Characters outside ASCII became `_` in the name of the metric or of a label.
    pub(in crate::ingest) replaced: bool,
}

/// Different effects, each at a position that stays the same while a line has it.
#[derive(Debug, Default)]
pub(super) struct Effects {
    list: Vec<CountedEffect>,
    /// Positions of effects that no line has.
    free: Vec<u32>,
    /// Positions by effect.
    table: HashTable<u32>,
    hasher: DefaultHashBuilder,
}

#[derive(Debug)]
struct CountedEffect {
    effect: Effect,
    /// Number of lines with this effect.
    lines: u32,
}

// === impl Effects ===

impl Effects {
    #[inline]
    pub(super) fn get(&self, index: u32) -> &Effect {
        &self.list[index as usize].effect
    }

    /// Counts one more line with an effect, and returns the position of the effect.
    pub(super) fn add(&mut self, effect: Effect) -> u32 {
        let hash = self.hasher.hash_one(effect);
        let is_same = |&index: &u32| self.list[index as usize].effect == effect;
        if let Some(&index) = self.table.find(hash, is_same) {
            self.list[index as usize].lines += 1;
            return index;
        }

        let counted = CountedEffect { effect, lines: 1 };
        let index = match self.free.pop() {
            Some(index) => {
                self.list[index as usize] = counted;
                index
            }
            None => {
                self.list.push(counted);
                u32::try_from(self.list.len() - 1).expect("at most one effect for each line")
            }
        };
        self.table.insert_unique(hash, index, |&index| {
            self.hasher.hash_one(self.list[index as usize].effect)
        });
        index
    }

    /// Counts one line less with the effect at a position.
    pub(super) fn release(&mut self, index: u32) {
        let counted = &mut self.list[index as usize];
        counted.lines -= 1;
        if counted.lines > 0 {
            return;
        }
        let hash = self.hasher.hash_one(counted.effect);
        if let Ok(found) = self.table.find_entry(hash, |&other| other == index) {
            found.remove();
        }
        self.free.push(index);
    }
}

// === impl Effect ===

impl Effect {
    /// All fields as whole numbers. Effects are only the same if their numbers have the same bits: zero and minus zero
    /// are different factors.
    fn bits(&self) -> [u64; 4] {
        let (kind, first, second) = match self.repeat {
            Repeat::Never => (0, 0.0, 0.0),
            Repeat::Count { rate } => (1, rate, 0.0),
            Repeat::Gauge => (2, 0.0, 0.0),
            Repeat::Observe { divisor, weight } => (3, divisor, weight),
            Repeat::AbsoluteGauge => (4, 0.0, 0.0),
        };
        let flags =
            u64::from(self.replaced) << 2 | u64::from(self.mapped) << 1 | u64::from(self.tagged);
        [
            u64::from(self.ttl.0) << 32 | flags << 8 | kind,
            self.scale.to_bits(),
            f64::to_bits(first),
            f64::to_bits(second),
        ]
    }
}

impl PartialEq for Effect {
    fn eq(&self, other: &Self) -> bool {
        self.bits() == other.bits()
    }
}

impl Eq for Effect {}

impl Hash for Effect {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bits().hash(state);
    }
}
