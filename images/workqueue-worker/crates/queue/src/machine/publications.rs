//! Records the last publication at each path of a stage with `replace: true`.
//!
//! A worker announces its outputs before it publishes them. So the queue knows that a result was overwritten even if
//! that worker crashes before its report, and can stop an old version that would overwrite a newer one.

use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use super::gather::name_of_root;
use super::report::{below, prefix_below};
use super::{
    File, Item, OutputPath, Overwrite, PlannedOutput, State, Transaction, key, read, write,
};
use crate::id::ItemId;
use crate::item::Origin;
use crate::pipeline::Stage;
use crate::records::key_after;

/// Delay for an item whose output path another worker is still writing.
const BUSY_PATH_DELAY: Duration = Duration::from_secs(1);
/// Maximum number of items that are compared with one whose publication was not recorded.
const SIBLINGS_MAX: usize = 256;

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Publication {
    pub(super) digest: String,
    /// Sequence number of the last publication that changed the content.
    pub(super) changed: u64,
    /// The item that has published last.
    pub(super) item: ItemId,
    /// The latest version that needs this content.
    origin: Option<Origin>,
    #[serde(rename = "at_ms")]
    at: WallMs,
}

/// The place of a result among all results for the same path.
struct Rank {
    origin: Option<Origin>,
    /// Whether the result yields to later ones from any source. A `reduce` has many sources.
    yields_to_any_source: bool,
}

