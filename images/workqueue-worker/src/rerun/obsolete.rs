//! Names the outputs that only an earlier version of an input wrote, and deletes them for `--prune`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use queue::call::Pruning;
use queue::name::{decoded_path, is_inside};
use queue::{IDS_MAX, ItemId, PublishedFile, PublishedQuery, ask};

use super::protected::Protected;
use super::requests::Queue;
use crate::print::{self, NAMED_MAX, count, explain, printable};
use crate::worker::attempt::is_as_published;

/// The obsolete outputs that still exist.
#[derive(Default)]
pub(crate) struct Obsolete {
    /// Relative output directories start here.
    base: PathBuf,
    files: BTreeMap<PathBuf, PublishedFile>,
    /// Outputs for inputs of the same name, which no record proves to be earlier versions.
    unproven: BTreeSet<PathBuf>,
}

/// The inputs whose earlier outputs are examined.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Examined {
    Finished,
    /// Also those whose commands have yet to run, as in a dry run.
    All,
}

impl Obsolete {
    /// Finds the obsolete outputs of the inputs `ids`.
    pub(crate) async fn find(
        queue: &impl Queue,
        ids: &[&ItemId],
        base: &Path,
        examined: Examined,
    ) -> Result<Self> {
        let mut obsolete = Self {
            base: base.to_owned(),
            ..Self::default()
        };
        for ids in ids.chunks(IDS_MAX) {
            let query = PublishedQuery {
                pending: examined == Examined::All,
                ..query_for(ids)
            };
            let reply = queue.request(ask::Published(query)).await?;
            for file in &reply.unproven {
                let path = obsolete.path_of(file);
                if is_inside(&file.name) && path.is_file() {
                    obsolete.unproven.insert(path);
                }
            }
            for file in reply.published {
                let path = obsolete.path_of(&file);
                if is_inside(&file.name) && path.is_file() {
                    obsolete.files.insert(path, file);
                }
            }
        }
        // Another input may write the same file.
        obsolete.spare_outputs_of(queue, ids).await?;
        Ok(obsolete)
    }

    fn path_of(&self, file: &PublishedFile) -> PathBuf {
        self.base
            .join(decoded_path(&file.directory))
            .join(decoded_path(&file.name))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.files.is_empty()
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &PublishedFile> {
        self.files.values()
    }

    /// Takes the files for which `is_obsolete` has no proof off the list to delete.
    pub(crate) fn retain(&mut self, mut is_obsolete: impl FnMut(&PublishedFile) -> bool) {
        let unproven = self.files.extract_if(.., |_, file| !is_obsolete(file));
        self.unproven.extend(unproven.map(|(path, _)| path));
    }

    /// For inputs whose names do not identify them: takes the outputs of other versions off the list to delete.
    pub(crate) fn retain_same_versions(&mut self) {
        self.retain(|file| file.written_for == file.input);
    }

    /// Leaves out the current outputs of these submitted items.
    pub(crate) async fn spare_outputs_of(
        &mut self,
        queue: &impl Queue,
        ids: &[&ItemId],
    ) -> Result<()> {
        let names: HashSet<_> = self
            .files
            .keys()
            .filter_map(|path| path.file_name())
            .collect();
        let mut namesakes = Vec::new();
        for ids in ids.chunks(IDS_MAX).filter(|_| !names.is_empty()) {
            let query = PublishedQuery {
                current: true,
                ..query_for(ids)
            };
            let current = queue.request(ask::Published(query)).await?.published;
            let paths = current.iter().map(|file| self.path_of(file));
            namesakes.extend(
                paths.filter(|path| path.file_name().is_some_and(|name| names.contains(name))),
            );
        }
        self.spare(namesakes.iter());
        Ok(())
    }

    /// Leaves out the files at these paths, however they are spelled.
    pub(crate) fn spare(&mut self, paths: impl Iterator<Item = impl AsRef<Path>>) {
        if !self.is_empty() {
            let protected = Protected::new(paths);
            self.files.retain(|path, _| !protected.contains(path));
        }
    }

    /// Prints what `--prune` would delete. Returns whether there is anything.
    pub(crate) fn preview(&self) -> Result<bool> {
        self.name_unproven();
        let mut has_printed = false;
        for (path, file) in &self.files {
            if is_as_published(path, file)
                .with_context(|| format!("reading {} failed", path.display()))?
            {
                let condition = if file.pending {
                    " (unless it is written again)"
                } else {
                    ""
                };
                print::result(printable(&format!(
                    "would delete: {}{condition}",
                    path.display()
                )))?;
                has_printed = true;
            }
        }
        Ok(has_printed)
    }

    /// Deletes or names the files. Returns how many remain.
    pub(crate) fn settle(&self, pruning: Pruning) -> Result<usize> {
        if pruning == Pruning::Delete {
            self.name_unproven();
            return Ok(self.prune()? + self.unproven.len());
        }
        for path in self.files.keys().take(NAMED_MAX) {
            explain(&format!("obsolete: {}", path.display()));
        }
        if !self.files.is_empty() {
            let files = count(self.files.len() as u64, "file");
            explain(&format!(
                "written only for earlier versions of the inputs or stages: {files}. To delete such files, add --prune"
            ));
        }
        Ok(self.files.len() + self.unproven.len())
    }

    fn name_unproven(&self) {
        for path in self.unproven.iter().take(NAMED_MAX) {
            explain(&format!("kept: {}", path.display()));
        }
        if !self.unproven.is_empty() {
            let files = count(self.unproven.len() as u64, "file");
            explain(&format!(
                "kept, because their inputs had the same names but another row, path or --meta: {files}. If they are not \
                 needed, remove them yourself"
            ));
        }
    }

    fn prune(&self) -> Result<usize> {
        let mut kept = 0;
        for (path, file) in &self.files {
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

fn query_for(ids: &[&ItemId]) -> PublishedQuery {
    PublishedQuery {
        ids: ids.iter().copied().cloned().collect(),
        ..PublishedQuery::default()
    }
}
