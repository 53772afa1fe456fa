//! Finds the finished items whose published files were deleted, so that `submit --wait` restores them.
//!
//! The output directory may be mounted in the workers alone. A file therefore counts as deleted only with evidence that
//! this process sees its directory: the worker had the same root file system, or another of its outputs is visible.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use queue::name::decoded_path;
use queue::{Choice, IDS_MAX, Item, State, ask};

use super::QueueCommand;
use super::gc::count;
use super::versions::KnownRun;
use super::wait::explain;
use crate::protocol::worker_name::{file_system_of, own_file_system};

/// The results that workers with one root file system have published in one directory.
#[derive(Default)]
struct Outputs {
    has_visible_file: bool,
    /// Ids of the items that lack a file.
    incomplete: Vec<String>,
}

impl QueueCommand<'_> {
    /// Requeues the items of this call whose outputs are missing.
    pub(super) async fn restore_deleted_outputs(&self, runs: &[KnownRun]) -> Result<()> {
        let pipeline = self.ask_with_retries(&ask::Pipeline).await?;
        let mut ids = Vec::new();
        for stage in pipeline.stages.iter().filter(|stage| stage.replaces()) {
            let run = stage.run.as_ref().filter(|run| run.bucket.is_none());
            if let Some(directory) = run.and_then(|run| run.publish.as_ref()) {
                ids.extend(self.incomplete_items(&stage.name, directory, runs).await?);
            }
        }

        if !ids.is_empty() {
            let items = count(ids.len() as u64, "item");
            explain(&format!(
                "running {items} again, because published files were deleted"
            ));
        }
        for ids in ids.chunks(IDS_MAX) {
            let requeue = ask::Requeue(Choice {
                ids: ids.to_vec(),
                ..Choice::default()
            });
            self.ask_with_retries(&requeue).await?;
        }
        Ok(())
    }

    async fn incomplete_items(
        &self,
        stage: &str,
        directory: &str,
        runs: &[KnownRun],
    ) -> Result<Vec<String>> {
        let mut by_file_system: BTreeMap<String, Outputs> = BTreeMap::new();
        for run in runs.iter().filter(|run| !run.name.is_empty()) {
            let inputs: BTreeSet<&str> = run.files.iter().map(|file| file.id.as_str()).collect();
            let mut choice = Choice {
                stage: Some(stage.to_owned()),
                run: Some(run.name.clone()),
                state: Some(State::Done),
                ..Choice::default()
            };
            loop {
                let page = self.ask_with_retries(&ask::List(choice.clone())).await?;
                for item in page.items.iter().filter(|item| !item.partial) {
                    if run.is_part_of_call() || inputs.contains(item.root.as_str()) {
                        let file_system = file_system_of(&item.worker).to_owned();
                        let outputs = by_file_system.entry(file_system).or_default();
                        outputs.add(item, directory);
                    }
                }
                choice.after = page.next;
                if choice.after.is_none() {
                    break;
                }
            }
        }

        let own = own_file_system();
        let mut ids = Vec::new();
        for (file_system, outputs) in by_file_system {
            if outputs.has_visible_file || file_system == own {
                ids.extend(outputs.incomplete);
            }
        }
        Ok(ids)
    }
}

impl Outputs {
    fn add(&mut self, item: &Item, directory: &str) {
        let mut is_incomplete = false;
        for name in item.published_names() {
            let path = decoded_path(&format!("{directory}/{name}"));
            // A directory that this user may not read proves nothing.
            if let Ok(exists) = path.try_exists() {
                self.has_visible_file |= exists;
                is_incomplete |= !exists;
            }
        }
        if is_incomplete {
            self.incomplete.push(item.id.clone());
        }
    }
}