impl Transaction<'_> {
    /// Records the outputs that a leased item is about to publish, or takes the lease away if it must not.
    pub(super) fn begin_publishing(
        &mut self,
        id: &ItemId,
        outputs: &[PlannedOutput],
    ) -> Result<()> {
        let lease = self.queue.leases.get(id).filter(|_| !outputs.is_empty());
        let Some(item) = lease.map(|lease| lease.item.clone()) else {
            return Ok(());
        };
        let Some(directory) = self.directory_of(&item) else {
            return Ok(());
        };

        let rank = self.rank_of(&item)?;
        let sequence = self.next_sequence();
        let mut publications = Vec::new();
        for output in outputs {
            let key = key::publication(&directory, &output.name);
            let previous: Option<Publication> = read(self.records, &key)?;
            let changes = previous
                .as_ref()
                .map_or(!output.unchanged, |it| it.digest != output.digest);
            let previous = previous.unwrap_or_default();
            let is_older = rank.precedes(previous.origin.as_ref());
            if changes && is_older {
                return self.supersede(&item.root);
            }
            if changes && previous.item != *id && self.is_publishing(&previous.item) {
                return self.revoke(id, BUSY_PATH_DELAY);
            }

            let publication = Publication {
                digest: output.digest.clone(),
                changed: if changes { sequence } else { previous.changed },
                item: item.id.clone(),
                origin: if is_older {
                    previous.origin
                } else {
                    rank.origin.clone()
                },
                at: self.now,
            };
            publications.push((key, publication));
        }

        for (key, publication) in publications {
            write(self.records, &key, &publication)?;
        }
        if let Some(lease) = self.queue.leases.get_mut(id) {
            lease.is_publishing = true;
            lease.item.publication = sequence;
        }
        Ok(())
    }

    /// A result ranks like its input. That of a `reduce`, and all that follows from it, ranks like its submission.
    fn rank_of(&mut self, item: &Item) -> Result<Rank> {
        let mut rank = Rank {
            origin: item.origin.clone(),
            yields_to_any_source: false,
        };
        let has_its_reduce = self
            .queue
            .pipeline
            .stages
            .iter()
            .filter(|it| it.collects_runs())
            .any(|stage| item.root == below(&item.run, &stage.name));
        if is_of_reduce(item)
            && let Some(run) = self.run(&item.run)?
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

    /// The last publication at a path, if its worker has announced the content.
    pub(super) fn last_announcement(
        &self,
        directory: &str,
        name: &str,
    ) -> Result<Option<Publication>> {
        let last: Option<Publication> = read(self.records, &key::publication(directory, name))?;
        Ok(last.filter(|it| !it.digest.is_empty()))
    }

    /// Notes in an item which files it has published.
    pub(super) fn end_publishing(
        &mut self,
        item: &mut Item,
        files: &[File],
        was_announced: bool,
    ) -> Result<()> {
        let Some(directory) = self.directory_of(item) else {
            return self.record_paths(item, files);
        };
        item.published = files.iter().map(|file| file.name.clone()).collect();
        if was_announced {
            return self.record_outputs(item, &directory, files);
        }

        item.publication = self.next_sequence();
        for name in &item.published {
            let key = key::publication(&directory, name);
            if let Some(mut publication) = read::<Publication>(self.records, &key)? {
                // The content is unknown now.
                publication.digest.clear();
                write(self.records, &key, &publication)?;
            }
        }
        self.record_outputs(item, &directory, files)
    }

    pub(super) fn is_publishing(&self, id: &ItemId) -> bool {
        self.queue
            .leases
            .get(id)
            .is_some_and(|lease| lease.is_publishing)
    }

    /// Whether another item may have overwritten a file that this one has published.
    pub(super) fn is_replaced(&self, item: &Item) -> Result<bool> {
        if item.state != State::Done || self.directory_of(item).is_none() {
            return Ok(false);
        }
        Ok(self.overwrite_of(item)?.is_some()
            || (item.publication == 0 && self.has_later_sibling(item)?))
    }

    /// The first published file of a finished item that has got other content since.
    pub(super) fn overwrite_of(&self, item: &Item) -> Result<Option<Overwrite>> {
        let Some(directory) = self.directory_of(item) else {
            return Ok(None);
        };
        for name in item.published_names() {
            let last: Option<Publication> =
                read(self.records, &key::publication(&directory, name))?;
            if let Some(last) = last.filter(|last| last.changed > item.publication) {
                let path = OutputPath {
                    directory,
                    name: name.clone(),
                };
                return Ok(Some(Overwrite {
                    path,
                    item: item.id.clone(),
                    by: last.item,
                }));
            }
        }
        Ok(None)
    }

    /// Keeps versions before `origin` from overwriting the files of a finished item.
    pub(super) fn protect_outputs(&mut self, item: &Item, origin: &Origin) -> Result<()> {
        let Some(directory) = self.directory_of(item) else {
            return Ok(());
        };
        for name in item.published_names() {
            let key = key::publication(&directory, name);
            if let Some(mut publication) = read::<Publication>(self.records, &key)? {
                publication.origin = Some(origin.clone());
                publication.at = self.now;
                write(self.records, &key, &publication)?;
            }
        }
        Ok(())
    }

    /// Earlier releases recorded no publications. Such a result is ambiguous if another version ran after it.
    fn has_later_sibling(&self, item: &Item) -> Result<bool> {
        let Some(stage) = self.stage_of(item) else {
            return Ok(false);
        };
        let pipeline = &self.queue.pipeline;
        if pipeline[stage].collects_runs() {
            let from = key_after(&key::index(self.number(stage), item));
            let [_, to] = key::all_items_in_state(self.number(stage), State::Done);
            return Ok(!self.records.scan(&from, &to, 1)?.is_empty());
        }

        let hides_outputs = pipeline.takers(stage, None).next().is_some();
        let [from, to] = key::items_below(&format!("{}@", name_of_root(&item.root)));
        for (_, record) in self.records.scan(&from, &to, SIBLINGS_MAX)? {
            let other: Item = serde_json::from_slice(&record)?;
            let is_shared = |name| other.published_names().any(|it| it == name);
            let may_have_replaced = if other.state == State::Done {
                other.changed_at > item.changed_at
                    && (hides_outputs || item.published_names().any(is_shared))
            } else {
                other.started_at > item.changed_at && (hides_outputs || !item.outputs.is_empty())
            };
            if may_have_replaced && other.root != item.root && other.stage == item.stage {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Removes the publications from before this time that no remaining item can depend on.
    pub(super) fn forget_old_publications(&mut self, mut before: WallMs) -> Result<()> {
        for stage in self.queue.pipeline.positions() {
            for state in State::ALL.into_iter().filter(|it| *it != State::Cancelled) {
                let [from, to] = key::all_items_in_state(self.number(stage), state);
                for (_, id) in self.records.scan(&from, &to, 1)? {
                    let oldest = self.item(&key::read_id(&id)?)?;
                    before = before.min(oldest.map_or(before, |item| item.created_at));
                }
            }
        }
        self.forget_old_outputs(before)?;
        self.forget_old_voids(before)?;
        self.remove_each(key::PUBLICATION, |_, value| {
            Ok(serde_json::from_slice::<Publication>(value)?.at < before)
        })
    }

    /// Where an item publishes, if it may overwrite files there.
    pub(super) fn directory_of(&self, item: &Item) -> Option<String> {
        let stage = &self.queue.pipeline[self.stage_of(item)?];
        let may_overwrite = stage.replaces() && !item.partial && self.collector_of(item).is_none();
        directory_of_stage(stage)
            .filter(|_| may_overwrite)
            .map(str::to_owned)
    }
}

/// Whether an item is the result of a `reduce`, or follows from one. That stage may have been edited since.
pub(super) fn is_of_reduce(item: &Item) -> bool {
    item.root.starts_with(&prefix_below(&item.run))
}

/// The directory or bucket to which a stage publishes.
pub(super) fn directory_of_stage(stage: &Stage) -> Option<&str> {
    let run = stage.run.as_ref()?;
    match (&run.inputs, &run.bucket) {
        // The queue of `run --each` moves together with its outputs.
        (Some(_), _) => Some(""),
        (None, Some(bucket)) => Some(&bucket.url),
        (None, None) => run.publish.as_deref(),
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
