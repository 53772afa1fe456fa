//! Publications: decides whether an output may overwrite a file, and records who has written each path.
//!
//! A worker *announces* the names and digests of its outputs in a heartbeat. If it still has the lease after that
//! heartbeat, it writes the files, and its report *confirms* them. Without `replace: true`, the worker refuses to
//! overwrite any file but those of [`own_outputs`]. The worker of `run --each` announces nothing while its queue has no
//! other worker, input or version.
//!
//! # Invariants
//!
//! - With `replace: true`, an earlier version never changes a file that a later version from the same source has
//!   published last. "Later" means submitted later, not finished later, and submitting a known version again makes it
//!   the latest. [`Rank`] has the rule, also for a `reduce`.
//! - An earlier row never changes a file that a later input has published last, whatever their tables are.
//! - Other results from different sources, or without a `version`, have no order: the last one to publish wins.
//! - The content of a path does not change while another item that has announced it still has that lease.
//! - An output with the recorded digest changes nothing. Such an output is always allowed, and makes no result stale.
//! - An announcement is recorded for all its files or for none, before any is written. So [`overwrites`] finds a lost
//!   result even if the worker crashes before its report.
//! - This part changes no item's state and no lease. The heartbeat applies each [`Decision`].

mod earlier_outputs;
pub(super) mod old_items;
mod output_paths;
pub(super) mod overwrites;
mod overwritten_inputs;
mod own_outputs;
pub(super) mod variant;

use std::collections::BTreeMap;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use self::old_items::OldItems;
use super::layout::Layout;
use super::message::PlannedOutput;
use super::store::changed_submissions::ChangedSubmissions;
use super::store::summary::Summary;
use super::store::{key, read, remove_each, write};
use super::view::View;
use crate::id::{self, Digest, ItemId, SubmissionName};
use crate::item::{File, Item, Origin, SubmissionStatus};
use crate::records::Records;

/// Owns the records of published files during a transaction.
pub(super) struct Publications<'a> {
    layout: &'a Layout,
    records: &'a mut dyn Records,
    /// Numbers the publications, in one sequence with items and submissions.
    summary: &'a mut Summary,
    /// The submissions, by which the results of `reduce` stages rank.
    runs: &'a mut ChangedSubmissions,
    now: WallMs,
}

/// The response to an announcement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[must_use]
pub(super) enum Decision {
    /// The item publishes nothing, so it needs no permission.
    Untracked,
    /// The worker may write the files. The item must keep `sequence` as its `publication`.
    Publish { sequence: u64 },
    /// Another worker is still writing one of the paths. The item must run again later.
    Wait,
    /// A later version has published other content at one of the paths. The item's input must be cancelled.
    Superseded,
}

/// The record of the last announcement for a path.
#[derive(Default, Deserialize, Serialize)]
struct Publication {
    /// Empty if a worker has written the file since without an announcement.
    digest: Digest,
    /// Sequence number of the last publication that changed the content.
    changed: u64,
    /// The item that has published last.
    item: ItemId,
    /// Other items that were still writing the same content when `item` announced it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    other_writers: Vec<ItemId>,
    /// The latest version that needs this content.
    origin: Option<Origin>,
    /// Whether that version is the result of a `reduce`. Older binaries have not stored this.
    #[serde(default, rename = "reduce")]
    is_of_reduce: Option<bool>,
    #[serde(rename = "at_ms")]
    at: WallMs,
}

/// The place of a result among all results for the same path.
///
/// A result yields to those with the same source and a higher sequence number. The result of a `reduce` has the number
/// of its submission, and yields to any source once another submission has named one of its inputs.
struct Rank {
    origin: Option<Origin>,
    /// Whether the result yields to later ones from any source. A `reduce` has many sources, and the correction of a
    /// row can come in a table of another name.
    yields_to_any_source: bool,
}

// === impl Publications ===

impl<'a> Publications<'a> {
    pub(super) fn new(
        layout: &'a Layout,
        records: &'a mut dyn Records,
        summary: &'a mut Summary,
        runs: &'a mut ChangedSubmissions,
        now: WallMs,
    ) -> Self {
        Self {
            layout,
            records,
            summary,
            runs,
            now,
        }
    }

