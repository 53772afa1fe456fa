//! Records what each version of an input has published, for as long as the queue has or remembers that input.
//!
//! With these records, a stage without `replace` recognises its own output, and a call checks the outputs of an input
//! whose items have expired. The version of a `reduce` is the set of all inputs of its submission.

use anyhow::Result;
use timestamps::WallMs;

use super::output_paths::PathRecord;
use super::{Publication, Publications};
use crate::id::ItemId;
use crate::item::{Item, State};
use crate::machine::message::{OutputPath, PlannedOutput, PublishedFile};
use crate::machine::store::remembered::{DAY, is_remembered};
use crate::machine::store::{each, key};
use crate::name::hash;

/// Begins the version of a `reduce`. No id of an item has this character.
const OF_REDUCE: char = '\n';

/// The record of one file.
#[derive(Clone, Copy, Default)]
struct OwnOutput {
    file: PathRecord,
    /// Whether the item has expired. Until then, it lists its outputs itself, and this one may be obsolete.
    has_expired: bool,
}

impl OwnOutput {
    fn parse(value: &[u8]) -> Self {
        Self {
            file: PathRecord::parse(value),
            has_expired: value.last() == Some(&1),
        }
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = self.file.to_bytes();
        bytes.push(self.has_expired.into());
        bytes
    }
}

