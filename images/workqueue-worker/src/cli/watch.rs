//! `submit --watch`: submits files as they appear in directories, and again when they change.
//!
//! The queue remembers the files, so a restart of this command or of the queue repeats nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use queue::ask;
use tokio::time::sleep;

use super::Submitter;
use super::inputs::Inputs;
use super::sources::add_flag_meta;
use super::submit::SendOptions;
use crate::inputs::walk::{FileFilter, FileStatus, FoundFile, Walk, walk_apart};
use crate::print::explain;
use crate::protocol::refusal::RefusalKind;
use crate::protocol::reply::{AskError, Unavailable};
use crate::rerun::output_directories;

/// Interval between scans of the directories.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A file that has not changed for this time is complete, unless a process has it open for writing.
const UNCHANGED_MIN: Duration = Duration::from_secs(2);

/// A file that was found in a watched directory.
struct Seen {
    version: FileStatus,
    since: Instant,
    is_submitted: bool,
}

impl Submitter {
    /// Watches directories until the process is stopped.
    pub(super) async fn watch(&self) -> Result<u8> {
        let dirs = &self.args.paths;
        for dir in dirs {
            let metadata = fs::metadata(dir)
                .with_context(|| format!("cannot watch the directory {}", dir.display()))?;
            ensure!(
                metadata.is_dir(),
                "{} cannot be watched, because it is not a directory",
                dir.display()
            );
        }
        let filter = FileFilter::new(&self.args.inputs.filter)?;
        // A token that is wrong from the start is an error. One that stops working later is being replaced.
        if let Err(AskError::Refused(reason)) = self.queue.client.ask(ask::Status).await {
            bail!("{reason}");
        }

        let mut files: BTreeMap<PathBuf, Seen> = BTreeMap::new();
        let mut problems = BTreeSet::new();
        let mut outputs = Vec::new();
        loop {
            let (found, new_problems) = look(dirs, &filter, &outputs);
            for problem in new_problems.difference(&problems) {
                explain(problem);
            }
            // The files of a directory that cannot be read now, such as a lost mount, are still known.
            if new_problems.is_empty() {
                let paths: BTreeSet<&PathBuf> = found
                    .files
                    .iter()
                    .chain(&found.possible_outputs)
                    .map(|file| &file.path)
                    .collect();
                files.retain(|path, _| paths.contains(path));
            }
            problems = new_problems;

            let mut complete = Inputs::default();
            complete.add(complete_files(found.files, &mut files));
            complete.possible_outputs = complete_files(found.possible_outputs, &mut files);
            let possible_outputs = complete
                .possible_outputs
                .iter()
                .map(|file| file.path.as_path());
            let mut paths: BTreeSet<PathBuf> = complete
                .paths()
                .chain(possible_outputs)
                .map(PathBuf::from)
                .collect();
            if !paths.is_empty() && self.submit_watched(&mut complete, &mut outputs).await? {
                // A file that was removed meanwhile, or may not be read, is looked at again.
                for unreadable in &complete.skipped {
                    paths.remove(&unreadable.path);
                }
                for path in paths {
                    files
                        .entry(path)
                        .and_modify(|file| file.is_submitted = true);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits files that were found while the queue published to `outputs`. Returns false if they are still to submit,
    /// because the queue could not be reached or publishes to other directories.
    async fn submit_watched(
        &self,
        inputs: &mut Inputs,
        outputs: &mut Vec<PathBuf>,
    ) -> Result<bool> {
        let submit = async {
            let options = SendOptions {
                remember: true,
                ..self.send_options().await?
            };
            let current = output_directories(&self.queue.ask_with_retries(&ask::Pipeline).await?);
            if current != *outputs {
                *outputs = current;
                return Ok(false);
            }
            self.exclude_outputs(inputs).await?;
            add_flag_meta(&self.args, &mut inputs.files)?;
            if !inputs.files.is_empty() {
                self.submit_files(&mut inputs.files, options).await?;
            }
            anyhow::Ok(true)
        };
        match submit.await {
            Err(error) if is_temporary(&error) => {
                explain(&format!("{error:#}; trying again"));
                Ok(false)
            }
            result => result,
        }
    }
}

fn is_temporary(error: &anyhow::Error) -> bool {
    error.is::<Unavailable>()
        || RefusalKind::of(&format!("{error:#}")) == RefusalKind::UnreadableDeps
}

/// Finds the files of all directories, and describes what cannot be read.
fn look(dirs: &[PathBuf], filter: &FileFilter, outputs: &[PathBuf]) -> (Walk, BTreeSet<String>) {
    let excluded: [&Path; 0] = [];
    let mut all = Walk::default();
    let mut problems = BTreeSet::new();
    for dir in dirs {
        match walk_apart(dir, filter, &excluded, outputs) {
            Ok(found) => {
                all.files.extend(found.files);
                all.possible_outputs.extend(found.possible_outputs);
                for entry in found.skipped {
                    problems.insert(format!("left out: {entry}"));
                }
            }
            Err(error) => {
                let dir = dir.display();
                problems.insert(format!("{dir} cannot be read: {error}; trying again"));
            }
        }
    }
    (all, problems)
}

/// The files that are not submitted yet, and that are not being written any more.
fn complete_files(found: Vec<FoundFile>, files: &mut BTreeMap<PathBuf, Seen>) -> Vec<FoundFile> {
    let mut unchanged = Vec::new();
    for file in found {
        let version = file.status;
        let new = || Seen {
            version,
            since: Instant::now(),
            is_submitted: false,
        };
        let seen = files.entry(file.path.clone()).or_insert_with(new);
        if seen.version != version {
            *seen = new();
        }
        if !seen.is_submitted && seen.since.elapsed() >= UNCHANGED_MIN {
            unchanged.push(file);
        }
    }
    if unchanged.is_empty() {
        return Vec::new();
    }

    let written = files_open_for_writing();
    let is_written = |path: &Path| fs::canonicalize(path).is_ok_and(|path| written.contains(&path));
    unchanged.retain(|file| !is_written(&file.path));
    unchanged
}

/// All files that processes of this user have open for writing. A copy over a slow network can pause for
/// longer than [`UNCHANGED_MIN`].
fn files_open_for_writing() -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for pid in processes::pids() {
        let process = PathBuf::from(format!("/proc/{pid}"));
        let descriptors = fs::read_dir(process.join("fd"));
        for descriptor in descriptors.into_iter().flatten().flatten() {
            let info = process.join("fdinfo").join(descriptor.file_name());
            if is_for_writing(&fs::read_to_string(info).unwrap_or_default())
                && let Ok(file) = fs::read_link(descriptor.path())
            {
                files.insert(file);
            }
        }
    }
    files
}

/// Whether a file in `/proc/PID/fdinfo` describes a descriptor for writing.
fn is_for_writing(info: &str) -> bool {
    /// The bits of `open(2)` flags that say how a file may be used. 0 stands for reading only.
    const ACCESS_MODE: u64 = 0o3;
    let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
    let flags = flags.and_then(|flags| u64::from_str_radix(flags.trim(), 8).ok());
    flags.is_some_and(|flags| flags & ACCESS_MODE != 0)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::{files_open_for_writing, is_for_writing};

    #[test]
    fn only_files_that_are_open_for_writing_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        let _written = File::create(dir.join("written")).unwrap();
        File::create(dir.join("read")).unwrap();
        let _read = File::open(dir.join("read")).unwrap();

        let found = files_open_for_writing();
        assert!(found.contains(&dir.join("written")));
        assert!(!found.contains(&dir.join("read")));
        assert!(!is_for_writing("pos:\t0\nflags:\t0100000\n"));
    }
}
