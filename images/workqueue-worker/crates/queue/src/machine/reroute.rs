//! Recovers the outputs of a finished item whose command is unchanged, so that new stages get them without a rerun.

use std::collections::BTreeSet;

use anyhow::Result;

use super::cache::Contribution;
use super::history::Taker;
use super::report::prefix_below;
use super::{Content, File, Item, State, Transaction};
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

impl Transaction<'_> {
    /// The outputs of an item as its worker has reported them. `None` if they are outdated, or some are gone.
    pub(super) fn valid_outputs(
        &self,
        stage: StagePosition,
        item: &Item,
        traces: &Traces<'_>,
    ) -> Result<Option<Vec<File>>> {
        let queue = &self.queue;
        let is_valid = item.state == State::Done
            && !item.worker.is_empty()
            && !item.partial
            && item.changed_at >= queue.summary.expired_before()
            && queue
                .history
                .have_same_command(&item.made_by, queue.stages.version(stage));
        if !is_valid || self.is_replaced(item)? {
            return Ok(None);
        }

        let settings = &queue.pipeline[stage];
        let is_in_bucket = settings
            .run
            .as_ref()
            .is_some_and(|run| run.bucket.is_some());
        let can_read_published = traces.restores_published && settings.replaces() && !is_in_bucket;
        let is_readable =
            |file: &File| can_read_published || !matches!(file.content, Content::Path(_));
        Ok(self
            .recover_outputs(item, traces)
            .filter(|files| files.iter().all(is_readable)))
    }

    fn recover_outputs(&self, item: &Item, traces: &Traces<'_>) -> Option<Vec<File>> {
        if item.wrote_nothing || !item.routed.is_empty() {
            return Some(item.routed.clone());
        }
        let shape = self.queue.shapes.stage(item.routed_in, &item.stage)?;
        let takers = self.queue.history.takers(&shape.outflow)?;

        let mut files = item.outputs.clone();
        for port in BTreeSet::from_iter(takers.iter().map(|taker| &taker.port)) {
            let mut mirrors = takers
                .iter()
                .filter(|taker| taker.mirrors_port && taker.port == *port);
            files.extend(mirrors.find_map(|taker| self.outputs_at(taker, item, traces))?);
        }
        (takers.is_empty() || !files.is_empty()).then_some(files)
    }

    /// The outputs of an item that one stage has received, with their original names.
    fn outputs_at(&self, taker: &Taker, item: &Item, traces: &Traces<'_>) -> Option<Vec<File>> {
        let mut positions = self.queue.stages.positions();
        let stage = positions
            .find(|&at| *self.stage_name(at) == taker.stage && !traces.expired.contains(&at))?;
        let prefix = prefix_below(&item.id) + &taker.stage;

        let mut files = Vec::new();
        for delivery in traces.deliveries.iter().filter(|it| it.stage == stage) {
            let rest = delivery.part.id.strip_prefix(&prefix);
            if rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(':')) {
                files.extend(delivery.files.values());
            }
        }
        if let Some(port) = &taker.port {
            for file in &mut files {
                file.name = format!("{port}/{}", file.name);
            }
        }
        // A removed stage may have lost its files.
        (self.queue.pipeline.get(stage).is_some() || !files.is_empty()).then_some(files)
    }
}
