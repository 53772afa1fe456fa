//! The result of scraping a pull input, whatever its type.

use std::sync::Arc;

use exposition::Family;
use jmx_rules::RuleCounters;

use crate::memory::{Evicted, Slot};
use crate::scrape_failure::Failure;

/// Result of a scrape.
#[derive(Debug, Default)]
pub struct Scraped {
    /// Families in the order of their names.
    pub families: Vec<Family>,
    /// Counters of the rules. All are zero for an input without rules.
    pub rules: RuleCounters,
    /// The page of a Prometheus input.
    pub page: Option<Arc<Slot>>,
}

impl Failure {
    pub(crate) fn is_eviction(&self) -> bool {
        *self == Self::from(Evicted)
    }
}

impl From<Evicted> for Failure {
    fn from(error: Evicted) -> Self {
        Self(error.to_string())
    }
}
