//! Names the results that a call lacks although their commands have succeeded.

use anyhow::Result;
use queue::call::KnownSubmission;
use queue::name::decoded_path;
use queue::pipeline::Pipeline;
use queue::{Item, ItemId, Overwrite, ask};

use super::Submitter;
use super::inputs::Input;
use crate::failure::name_of;
use crate::print::{NAMED_MAX, count};
use crate::protocol::reply::unless_refused;
use crate::rerun::named::{missing_output, not_written};

impl Submitter {
    /// Warnings for the commands that have written nothing, and for the files that two items have written.
    pub(super) async fn gaps(
        &self,
        pipeline: &Pipeline,
        known: &[KnownSubmission],
        files: &[Input],
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        let mut ids = known.iter().flat_map(|it| &it.without_outputs);
        for id in ids.by_ref().take(NAMED_MAX) {
            if let Some(item) = self.item(id).await?
                && let Some(stage) = pipeline.position(&item.stage)
            {
                let output = missing_output(&pipeline[stage], &item, &[]);
                warnings.push(not_written(&describe(&item, files), output.as_deref()));
            }
        }
        if let others @ 1.. = ids.count() {
            warnings.push(format!(
                "{} did not write an output either",
                count(others as u64, "more command")
            ));
        }

        for Overwrite { path, item, by } in
            known.iter().flat_map(|it| &it.overwrites).take(NAMED_MAX)
        {
            if let Some((item, by)) = self.item(item).await?.zip(self.item(by).await?) {
                warnings.push(format!(
                    "{} is the output of both {} and {}",
                    decoded_path(&path.directory)
                        .join(decoded_path(&path.name))
                        .display(),
                    describe(&item, files),
                    describe(&by, files)
                ));
            }
        }
        Ok(warnings)
    }

    /// Returns `None` if the item has expired.
    async fn item(&self, id: &ItemId) -> Result<Option<Box<Item>>> {
        Ok(unless_refused(
            self.queue.ask_with_retries(&ask::Item(id.clone())).await,
        )?)
    }
}

/// Names an item by the path of its input, because several inputs can have the same name.
fn describe(item: &Item, files: &[Input]) -> String {
    let input = files.iter().find(|input| input.id == item.root);
    let mut text = input.map_or_else(|| name_of(item), Input::place);
    if item.parts.is_empty() && item.input_name() != item.name {
        text.push_str(&format!(" ({})", decoded_path(item.input_name()).display()));
    }
    format!("{text} in stage {}", item.stage)
}
