//! Reads the stages' `deps` before submissions and reports, so that the queue knows which results are outdated.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::Result;
use queue::ask;
use queue::pipeline::{DepDigests, Pipeline};
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use super::broker::Broker;
use crate::inputs::deps::{Deps, Scrutiny};

pub(crate) struct DepsReader {
    /// The directory with the cached digests.
    state: PathBuf,
    /// The lock is held while files are read.
    last: Arc<Mutex<LastRead>>,
    /// Whether the pipeline had `deps` at the last refresh.
    has_deps: AtomicBool,
    runtime: Handle,
}

#[derive(Default)]
struct LastRead {
    /// When the last check began, and how thorough it was. `None` after a failure.
    started: Option<(Instant, Scrutiny)>,
    deps: Option<Deps>,
}

impl LastRead {
    /// The digests that the queue must get, in turn. A file that was rewritten may have had other content for a
    /// while. Its stage therefore loses its digest first, which outdates the running commands.
    fn digests(
        &mut self,
        pipeline: &Pipeline,
        state: &Path,
        scrutiny: Scrutiny,
    ) -> Result<Vec<DepDigests>> {
        let mut steps = Vec::new();
        let deps = match self.deps.take() {
            Some(deps) if deps.is_current(pipeline, scrutiny) => deps,
            earlier => {
                let deps = Deps::read(pipeline, state)?;
                steps.extend(earlier.map(|earlier| deps.digests_untouched_since(&earlier)));
                deps
            }
        };
        steps.push(self.deps.insert(deps).digests());
        steps.dedup();
        Ok(steps)
    }
}

impl DepsReader {
    pub(crate) fn new(state: PathBuf, pipeline: &Pipeline) -> Self {
        Self {
            state,
            last: Arc::default(),
            has_deps: pipeline.has_deps().into(),
            runtime: Handle::current(),
        }
    }

    /// Gives the queue digests that are at most `age_max` old. If the caller stops waiting, the files are still read
    /// into the cache.
    pub(super) async fn refresh(&self, broker: &Broker, age_max: Duration) -> Result<()> {
        self.read(broker, age_max, Scrutiny::Full).await
    }

    async fn read(&self, broker: &Broker, age_max: Duration, scrutiny: Scrutiny) -> Result<()> {
        let called_at = Instant::now();
        let mut last = Arc::clone(&self.last).lock_owned().await;
        let is_enough = |(at, earlier)| at + age_max > called_at && earlier >= scrutiny;
        if last.started.is_some_and(is_enough) {
            return Ok(());
        }
        last.started = None;
        let started = Instant::now();

        // The client's own request reports a queue that is unavailable.
        let Ok(pipeline) = broker.ask(ask::Pipeline).await else {
            return Ok(());
        };
        self.has_deps.store(pipeline.has_deps(), Relaxed);
        if pipeline.has_deps() {
            let state = self.state.clone();
            let (steps, lock) =
                spawn_blocking(move || (last.digests(&pipeline, &state, scrutiny), last)).await?;
            last = lock;
            for digests in steps? {
                broker.ask(ask::SetDeps(digests)).await?;
            }
        }
        last.started = Some((started, scrutiny));
        Ok(())
    }

    /// Makes sure that a command which has just ended is not recorded with content that it may not have read.
    pub(super) async fn before_report(&self, broker: &Broker) {
        if !self.has_deps.load(Relaxed) || broker.is_elsewhere() {
            return;
        }
        let read = self.read(broker, Duration::ZERO, Scrutiny::Quick).await;
        if read.is_err() {
            // The content is unknown, and the next submission says why. If this request fails, so does the report.
            let _ = broker.ask(ask::SetDeps(DepDigests::new())).await;
        }
    }

    /// Does the same as [`DepsReader::before_report`], in a thread that may block.
    pub(super) fn before_report_blocking(&self, broker: &Broker) {
        self.runtime.block_on(self.before_report(broker));
    }
}
