//! The load of the soak test: at most one upload and five searches a second.

use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::document_search::{DocumentSearch, eventually};
use e2e::wait;

const UPLOAD_EVERY: Duration = Duration::from_secs(1);
const SEARCH_EVERY: Duration = Duration::from_millis(200);
/// The load ends after this time even if the faults hang.
const LOAD_MAX: Duration = Duration::from_secs(6 * 3600);
/// Number of documents with the word "anchor". Both shards have some, and one response has room for all.
const ANCHORS: usize = 12;

pub(super) struct Load<'a> {
    application: &'a DocumentSearch,
    /// Ids of the documents that every complete search must find.
    anchors: Vec<String>,
    is_stopped: AtomicBool,
    complete: AtomicUsize,
    incomplete: AtomicUsize,
    failed: AtomicUsize,
}

/// An upload that the application has accepted.
pub(super) struct Upload {
    pub(super) id: String,
    /// A word that no other document has.
    pub(super) word: String,
}

// === impl Load ===

impl<'a> Load<'a> {
    /// Uploads the anchors, and waits until they are found.
    pub(super) fn prepare(application: &'a DocumentSearch) -> Result<Self> {
        let mut anchors = Vec::new();
        for number in 0..ANCHORS {
            let upload = || application.upload(&number.to_string(), "anchor");
            anchors.push(eventually("an upload", upload)?);
        }
        application.wait_found("anchor", &anchors)?;

        Ok(Self {
            application,
            anchors,
            is_stopped: AtomicBool::default(),
            complete: AtomicUsize::default(),
            incomplete: AtomicUsize::default(),
            failed: AtomicUsize::default(),
        })
    }

    /// Uploads documents until the load is stopped, and returns the accepted ones.
    pub(super) fn upload(&self) -> Result<Vec<Upload>> {
        let mut accepted = Vec::new();
        self.repeat(UPLOAD_EVERY, |round| {
            let word = format!("upload{round}");
            if let Ok(id) = self.application.upload("A document", &word) {
                accepted.push(Upload { id, word });
            }
            Ok(())
        })?;
        Ok(accepted)
    }

    /// Searches until the load is stopped. Fails if a result that is marked as complete has other hits than the anchors.
    pub(super) fn search(&self) -> Result<()> {
        self.repeat(SEARCH_EVERY, |round| {
            // Each query is sent twice, so the second response can come from the cache.
            let words = format!("anchor+query{}", round / 2);
            let counter = match self.application.search(&words) {
                Ok(results) if results.complete => {
                    ensure!(results.are(&self.anchors), "wrongly complete: {results:?}");
                    &self.complete
                }
                Ok(_) => &self.incomplete,
                Err(_) => &self.failed,
            };
            counter.fetch_add(1, Relaxed);
            Ok(())
        })
    }

    pub(super) fn ensure_incomplete_seen(&self) -> Result<()> {
        ensure!(self.incomplete.load(Relaxed) > 0, "{self}");
        Ok(())
    }

    pub(super) fn stop(&self) {
        self.is_stopped.store(true, Relaxed);
    }

    fn repeat(&self, every: Duration, mut request: impl FnMut(u64) -> Result<()>) -> Result<()> {
        let mut round = 0;
        wait::until_every(every, "the end of the faults", LOAD_MAX, || {
            request(round)?;
            round += 1;
            Ok(self.is_stopped.load(Relaxed).then_some(()))
        })
    }
}

impl fmt::Display for Load<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} complete, {} incomplete and {} failed searches",
            self.complete.load(Relaxed),
            self.incomplete.load(Relaxed),
            self.failed.load(Relaxed)
        )
    }
}
