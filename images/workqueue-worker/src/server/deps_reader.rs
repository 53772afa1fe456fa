//! Reads the stages' `deps` before submissions, so that the queue knows which results are outdated.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use queue::ask;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::broker::Broker;
use crate::inputs::deps::Deps;

pub(crate) struct DepsReader {
    /// The directory with the cached digests.
    state: PathBuf,
    /// When the queue last got the digests. `None` after a failure. The lock is held while files are read.
    refreshed_at: Arc<Mutex<Option<Instant>>>,
}

impl DepsReader {
    pub(crate) fn new(state: PathBuf) -> Self {
        Self {
            state,
            refreshed_at: Arc::default(),
        }
    }

    /// Gives the queue the current digests, unless it got them within `age_max`. If the caller stops waiting, the files
    /// are still read into the cache.
    pub(super) async fn refresh(&self, broker: &Broker, age_max: Duration) -> Result<()> {
        let mut refreshed_at = Arc::clone(&self.refreshed_at).lock_owned().await;
        if refreshed_at.is_some_and(|at| at.elapsed() < age_max) {
            return Ok(());
        }
        *refreshed_at = None;

        // The client's own request reports a queue that is unavailable.
        let Ok(pipeline) = broker.ask(ask::Pipeline).await else {
            return Ok(());
        };
        if pipeline.has_deps() {
            let state = self.state.clone();
            let (lock, deps) =
                spawn_blocking(move || (refreshed_at, Deps::read(&pipeline, &state))).await?;
            refreshed_at = lock;
            broker.ask(ask::SetDeps(deps?.digests())).await?;
        }
        *refreshed_at = Some(Instant::now());
        Ok(())
    }
}
