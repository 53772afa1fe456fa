//! The result of scraping a pull input, whatever its type.

use std::sync::Arc;

use exposition::Family;
use jmx_rules::RuleCounters;

use crate::memory::{Evicted, Slot};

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

/// Why a scrape failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(pub String);

impl From<http_client::Error> for Failure {
    fn from(error: http_client::Error) -> Self {
        Self(error.to_string())
    }
}

impl From<Evicted> for Failure {
    fn from(error: Evicted) -> Self {
        Self(error.to_string())
    }
}

/// Runs a slow part of a scrape on a blocking thread. A panic fails the scrape.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        Failure(format!(
            "the scrape stopped because of an internal error: {error}"
        ))
    })
}
