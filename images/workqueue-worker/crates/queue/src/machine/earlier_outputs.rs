//! Records which files each input has published, to find those that its current version does not write any more.

use std::collections::BTreeSet;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::gather::name_of_root;
use super::publications::{directory_of_stage, is_of_reduce};
use super::{
    File, IDS_MAX, Item, Published, PublishedFile, PublishedQuery, Reply, State, Transaction, key,
    write,
};
use crate::id::{ItemId, RunName};

/// The last publication of a file by any version of one input, or by any `reduce` of one series.
#[derive(Deserialize, Serialize)]
struct Output {
    file: PublishedFile,
    item: ItemId,
    /// The submission, if the file follows from its `reduce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<RunName>,
}

impl Transaction<'_> {
    pub(super) fn record_outputs(
        &mut self,
        item: &Item,
        directory: &str,
        files: &[File],
    ) -> Result<()> {
        let run = is_of_reduce(item).then(|| item.run.clone());
        let owner = match &run {
            Some(run) => self.series_of(run)?,
            None => Some(input_of(item)),
        };
        let Some(owner) = owner.filter(|_| self.may_prune(directory)) else {
            return Ok(());
        };
        for file in files {
            let last = self.last_announcement(directory, &file.name)?;
            let output = Output {
                file: PublishedFile {
                    directory: directory.to_owned(),
                    name: file.name.clone(),
                    size: file.size,
                    digest: last.map(|it| it.digest).unwrap_or_default(),
                    at: self.now,
                },
                item: item.id.clone(),
                run: run.clone(),
            };
            write(
                self.records,
                &key::output(&owner, directory, &file.name),
                &output,
            )?;
        }
        Ok(())
    }

    pub(super) fn published(&mut self, query: &PublishedQuery) -> Result<Reply> {
        let count = query.ids.len();
        if count > IDS_MAX {
            return Ok(Reply::Refused(format!(
                "expected at most {IDS_MAX} ids, not {count}"
            )));
        }
        let mut published = Vec::new();
        let mut runs = BTreeSet::new();
        for id in &query.ids {
            let Some(root) = self.item(id)? else { continue };
            let family = self.family_of(id, Some(root.clone()))?;
            if query.current {
                published.extend(self.current_outputs(&family));
            } else if self.stages_to_feed(&root, &family).is_empty() {
                published.extend(self.earlier_outputs(&input_of(&root), &root.run, &family)?);
            } else {
                continue;
            }
            runs.insert(root.run);
        }

        for name in runs {
            let results = self.brief_results_of_run(&name)?;
            let has_succeeded = self.run(&name)?.is_some_and(|run| {
                !run.open && !run.superseded && run.left + run.dead + run.cancelled == 0
            });
            if query.current {
                published.extend(self.current_outputs(&results));
            } else if let Some(series) = self.series_of(&name)?.filter(|_| has_succeeded)
                && self.expired_reduces(&name, &results)?.is_empty()
            {
                published.extend(self.earlier_outputs(&series, &name, &results)?);
            }
        }
        Ok(Reply::Published(Published { published }))
    }

    fn current_outputs(&self, items: &[Item]) -> Vec<PublishedFile> {
        let mut files = Vec::new();
        for item in items {
            if let Some(directory) = self.directory_of(item) {
                files.extend(item.published_names().map(|name| PublishedFile {
                    directory: directory.clone(),
                    name: name.clone(),
                    ..PublishedFile::default()
                }));
            }
        }
        files
    }

    /// The files of `owner` that none of its current `items` in the submission `run` has published.
    fn earlier_outputs(
        &mut self,
        owner: &str,
        run: &RunName,
        items: &[Item],
    ) -> Result<Vec<PublishedFile>> {
        // Items that ended after one that should have expired may be gone, although their files are current.
        let expired_before = self.queue.summary.expired_before();
        let is_complete = |it: &Item| {
            it.state == State::Done
                && it.changed_at >= expired_before
                && !self.is_outdated(it)
                && (it.publication > 0 || self.directory_of(it).is_none())
        };
        if !items.iter().all(is_complete) {
            return Ok(Vec::new());
        }
        let current: BTreeSet<_> = (self.current_outputs(items).iter())
            .map(|file| key::output(owner, &file.directory, &file.name))
            .collect();

        let mut files = Vec::new();
        let [from, to] = key::outputs(owner);
        for (key, record) in self.records.scan(&from, &to, usize::MAX)? {
            if current.contains(&key) {
                continue;
            }
            let output: Output = serde_json::from_slice(&record)?;
            let last = self.last_announcement(&output.file.directory, &output.file.name)?;
            let is_own = last.is_none_or(|last| last.item == output.item);
            // The result for entirely different inputs is no earlier version of this one.
            let is_related = match output.run.filter(|other| other != run) {
                Some(other) => self.run(&other)?.is_some_and(|it| it.overtaken),
                None => true,
            };
            if is_own && is_related && self.may_prune(&output.file.directory) {
                files.push(output.file);
            }
        }
        Ok(files)
    }

    /// Whether the pipeline publishes to this directory, and the queue knows all files that it writes there.
    fn may_prune(&self, directory: &str) -> bool {
        let mut publishers = self
            .queue
            .pipeline
            .stages
            .iter()
            .filter(|stage| directory_of_stage(stage) == Some(directory))
            .peekable();
        publishers.peek().is_some()
            && publishers
                .all(|stage| stage.replaces() && stage.run.iter().all(|run| run.bucket.is_none()))
    }

    /// The owner of the files that follow from the `reduce` stages of a submission.
    fn series_of(&mut self, run: &RunName) -> Result<Option<String>> {
        let run = self.run(run)?.filter(|run| !run.series.is_empty());
        Ok(run.map(|run| format!("\n{}", run.series)))
    }

    pub(super) fn forget_old_outputs(&mut self, before: WallMs) -> Result<()> {
        self.remove_each(key::OUTPUT, |_, value| {
            Ok(serde_json::from_slice::<Output>(value)?.file.at < before)
        })
    }
}

/// The owner of an item's files, which is the same for all versions of its input.
fn input_of(item: &Item) -> String {
    let source = item.origin.as_ref().map_or("", |origin| &origin.source);
    format!("{}\n{source}", name_of_root(&item.root))
}
