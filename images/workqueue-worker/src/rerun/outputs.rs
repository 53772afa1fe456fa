//! Compares the published files of finished items with the queue's records.

use std::collections::{BTreeSet, HashMap};
use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use anyhow::Result;
use queue::name::{decoded_path, encoded_path};
use queue::{Digest, IDS_MAX, Item, OutputPath, PublishedQuery, ask};

use super::requests::Queue;
use crate::clock;
use crate::inputs::digest_cache::DigestCache;
use crate::inputs::walk::FileStatus;
use crate::print::{NAMED_MAX, count, explain};
use crate::side_files;

/// File times lag behind the clock by up to a tick of the kernel.
const TICK: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(crate) struct OutputCheck {
    /// Relative output directories start here.
    base: PathBuf,
    /// The files that have last changed outside their item's attempt, each with its recorded size.
    touched: Vec<(OutputPath, Option<u64>)>,
}

impl OutputCheck {
    pub(crate) fn below(base: &Path) -> Self {
        Self {
            base: base.to_owned(),
            touched: Vec::new(),
        }
    }

    /// Whether a file that a finished item has published in `directory` is missing.
    pub(crate) fn lacks_output(&mut self, item: &Item, directory: &Path) -> bool {
        if item.partial {
            return false;
        }
        let attempt =
            item.started_at - TICK..=item.started_at + Duration::from_millis(item.took_ms + 1);

        let mut touched = Vec::new();
        for (index, name) in item.published_names().enumerate() {
            let metadata = match self
                .base
                .join(directory)
                .join(decoded_path(name))
                .symlink_metadata()
            {
                Ok(metadata) => metadata,
                Err(error) if is_deleted(&error) => return true,
                Err(_) => continue,
            };
            let size = item
                .outputs
                .get(index)
                .filter(|file| file.name == *name)
                .map(|file| file.size);
            if !attempt.contains(&clock::changed_at(&metadata))
                || size.is_some_and(|size| size != metadata.len())
            {
                touched.push((
                    OutputPath {
                        directory: encoded_path(directory),
                        name: name.clone(),
                    },
                    size,
                ));
            }
        }
        self.touched.extend(touched);
        false
    }

    /// Names the examined outputs that differ from their records. Digests are cached in the directory `state`.
    pub(crate) async fn report(&self, queue: &impl Queue, state: Option<&Path>) -> Result<()> {
        let mut cache = state
            .map_or_default(|state| DigestCache::load(state.join(side_files::OUTPUT_FINGERPRINTS)));
        let mut changed = BTreeSet::new();
        for touched in self.touched.chunks(IDS_MAX) {
            let files = touched.iter().map(|(path, _)| path.clone()).collect();
            let digests = recorded(
                queue,
                PublishedQuery {
                    files,
                    ..PublishedQuery::default()
                },
            )
            .await?;
            for (output, size) in touched {
                let path = self
                    .base
                    .join(decoded_path(&output.directory))
                    .join(decoded_path(&output.name));
                let digest = digests.get(output).filter(|digest| !digest.is_empty());
                if differs(&path, *size, digest, &mut cache).unwrap_or(false) {
                    changed.insert(path);
                }
            }
        }

        for path in changed.iter().take(NAMED_MAX) {
            explain(&format!(
                "changed since it was published: {}",
                path.display()
            ));
        }
        if !changed.is_empty() {
            explain(&format!(
                "left as found: {}. To restore an output, delete it and repeat the command, or add --again",
                count(changed.len() as u64, "changed output")
            ));
        }
        cache.save()
    }
}

/// Whether this error means that a file is gone. A directory that this user may not read proves nothing.
pub(crate) fn is_deleted(error: &io::Error) -> bool {
    matches!(error.kind(), NotFound | NotADirectory)
}

/// Maps each published file of `query` to its SHA-256, which is empty if no checksum is recorded.
pub(crate) async fn recorded(
    queue: &impl Queue,
    query: PublishedQuery,
) -> Result<HashMap<OutputPath, Digest>> {
    let files = queue
        .request(ask::Published(query))
        .await?
        .published
        .into_iter();
    Ok(files
        .map(|it| {
            (
                OutputPath {
                    directory: it.directory,
                    name: it.name,
                },
                it.digest,
            )
        })
        .collect())
}

/// Returns `None` if the file cannot be read, or the record proves nothing.
fn differs(
    path: &Path,
    size: Option<u64>,
    sha256: Option<&Digest>,
    cache: &mut DigestCache,
) -> Option<bool> {
    let metadata = fs::metadata(path).ok()?;
    if !metadata.is_file() {
        return Some(true);
    }
    let Some(sha256) = sha256 else {
        return Some(size? != metadata.len());
    };
    let digest = cache.digest(path, FileStatus::from(&metadata).stamp).ok()?;
    Some(!sha256.starts_with(&digest.to_string()))
}