    /// Decides whether an item may publish its outputs, and records them if it may. `is_publishing` tells whether
    /// another item has got that permission and still has its lease.
    pub(super) fn announce(
        &mut self,
        item: &Item,
        outputs: &[PlannedOutput],
        is_publishing: impl Fn(&ItemId) -> bool,
    ) -> Result<Decision> {
        if outputs.is_empty() {
            return Ok(Decision::Untracked);
        }
        let Some(directory) = self.layout.publish_directory(item) else {
            return Ok(Decision::Untracked);
        };
        // Otherwise the worker has found the path free, and each version delivers a result of its own.
        let is_ordered = self.layout.replace_directory(item).is_some();
        let rank = self.rank_of(item)?;
        let sequence = self.summary.next_sequence();

        let mut publications = Vec::new();
        for output in outputs {
            let previous = Publication::read(self.records, directory, &output.name)?;
            let changes = previous
                .as_ref()
                .map_or(!output.unchanged, |it| it.digest != output.digest);
            let previous = previous.unwrap_or_default();
            let is_older = rank.precedes(previous.origin.as_ref());
            if changes && is_older && is_ordered {
                return Ok(Decision::Superseded);
            }
            let mut other_writers = previous.other_writers;
            other_writers.push(previous.item);
            other_writers.retain(|other| *other != item.id && is_publishing(other));
            if changes && !other_writers.is_empty() {
                return Ok(Decision::Wait);
            }

            publications.push(Publication {
                digest: output.digest.clone(),
                changed: if changes { sequence } else { previous.changed },
                item: item.id.clone(),
                other_writers,
                origin: if is_older {
                    previous.origin
                } else {
                    rank.origin.clone()
                },
                is_of_reduce: if is_older {
                    previous.is_of_reduce
                } else {
                    Some(item.is_of_reduce())
                },
                at: self.now,
            });
        }

        for (output, publication) in outputs.iter().zip(publications) {
            publication.write(self.records, directory, &output.name)?;
        }
        Ok(Decision::Publish { sequence })
    }

    /// Records the files that a worker has reported, and notes their names in the item.
    pub(super) fn confirm(
        &mut self,
        item: &mut Item,
        files: &[File],
        change_times: &BTreeMap<String, WallMs>,
        was_announced: bool,
    ) -> Result<()> {
        let Some(directory) = self.layout.publish_directory(item) else {
            return Ok(());
        };
        item.published = files.iter().map(|file| file.name.clone()).collect();

        if !was_announced {
            item.publication = self.summary.next_sequence();
            for name in &item.published {
                if let Some(mut publication) = Publication::read(self.records, directory, name)? {
                    // The content is unknown now.
                    publication.digest = Digest::default();
                    publication.write(self.records, directory, name)?;
                }
            }
        }
        self.record_own_outputs(item, directory)?;
        self.record_outputs(item, directory, files, change_times)
    }

    /// Keeps versions before `origin` from overwriting the files of a finished item.
    pub(super) fn protect(&mut self, item: &Item, origin: &Origin) -> Result<()> {
        let Some(directory) = self.layout.replace_directory(item) else {
            return Ok(());
        };
        for name in item.published_names() {
            if let Some(mut publication) = Publication::read(self.records, directory, name)? {
                publication.origin = Some(origin.clone());
                publication.at = self.now;
                publication.write(self.records, directory, name)?;
            }
        }
        Ok(())
    }

    /// Removes the publications that no remaining item depends on.
    pub(super) fn forget_old(&mut self, old: &OldItems) -> Result<()> {
        self.forget_old_outputs(old)?;
        remove_each(self.records, key::PUBLICATION, |records, key, value| {
            Ok(!old.keeps_publication(records, key, &serde_json::from_slice(value)?)?)
        })
    }

    /// A result ranks like its input. That of a `reduce`, and all that follows from it, ranks like its submission.
    fn rank_of(&mut self, item: &Item) -> Result<Rank> {
        let mut rank = Rank {
            origin: item.origin.clone(),
            yields_to_any_source: item.origin.as_ref().is_some_and(Origin::is_of_row),
        };
        let has_its_reduce = self
            .layout
            .pipeline
            .stages
            .iter()
            .filter(|it| it.is_reduce())
            .any(|stage| item.root == id::below(&item.run, &stage.name));
        if item.is_of_reduce()
            && let Some(run) = self.submission(&item.run)?
            && (run.sequence > 0 || run.overtaken)
        {
            rank.origin = Some(Origin {
                source: rank
                    .origin
                    .map_or_else(|| item.run.to_string(), |it| it.source),
                sequence: run.sequence,
                variant: None,
            });
            rank.yields_to_any_source = run.overtaken || !has_its_reduce;
        }
        Ok(rank)
    }

    fn submission(&mut self, name: &SubmissionName) -> Result<Option<&SubmissionStatus>> {
        Ok(self.runs.get_mut(self.records, name)?.map(|run| &*run))
    }

    fn view(&self) -> View<'_> {
        View {
            layout: self.layout,
            records: self.records,
            summary: self.summary,
            now: self.now,
        }
    }
}

// === impl Publication ===

impl Publication {
    fn read(records: &dyn Records, directory: &str, name: &str) -> Result<Option<Self>> {
        read(records, &key::publication(directory, name))
    }

    /// The last publication at a path, if its worker has announced the content.
    fn read_with_digest(
        records: &dyn Records,
        directory: &str,
        name: &str,
    ) -> Result<Option<Publication>> {
        let last = Publication::read(records, directory, name)?;
        Ok(last.filter(|it| !it.digest.is_empty()))
    }

    fn write(&self, records: &mut dyn Records, directory: &str, name: &str) -> Result<()> {
        write(records, &key::publication(directory, name), self)
    }
}

// === impl Rank ===

impl Rank {
    /// Whether this result is an earlier version of the one from `other`.
    fn precedes(&self, other: Option<&Origin>) -> bool {
        self.origin.as_ref().zip(other).is_some_and(|(own, other)| {
            own.sequence < other.sequence
                && (self.yields_to_any_source || own.source == other.source)
        })
    }
}

#[cfg(test)]
mod tests;
