//! Finds items whose input is a published file that an unrelated input has overwritten.
//!
//! Only the queue's records count, so a file that a user has edited is still read.

use anyhow::Result;

use super::variant::variant_of;
use super::{Publication, Publications};
use crate::id::{self, ItemId};
use crate::item::{Content, Failure, Item, Verdict};
use crate::machine::store::key::Owner;
use crate::name::decoded_path;

impl Publications<'_> {
    /// The failure of an item that would read the result of another input.
    pub(crate) fn overwritten_input(&mut self, item: &Item) -> Result<Option<Failure>> {
        let pipeline = &self.layout.pipeline;
        let directories: Vec<&str> = (pipeline.stages.iter())
            .filter(|stage| stage.replaces() && stage.name != item.stage)
            .filter_map(|stage| stage.run.as_ref()?.publish.as_deref())
            .collect();
        // `make` runs the inputs of one call only, and fails if two of them have the same output.
        if directories.is_empty() || pipeline.discards_unfinished {
            return Ok(None);
        }

        let mut roots = item
            .parts
            .values()
            .flat_map(|part| std::iter::repeat_n(part.root, part.files));
        for file in item.files.iter() {
            let root = roots.next().unwrap_or_else(|| item.root.clone());
            let Content::Path(path) = &file.content else {
                continue;
            };
            for directory in &directories {
                let rest = path.strip_prefix(directory.trim_end_matches('/'));
                if let Some(name) = rest.and_then(|rest| rest.strip_prefix('/'))
                    && let Some(other) = self.unrelated_writer(item, &root, directory, name)?
                {
                    return Ok(Some(Failure {
                        cause: format!(
                            "the input {} was overwritten by the result of {other}; give the outputs different \
                             names or do not publish them, and submit the file again; a `filter` before a `join` \
                             can drop side files",
                            decoded_path(path).display()
                        ),
                        verdict: Verdict::Dead,
                        ..Failure::default()
                    }));
                }
            }
        }
        Ok(None)
    }

    /// The item that has changed a file since it was published for `root`, unless it is a version of that input.
    fn unrelated_writer(
        &mut self,
        reader: &Item,
        root: &ItemId,
        directory: &str,
        name: &str,
    ) -> Result<Option<ItemId>> {
        let last = Publication::read(self.records, directory, name)?;
        let Some(last) = last.filter(|it| it.item != *root && !id::is_below(&it.item, root)) else {
            return Ok(None);
        };
        let producer = self.view().family(root)?.into_iter().rfind(|it| {
            it.publication > 0
                && it.published_names().any(|it| it == name)
                && self.layout.replace_directory(it) == Some(directory)
        });
        // Items and publications take their numbers from one sequence.
        if last.changed <= producer.as_ref().map_or(reader.number, |it| it.publication) {
            return Ok(None);
        }
        let is_related = match self.view().item(&last.item)? {
            Some(writer) => self.have_same_input(producer.as_ref().unwrap_or(reader), &writer)?,
            None => false,
        };
        Ok((!is_related).then_some(last.item))
    }

    fn have_same_input(&mut self, earlier: &Item, later: &Item) -> Result<bool> {
        if earlier.is_of_reduce() && later.is_of_reduce() {
            return Ok(earlier.run == later.run
                || self
                    .submission(&earlier.run)?
                    .is_some_and(|run| run.overtaken));
        }
        let roots = self
            .view()
            .item(&earlier.root)?
            .zip(self.view().item(&later.root)?);
        Ok(Owner::input_of(earlier) == Owner::input_of(later)
            && roots.is_none_or(|(one, other)| variant_of(&one) == variant_of(&other)))
    }
}
