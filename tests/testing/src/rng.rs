//! Random numbers that can be replayed: a seed always gives the same numbers.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::ops::Range;

/// Variable with the seed of a test, or with the first seed of a simulation that runs many.
const SEED: &str = "TEST_SEED";
/// Variable with the number of seeds that a simulation runs.
const SEEDS: &str = "TEST_SEEDS";

/// A random number generator (splitmix64). The same seed gives the same numbers on every machine.
#[derive(Clone, Debug)]
pub struct Rng(u64);

/// The seeds of a simulation: `count` seeds from 1 on. `TEST_SEED` changes the first seed, and
/// `TEST_SEEDS` the number of seeds. If only `TEST_SEED` is set, that one seed is replayed.
///
/// # Panics
/// A variable is not a number.
#[must_use]
pub fn seeds(count: u64) -> Range<u64> {
    let first = variable(SEED);
    let count = variable(SEEDS).unwrap_or(if first.is_some() { 1 } else { count });
    let first = first.unwrap_or(1);
    first..first.saturating_add(count)
}

/// The size of a test: `quick` in ordinary runs, and `thorough` if `TEST_SEEDS` is set, as `cargo xtask soak` does.
///
/// # Panics
/// The variable is not a number.
#[must_use]
pub fn amount<T>(quick: T, thorough: T) -> T {
    if variable(SEEDS).is_some() {
        thorough
    } else {
        quick
    }
}

fn variable(name: &str) -> Option<u64> {
    #[expect(
        clippy::disallowed_methods,
        reason = "the seed of a test is not part of an image's configuration"
    )]
    let value = std::env::var(name).ok()?;
    Some(
        value
            .parse()
            .unwrap_or_else(|_| panic!("{name} must be a number, but is {value:?}")),
    )
}

// === impl Rng ===

impl Rng {
    /// Creates a generator with a fixed seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Creates a generator with the seed in `TEST_SEED`, or with a random seed if the variable is not
    /// set. Prints the seed, so that a failed test can be replayed.
    ///
    /// # Panics
    /// The variable is not a number.
    #[must_use]
    pub fn from_environment() -> Self {
        let seed = variable(SEED).unwrap_or_else(|| RandomState::new().build_hasher().finish());
        println!("replay with {SEED}={seed}");
        Self(seed)
    }

    /// Returns the next random number.
    pub fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    /// Returns a random number below `end`, which must not be 0.
    pub fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.draw() % end as u64).unwrap()
    }

    /// Returns true with a probability of 1 in `of`.
    pub fn one_in(&mut self, of: usize) -> bool {
        self.below(of) == 0
    }

    /// Returns one of the items. There must be at least one.
    pub fn pick<'i, T>(&mut self, items: &'i [T]) -> &'i T {
        &items[self.below(items.len())]
    }

    /// Puts the items into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for index in (1..items.len()).rev() {
            items.swap(index, self.below(index + 1));
        }
    }
}
