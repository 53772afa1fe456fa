//! Finds out with a single search which patterns can match an attribute, and whether that depends on the attribute's
//! value.
//!
//! If it does not depend on the value, the result of the rules is kept, and later scrapes need no patterns at all. With
//! the rules for Kafka, the 16,000 attributes of the benchmark `rules` take 4 ms in this way, and 156 ms if all patterns
//! are tried.
//!
//! # When the value does not matter
//!
//! Patterns are compared with a text that ends with the value, such as `java.lang<type=Memory><>Used: 17`. The part
//! before the value is called the prefix.
//!
//! After the prefix, the search tries all characters that numbers and booleans consist of. If a pattern cannot end
//! there, no number can change whether it matches, nor which text its groups capture. The search may find a pattern
//! that no real number would match. Such an attribute is only slower, because its rules are evaluated at each scrape.
//!
//! Group 0 is an exception: it is the whole text, so it always contains the value. Patterns with a lookaround are never
//! decided by the search alone, see [`super::pattern::Pattern::loose_is_exact`].

use hashbrown::{HashMap, HashSet};
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::hybrid::{LazyStateID, dfa};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Input, MatchKind};

/// Characters of which numbers and booleans consist.
pub(super) const ALPHABET: &[u8] = b"0123456789+-.EINaefilnrstuy";
/// Maximum memory for the states of the search, in bytes.
const STATES_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Maximum memory for the compiled patterns, in bytes.
const COMPILED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Maximum number of states that are examined after a prefix.
const VISITED_MAX: usize = 64;
/// Maximum number of results that are kept for states after a prefix.
const RESULTS_MAX: usize = 4096;

/// A set of patterns by their numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Set(Vec<u64>);

/// Searches for all patterns at once.
#[derive(Clone, Debug)]
pub(super) struct Prefilter {
    automaton: DFA,
    cache: Cache,
    /// Patterns that depend on the value, by the state after the prefix.
    depending: HashMap<LazyStateID, Set>,
    /// Number of the states' generation. When the cache is full, all states are replaced.
    generation: usize,
    patterns: usize,
}

/// Result of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Scan {
    /// Patterns that were found.
    pub(super) found: Set,
    /// Patterns that were found before the end of the prefix.
    pub(super) found_in_prefix: Set,
    /// Patterns that another value might match. Empty if the caller did not request them.
    pub(super) value_dependent: Set,
}

// === impl Set ===

impl Set {
    /// Makes the set empty, for a number of patterns.
    fn clear(&mut self, patterns: usize) {
        self.0.clear();
        self.0.resize(patterns.div_ceil(64), 0);
    }

    /// Adds all patterns.
    fn fill(&mut self, patterns: usize) {
        self.clear(patterns);
        self.0.fill(u64::MAX);
    }

    pub(super) fn contains(&self, pattern: usize) -> bool {
        self.0
            .get(pattern / 64)
            .is_some_and(|word| word >> (pattern % 64) & 1 == 1)
    }

    fn insert(&mut self, pattern: usize) {
        if let Some(word) = self.0.get_mut(pattern / 64) {
            *word |= 1 << (pattern % 64);
        }
    }
}

// === impl Scan ===

impl Scan {
    /// Counts all patterns as found and as depending on the value, which is safe when no search is possible.
    pub(super) fn assume_all(&mut self, patterns: usize) {
        self.found.fill(patterns);
        self.found_in_prefix.clear(patterns);
        self.value_dependent.fill(patterns);
    }
}

// === impl Prefilter ===

impl Prefilter {
    /// Compiles the patterns. `None` if they need too much memory.
    pub(super) fn new(patterns: &[&str]) -> Option<Self> {
        let config = dfa::Config::new()
            .match_kind(MatchKind::All)
            .cache_capacity(STATES_BYTES_MAX)
            .skip_cache_capacity_check(true)
            .minimum_cache_clear_count(None);
        let compiled = thompson::Config::new()
            .nfa_size_limit(Some(COMPILED_BYTES_MAX))
            .which_captures(WhichCaptures::None);
        let automaton = dfa::Builder::new()
            .configure(config)
            .thompson(compiled)
            .build_many(patterns)
            .ok()?;
        let cache = automaton.create_cache();

        Some(Self {
            automaton,
            cache,
            depending: HashMap::new(),
            generation: 0,
            patterns: patterns.len(),
        })
    }

