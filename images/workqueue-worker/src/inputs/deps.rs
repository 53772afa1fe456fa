//! Finds and identifies the files that stages list under `deps`.

mod glob;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::Result;
use parking_lot::Mutex;
use queue::StageName;
use queue::name::{decoded_path, encoded_path, hash};
use queue::pipeline::{DepDigests, Pipeline, Stage};

use super::digest_cache::DigestCache;
use super::fingerprint::{Digest, Fingerprint};
use super::walk::{FileStatus, Stamp};

/// File in the state directory with the fingerprints.
const CACHE: &str = "dep-fingerprints";
/// A stage with more files than this is checked for changes only once in [`CHECK_INTERVAL`].
const FEW_FILES: usize = 100;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// For each stage with `deps`: the digests of the files, by their encoded names.
pub(crate) type Manifest = BTreeMap<StageName, BTreeMap<String, String>>;

/// The `deps` of all stages at one time.
pub(crate) struct Deps(BTreeMap<StageName, Mutex<StageDeps>>);

struct StageDeps {
    files: Vec<DepFile>,
    /// When all files were last found unchanged.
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
        let mut cache = DigestCache::load(state.join(CACHE));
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
                    Mutex::new(StageDeps {
                        files,
                        checked_at: Instant::now(),
                    }),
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
        let mut digests = DepDigests::new();
        for (stage, deps) in &self.0 {
            let line = |file: &DepFile| format!("{} {}", file.fingerprint.digest, file.name);
            let lines: Vec<_> = deps.lock().files.iter().map(line).collect();
            digests.insert(stage.clone(), hash(&lines.join("\n")));
        }
        digests
    }

    /// A file of this stage that has other content than when it was read.
    pub(crate) fn changed_file(&self, stage: &StageName) -> Option<PathBuf> {
        let mut deps = self.0.get(stage)?.lock();
        if deps.files.len() > FEW_FILES && deps.checked_at.elapsed() < CHECK_INTERVAL {
            return None;
        }
        for file in &mut deps.files {
            if !file.confirm().unwrap_or(false) {
                return Some(file.path.clone());
            }
        }
        deps.checked_at = Instant::now();
        None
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
