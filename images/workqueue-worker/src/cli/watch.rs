//! `submit --watch`: submits files as they appear in directories, and again when they change.
//!
//! The queue remembers the files, so a restart of this command or of the queue repeats nothing. The command keeps
//! asking for the files that it sees. That renews their records, and shows which ones a restore has lost.

mod files;
mod writers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use queue::call::QueueSetup;
use queue::id::ID_BYTES_MAX;
use queue::{IDS_MAX, ask};
use tokio::time::sleep;

use self::files::{Progress, SubmittedItem, WatchedFiles};
use super::Submitter;
use super::call::PreviousIds;
use super::content::UploadFailed;
use super::inputs::{Input, Inputs};
use super::sources::add_flag_meta;
use crate::inputs::walk::{FileFilter, Walk, walk_apart};
use crate::print::explain;
use crate::protocol::reply::AskError;
use crate::rerun::output_directories;

/// Interval between scans of the directories.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval doubles up to this time while submissions fail, because each try may upload files.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(8);
/// A file that has failed waits this many times as long as its upload took, so that it hardly delays the others.
const RETRY_PAUSE_FACTOR: u32 = 4;
const RETRY_PAUSE_MAX: Duration = Duration::from_mins(10);
/// Interval between the queries for submitted files. Each query has up to [`IDS_MAX`] of them.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The state of a running `submit --watch`.
struct Watcher<'a> {
    submitter: &'a Submitter,
    filter: FileFilter,
    files: WatchedFiles,
    /// The messages about what the last scan could not read.
    problems: BTreeSet<String>,
    /// The directories to which the queue publishes.
    outputs: Vec<PathBuf>,
}

impl Submitter {
    /// Watches directories until the process is stopped. After the start, every error is retried.
    pub(super) async fn watch(&self) -> Result<u8> {
        for dir in &self.args.paths {
            let metadata = fs::metadata(dir)
                .with_context(|| format!("cannot watch the directory {}", dir.display()))?;
            ensure!(
                metadata.is_dir(),
                "{} cannot be watched, because it is not a directory",
                dir.display()
            );
        }
        let mut watcher = Watcher {
            submitter: self,
            filter: FileFilter::new(&self.args.inputs.filter)?,
            files: WatchedFiles::default(),
            problems: BTreeSet::new(),
            outputs: Vec::new(),
        };
        // A token that is wrong from the start is an error. One that stops working later is being replaced.
        if let Err(AskError::Refused(reason)) = self.queue.client.ask(ask::Status).await {
            bail!("{reason}");
        }
        if let Ok(pipeline) = self.queue.client.ask(ask::Pipeline).await {
            let setup = QueueSetup {
                pipeline,
                ..QueueSetup::default()
            };
            self.new_call(setup, &Inputs::default())
                .ensure_supported()?;
        }

        let recheck_interval = management::for_tests::fixed_time("WATCH_RECHECK", RECHECK_INTERVAL);
        let mut rechecked_at = Instant::now();
        let mut interval = POLL_INTERVAL;
        loop {
            if rechecked_at.elapsed() >= recheck_interval {
                // If the queue does not respond, the next round asks for these files again.
                let _ = watcher.recheck().await;
                rechecked_at = Instant::now();
            }
            let due = watcher.scan();
            interval = match watcher.submit(due).await {
                Ok(()) => POLL_INTERVAL,
                Err(error) => {
                    explain(&format!("{error:#}; trying again"));
                    RETRY_INTERVAL_MAX.min(2 * interval)
                }
            };
            sleep(interval).await;
        }
    }
}

