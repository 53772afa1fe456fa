//! `verify --against`: checks that the content of each file in a directory is saved, under any name.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use futures_util::{StreamExt, TryStreamExt, stream};
use tailing::archive::{Object, REQUESTS};
use tailing::disk::{File as _, Source};
use tailing::object::{Encoder, Label};
use tailing::recovery::same_content;
use tailing::store::{Failure, Reader as _};

use crate::commands::StoreCommand;
use crate::commands::walk::{Section, Walk};
use crate::disk::local::LocalFile;
use crate::disk::unfinished::has_only_lines_of_original;
use crate::store::remote::Remote;

#[derive(Clone, Copy)]
enum Method {
    Digests,
    /// Downloads objects. This also works if other `redact` rules have made them.
    Lines,
}

/// A file that has not been found in the store so far.
struct Sought {
    path: PathBuf,
    error: Option<std::io::Error>,
    /// Without and with a leading hole: whether the file has all objects of the current saved file so far.
    matches: [bool; 2],
    is_saved: bool,
}

/// A section of a saved file.
struct Candidate<'a> {
    section: &'a Section<'a>,
    /// Whether no earlier section of the file has objects.
    is_beginning: bool,
    first_label: Option<Label>,
}

struct Comparer<'a> {
    store: &'a Remote,
    encoder: Encoder<'a>,
    method: Method,
}

impl StoreCommand<'_> {
    /// Returns a note for each file below `dir` that is not saved or cannot be read.
    pub(super) async fn unsaved_files(&self, dir: &Path, walk: &Walk<'_>) -> Result<Vec<String>> {
        let seek = |path| Sought {
            path,
            error: None,
            matches: [false; 2],
            is_saved: false,
        };
        let mut paths = files(dir)?;
        // The original is among the files, and is searched for itself.
        paths.retain(|path| !has_only_lines_of_original(path, u64::MAX));
        let mut files: Vec<_> = paths.into_iter().map(seek).collect();
        for method in [Method::Digests, Method::Lines] {
            if files.is_empty() {
                break;
            }
            let mut comparer = Comparer {
                store: &self.store,
                encoder: Encoder::new(&self.config.redaction, self.config.policy.raw, &|_| ()),
                method,
            };
            let mut is_beginning = true;
            walk.for_each_batch(async |batch| {
                let first_labels =
                    stream::iter(batch).map(|it| label(&self.store, it.objects().next()));
                let first_labels: Vec<_> = first_labels.buffered(REQUESTS).try_collect().await?;
                let mut candidates = Vec::new();
                for (section, first_label) in batch.iter().zip(first_labels) {
                    is_beginning |= section.begins_file;
                    candidates.push(Candidate {
                        section,
                        is_beginning,
                        first_label,
                    });
                    is_beginning &= section.objects().next().is_none();
                }

                for file in &mut files {
                    comparer.search(file, &candidates).await?;
                }
                files.retain(|file| !file.is_saved);
                Ok(())
            })
            .await?;
        }

        let note = |Sought { path, error, .. }| match error {
            Some(error) => format!("{}: {error}", path.display()),
            None => format!(
                "{}: this file is not in the store, or not all of it",
                path.display()
            ),
        };
        Ok(files.into_iter().map(note).collect())
    }
}

// === impl Comparer ===

impl Comparer<'_> {
    async fn search(&mut self, sought: &mut Sought, candidates: &[Candidate<'_>]) -> Result<()> {
        let file = match LocalFile::open(&sought.path) {
            Ok(file) => file,
            Err(error) => {
                sought.error = Some(error);
                sought.matches = [false; 2];
                return Ok(());
            }
        };
        let with_hole = file.with_hole(&sought.path);
        for (view, matches) in [file].into_iter().chain(with_hole).zip(&mut sought.matches) {
            let view = Source::File(view.into());
            let size = match view.stat() {
                Ok(stat) => stat.size,
                Err(error) => {
                    sought.error = Some(error);
                    *matches = false;
                    continue;
                }
            };
            if self.is_among(&view, size, candidates, matches).await? {
                sought.is_saved = true;
                break;
            }
        }
        Ok(())
    }

    async fn is_among(
        &mut self,
        file: &Source<LocalFile>,
        size: u64,
        candidates: &[Candidate<'_>],
        matches: &mut bool,
    ) -> Result<bool> {
        let store = self.store;
        let mut digests = BTreeMap::new();
        for Candidate {
            section,
            is_beginning,
            first_label,
        } in candidates
        {
            if *is_beginning {
                *matches = section
                    .objects()
                    .next()
                    .is_some_and(|first| first.start == 0);
            }
            // A file may have grown since.
            let end = section.pieces.last().map_or(0, |it| it.saved.seal.end);
            *matches = *matches && (!section.ends_file || size <= end);

            let later_labels =
                stream::iter(section.objects().skip(1)).map(|it| label(store, Some(it)));
            let mut labels =
                stream::iter([Ok(first_label.clone())]).chain(later_labels.buffered(REQUESTS));
            let mut objects = section.objects();
            while *matches && let Some(Object { listed, .. }) = objects.next() {
                *matches = match (labels.try_next().await?.flatten(), self.method) {
                    (None, _) => false,
                    (Some(label), Method::Digests) => {
                        let digest = digests.entry((label.start, label.end));
                        *digest.or_insert_with(|| self.encoder.digest(file, &label))
                            == Some(label.sha256)
                    }
                    (Some(label), Method::Lines) => {
                        same_content(store, &mut self.encoder, file, (listed, &label), None)
                            .await?
                            .is_some()
                    }
                };
            }
            if *matches && section.ends_file {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

async fn label(store: &Remote, object: Option<&Object>) -> Result<Option<Label>, Failure> {
    match object {
        Some(Object { listed, .. }) => store.label(&listed.key, listed.bytes).await,
        None => Ok(None),
    }
}

/// All files below a directory.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let entries = std::fs::read_dir(dir)
        .with_context(|| format!("cannot list the files in {}", dir.display()))?;
    for entry in entries {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() && !entry.file_name().as_encoded_bytes().starts_with(b".") => {
                files.extend(self::files(&entry.path())?);
            }
            kind if kind.is_file() && entry.metadata()?.len() > 0 => files.push(entry.path()),
            _ => {}
        }
    }
    Ok(files)
}