    /// Searches a text whose value begins at `split`. With `for_any_value`, also finds the patterns that depend on the
    /// value. If the search fails, all patterns count as found and as depending on the value.
    pub(super) fn scan(&mut self, text: &str, split: usize, for_any_value: bool, scan: &mut Scan) {
        let all = self.patterns;
        scan.found.clear(all);
        scan.found_in_prefix.clear(all);
        scan.value_dependent.clear(all);
        if self.try_scan(text, split, for_any_value, scan).is_none() {
            scan.assume_all(all);
        }
    }

    fn try_scan(
        &mut self,
        text: &str,
        split: usize,
        for_any_value: bool,
        scan: &mut Scan,
    ) -> Option<()> {
        let (prefix, value) = text.as_bytes().split_at_checked(split)?;
        let mut state = self.walk_prefix(prefix, &mut scan.found)?;
        scan.found_in_prefix.clone_from(&scan.found);
        if for_any_value {
            let generation = self.cache.clear_count();
            self.find_value_dependent(state, &mut scan.value_dependent);
            // If all states were replaced in the meantime, the search begins again.
            if self.cache.clear_count() != generation {
                state = self.walk_prefix(prefix, &mut scan.found)?;
            }
        }
        state = self.walk(state, value, &mut scan.found)?;
        let end = self.automaton.next_eoi_state(&mut self.cache, state).ok()?;
        self.note(end, &mut scan.found)
    }

    fn walk_prefix(&mut self, prefix: &[u8], found: &mut Set) -> Option<LazyStateID> {
        let empty = Input::new("");
        let start = self.automaton.start_state_forward(&mut self.cache, &empty);
        self.walk(start.ok()?, prefix, found)
    }

    fn walk(&mut self, from: LazyStateID, bytes: &[u8], found: &mut Set) -> Option<LazyStateID> {
        let mut state = from;
        for byte in bytes {
            state = self
                .automaton
                .next_state(&mut self.cache, state, *byte)
                .ok()?;
            if state.is_tagged() {
                self.note(state, found)?;
            }
        }
        Some(state)
    }

    /// Adds the patterns that a state has found. `None` if the search has failed.
    fn note(&self, state: LazyStateID, found: &mut Set) -> Option<()> {
        if state.is_match() {
            for index in 0..self.automaton.match_len(&self.cache, state) {
                let pattern = self.automaton.match_pattern(&self.cache, state, index);
                found.insert(pattern.as_usize());
            }
        }
        (!state.is_quit()).then_some(())
    }

    /// Finds the patterns that depend on the text after a state.
    fn find_value_dependent(&mut self, state: LazyStateID, value_dependent: &mut Set) {
        let generation = self.cache.clear_count();
        if generation != self.generation || self.depending.len() >= RESULTS_MAX {
            self.depending.clear();
            self.generation = generation;
        }
        if let Some(depending) = self.depending.get(&state) {
            value_dependent.clone_from(depending);
            return;
        }
        if self.visit(state, value_dependent).is_none() {
            value_dependent.fill(self.patterns);
        }
        if self.cache.clear_count() == generation {
            self.depending.insert(state, value_dependent.clone());
        }
    }

    /// Adds the patterns that can be found when a number or boolean follows after a state. `None` if there are too many
    /// states.
    fn visit(&mut self, from: LazyStateID, value_dependent: &mut Set) -> Option<()> {
        let generation = self.cache.clear_count();
        let classes = *self.automaton.byte_classes();
        let mut bytes = ALPHABET.to_vec();
        bytes.sort_by_key(|byte| classes.get(*byte));
        bytes.dedup_by_key(|byte| classes.get(*byte));
        // A value has at least one character, so the first state only counts if it is reached again.
        let mut known: HashSet<LazyStateID> = HashSet::new();
        let mut visited = vec![from];
        let mut next = 0;
        while let Some(state) = visited.get(next).copied() {
            next += 1;
            for byte in &bytes {
                let to = self
                    .automaton
                    .next_state(&mut self.cache, state, *byte)
                    .ok()?;
                // Numbers of replaced states are invalid.
                if self.cache.clear_count() != generation {
                    return None;
                }
                self.note(to, value_dependent)?;
                if known.insert(to) {
                    visited.push(to);
                }
            }
            if next > 1 {
                let end = self.automaton.next_eoi_state(&mut self.cache, state).ok()?;
                if self.cache.clear_count() != generation {
                    return None;
                }
                self.note(end, value_dependent)?;
            }
            if visited.len() > VISITED_MAX {
                return None;
            }
        }
        Some(())
    }
}