impl Watcher<'_> {
    /// Returns the files that are to be submitted.
    fn scan(&mut self) -> Inputs {
        let (found, problems) = look(&self.submitter.args.paths, &self.filter, &self.outputs);
        for problem in problems.difference(&self.problems) {
            explain(problem);
        }
        // The files of a directory that cannot be read now, such as a lost mount, are still known.
        if problems.is_empty() {
            self.files.keep_only(&found);
        }
        self.problems = problems;

        let mut inputs = Inputs::default();
        inputs.add(self.files.select_due(found.files));
        inputs.possible_outputs = self.files.select_due(found.possible_outputs);
        inputs
    }

    async fn submit(&mut self, mut inputs: Inputs) -> Result<()> {
        if inputs.files.is_empty() && inputs.possible_outputs.is_empty() {
            return Ok(());
        }
        let submitter = self.submitter;
        let setup = submitter.queue_setup().await?;
        let outputs = output_directories(&setup.pipeline);
        if outputs != self.outputs {
            // The scan may have taken outputs for inputs, so it is repeated.
            self.outputs = outputs;
            return Ok(());
        }

        let mut left_out: BTreeSet<PathBuf> = inputs
            .possible_outputs
            .iter()
            .map(|file| file.path.clone())
            .collect();
        submitter.exclude_outputs(&mut inputs).await?;
        add_flag_meta(&submitter.args, &mut inputs.files)?;
        for input in inputs.files.extract_if(.., |it| it.id.len() > ID_BYTES_MAX) {
            explain(&format!(
                "left out: {} has too long a path below the watched directory; shorten it",
                input.place()
            ));
            left_out.extend(input.path().map(PathBuf::from));
        }
        for path in inputs.paths() {
            left_out.remove(path);
        }
        for path in &left_out {
            self.files.set(path, Progress::LeftOut(Instant::now()));
        }
        // A file that was removed meanwhile, or may not be read, is looked at again.
        for unreadable in &inputs.skipped {
            self.files.set(&unreadable.path, Progress::Pending);
        }

        let has_failed = |input: &Input| input.path().is_some_and(|it| self.files.has_failed(it));
        let (retries, others): (Vec<_>, Vec<_>) = inputs.files.into_iter().partition(has_failed);
        if !others.is_empty() {
            self.submit_together(others, &setup).await?;
        }
        for input in retries {
            if !self.submit_together(vec![input], &setup).await? {
                break;
            }
        }
        Ok(())
    }

    /// Makes one call. Returns `false` if one file has failed it. The next scan submits the others without that
    /// file.
    async fn submit_together(&mut self, files: Vec<Input>, setup: &QueueSetup) -> Result<bool> {
        let started_at = Instant::now();
        let inputs = Inputs {
            files,
            ..Inputs::default()
        };
        let call = self.submitter.new_call(setup.clone(), &inputs);
        let mut inputs = inputs.files;
        let mut previous_ids = PreviousIds::new();
        for (index, input) in inputs.iter().enumerate() {
            if let Some(id) = input.path().and_then(|path| self.files.previous_id(path)) {
                previous_ids.insert(index, id.clone());
            }
        }
        if let Err(error) = self
            .submitter
            .enqueue(call, &mut inputs, previous_ids)
            .await
        {
            let failed = error.downcast_ref::<UploadFailed>().map(|it| &it.input);
            let input = inputs.iter().find(|input| Some(&input.id) == failed);
            let Some(path) = input.and_then(Input::path) else {
                return Err(error);
            };
            let pause = (RETRY_PAUSE_FACTOR * started_at.elapsed())
                .clamp(RETRY_INTERVAL_MAX, RETRY_PAUSE_MAX);
            self.files
                .set(path, Progress::Failed(Instant::now() + pause));
            explain(&format!(
                "{error:#}; trying again later, and going on with the other files"
            ));
            return Ok(false);
        }

        for input in &inputs {
            if let Some(path) = input.path() {
                let item = SubmittedItem {
                    id: input.id.clone(),
                    has_failed: false,
                };
                self.files.set(path, Progress::Submitted(item));
            }
        }
        Ok(true)
    }

    /// Asks for some of the submitted files, and makes those pending whose item or blob the queue has lost.
    async fn recheck(&mut self) -> Result<()> {
        let submitted = self.files.next_submitted(IDS_MAX);
        if submitted.is_empty() {
            return Ok(());
        }
        let client = self.submitter.queue.client.remote()?;
        let ids = submitted.iter().map(|(_, item)| item.id.clone()).collect();
        let known = client.ask(ask::Known(ids)).await?.submitted;
        let known: BTreeMap<_, _> = known.iter().map(|item| (&item.id, item)).collect();

        let mut newly_failed = BTreeMap::new();
        for (path, earlier) in submitted {
            let Some(item) = known.get(&earlier.id) else {
                self.files.set(&path, Progress::Pending);
                continue;
            };
            let has_failed = item.dead > 0;
            if has_failed
                && !earlier.has_failed
                && let Some(key) = &item.blob
            {
                newly_failed.insert(key.as_str(), path.clone());
            }
            self.files.set(
                &path,
                Progress::Submitted(SubmittedItem {
                    has_failed,
                    ..earlier
                }),
            );
        }

        let missing = client
            .missing_blobs(&Vec::from_iter(newly_failed.keys().copied()))
            .await;
        for path in missing
            .iter()
            .filter_map(|key| newly_failed.get(key.as_str()))
        {
            self.files.set(path, Progress::Pending);
        }
        Ok(())
    }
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
