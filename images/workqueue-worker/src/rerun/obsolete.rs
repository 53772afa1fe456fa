//! Names the outputs that only an earlier version of an input wrote, and deletes them for `--prune`.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::name::{decoded_path, is_inside};
use queue::{IDS_MAX, ItemId, PublishedFile, PublishedQuery, ask};
use timestamps::WallMs;

use super::requests::Queue;
use crate::print::{count, explain};
use crate::worker::attempt::is_as_published;

/// Maximum number of obsolete outputs that a call without `--prune` names.
const NAMED_MAX: usize = 20;

/// The obsolete outputs that still exist, by their paths.
pub(crate) struct Obsolete(BTreeMap<PathBuf, PublishedFile>);

impl Obsolete {
    /// Finds the obsolete outputs of the inputs `ids`. Relative output directories start at `base`.
    pub(crate) async fn find(queue: &impl Queue, ids: &[&ItemId], base: &Path) -> Result<Self> {
        let path_of = |file: &PublishedFile| {
            base.join(decoded_path(&file.directory))
                .join(decoded_path(&file.name))
        };
        let query = |ids: &[&ItemId], current| {
            let ids = ids.iter().copied().cloned().collect();
            ask::Published(PublishedQuery {
                ids,
                current,
                ..PublishedQuery::default()
            })
        };

        let mut files = BTreeMap::new();
        for ids in ids.chunks(IDS_MAX) {
            for file in queue.request(query(ids, false)).await?.published {
                let path = path_of(&file);
                if is_inside(&file.name) && path.is_file() {
                    files.insert(path, file);
                }
            }
        }
        // Another input may write the same file.
        for ids in ids.chunks(IDS_MAX) {
            if files.is_empty() {
                break;
            }
            for file in queue.request(query(ids, true)).await?.published {
                files.remove(&path_of(&file));
            }
        }
        Ok(Self(files))
    }

    /// Leaves out the files that were published before this time.
    pub(crate) fn since(mut self, at: WallMs) -> Self {
        self.0.retain(|_, file| file.at >= at);
        self
    }

    /// Deletes the files if `prunes` is set, and otherwise names them. Returns how many remain.
    pub(crate) fn settle(&self, prunes: bool) -> Result<usize> {
        if prunes {
            return self.prune();
        }
        for path in self.0.keys().take(NAMED_MAX) {
            explain(&format!("obsolete: {}", path.display()));
        }
        if !self.0.is_empty() {
            let files = count(self.0.len() as u64, "file");
            explain(&format!(
                "written only for earlier versions of the inputs or stages: {files}. To delete such files, add --prune"
            ));
        }
        Ok(self.0.len())
    }

    fn prune(&self) -> Result<usize> {
        let mut kept = 0;
        for (path, file) in &self.0 {
            let shown = path.display();
            let failed = || format!("--prune cannot delete {shown}");
            if is_as_published(path, file).with_context(failed)? {
                fs::remove_file(path).with_context(failed)?;
                explain(&format!("deleted: {shown}"));
            } else {
                kept += 1;
                explain(&format!(
                    "not deleted: {shown} is obsolete, but has changed since it was published"
                ));
            }
        }
        Ok(kept)
    }
}
