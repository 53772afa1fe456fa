//! Finds and identifies the files that stages list under `deps`.

mod glob;
mod snapshot;
mod watch;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use queue::StageName;
use queue::name::{decoded_path, encoded_path, hash};
use queue::pipeline::{DepDigest, DepDigests, Pipeline, Stage};
use timestamps::WallMs;

pub(crate) use self::snapshot::Scrutiny;
use self::snapshot::Snapshot;
use super::digest_cache::DigestCache;
use super::fingerprint::{Digest, Fingerprint};
use super::walk::FileStatus;
use crate::{clock, side_files};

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
    /// The files, and the directories in which further ones could appear.
    snapshot: Snapshot,
    /// When the last check began that found all files unchanged.
    checked_at: Instant,
    /// The file in which a check has found other content. A command may have read it, even if the edit is undone.
    changed: Option<PathBuf>,
}

/// Why the results of a stage may not belong to the content of its `deps`, although all files have that content.
pub(crate) enum Doubt {
    /// Programs put caches beside their sources, so this is no error.
    Added(PathBuf),
    /// The file may have had other content for a while.
    Rewritten(PathBuf),
}

/// The paths that the `deps` of one stage match.
#[derive(Default)]
struct Found {
    /// Encoded names and paths, sorted.
    files: Vec<(String, PathBuf)>,
    looked_at: Vec<PathBuf>,
}

struct DepFile {
    /// Encoded path that stays the same when the project is moved.
    name: String,
    path: PathBuf,
    fingerprint: Fingerprint,
    /// Unlike the stamp, it survives a `chmod` or a new hard link.
    modified: (i64, i64),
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
        let read_from = clock::now();
        // A missing file is reported before a large one is read.
        let found: Vec<_> = pipeline.stages.iter().map(find).collect::<Result<_, _>>()?;
        let mut cache = DigestCache::load(state.join(side_files::DEP_FINGERPRINTS));
        // Several stages may list the same file.
        let mut seen = HashMap::new();
        let mut fingerprint_of = |path: &Path| {
            let FileStatus {
                stamp, modified, ..
            } = status_of(path)?;
            let digest = seen
                .get(&stamp)
                .copied()
                .map_or_else(|| cache.digest(path, stamp), Ok)?;
            seen.insert(stamp, digest);
            Ok((Fingerprint { stamp, digest }, modified))
        };

        let mut stages = BTreeMap::new();
        for (stage, found) in pipeline.stages.iter().zip(found) {
            let mut files = Vec::new();
            for (name, path) in found.files {
                let (fingerprint, modified) =
                    fingerprint_of(&path).map_err(|error| unreadable(stage, &path, error))?;
                files.push(DepFile {
                    name,
                    path,
                    fingerprint,
                    modified,
                });
            }
            if !files.is_empty() {
                let snapshot = snapshot_of(&files, found.looked_at, read_from);
                let deps = StageDeps::new(stage, files, snapshot, state);
                stages.insert(stage.name.clone(), Mutex::new(deps));
            }
        }
        cache.save()?;
        Ok(Self(stages))
    }

    /// Whether reading the `deps` of this pipeline again would give the same result.
    pub(crate) fn is_current(&self, pipeline: &Pipeline, scrutiny: Scrutiny) -> bool {
        pipeline
            .stages
            .iter()
            .all(|stage| match self.0.get(&stage.name) {
                None => stage.run.iter().all(|run| run.deps.is_empty()),
                Some(deps) => {
                    let deps = deps.lock();
                    deps.stage == *stage && deps.snapshot.is_current(scrutiny)
                }
            })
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

    /// The digests of the stages whose files have not been written since `earlier` was read.
    pub(crate) fn digests_untouched_since(&self, earlier: &Self) -> DepDigests {
        let times = |deps: &Self, stage| {
            let deps = deps.0.get(stage)?.lock();
            Some(Vec::from_iter(deps.files.iter().map(|file| file.modified)))
        };
        self.0
            .iter()
            .filter(|(stage, _)| times(self, *stage) == times(earlier, *stage))
            .map(|(stage, deps)| (stage.clone(), deps.lock().digest))
            .collect()
    }

    /// Fails if a file of this stage has had other content since it was read. After a doubt, which is returned once,
    /// the stage's results do not count as current in later calls.
    pub(crate) fn check(&self, stage: &StageName) -> Result<Option<Doubt>> {
        let called_at = Instant::now();
        let deps = self.0.get(stage).map(Mutex::lock);
        // Commands that end during one check share the next one.
        let Some(mut deps) = deps.filter(|deps| deps.checked_at <= called_at) else {
            return Ok(None);
        };
        let started = Instant::now();
        if let Some(path) = deps.changed.clone() {
            return Err(DepsError::Changed { path }.into());
        }
        let doubt = if deps.snapshot.is_current(Scrutiny::Quick) {
            None
        } else {
            deps.compare()?
        };
        deps.checked_at = started;
        Ok(doubt)
    }
}