impl Publications<'_> {
    /// Records the files that an item has just published.
    pub(super) fn record_own_outputs(&mut self, item: &Item, directory: &str) -> Result<()> {
        // The stages of `make` and `run --each` have `replace`, and their items never expire.
        if self.layout.pipeline.discards_unfinished || directory.is_empty() {
            return Ok(());
        }
        let version = self.version_of(item)?;
        for name in &item.published {
            let last = Publication::read_with_digest(self.records, directory, name)?;
            let file = PathRecord {
                kept_from: self.now,
                // Content without a digest counts as different from that of any other item.
                content: last.map_or_else(|| hash(&item.id), |it| hash(&it.digest)),
            };
            file.write(self.records, directory, name)?;
            if let Some(version) = &version {
                let output = OwnOutput {
                    file,
                    has_expired: false,
                };
                self.records.put(
                    &key::own_output(version, directory, name),
                    &output.to_bytes(),
                )?;
            }
        }
        Ok(())
    }

    /// Whether a file is the unedited output of the same version, which an item may overwrite without `replace`.
    pub(crate) fn is_own_output(&mut self, item: &Item, found: &PlannedOutput) -> Result<bool> {
        let Some((directory, version)) = self
            .layout
            .restore_directory(item)
            .zip(self.version_of(item)?)
        else {
            return Ok(false);
        };
        let record = self
            .records
            .get(&key::own_output(&version, directory, &found.name))?;
        if record.is_none_or(|it| PathRecord::parse(&it).content != hash(&found.digest)) {
            return Ok(false);
        }

        // Two items of one version must not have the same output.
        let Some(last) = Publication::read(self.records, directory, &found.name)? else {
            return Ok(true);
        };
        let is_sibling = |other: Item| {
            let is_of_same_reduce =
                other.is_of_reduce() && item.is_of_reduce() && other.run == item.run;
            other.state == State::Done && (other.root == item.root || is_of_same_reduce)
        };
        Ok(!self.view().item(&last.item)?.is_some_and(is_sibling))
    }

    /// `None` for the `reduce` of a submission that an older binary has counted.
    fn version_of(&mut self, item: &Item) -> Result<Option<ItemId>> {
        if !item.is_of_reduce() {
            return Ok(Some(item.root.clone()));
        }
        let run = self.submission(&item.run)?.filter(|run| run.checksum != 0);
        Ok(run.map(|run| format!("{OF_REDUCE}{:016x}", run.checksum).into()))
    }

    /// Takes over the list of outputs from an item that expires, and whose input is remembered.
    pub(crate) fn keep_outputs(&mut self, item: &Item) -> Result<()> {
        let Some(directory) = self
            .layout
            .publish_directory(item)
            .filter(|_| item.state == State::Done)
        else {
            return Ok(());
        };
        for name in item.published_names() {
            let key = key::own_output(&item.root, directory, name);
            let output = OwnOutput {
                has_expired: true,
                ..self
                    .records
                    .get(&key)?
                    .as_deref()
                    .map_or_default(OwnOutput::parse)
            };
            self.extend(&key, output)?;
        }
        Ok(())
    }

    /// Undoes [`Self::keep_outputs`] for an input that is processed anew.
    pub(crate) fn release_outputs(&mut self, id: &ItemId) -> Result<()> {
        for (key, output) in self.expired_outputs(id)? {
            self.extend(
                &key,
                OwnOutput {
                    has_expired: false,
                    ..output
                },
            )?;
        }
        Ok(())
    }

    /// Keeps the record of an output, and that of its path, for a while. A write at each expiry would cost too much.
    fn extend(&mut self, key: &[u8], mut output: OwnOutput) -> Result<()> {
        output.file.kept_from = self.now + DAY.min(self.layout.pipeline.input_retention() / 10);
        self.records.put(key, &output.to_bytes())?;

        let (_, OutputPath { directory, name }) = key::read_own_output(key);
        let mut path = PathRecord::read(self.records, &directory, &name)?.unwrap_or_default();
        path.kept_from = path.kept_from.max(output.file.kept_from);
        path.write(self.records, &directory, &name)
    }

    fn expired_outputs(&self, id: &ItemId) -> Result<Vec<(Vec<u8>, OwnOutput)>> {
        let [from, to] = key::own_outputs(id);
        let records = self.records.scan(&from, &to, usize::MAX)?.into_iter();
        let outputs = records.map(|(key, value)| (key, OwnOutput::parse(&value)));
        Ok(outputs.filter(|(_, it)| it.has_expired).collect())
    }

    /// Whether another item has published other content in the place of an expired input's output.
    pub(crate) fn has_lost_output(&self, id: &ItemId) -> Result<bool> {
        let stages = &self.layout.pipeline.stages;
        for (key, output) in self.expired_outputs(id)? {
            let (_, OutputPath { directory, name }) = key::read_own_output(&key);
            let mut restored = stages
                .iter()
                .filter(|it| it.restores())
                .filter_map(|it| it.destination());
            let last = PathRecord::read(self.records, &directory, &name)?;
            if last.is_none_or(|it| it.content != output.file.content)
                && restored.any(|it| it.trim_end_matches('/') == directory)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The current outputs of an input whose submitted item has expired.
    pub(crate) fn outputs_of_expired(&self, id: &ItemId) -> Result<Vec<PublishedFile>> {
        let mut followers = self.view().followers_of(id, id)?;
        followers.retain(|it| it.state == State::Done);
        let mut files = self.current_outputs(&followers);
        for (key, _) in self.expired_outputs(id)? {
            let (_, OutputPath { directory, name }) = key::read_own_output(&key);
            files.push(PublishedFile {
                directory,
                name,
                ..PublishedFile::default()
            });
        }
        for file in &mut files {
            file.input = id.clone();
        }
        Ok(files)
    }

    pub(crate) fn forget_outputs(&mut self, id: &ItemId) -> Result<()> {
        let [from, to] = key::own_outputs(id);
        let records = self.records.scan(&from, &to, usize::MAX)?;
        records
            .iter()
            .try_for_each(|(key, _)| self.records.remove(key))
    }

    /// Removes the records from before this time, unless the queue has or remembers their input.
    pub(crate) fn forget_old_own_outputs(&mut self, before: WallMs) -> Result<()> {
        let mut old = Vec::new();
        each(self.records, key::OWN_OUTPUT, |key, value| {
            let output = OwnOutput::parse(value);
            if output.file.kept_from < before {
                old.push((key.to_vec(), output));
            }
            Ok(())
        })?;

        let retention = self.layout.pipeline.input_retention();
        for (key, output) in old {
            let (version, _) = key::read_own_output(&key);
            if is_remembered(self.records, &version)?
                || self.records.get(&key::item(&version))?.is_some()
            {
                self.extend(&key, output)?;
            } else if !version.starts_with(OF_REDUCE)
                || output.file.kept_from + retention < self.now
            {
                self.records.remove(&key)?;
            }
        }
        Ok(())
    }
}
