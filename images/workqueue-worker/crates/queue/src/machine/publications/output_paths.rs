//! Answers whether a file in a `publish` directory is an output, so that clients need not judge by its place.

use anyhow::Result;
use timestamps::WallMs;

use super::{Publication, Publications};
use crate::item::{File, Item};
use crate::machine::message::{OutputPath, PublishedFile, PublishedQuery};
use crate::machine::store::remembered::{DAY, UNUSED_MAX};
use crate::machine::store::{key, remove_each};

impl Publications<'_> {
    /// Records the outputs of a stage without `replace`. Other stages have a [`Publication`] for each path.
    pub(super) fn record_paths(&mut self, item: &Item, files: &[File]) -> Result<()> {
        let run = self
            .layout
            .stage_of(item)
            .and_then(|at| self.layout.pipeline[at].run.as_ref());
        let run = run.filter(|run| run.bucket.is_none() && !item.partial);
        let Some(directory) = run.and_then(|run| run.publish.as_ref()) else {
            return Ok(());
        };
        for file in files {
            self.records.put(
                &key::output_path(directory, &file.name),
                &self.now.ticks().to_be_bytes(),
            )?;
        }
        Ok(())
    }

    /// Returns the files of `query` that the queue has recorded as outputs.
    pub(crate) fn recorded_files(&mut self, query: &PublishedQuery) -> Result<Vec<PublishedFile>> {
        let mut recorded = Vec::new();
        for OutputPath { directory, name } in &query.files {
            let last = Publication::read(self.records, directory, name)?;
            let key = key::output_path(directory, name);
            let kept_until = self.records.get(&key)?.map(|it| key::read_time(&it));
            if last.is_none() && kept_until.is_none() {
                continue;
            }

            let until = self.now + UNUSED_MAX;
            if query.remember && kept_until.is_none_or(|it| it + DAY < until) {
                self.records.put(&key, &until.ticks().to_be_bytes())?;
            }
            recorded.push(PublishedFile {
                directory: directory.clone(),
                name: name.clone(),
                digest: last.map(|it| it.digest).unwrap_or_default(),
                ..PublishedFile::default()
            });
        }
        Ok(recorded)
    }

    pub(crate) fn forget_old_paths(&mut self, before: WallMs) -> Result<()> {
        remove_each(self.records, key::OUTPUT_PATH, |_, value| {
            Ok(key::read_time(value) < before)
        })
    }
}
