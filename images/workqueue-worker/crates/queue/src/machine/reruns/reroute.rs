//! Recovers the outputs of a finished item whose command is unchanged, so that new stages get them without a rerun.

use std::collections::BTreeSet;

use anyhow::Result;

use crate::id;
use crate::item::{Content, File, Item, State};
use crate::machine::collecting::parts::Contribution;
use crate::machine::layout::Layout;
use crate::machine::layout::history::Successor;
use crate::machine::publications::overwrites::is_overwritten;
use crate::machine::view::View;
use crate::pipeline::StagePosition;

/// Where the outputs of an item may be found.
pub(super) struct Traces<'a> {
    /// The files that later stages have received from the item.
    pub(super) deliveries: &'a [Contribution],
    /// The stages whose parts have expired.
    pub(super) expired: &'a BTreeSet<StagePosition>,
    /// Whether the caller restarts items whose published files were deleted.
    pub(super) restores_published: bool,
}

impl Traces<'_> {
    /// The outputs of an item as its worker has reported them. `None` if they are outdated, or some are gone.
    pub(super) fn valid_outputs(
        &self,
        view: View<'_>,
        stage: StagePosition,
        item: &Item,
    ) -> Result<Option<Vec<File>>> {
        let layout = view.layout;
        let is_valid = item.state == State::Done
            && !item.worker.is_empty()
            && !item.partial
            && item.changed_at >= view.summary.expired_before()
            && layout
                .history
                .have_same_command(&item.made_by, layout.stages.version(stage));
        if !is_valid || is_overwritten(view, item)? {
            return Ok(None);
        }

        let settings = &layout.pipeline[stage];
        let is_in_bucket = settings
            .run
            .as_ref()
            .is_some_and(|run| run.bucket.is_some());
        let can_read_published = self.restores_published && settings.restores() && !is_in_bucket;
        let is_readable =
            |file: &File| can_read_published || !matches!(file.content, Content::Path(_));
        Ok(self
            .recover_outputs(view.layout, item)
            .filter(|files| files.iter().all(is_readable)))
    }

    fn recover_outputs(&self, layout: &Layout, item: &Item) -> Option<Vec<File>> {
        if item.wrote_nothing || !item.routed.is_empty() {
            return Some(item.routed.clone());
        }
        let shape = layout.shapes.stage(item.routed_in, &item.stage)?;
        let successors = layout.history.successors(&shape.output_routes)?;

        let mut files = item.outputs.clone();
        for port in BTreeSet::from_iter(successors.iter().map(|successor| &successor.port)) {
            let mut mirrors = successors
                .iter()
                .filter(|successor| successor.mirrors_port && successor.port == *port);
            files.extend(mirrors.find_map(|successor| self.outputs_at(layout, successor, item))?);
        }
        (successors.is_empty() || !files.is_empty()).then_some(files)
    }

    /// The outputs of an item that one stage has received, with their original names.
    fn outputs_at(&self, layout: &Layout, successor: &Successor, item: &Item) -> Option<Vec<File>> {
        let mut positions = layout.stages.positions();
        let stage = positions
            .find(|&at| *layout.stage_name(at) == successor.stage && !self.expired.contains(&at))?;
        let prefix = id::prefix_below(&item.id);

        let mut files = Vec::new();
        for delivery in self.deliveries.iter().filter(|it| it.stage == stage) {
            if id::has_route(&delivery.part.id, &prefix, &successor.stage, &[]) {
                files.extend(delivery.files.values());
            }
        }
        if let Some(port) = &successor.port {
            for file in &mut files {
                file.name = format!("{port}/{}", file.name);
            }
        }
        // A removed stage may have lost its files.
        (layout.pipeline.get(stage).is_some() || !files.is_empty()).then_some(files)
    }
}