impl StageDeps {
    fn new(stage: &Stage, files: Vec<DepFile>, snapshot: Snapshot, state: &Path) -> Self {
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
            snapshot,
            checked_at: Instant::now(),
            changed: None,
        }
    }

    /// Does the work of [`Deps::check`] after something has been touched.
    fn compare(&mut self) -> Result<Option<Doubt>> {
        let read_from = clock::now();
        let mut rewritten = None;
        for file in &mut self.files {
            let modified = file.modified;
            if !file.confirm().unwrap_or(false) {
                let path = self.changed.insert(file.path.clone()).clone();
                return Err(DepsError::Changed { path }.into());
            }
            if file.modified != modified {
                rewritten = Some(Doubt::Rewritten(file.path.clone()));
            }
        }

        // Once the digest is retired, further doubts change nothing.
        if self.marker.exists() {
            self.snapshot = snapshot_of(&self.files, Vec::new(), read_from);
            return Ok(None);
        }
        let found = find(&self.stage)?;
        let is_new = |name: &String| {
            self.files
                .binary_search_by_key(&name, |file| &file.name)
                .is_err()
        };
        let added = found.files.into_iter().find(|(name, _)| is_new(name));
        let doubt = added.map(|(_, path)| Doubt::Added(path)).or(rewritten);
        if doubt.is_some() {
            self.retire()?;
        }
        self.snapshot = snapshot_of(&self.files, found.looked_at, read_from);
        Ok(doubt)
    }

    fn retire(&self) -> Result<()> {
        let dir = self.marker.with_file_name("");
        fs::create_dir_all(&dir)
            .and_then(|()| durable_files::sync_name(&dir))
            .and_then(|()| fs::File::create(&self.marker)?.sync_all())
            .and_then(|()| durable_files::sync_name(&self.marker))
            .with_context(|| format!("writing {} failed", self.marker.display()))
    }
}

impl DepFile {
    /// Returns whether the file still has its content.
    fn confirm(&mut self) -> io::Result<bool> {
        let FileStatus {
            stamp, modified, ..
        } = status_of(&self.path)?;
        if stamp != self.fingerprint.stamp && Digest::read(&self.path)? != self.fingerprint.digest {
            return Ok(false);
        }
        self.fingerprint.stamp = stamp;
        self.modified = modified;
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

fn snapshot_of(files: &[DepFile], looked_at: Vec<PathBuf>, read_from: WallMs) -> Snapshot {
    let files = files.iter().map(|file| file.path.clone());
    Snapshot::take(looked_at.into_iter().chain(files).collect(), read_from)
}

fn find(stage: &Stage) -> Result<Found, DepsError> {
    let mut found = Found::default();
    for dep in stage.run.iter().flat_map(|run| &run.deps) {
        let base = decoded_path(&dep.base);
        let pattern = decoded_path(&dep.pattern);
        let path = base.join(&pattern);
        let matches =
            glob::matches(&base, &pattern).map_err(|error| unreadable(stage, &path, error))?;
        if matches.files.is_empty() {
            return Err(DepsError::Missing {
                stage: stage.name.clone(),
                path,
            });
        }
        found.looked_at.extend(matches.looked_at);
        found.files.extend(
            matches
                .files
                .iter()
                .map(|name| (encoded_path(name), base.join(name))),
        );
    }
    found.files.sort();
    found.files.dedup();
    Ok(found)
}

fn status_of(path: &Path) -> io::Result<FileStatus> {
    Ok(FileStatus::from(&fs::metadata(path)?))
}

fn unreadable(stage: &Stage, path: &Path, error: io::Error) -> DepsError {
    DepsError::Unreadable {
        stage: stage.name.clone(),
        path: path.to_owned(),
        error,
    }
}
