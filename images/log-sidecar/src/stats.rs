//! The counters and the snapshot from which metrics, health checks and `ctl status` are read.

mod checks;
mod pauses;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use management::Latency;
use management::outcomes::Outcomes;
use tailing::tail::{Incident, Lag};

use checks::Checks;
use pauses::Pauses;

/// Totals of the uploads of this process.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) objects: AtomicU64,
    /// Bytes of log lines.
    pub(crate) bytes: AtomicU64,
    /// Bytes of objects.
    pub(crate) stored: AtomicU64,
    pub(crate) upload_latency: Latency,
    /// Saved objects and failed attempts.
    pub(crate) attempts: Outcomes,
}

/// The state after the last look at files.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) lag: Lag,
    /// [`Lag::overdue`] without the time in which uploads were paused.
    pub(crate) overdue_without_pauses: Duration,
    pub(crate) pauses: Pauses,
    pub(crate) checks: Checks,
    /// Files and directories that cannot be read, with the reason.
    pub(crate) unread: BTreeMap<PathBuf, String>,
    /// Lost bytes by cause.
    pub(crate) lost: Vec<(&'static str, u64)>,
    pub(crate) incidents: BTreeMap<Incident, u64>,
    /// The patterns that match no file, and since when. Files that matched earlier may still be followed.
    pub(crate) unmatched: BTreeMap<String, Instant>,
    /// The files that `skip-binary` leaves out.
    pub(crate) binary_files: Vec<PathBuf>,
    /// One path on each full log volume.
    pub(crate) full_volumes: Vec<PathBuf>,
    /// Whether a drain has put off the next search until its uploads are done. The drain cannot end before that search.
    pub(crate) is_search_postponed: bool,
    /// Why uploads fail.
    pub(crate) store_error: Option<String>,
    /// Why the test of the store failed at the start, until an upload has succeeded.
    pub(crate) store_test_error: Option<String>,
    /// Whether the first scan has run. Before that, the other fields are meaningless.
    pub(crate) has_searched: bool,
}

// === impl Counters ===

impl Counters {
    /// Counts an uploaded object, with its sizes before and after compression.
    pub(crate) fn add_upload(&self, bytes: u64, stored_bytes: u64, duration: Duration) {
        self.objects.fetch_add(1, Relaxed);
        self.bytes.fetch_add(bytes, Relaxed);
        self.stored.fetch_add(stored_bytes, Relaxed);
        self.upload_latency.observe(duration);
        self.attempts.succeed();
    }
}

// === impl Snapshot ===

impl Snapshot {
    pub(crate) fn lost_bytes(&self) -> u64 {
        self.lost.iter().map(|(_, bytes)| bytes).sum()
    }

    pub(crate) fn count(&self, incident: Incident) -> u64 {
        self.incidents.get(&incident).copied().unwrap_or_default()
    }

    /// Why the last upload has failed or, before the first one, the test of the store.
    pub(crate) fn store_failure(&self) -> Option<&str> {
        self.store_error
            .as_deref()
            .or(self.store_test_error.as_deref())
    }
}
