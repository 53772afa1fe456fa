//! Finds the user's own files in `publish` directories, which a search for inputs skips.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use queue::name::encoded_path;
use queue::{IDS_MAX, OutputPath, PublishedQuery, ask};

use super::Submitter;
use super::inputs::Inputs;
use super::policy::Policy;
use crate::inputs::walk::FoundFile;
use crate::print::{NAMED_MAX, count, explain};
use crate::rerun::output_directories;
use crate::rerun::outputs::recorded;
use crate::rerun::protected::Protected;

impl Submitter {
    /// Drops the recorded outputs among the files in `publish` directories. The other files are reported, or taken as
    /// inputs if the user says so.
    pub(super) async fn exclude_outputs(&self, inputs: &mut Inputs) -> Result<()> {
        let mut files = std::mem::take(&mut inputs.possible_outputs);
        if files.is_empty() {
            return Ok(());
        }
        self.refresh_queue().await?;
        files = self.unrecorded(files).await?;
        if self.args.paths.len() > 1 && !files.is_empty() {
            // Another argument may name the file or its directory.
            let named = Protected::new(inputs.paths());
            files.retain(|file| !named.contains(&file.path));
        }

        if self.args.include_unrecorded {
            inputs.add(files);
        } else if !files.is_empty() {
            self.report_unrecorded(&files);
        }
        Ok(())
    }

    async fn unrecorded(&self, mut files: Vec<FoundFile>) -> Result<Vec<FoundFile>> {
        let mut directories =
            output_directories(&self.queue.ask_with_retries(&ask::Pipeline).await?);
        directories.sort();
        directories.dedup();

        let mut is_recorded = vec![false; files.len()];
        // One directory may lie in another, so a file can have a record under either.
        for directory in directories {
            let Ok(resolved) = fs::canonicalize(&directory) else {
                continue;
            };
            let mut names = NamesBelow {
                directory: resolved,
                last: None,
            };
            for (files, marks) in files.chunks(IDS_MAX).zip(is_recorded.chunks_mut(IDS_MAX)) {
                let path_of = |file: &FoundFile| {
                    Some(OutputPath {
                        name: encoded_path(&names.of(&file.path)?),
                        directory: encoded_path(&directory),
                    })
                };
                let paths: Vec<_> = files.iter().map(path_of).collect();
                let query = PublishedQuery {
                    files: paths.iter().flatten().cloned().collect(),
                    // The records of `make` never expire.
                    remember: self.queue.policy == Policy::Client,
                    ..PublishedQuery::default()
                };
                let outputs = recorded(&self.queue, query).await?;
                for (path, mark) in paths.into_iter().zip(marks) {
                    *mark |= path.is_some_and(|path| outputs.contains_key(&path));
                }
            }
        }
        let mut marks = is_recorded.into_iter();
        files.retain(|_| marks.next() == Some(false));
        Ok(files)
    }

    fn report_unrecorded(&self, files: &[FoundFile]) {
        for file in files.iter().take(NAMED_MAX) {
            explain(&format!(
                "left out: {} is in a `publish` directory",
                file.path.display()
            ));
        }
        let remedy = match self.queue.policy {
            Policy::Client => {
                "add --include-unrecorded, which also takes outputs whose records have expired"
            }
            Policy::Make => "name them as arguments",
        };
        explain(&format!(
            "skipped, but not recorded as outputs: {}. To process such files, {remedy}. --exclude hides this note",
            count(files.len() as u64, "file")
        ));
    }
}

/// Finds the names that files have below a directory.
struct NamesBelow {
    /// A path without symlinks.
    directory: PathBuf,
    /// The parent of the previous file, and its name.
    last: Option<(PathBuf, Option<PathBuf>)>,
}

impl NamesBelow {
    fn of(&mut self, file: &Path) -> Option<PathBuf> {
        let parent = file.parent()?;
        self.last.take_if(|(last, _)| last != parent);
        let (_, name) = self.last.get_or_insert_with(|| {
            let start = parent.ancestors().find(|dir| {
                fs::canonicalize(Path::new(".").join(dir)).is_ok_and(|it| it == self.directory)
            });
            let name = start.and_then(|start| parent.strip_prefix(start).ok());
            (parent.to_owned(), name.map(PathBuf::from))
        });
        Some(name.as_ref()?.join(file.file_name()?))
    }
}
