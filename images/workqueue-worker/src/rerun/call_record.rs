//! Remembers a successful call of `make` or `run --each`, so that the next one need not submit every input again.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::StageStatus;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::side_files;

/// The file that describes the last call. It has content only while no later call has changed the queue.
pub(crate) struct CallRecord {
    path: PathBuf,
    key: u64,
}

#[derive(Deserialize, Serialize)]
struct Stored<T> {
    key: u64,
    /// The status of the queue, which shows whether it has lost items since.
    stages: Vec<StageStatus>,
    call: T,
}

impl CallRecord {
    /// `settings` has all that decides the results of every input.
    pub(crate) fn new(state: &Path, settings: impl Hash) -> Self {
        Self {
            path: state.join(side_files::LAST_CALL),
            key: hash_of(settings),
        }
    }

    /// The record of the last call, if it had the same settings, and has left the queue with this status.
    pub(crate) fn read<T: DeserializeOwned>(&self, stages: &[StageStatus]) -> Option<T> {
        let stored: Stored<T> = serde_json::from_slice(&fs::read(&self.path).ok()?).ok()?;
        (stored.key == self.key && stored.stages == stages).then_some(stored.call)
    }

    /// Must be called before the queue is changed.
    pub(crate) fn forget(&self) -> Result<()> {
        fs::File::create(&self.path)
            .and_then(|file| file.sync_all())
            .with_context(|| format!("writing {} failed", self.path.display()))
    }

    pub(crate) fn remember(&self, stages: Vec<StageStatus>, call: impl Serialize) -> Result<()> {
        let key = self.key;
        fs::write(
            &self.path,
            serde_json::to_vec(&Stored { key, stages, call })?,
        )
        .with_context(|| format!("writing {} failed", self.path.display()))
    }
}

/// A hash for a [`CallRecord`]. If another build computes it differently, that costs only time.
pub(crate) fn hash_of(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
