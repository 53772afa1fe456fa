//! Finds the items that another command has made, or that another shape of the pipeline has routed.

use std::collections::BTreeSet;

use super::Layout;
use crate::item::{Item, ShapeId, State};
use crate::pipeline::{Kind, OnDead, Scope, StagePosition};

impl Layout {
    /// Whether the last attempt of an item began before its stage was changed, or has failed in a stage that was removed.
    pub(crate) fn is_outdated(&self, item: &Item) -> bool {
        let Some(stage) = self.stage_of(item) else {
            return matches!(item.state, State::Dead | State::Cancelled);
        };
        // The ids of `run --each` cover its command, so its version changes only when the output directory is moved.
        let run = self.pipeline[stage].run.as_ref();
        matches!(item.state, State::Done | State::Dead | State::Leased)
            && run.is_none_or(|run| run.inputs.is_none())
            && !item.made_by.is_empty()
            && self.collector_of(item).is_none()
            && item.made_by != self.stages.version(stage)
    }

    /// The stages of the pipeline that would get other files than they got when these items were routed.
    pub(crate) fn rewired_stages(&self, items: &[Item]) -> BTreeSet<StagePosition> {
        let shapes = &self.shapes;
        let others: BTreeSet<ShapeId> = items
            .iter()
            .flat_map(|it| [it.created_in, it.routed_in])
            .filter(|it| *it != shapes.current())
            .collect();

        let mut rewired = BTreeSet::new();
        for shape in others {
            for (at, stage) in self.pipeline.iter() {
                if !shapes.keeps(shape, &stage.name, |it| it.input_routes) {
                    rewired.insert(at);
                }
            }
        }
        for item in items {
            rewired.extend(
                self.stage_of(item)
                    .filter(|&at| self.is_misplaced(at, item)),
            );
        }
        rewired
    }

    /// Does the same as [`Self::rewired_stages`] for all items of the input `root`, and adds the first stages in
    /// which it has no item.
    pub(crate) fn stages_to_feed(&self, root: &Item, family: &[Item]) -> BTreeSet<StagePosition> {
        let mut stages = self.rewired_stages(family);
        for (at, id) in self.entry_ids(root) {
            let is_entry = |item: &Item| item.id == id && self.stage_of(item) == Some(at);
            if root.id == root.root && !family.iter().any(is_entry) {
                stages.insert(at);
            }
        }
        stages
    }

    /// Whether the stage could not have such an item with its current settings. This also notices a `kind` that was
    /// edited before the queue recorded shapes.
    fn is_misplaced(&self, at: StagePosition, item: &Item) -> bool {
        let stage = &self.pipeline[at];
        let Kind::Gather { on_dead, .. } = stage.kind else {
            return !item.parts.is_empty();
        };
        let has_failed_for_part = item.state == State::Dead && item.worker.is_empty();
        let has_run_alone =
            !item.worker.is_empty() && item.parts.is_empty() && self.collector_of(item).is_some();
        has_run_alone || (has_failed_for_part && on_dead != OnDead::Fail)
    }

    /// Whether the pipeline had `reduce` stages when an item was created, and has none left. Their failures stay with the
    /// submission of that time.
    pub(crate) fn has_lost_reduces(&self, item: &Item) -> bool {
        let shapes = &self.shapes;
        let has_reduce = |id: ShapeId| {
            shapes
                .get(id)
                .into_iter()
                .flatten()
                .any(|(_, stage)| stage.scope == Some(Scope::Run))
        };
        has_reduce(item.created_in) && !has_reduce(shapes.current())
    }

    pub(crate) fn has_other_shape(&self, item: &Item) -> bool {
        let current = self.shapes.current();
        item.created_in != current || item.routed_in != current || self.stage_of(item).is_none()
    }
}
