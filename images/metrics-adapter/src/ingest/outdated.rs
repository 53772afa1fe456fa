//! Records on disk that the saved state is older than what a scrape has shown.
//!
//! After a crash, such a state would set each counter back to a large value. Prometheus takes that for a restart from
//! zero, and counts the whole value again. So a marker file is written before the response leaves, and a start that
//! finds the marker resets the cumulative series.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tracing::warn;

/// Hidden, so that scripts which list or copy the saved state see only that.
const FILE_NAME: &str = ".metrics-adapter.state.outdated";
/// How long a scrape waits for a slow disk.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Grows with each line and each restore.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision(pub(super) u64);

/// The marker file in `--save-dir`.
#[derive(Debug)]
pub(super) struct OutdatedMarker {
    path: PathBuf,
    state: Mutex<State>,
    /// Lets a disk that hangs block only one thread.
    writer: Arc<Semaphore>,
}

#[derive(Debug, Default)]
struct State {
    /// The newest revision that a scrape may have shown.
    shown: Revision,
    /// The revision at the start of the last complete save.
    saved: Revision,
    /// The revision at the start of the running save.
    saving: Revision,
    /// Whether the last attempt to write the marker has failed.
    is_failing: bool,
}

impl OutdatedMarker {
    /// `restored` is the revision that has the values of the saved state.
    pub(super) fn new(save_dir: &Path, restored: Revision) -> Self {
        let state = State {
            saved: restored,
            ..State::default()
        };
        Self {
            path: save_dir.join(FILE_NAME),
            state: Mutex::new(state),
            writer: Arc::new(Semaphore::new(1)),
        }
    }

    pub(super) fn exists_in(save_dir: &Path) -> bool {
        save_dir.join(FILE_NAME).exists()
    }

    /// Must be called before a response with this revision is sent. A failure is logged.
    pub(super) async fn before_showing(self: Arc<Self>, revision: Revision) {
        let writing = async {
            let permit = Arc::clone(&self.writer).acquire_owned().await;
            let marker = Arc::clone(&self);
            tokio::task::spawn_blocking(move || {
                let _permit = permit;
                marker.record_shown(revision);
            })
            .await
        };
        if tokio::time::timeout(WAIT_MAX, writing).await.is_err() {
            warn!(
                file = %self.path.display(),
                "--save-dir is slow; serving the scrape before the saved state is marked as outdated"
            );
        }
    }

    fn record_shown(&self, revision: Revision) {
        let mut state = self.state.lock();
        state.shown = state.shown.max(revision);
        // The file is checked each time, because the previous process of a rolling update removes it when it saves.
        if state.shown <= state.saved || self.path.exists() {
            return;
        }

        let result = self.write();
        if let Err(error) = &result {
            let _ = fs::remove_file(&self.path);
            if !state.is_failing {
                warn!(
                    file = %self.path.display(),
                    %error,
                    "marking the saved state as outdated failed; after a crash, Prometheus would \
                     count the saved totals again; make --save-dir writable, or free some space"
                );
            }
        }
        state.is_failing = result.is_err();
    }

    /// The file is empty, because a full disk often has room for a name.
    fn write(&self) -> io::Result<()> {
        File::create(&self.path)?.sync_all()?;
        durable_files::sync_name(&self.path)
    }

    pub(super) fn begin_save(&self, revision: Revision) {
        self.state.lock().saving = revision;
    }

    /// Removes the marker, unless a scrape has shown lines that arrived during the save.
    pub(super) fn complete_save(&self) {
        let mut state = self.state.lock();
        state.saved = state.saving;
        if state.shown > state.saved {
            return;
        }

        let removed =
            fs::remove_file(&self.path).and_then(|()| durable_files::sync_name(&self.path));
        if let Err(error) = removed
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(
                file = %self.path.display(),
                %error,
                "removing the marker of an outdated state failed; the next start resets the counters"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_save_removes_the_marker_only_if_it_began_after_all_shown_lines() {
        let dir = tempfile::tempdir().unwrap();
        let marker = OutdatedMarker::new(dir.path(), Revision(0));

        marker.begin_save(Revision(5));
        marker.record_shown(Revision(6));
        marker.complete_save();
        assert!(OutdatedMarker::exists_in(dir.path()));
        assert_eq!(marker.path.metadata().unwrap().len(), 0);

        marker.begin_save(Revision(6));
        marker.record_shown(Revision(6));
        marker.complete_save();
        marker.record_shown(Revision(6));
        assert!(!OutdatedMarker::exists_in(dir.path()));
    }
}
