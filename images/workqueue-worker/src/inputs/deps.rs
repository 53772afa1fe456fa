//! Finds and identifies the files that stages list under `deps`.

mod glob;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use queue::StageName;
use queue::name::{decoded_path, encoded_path, hash};
use queue::pipeline::{DepDigest, DepDigests, Pipeline, Stage};

use super::digest_cache::DigestCache;
use super::fingerprint::{Digest, Fingerprint};
use super::walk::{FileStatus, Stamp};
use crate::side_files;

/// For each stage with `deps`: the digests of the files, by their encoded names.
pub(crate) type Manifest = BTreeMap<StageName, BTreeMap<String, String>>;

/// The `deps` of all stages at one time.
pub(crate) struct Deps(BTreeMap<StageName, Mutex<StageDeps>>);

struct StageDeps {
    stage: Stage,
    files: Vec<DepFile>,
    digest: DepDigest,
    /// The file that retires `digest`.
    marker: PathBuf,
    /// When the last check began that found all files unchanged.
    checked_at: Instant,
}

struct DepFile {
    /// Encoded path that stays the same when the project is moved.
    name: String,
    path: PathBuf,
    fingerprint: Fingerprint,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DepsError {
    #[error("stages.{stage}.deps: no file matches {}; correct the path, or create or mount the file", path.display())]
    Missing { stage: StageName, path: PathBuf },
    #[error("{} is in `deps` and has changed during this call; repeat the command. If a stage writes this file, use `needs` instead", path.display())]
    Changed { path: PathBuf },
    #[error("stages.{stage}.deps: reading {} failed: {error}", path.display())]
    Unreadable {
        stage: StageName,
        path: PathBuf,
        error: io::Error,
    },
}

impl Deps {
    /// Reads the files that have changed since the last call with this state directory.
    pub(crate) fn read(pipeline: &Pipeline, state: &Path) -> Result<Self> {
        // A missing file is reported before a large one is read.
        let found: Vec<_> = pipeline.stages.iter().map(find).collect::<Result<_, _>>()?;
        let mut cache = DigestCache::load(state.join(side_files::DEP_FINGERPRINTS));
        // Several stages may list the same file.
        let mut seen = HashMap::new();
        let mut fingerprint_of = |path: &Path| {
            let stamp = stamp_of(path)?;
            let digest = seen
                .get(&stamp)
                .copied()
                .map_or_else(|| cache.digest(path, stamp), Ok)?;
            seen.insert(stamp, digest);
            Ok(Fingerprint { stamp, digest })
        };

        let mut stages = BTreeMap::new();
        for (stage, paths) in pipeline.stages.iter().zip(found) {
            let mut files = Vec::new();
            for (name, path) in paths {
                let fingerprint =
                    fingerprint_of(&path).map_err(|error| unreadable(stage, &path, error))?;
                files.push(DepFile {
                    name,
                    path,
                    fingerprint,
                });
            }
            if !files.is_empty() {
                stages.insert(
                    stage.name.clone(),
                    Mutex::new(StageDeps::new(stage, files, state)),
                );
            }
        }
        cache.save()?;
        Ok(Self(stages))
    }

    pub(crate) fn manifest(&self) -> Manifest {
        let entry = |file: &DepFile| (file.name.clone(), file.fingerprint.digest.to_string());
        let stages = self.0.iter();
        stages
            .map(|(name, deps)| (name.clone(), deps.lock().files.iter().map(entry).collect()))
            .collect()
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.0
            .values()
            .flat_map(|deps| Vec::from_iter(deps.lock().files.iter().map(|file| file.path.clone())))
    }

    pub(crate) fn digests(&self) -> DepDigests {
        self.0
            .iter()
            .map(|(stage, deps)| (stage.clone(), deps.lock().digest))
            .collect()
    }

