//! Reloads the rules file when a request finds that it has changed, as `jmx_exporter` does.

use std::path::PathBuf;
use std::time::SystemTime;

use management::Handle;
use parking_lot::Mutex;

/// Whether a reload retries a version of the file that has already failed to load.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailedVersion {
    /// Load it again.
    Retry,
    /// Wait for the next change.
    Skip,
}

/// A rules file that is reloaded when its modification time advances.
#[derive(Debug)]
pub(crate) struct WatchedRules {
    path: PathBuf,
    versions: Mutex<Versions>,
    /// Held by the request that reloads the file, so that concurrent requests wait for that reload.
    reloading: tokio::sync::Mutex<()>,
}

/// Modification times that the file had when it was read.
#[derive(Clone, Copy, Debug, Default)]
struct Versions {
    /// The version in use.
    loaded: Option<SystemTime>,
    /// The version that was read last, even if it was invalid.
    tried: Option<SystemTime>,
}

impl WatchedRules {
    pub(crate) fn new(path: PathBuf) -> Self {
        let watched = Self {
            path,
            versions: Mutex::default(),
            reloading: tokio::sync::Mutex::default(),
        };
        watched.begin_load();
        watched.finish_load();
        watched
    }

    /// Records the version that is about to be read.
    pub(crate) fn begin_load(&self) {
        let modified_at = self.modified_at();
        self.versions.lock().tried = modified_at;
    }

    /// Records that the version of the last [`Self::begin_load`] is in use. Reloads never overlap.
    pub(crate) fn finish_load(&self) {
        let mut versions = self.versions.lock();
        versions.loaded = versions.tried;
    }

    /// Reloads the configuration if the file has changed, and returns whether a new one is in use.
    pub(crate) async fn reload_if_changed(&self, handle: &Handle, failed: FailedVersion) -> bool {
        if !self.is_due(failed) {
            return false;
        }
        let _reloading = self.reloading.lock().await;
        // Another request may have reloaded the file in the meantime. A failed reload logs its own error.
        self.is_due(failed) && handle.reload("file changed", false).await.is_ok()
    }

    fn is_due(&self, failed: FailedVersion) -> bool {
        let modified_at = self.modified_at();
        let Versions { loaded, tried } = *self.versions.lock();
        loaded < modified_at && (failed == FailedVersion::Retry || tried < modified_at)
    }

    fn modified_at(&self) -> Option<SystemTime> {
        std::fs::metadata(&self.path).ok()?.modified().ok()
    }
}
