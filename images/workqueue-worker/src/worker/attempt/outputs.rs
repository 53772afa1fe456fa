//! Finds the output files of a command, and saves them in the queue, in the blob store, in a directory or in a bucket.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use queue::exact::quote_long_numbers;
use queue::name::{decoded_path, encoded_path};
use queue::{Beat, Content, File, Item, Meta, PlannedOutput, PublishedFile, ask};

use super::bucket::BucketTarget;
use super::container::is_ephemeral;
use super::publish::{Conflict, publish, refuse, sha256};
use super::sync_group::Member;
use super::{Attempt, output_name, within};
use crate::clock;
use crate::protocol::blobs::{BlobExists, allow_existing, attempt_dir};
use crate::protocol::source::{Output, is_held};

/// Largest text that is stored in the item itself, and most bytes of all these texts together. Other files
/// become blobs.
pub(crate) const INLINE_BYTES_MAX: u64 = 32 * 1024;
const INLINE_BYTES_IN_ALL: u64 = 1024 * 1024;
/// Longest metadata of a file.
const META_BYTES_MAX: u64 = 64 * 1024;
/// Ending of files with the metadata of an output, as in `a.jpg.meta.json`.
const META: &str = ".meta.json";

/// Saves the outputs of a command: the text of its response, or else all files below `out`, in the order of
/// their names.
pub(super) fn take(attempt: &Attempt<'_>, response_text: Option<String>) -> Result<Vec<File>> {
    // Otherwise the result would be stored under the digest of other content.
    attempt
        .source
        .check_deps(attempt.item)
        .map_err(|error| Conflict(format!("{error:#}")))?;
    let dir = attempt.dir.path().join("out");
    match response_text {
        Some(text) if text.len() as u64 <= INLINE_BYTES_MAX && attempt.run.publish.is_none() => {
            let (name, size) = (output_name(attempt.item).to_owned(), text.len() as u64);
            return Ok(vec![File {
                name,
                size,
                content: Content::Text(text),
                ..File::default()
            }]);
        }
        Some(text) => fs::write(within(&dir, output_name(attempt.item))?, text)?,
        None => {}
    }
    let mut paths = Vec::new();
    find(&dir, &mut paths)?;
    paths.sort();
    // An intermediate result of a `reduce` stage is not published.
    let publishes_to_dir = !attempt.item.partial && attempt.run.bucket.is_none();
    let target = attempt
        .run
        .publish
        .as_deref()
        .map(decoded_path)
        .filter(|_| publishes_to_dir && !paths.is_empty());
    let mut member = match attempt.sync_groups {
        Some(groups) if target.is_some() => groups.join(),
        _ => Member::alone(),
    };
    if let Some(to) = &target {
        // All outputs are checked before the first one is published.
        let mut outputs = Vec::with_capacity(paths.len());
        let mut planned = Vec::new();
        for path in &paths {
            let name = path.trim_prefix(&dir);
            let exists = to.join(name).try_exists()?;
            let unchanged = exists && refuse(attempt, path, name, &to.join(name))?;
            if is_announced(attempt, path) {
                planned.push(while_syncing(path, || plan(path, name, unchanged))?);
            }
            outputs.push(Output {
                name: encoded_path(name),
                from: path.clone(),
                to: to.join(name),
                exists,
            });
        }
        attempt.source.reserve(attempt.item, &outputs)?;
        ensure_lease(attempt, planned, Some(to))?;
        if !to.is_dir() {
            fs::create_dir_all(to)
                .with_context(|| format!("creating the directory {} failed", to.display()))?;
        }
    }
    let bucket = publish_to_bucket(attempt, &dir, &paths)?;
    let mut files = Vec::new();
    let mut inline_budget = INLINE_BYTES_IN_ALL;
    for path in &paths {
        if is_meta_file(path) {
            continue;
        }
        let relative = path.trim_prefix(&dir);
        let name = encoded_path(relative);
        let size = path.metadata()?.len();
        let meta = meta(path)?;
        let content = match (&target, &bucket) {
            (_, Some(bucket)) => Content::Path(bucket.url(relative)?),
            (Some(to), _) => Content::Path(publish(
                attempt,
                &mut member,
                path,
                relative,
                &within(to, &name)?,
            )?),
            // Many small texts would make a large item.
            _ => match inline(path, size).filter(|_| size <= inline_budget) {
                Some(text) => {
                    inline_budget -= size;
                    Content::Text(text)
                }
                None => Content::Blob(store_blob(attempt, path, &name)?),
            },
        };
        files.push(File {
            name,
            size,
            content,
            meta,
        });
    }
    member
        .sync_dirs()
        .map_err(io::Error::from)
        .context("flushing a directory of published results to disk (fsync) failed")?;
    Ok(files)
}

/// Stores an output, and returns its key.
fn store_blob(attempt: &Attempt<'_>, path: &Path, name: &str) -> Result<String> {
    let dir = attempt_dir(attempt.item);
    let key = format!("{dir}/{name}");
    match attempt.source.store(path, &key) {
        // A restored queue repeats the numbers of items, so the existing blob may have other content.
        Err(error) if error.is::<BlobExists>() => {
            let key = format!("{dir}/{}/{name}", attempt.item.started_at.ticks());
            allow_existing(attempt.source.store(path, &key)).map(|()| key)
        }
        result => result.map(|()| key),
    }
}

