//! Answers whether a file in a `publish` directory is an output, so that clients need not judge by its place.

use anyhow::Result;
use timestamps::WallMs;

use super::publications::Publication;
use super::remembered::{DAY, UNUSED_MAX};
use super::{File, Item, OutputPath, PublishedFile, PublishedQuery, Transaction, key, read};

impl Transaction<'_> {
    /// Records the outputs of a stage without `replace`. Other stages have a [`Publication`] for each path.
    pub(super) fn record_paths(&mut self, item: &Item, files: &[File]) -> Result<()> {
        let run = self
            .stage_of(item)
            .and_then(|at| self.queue.pipeline[at].run.as_ref());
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
    pub(super) fn recorded_files(&mut self, query: &PublishedQuery) -> Result<Vec<PublishedFile>> {
        let mut recorded = Vec::new();
        for OutputPath { directory, name } in &query.files {
            let last: Option<Publication> = read(self.records, &key::publication(directory, name))?;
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

    pub(super) fn forget_old_paths(&mut self, before: WallMs) -> Result<()> {
        self.remove_each(key::OUTPUT_PATH, |_, value| {
            Ok(key::read_time(value) < before)
        })
    }
}
