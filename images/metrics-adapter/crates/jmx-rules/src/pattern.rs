//! Compiles the pattern of a rule, and compares it with texts.
//!
//! The original compiles `^.*(?:P).*$` and requires a match of the whole text. The greedy prefix makes the last place
//! win at which `P` fits; a plain search would find the first.

mod java;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use java::{DOT, Mode, RewriteError};

/// Maximum memory of one compiled pattern in bytes.
const COMPILED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Maximum memory of what an automaton remembers of one pattern in bytes.
const AUTOMATON_BYTES_MAX: usize = 512 * 1024;
/// Steps back that a backtracking match may take. A text of 200 bytes needs some hundreds; this is
/// some milliseconds.
const STEPS_MAX: usize = 200_000;

/// A pattern that never matches.
pub(super) const NEVER: &str = r"[^\s\S]";

/// A pattern, compiled. Copies share what is compiled.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    engine: Engine,
    groups: usize,
    names: Vec<(String, usize)>,
    loose: String,
}

#[derive(Clone, Debug)]
enum Engine {
    Automaton(regex::Regex),
    Backtracking(Arc<fancy_regex::Regex>),
}

/// The captured groups of a match.
pub(super) enum Captures<'t> {
    Automaton(regex::Captures<'t>),
    Backtracking(fancy_regex::Captures<'t, str>),
}

/// Matches that were aborted because of [`STEPS_MAX`].
#[derive(Debug, Default)]
pub(super) struct StepLimitHits(AtomicU64);

/// Why a pattern cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(super) struct PatternError(String);

// === impl Pattern ===

impl Pattern {
    /// Compiles a pattern of Java.
    pub(super) fn compile(text: &str) -> Result<Self, PatternError> {
        let loose = java::rewrite(text, Mode::Loose)?.text;
        let (rewritten, backtracking) = match java::rewrite(text, Mode::Plain) {
            Err(RewriteError::Backtracking) => (java::rewrite(text, Mode::Backtracking)?, true),
            rewritten => (rewritten?, false),
        };
        let wrapped = format!("^{DOT}*(?:{}){DOT}*$", rewritten.text);
        let engine = if backtracking {
            fancy_regex::RegexBuilder::new(&wrapped)
                .backtrack_limit(STEPS_MAX)
                .delegate_size_limit(COMPILED_BYTES_MAX)
                .delegate_dfa_size_limit(AUTOMATON_BYTES_MAX)
                .build()
                .map(|regex| Engine::Backtracking(Arc::new(regex)))
                .map_err(|error| error.to_string())
        } else {
            regex::RegexBuilder::new(&wrapped)
                .size_limit(COMPILED_BYTES_MAX)
                .dfa_size_limit(AUTOMATON_BYTES_MAX)
                .build()
                .map(Engine::Automaton)
                .map_err(|error| error.to_string())
        };
        // Errors of the regex engines have several lines, and the last one has the reason.
        let engine = engine.map_err(|error| {
            let last = error.lines().last().unwrap_or_default();
            PatternError(format!(
                "invalid or too large regular expression: {}",
                last.trim_start_matches("error: ")
            ))
        })?;
        Ok(Self {
            engine,
            groups: rewritten.groups,
            names: rewritten.names,
            loose,
        })
    }

    /// A looser pattern that needs no backtracking, and matches wherever this pattern matches.
    pub(super) fn loose(&self) -> &str {
        &self.loose
    }

    /// Whether the pattern fits wherever [`Pattern::loose`] is found, in texts without line
    /// terminators.
    pub(super) fn loose_is_exact(&self) -> bool {
        matches!(self.engine, Engine::Automaton(_))
    }

    /// Number of capturing groups.
    pub(super) fn groups(&self) -> usize {
        self.groups
    }

    /// Number of a named group.
    pub(super) fn group(&self, name: &str) -> Option<usize> {
        self.names
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, number)| *number)
    }

    /// Whether the pattern matches the whole text. A comparison that takes too long counts as no match.
    pub(super) fn is_match(&self, text: &str, hits: &StepLimitHits) -> bool {
        match &self.engine {
            Engine::Automaton(regex) => regex.is_match(text),
            Engine::Backtracking(regex) => regex.is_match(text).unwrap_or_else(|_| hits.count()),
        }
    }

    /// Like [`Pattern::is_match`], but returns the captured groups.
    pub(super) fn captures<'t>(&self, text: &'t str, hits: &StepLimitHits) -> Option<Captures<'t>> {
        match &self.engine {
            Engine::Automaton(regex) => regex.captures(text).map(Captures::Automaton),
            Engine::Backtracking(regex) => match regex.captures(text) {
                Ok(captures) => captures.map(Captures::Backtracking),
                Err(_) => {
                    hits.count();
                    None
                }
            },
        }
    }
}

impl From<RewriteError> for PatternError {
    fn from(error: RewriteError) -> Self {
        match error {
            RewriteError::Syntax(what) => Self(what),
            RewriteError::Backtracking => {
                Self("this feature of Java patterns is not supported here".to_owned())
            }
        }
    }
}

// === impl Captures ===

impl Captures<'_> {
    /// The text of a group. Empty if the group took no part in the match.
    pub(super) fn get(&self, group: usize) -> &str {
        match self {
            Self::Automaton(captures) => captures.get(group).map_or("", |found| found.as_str()),
            Self::Backtracking(captures) => captures.get(group).map_or("", |found| found.as_str()),
        }
    }
}

// === impl StepLimitHits ===

impl StepLimitHits {
    /// Counts a comparison that took too long. Returns `false`, because there is no match.
    fn count(&self) -> bool {
        self.0.fetch_add(1, Ordering::Relaxed);
        false
    }

    /// Number of matches that were aborted.
    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
