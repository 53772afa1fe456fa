//! Answers whether a file in a `publish` directory is an output, so that clients need not judge by its place.

use anyhow::Result;
use timestamps::WallMs;

use super::{Publication, Publications};
use crate::machine::message::{OutputPath, PublishedFile, PublishedQuery};
use crate::machine::store::remembered::DAY;
use crate::machine::store::{key, remove_each};
use crate::records::Records;

/// The last content at a path. This record is much smaller than a [`Publication`], and can be kept for longer.
#[derive(Clone, Copy, Default)]
pub(super) struct PathRecord {
    /// The time from which the retention of the record counts.
    pub(super) kept_from: WallMs,
    /// A hash of the digest. 0 in the records of older binaries.
    pub(super) content: u64,
}

impl PathRecord {
    pub(super) fn parse(value: &[u8]) -> Self {
        Self {
            kept_from: key::read_time(value.get(..8).unwrap_or_default()),
            content: key::read_number(value.get(8..16).unwrap_or_default()),
        }
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        [self.kept_from.ticks(), self.content]
            .map(u64::to_be_bytes)
            .concat()
    }

    pub(super) fn read(records: &dyn Records, directory: &str, name: &str) -> Result<Option<Self>> {
        let value = records.get(&key::output_path(directory, name))?;
        Ok(value.as_deref().map(Self::parse))
    }

    pub(super) fn write(
        self,
        records: &mut dyn Records,
        directory: &str,
        name: &str,
    ) -> Result<()> {
        records.put(&key::output_path(directory, name), &self.to_bytes())
    }
}

impl Publications<'_> {
    /// Returns the files of `query` that the queue has recorded as outputs.
    pub(crate) fn recorded_files(&mut self, query: &PublishedQuery) -> Result<Vec<PublishedFile>> {
        let mut recorded = Vec::new();
        for OutputPath { directory, name } in &query.files {
            let last = Publication::read(self.records, directory, name)?;
            let record = PathRecord::read(self.records, directory, name)?;
            if last.is_none() && record.is_none() {
                continue;
            }

            let kept_from = self.now + self.layout.pipeline.input_retention();
            if query.remember && record.is_none_or(|it| it.kept_from + DAY < kept_from) {
                let content = record.unwrap_or_default().content;
                PathRecord { kept_from, content }.write(self.records, directory, name)?;
            }
            recorded.push(PublishedFile {
                directory: directory.clone(),
                name: name.clone(),
                digest: last.map_or_default(|it| it.digest),
                ..PublishedFile::default()
            });
        }
        Ok(recorded)
    }

    pub(crate) fn forget_old_paths(&mut self, before: WallMs) -> Result<()> {
        remove_each(self.records, key::OUTPUT_PATH, |_, _, value| {
            Ok(PathRecord::parse(value).kept_from < before)
        })
    }
}