/// Uploads the outputs if the stage publishes to a bucket. Returns the bucket, unless the queue must store the
/// outputs too.
fn publish_to_bucket<'a>(
    attempt: &'a Attempt<'a>,
    dir: &Path,
    paths: &[PathBuf],
) -> Result<Option<BucketTarget<'a>>> {
    let bucket = attempt.run.bucket.as_ref();
    let Some(bucket) = bucket.filter(|_| !attempt.item.partial) else {
        return Ok(None);
    };
    let mut outputs = Vec::with_capacity(paths.len());
    for path in paths.iter().filter(|path| !is_meta_file(path)) {
        outputs.push((path.as_path(), path.strip_prefix(dir)?));
    }
    let mut planned = Vec::new();
    for (path, name) in &outputs {
        if is_announced(attempt, path) {
            planned.push(plan(path, name, false)?);
        }
    }
    let target = BucketTarget::open(attempt, &bucket.url)?;
    let uploads = target.check(&outputs)?;
    ensure_lease(attempt, planned, None)?;
    target.publish(uploads)?;
    Ok((!bucket.is_passed_on).then_some(target))
}

fn is_announced(attempt: &Attempt<'_>, path: &Path) -> bool {
    !attempt.source.is_exclusive() && !is_meta_file(path)
}

/// Describes an output for the queue, which records who has written each path.
fn plan(path: &Path, name: &Path, unchanged: bool) -> Result<PlannedOutput> {
    Ok(PlannedOutput {
        name: encoded_path(name),
        digest: sha256(path)?,
        unchanged,
    })
}

/// Does `work` while a large output is written to the disk. The sync before its publication is quick then.
fn while_syncing<T>(path: &Path, work: impl FnOnce() -> Result<T>) -> Result<T> {
    const LARGE_BYTES: u64 = 4 << 20;

    if path.metadata()?.len() < LARGE_BYTES {
        return work();
    }
    thread::scope(|scope| {
        let sync = || fs::File::open(path)?.sync_all();
        let syncing = thread::Builder::new().spawn_scoped(scope, sync)?;
        let result = work();
        // A later sync would not repeat the error.
        syncing
            .join()
            .unwrap_or_else(|panic| resume_unwind(panic))?;
        result
    })
}

/// Whether the file at `path` has not changed since it was published.
pub(crate) fn is_as_published(path: &Path, published: &PublishedFile) -> io::Result<bool> {
    /// The clock of the queue rounds its start and the time since then down to milliseconds.
    const ROUNDING: Duration = Duration::from_millis(2);

    let metadata = path.symlink_metadata()?;
    if !metadata.is_file() || metadata.len() != published.size {
        return Ok(false);
    }
    if !published.digest.is_empty() {
        return Ok(sha256(path)? == published.digest);
    }
    // Unlike the modification time, the change time cannot be set back.
    let changed_at = clock::changed_at(&metadata);
    Ok(match published.changed_at {
        Some(recorded) => changed_at == recorded,
        // The record of an older binary has only the queue's time, which differs after a step of the clock.
        None => changed_at <= published.at + ROUNDING,
    })
}

fn ensure_lease(
    attempt: &Attempt<'_>,
    publishes: Vec<PlannedOutput>,
    directory: Option<&Path>,
) -> Result<()> {
    let source = attempt.source;
    if source.is_exclusive() {
        return Ok(());
    }
    // Published files cannot be taken back, so the lease must be valid.
    let Item { id, epoch, .. } = attempt.item;
    let beat = Beat {
        publishes,
        ephemeral: directory.map(is_ephemeral),
        has_read_inputs: attempt.reads_in_place(),
        ..Beat::new(id.clone(), *epoch)
    };
    let beat = ask::Beat(vec![beat]);
    let held = is_held(attempt.item, source, &beat, source.ask(beat.clone()));
    ensure!(
        held,
        "the item was cancelled or its lease had expired, so nothing was published"
    );
    Ok(())
}

/// Whether a file has the metadata of another output.
fn is_meta_file(path: &Path) -> bool {
    let output = path.as_os_str().as_bytes().strip_suffix(META.as_bytes());
    output.is_some_and(|output| Path::new(OsStr::from_bytes(output)).is_file())
}

fn find(dir: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        match (kind.is_dir(), kind.is_file()) {
            (true, _) => find(&entry.path(), found)?,
            (_, true) => found.push(entry.path()),
            _ => bail!(
                "the output {} is a link or a device; only files and directories can be saved",
                entry.path().display()
            ),
        }
    }
    Ok(())
}

/// Reads the metadata that a command has written beside an output.
fn meta(path: &Path) -> Result<Meta> {
    let mut beside = path.as_os_str().to_owned();
    beside.push(META);
    match management::read_text(Path::new(&beside), META_BYTES_MAX) {
        Ok(text) => serde_json::from_slice(&quote_long_numbers(text.as_bytes()))
            .with_context(|| format!("the command wrote invalid metadata to {}", beside.display())),
        // The name of an output may be as long as names can be, and then nothing can stand beside it.
        Err(error) if [ErrorKind::NotFound, ErrorKind::InvalidFilename].contains(&error.kind()) => {
            Ok(Meta::default())
        }
        Err(error) => Err(error.into()),
    }
}

/// The text of a file, if the file is small and is UTF-8.
pub(crate) fn inline(path: &Path, size: u64) -> Option<String> {
    (size <= INLINE_BYTES_MAX).then(|| fs::read_to_string(path).ok())?
}
