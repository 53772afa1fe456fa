//! Records which files each input has published, to find those that its current version does not write any more.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::old_items::OldItems;
use super::variant::{variant_of, variant_of_row};
use super::{Publication, Publications};
use crate::id::{self, ItemId, Series, SubmissionName, Variant};
use crate::item::{File, Item, State};
use crate::machine::message::{Published, PublishedFile, PublishedQuery};
use crate::machine::store::key::{self, Owner};
use crate::machine::store::{remove_each, write};

/// The last publication of a file by any version of one input, or by any `reduce` of one series.
#[derive(Deserialize, Serialize)]
struct Output {
    file: PublishedFile,
    item: ItemId,
    /// The submission, if the file follows from its `reduce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<SubmissionName>,
    /// The variant of the input. `None` if it is unknown, as in records from before variants were stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    variant: Option<Variant>,
}

impl Publications<'_> {
    /// Records the files of an item under their owner.
    pub(super) fn record_outputs(
        &mut self,
        item: &Item,
        directory: &str,
        files: &[File],
        change_times: &BTreeMap<String, WallMs>,
    ) -> Result<()> {
        let run = item.is_of_reduce().then(|| item.run.clone());
        let owner = match &run {
            Some(run) => self.series_of(run)?,
            None => Some(Owner::input_of(item)),
        };
        let Some(owner) = owner else {
            return Ok(());
        };
        if !self.may_prune(directory) {
            return Ok(());
        }
        // Commands can add metadata, so that of the submitted item counts.
        let variant = if run.is_some() || item.meta.is_empty() || item.id == item.root {
            Some(variant_of(item))
        } else {
            self.view().item(&item.root)?.as_ref().map(variant_of)
        };
        for file in files {
            let last = Publication::read_with_digest(self.records, directory, &file.name)?;
            let output = Output {
                file: PublishedFile {
                    directory: directory.to_owned(),
                    name: file.name.clone(),
                    size: file.size,
                    digest: last.map_or_default(|it| it.digest),
                    at: self.now,
                    changed_at: change_times.get(&file.name).copied(),
                    ..PublishedFile::default()
                },
                item: item.id.clone(),
                run: run.clone(),
                variant: variant.clone(),
            };
            write(
                self.records,
                &key::output(&owner, directory, &file.name),
                &output,
            )?;
        }
        Ok(())
    }

    /// The files that only earlier versions of the submitted item `root` have published.
    pub(crate) fn obsolete_of_input(
        &mut self,
        root: &Item,
        family: &[Item],
        query: &PublishedQuery,
    ) -> Result<Published> {
        let mut files = Published::default();
        for output in self.earlier_outputs(&Owner::input_of(root), &root.run, family, query)? {
            let file = output.file.clone();
            match self.of_same_variant(output, root)? {
                Some(file) => files.published.push(file),
                None => files.unproven.push(file),
            }
        }
        Ok(files)
    }

    /// The files that only earlier submissions of the same series have published in or after a `reduce`.
    pub(crate) fn obsolete_of_submission(
        &mut self,
        run: &SubmissionName,
        results: &[Item],
        query: &PublishedQuery,
    ) -> Result<Vec<PublishedFile>> {
        let Some(owner) = self.series_of(run)? else {
            return Ok(Vec::new());
        };
        let outputs = self.earlier_outputs(&owner, run, results, query)?;
        Ok(outputs.into_iter().map(|output| output.file).collect())
    }

    /// The paths that these items have published.
    pub(crate) fn current_outputs(&self, items: &[Item]) -> Vec<PublishedFile> {
        let mut files = Vec::new();
        for item in items {
            if let Some(directory) = self.layout.publish_directory(item) {
                files.extend(item.published_names().map(|name| PublishedFile {
                    directory: directory.to_owned(),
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
        owner: &Owner,
        run: &SubmissionName,
        items: &[Item],
        query: &PublishedQuery,
    ) -> Result<Vec<Output>> {
        // Items that ended after one that should have expired may be gone, although their files are current.
        let expired_before = self.summary.expired_before();
        let is_complete = |it: &Item| {
            it.state == State::Done
                && it.changed_at >= expired_before
                && !self.layout.is_outdated(it)
                && (it.publication > 0 || self.layout.replace_directory(it).is_none())
        };
        let is_pending = !items.iter().all(is_complete);
        if is_pending && !query.pending {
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
            let mut output: Output = serde_json::from_slice(&record)?;
            let last = Publication::read_with_digest(
                self.records,
                &output.file.directory,
                &output.file.name,
            )?;
            let is_own = last.is_none_or(|last| last.item == output.item);
            // The result for entirely different inputs is no earlier version of this one.
            let is_related = match output.run.as_ref().filter(|other| *other != run) {
                Some(other) => self.submission(other)?.is_some_and(|it| it.overtaken),
                None => true,
            };
            if is_own && is_related && self.may_prune(&output.file.directory) {
                output.file.pending = is_pending;
                files.push(output);
            }
        }
        Ok(files)
    }

    /// The file of an earlier output, if the records prove that it was written for the same variant as `root`.
    fn of_same_variant(
        &mut self,
        mut output: Output,
        root: &Item,
    ) -> Result<Option<PublishedFile>> {
        let written_for = match self.view().item(&output.item)? {
            Some(writer) => writer.root,
            None => id::root_like(&output.item, &root.id),
        };
        let earlier = self.view().item(&written_for)?;
        let series = match &earlier {
            Some(earlier) => self
                .submission(&earlier.run)?
                .map_or_default(|run| run.series.clone()),
            None => Series::default(),
        };

        let variant = Some(variant_of(root));
        if output.variant.is_none() {
            let is_same_series = !series.is_empty()
                && self
                    .submission(&root.run)?
                    .is_some_and(|run| run.series == series);
            let is_row = root
                .origin
                .as_ref()
                .is_some_and(|origin| origin.variant.is_some());
            let earlier_variant = earlier.and_then(|it| {
                if is_row {
                    variant_of_row(it)
                } else {
                    Some(variant_of(&it))
                }
            });
            if is_same_series || earlier_variant == variant {
                // The proof must outlive the earlier item.
                output.variant.clone_from(&variant);
                let key = key::output(
                    &Owner::input_of(root),
                    &output.file.directory,
                    &output.file.name,
                );
                write(self.records, &key, &output)?;
            }
        }
        Ok((output.variant == variant).then(|| PublishedFile {
            input: root.id.clone(),
            written_for,
            series,
            ..output.file
        }))
    }

    /// Whether the pipeline publishes to this directory, and the queue knows all files that it writes there.
    fn may_prune(&self, directory: &str) -> bool {
        let mut publishers = self
            .layout
            .pipeline
            .stages
            .iter()
            .filter(|stage| stage.destination() == Some(directory))
            .peekable();
        publishers.peek().is_some()
            && publishers
                .all(|stage| stage.replaces() && stage.run.iter().all(|run| run.bucket.is_none()))
    }

    /// The owner of the files that follow from the `reduce` stages of a submission.
    fn series_of(&mut self, run: &SubmissionName) -> Result<Option<Owner>> {
        let run = self.submission(run)?.filter(|run| !run.series.is_empty());
        Ok(run.map(|run| Owner::Series(run.series.clone())))
    }

    pub(super) fn forget_old_outputs(&mut self, old: &OldItems) -> Result<()> {
        remove_each(self.records, key::OUTPUT, |_, key, value| {
            let output: Output = serde_json::from_slice(value)?;
            Ok(!old.keeps_output(key, output.file.at, output.run.is_some()))
        })
    }
}