    /// Fails if a file of this stage has other content than when it was read. Returns the first file that was added.
    ///
    /// An added file is no error, because programs put caches beside their sources. But the results must not count
    /// as current when it is gone again.
    pub(crate) fn check(&self, stage: &StageName) -> Result<Option<PathBuf>> {
        let called_at = Instant::now();
        let deps = self.0.get(stage).map(Mutex::lock);
        // Commands that end during one check share the next one.
        let Some(mut deps) = deps.filter(|deps| deps.checked_at <= called_at) else {
            return Ok(None);
        };
        let started = Instant::now();
        for file in &mut deps.files {
            if !file.confirm().unwrap_or(false) {
                return Err(DepsError::Changed {
                    path: file.path.clone(),
                }
                .into());
            }
        }
        let added = deps.retire_if_added()?;
        deps.checked_at = started;
        Ok(added)
    }
}

impl StageDeps {
    fn new(stage: &Stage, files: Vec<DepFile>, state: &Path) -> Self {
        let line = |file: &DepFile| format!("{} {}", file.fingerprint.digest, file.name);
        let lines: Vec<_> = files.iter().map(line).collect();
        let mut digest = hash(&lines.join("\n"));
        let marker = |digest| {
            state
                .join(side_files::RETIRED_DEPS)
                .join(format!("{:016x}-{digest:016x}", hash(&stage.name)))
        };
        while marker(digest).exists() {
            digest = hash(&digest.to_string());
        }
        Self {
            stage: stage.clone(),
            files,
            digest: DepDigest(digest),
            marker: marker(digest),
            checked_at: Instant::now(),
        }
    }

    fn retire_if_added(&self) -> Result<Option<PathBuf>> {
        if self.marker.exists() {
            return Ok(None);
        }
        let is_new = |name: &String| {
            self.files
                .binary_search_by_key(&name, |file| &file.name)
                .is_err()
        };
        let Some((_, added)) = find(&self.stage)?
            .into_iter()
            .find(|(name, _)| is_new(name))
        else {
            return Ok(None);
        };
        let dir = self.marker.with_file_name("");
        fs::create_dir_all(&dir)
            .and_then(|()| durable_files::sync_name(&dir))
            .and_then(|()| fs::File::create(&self.marker)?.sync_all())
            .and_then(|()| durable_files::sync_name(&self.marker))
            .with_context(|| format!("writing {} failed", self.marker.display()))?;
        Ok(Some(added))
    }
}

impl DepFile {
    /// Returns whether the file still has its content.
    fn confirm(&mut self) -> io::Result<bool> {
        let stamp = stamp_of(&self.path)?;
        if stamp != self.fingerprint.stamp && Digest::read(&self.path)? != self.fingerprint.digest {
            return Ok(false);
        }
        self.fingerprint.stamp = stamp;
        Ok(true)
    }
}

/// Fails unless every entry of every stage matches a file.
pub(crate) fn ensure_exist(pipeline: &Pipeline) -> Result<(), DepsError> {
    pipeline
        .stages
        .iter()
        .try_for_each(|stage| find(stage).map(drop))
}

/// The names and paths of a stage's files, sorted.
fn find(stage: &Stage) -> Result<Vec<(String, PathBuf)>, DepsError> {
    let mut files = Vec::new();
    for dep in stage.run.iter().flat_map(|run| &run.deps) {
        let base = decoded_path(&dep.base);
        let pattern = decoded_path(&dep.pattern);
        let path = base.join(&pattern);
        let matches =
            glob::files(&base, &pattern).map_err(|error| unreadable(stage, &path, error))?;
        if matches.is_empty() {
            return Err(DepsError::Missing {
                stage: stage.name.clone(),
                path,
            });
        }
        files.extend(
            matches
                .iter()
                .map(|name| (encoded_path(name), base.join(name))),
        );
    }
    files.sort();
    files.dedup();
    Ok(files)
}

fn stamp_of(path: &Path) -> io::Result<Stamp> {
    Ok(FileStatus::from(&fs::metadata(path)?).stamp)
}

fn unreadable(stage: &Stage, path: &Path, error: io::Error) -> DepsError {
    DepsError::Unreadable {
        stage: stage.name.clone(),
        path: path.to_owned(),
        error,
    }
}
