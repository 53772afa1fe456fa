//! Records which files each input has published, to find those that its current version does not write any more.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::gather::name_of_root;
use super::publications::{directory_of_stage, is_of_reduce};
use super::{
    File, IDS_MAX, Item, Published, PublishedFile, PublishedQuery, Reply, State, Transaction, key,
    write,
};
use crate::exact::hide_spelling;
use crate::id::{ItemId, RunName};
use crate::item::{Content, Meta};
use crate::name::hash;

/// The last publication of a file by any version of one input, or by any `reduce` of one series.
#[derive(Deserialize, Serialize)]
struct Output {
    file: PublishedFile,
    item: ItemId,
    /// The submission, if the file follows from its `reduce`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<RunName>,
    /// The variant of the input. `None` if it is unknown, as in the records of 5867c7e4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    variant: Option<String>,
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
        // Commands can add metadata, so that of the submitted item counts.
        let variant = if run.is_some() || item.meta.is_empty() || item.id == item.root {
            Some(variant_of(item))
        } else {
            self.item(&item.root)?.as_ref().map(variant_of)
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

    pub(super) fn published(&mut self, query: &PublishedQuery) -> Result<Reply> {
        let count = query.ids.len().max(query.files.len());
        if count > IDS_MAX {
            return Ok(Reply::Refused(format!(
                "expected at most {IDS_MAX} ids, not {count}"
            )));
        }
        let mut published = self.recorded_files(query)?;
        let mut unproven = Vec::new();
        let mut runs = BTreeSet::new();
        for id in &query.ids {
            let Some(root) = self.item(id)? else { continue };
            let family = self.family_of(id, Some(root.clone()))?;
            if query.current {
                published.extend(self.current_outputs(&family));
            } else if self.stages_to_feed(&root, &family).is_empty() {
                for output in self.earlier_outputs(&input_of(&root), &root.run, &family, query)? {
                    let file = output.file.clone();
                    match self.of_same_variant(output, &root)? {
                        Some(file) => published.push(file),
                        None => unproven.push(file),
                    }
                }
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
            } else if let Some(series) = self
                .series_of(&name)?
                .filter(|_| has_succeeded || query.pending)
                && self.expired_reduces(&name, &results)?.is_empty()
            {
                for Output { mut file, .. } in
                    self.earlier_outputs(&series, &name, &results, query)?
                {
                    file.pending |= !has_succeeded;
                    published.push(file);
                }
            }
        }
        Ok(Reply::Published(Published {
            published,
            unproven,
        }))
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
        query: &PublishedQuery,
    ) -> Result<Vec<Output>> {
        // Items that ended after one that should have expired may be gone, although their files are current.
        let expired_before = self.queue.summary.expired_before();
        let is_complete = |it: &Item| {
            it.state == State::Done
                && it.changed_at >= expired_before
                && !self.is_outdated(it)
                && (it.publication > 0 || self.directory_of(it).is_none())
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
            let last = self.last_announcement(&output.file.directory, &output.file.name)?;
            let is_own = last.is_none_or(|last| last.item == output.item);
            // The result for entirely different inputs is no earlier version of this one.
            let is_related = match output.run.as_ref().filter(|other| *other != run) {
                Some(other) => self.run(other)?.is_some_and(|it| it.overtaken),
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
        let written_for = match self.item(&output.item)? {
            Some(writer) => writer.root,
            // The ids of all versions have the same length, and the ids of their followers begin with them.
            None => output
                .item
                .get(..root.id.len())
                .unwrap_or(&output.item)
                .into(),
        };
        let earlier = self.item(&written_for)?;
        let series = match &earlier {
            Some(earlier) => self
                .run(&earlier.run)?
                .map(|run| run.series.clone())
                .unwrap_or_default(),
            None => String::new(),
        };

        let variant = Some(variant_of(root));
        if output.variant.is_none() {
            let is_same_series =
                !series.is_empty() && self.run(&root.run)?.is_some_and(|run| run.series == series);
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
                let key = key::output(&input_of(root), &output.file.directory, &output.file.name);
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
pub(super) fn input_of(item: &Item) -> String {
    let source = item.origin.as_ref().map_or("", |origin| &origin.source);
    format!("{}\n{source}", name_of_root(&item.root))
}

/// Distinguishes the submitted items of one input that are meant to exist side by side.
pub(super) fn variant_of(root: &Item) -> String {
    // `run --each` has no origins, and no metadata besides the columns of its rows.
    let Some(origin) = &root.origin else {
        return String::new();
    };
    match &origin.variant {
        Some(variant) => variant.clone(),
        None => meta_variant(&root.meta),
    }
}

/// The variant of a row that 5867c7e4 has submitted: its metadata without the columns, which its text has too.
fn variant_of_row(mut row: Item) -> Option<String> {
    if let Some(variant) = row.origin.and_then(|origin| origin.variant) {
        return Some(variant);
    }
    let Content::Text(text) = &row.files.first()?.content else {
        return None;
    };
    hide_spelling(&mut row.meta);
    if row
        .meta
        .get("line")
        .is_some_and(|line| line.as_str() == text.strip_suffix('\n'))
    {
        row.meta.remove("line");
    } else {
        let columns: Meta = serde_json::from_str(text).ok()?;
        row.meta.retain(|name, _| !columns.contains_key(name));
    }
    Some(meta_variant(&row.meta))
}

/// The default `variant` of an item with this metadata.
#[must_use]
pub fn meta_variant(meta: &Meta) -> String {
    if meta.is_empty() {
        return String::new();
    }
    let sorted = BTreeMap::from_iter(meta);
    format!("{:016x}", hash(&serde_json::json!(sorted).to_string()))
}
