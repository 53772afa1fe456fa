//! Remembers the shapes that the pipeline has had, and finds the items that another shape has routed.

use std::collections::BTreeSet;

use anyhow::Result;

use super::{Item, Queue, State, Transaction, key, read, write};
use crate::id::StageName;
use crate::item::ShapeId;
use crate::pipeline::shape::{Shape, StageShape};
use crate::pipeline::{Kind, OnDead, Pipeline, Scope, StagePosition};
use crate::records::Records;

/// All shapes of the pipeline so far.
pub(super) struct Shapes {
    all: Vec<Shape>,
    current: ShapeId,
    is_stored: bool,
}

// === impl Shapes ===

impl Shapes {
    /// Reads the stored shapes, and adds that of `pipeline`. `previous` is the shape that was last in use.
    pub(super) fn read(
        records: &dyn Records,
        pipeline: &Pipeline,
        previous: Option<ShapeId>,
    ) -> Result<Self> {
        let mut all: Vec<Shape> = read(records, key::SHAPES)?.unwrap_or_default();
        let shape = pipeline.shape();
        if let Some(first) = all.first_mut().filter(|_| previous.is_none()) {
            // A release without shapes has served the queue meanwhile. Its items must not count as outdated.
            first.clone_from(&shape);
        }
        let position = all.iter().position(|it| *it == shape).unwrap_or(all.len());
        let is_stored = previous.is_some() && position < all.len();
        if position == all.len() {
            all.push(shape);
        }
        let current = ShapeId(u32::try_from(position)?);
        Ok(Self {
            all,
            current,
            is_stored,
        })
    }

    /// Writes the shapes, unless they are stored already.
    pub(super) fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        if !self.is_stored {
            write(records, key::SHAPES, &self.all)?;
            self.is_stored = true;
        }
        Ok(())
    }

    pub(super) fn current(&self) -> ShapeId {
        self.current
    }

    /// Whether the pipeline has ever had another shape.
    pub(super) fn has_changed(&self) -> bool {
        self.all.len() > 1
    }

    pub(super) fn get(&self, shape: ShapeId) -> Option<&Shape> {
        self.all.get(shape.0 as usize)
    }

    pub(super) fn stage(&self, shape: ShapeId, name: &StageName) -> Option<&StageShape> {
        self.get(shape)?.get(name)
    }

    /// Whether a stage is both in `shape` and in the current one, with the same property.
    pub(super) fn keeps<'a, T: PartialEq>(
        &'a self,
        shape: ShapeId,
        name: &StageName,
        property: impl Fn(&'a StageShape) -> T,
    ) -> bool {
        self.stage(shape, name)
            .zip(self.stage(self.current, name))
            .is_some_and(|(before, now)| property(before) == property(now))
    }
}

// === impl Queue ===

impl Queue {
    /// Gives positions after those of the pipeline to the removed stages that still have items.
    pub(super) fn add_removed_stages(&mut self) {
        for (number, record) in self.summary.stages() {
            if self.stages.contains(number) || !record.has_items() {
                continue;
            }
            // A `reduce` must not go on without a dead-lettered item because the stage of that item was renamed.
            let last = self
                .shapes
                .all
                .iter()
                .rev()
                .find_map(|it| it.get(&record.name));
            let gathers: BTreeSet<_> = last
                .iter()
                .flat_map(|stage| &stage.gathers)
                .filter_map(|name| self.pipeline.position(name))
                .collect();
            self.stages.add_removed(number, Vec::from_iter(gathers));
        }
    }
}

// === impl Transaction ===

impl Transaction<'_> {
    /// The stages of the pipeline that would get other files than they got when these items were routed.
    pub(super) fn rewired_stages(&self, items: &[Item]) -> BTreeSet<StagePosition> {
        let shapes = &self.queue.shapes;
        let others: BTreeSet<ShapeId> = items
            .iter()
            .flat_map(|it| [it.created_in, it.routed_in])
            .filter(|it| *it != shapes.current)
            .collect();

        let mut rewired = BTreeSet::new();
        for shape in others {
            for (at, stage) in self.queue.pipeline.iter() {
                if !shapes.keeps(shape, &stage.name, |it| it.inflow) {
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

    /// Does the same as [`Transaction::rewired_stages`] for all items of the input `root`, and adds the first stages in
    /// which it has no item.
    pub(super) fn stages_to_feed(&self, root: &Item, family: &[Item]) -> BTreeSet<StagePosition> {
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
        let stage = &self.queue.pipeline[at];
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
    pub(super) fn has_lost_reduces(&self, item: &Item) -> bool {
        let shapes = &self.queue.shapes;
        let has_reduce = |id: ShapeId| {
            shapes
                .all
                .get(id.0 as usize)
                .into_iter()
                .flatten()
                .any(|(_, stage)| stage.scope == Some(Scope::Run))
        };
        has_reduce(item.created_in) && !has_reduce(shapes.current)
    }

    pub(super) fn has_other_shape(&self, item: &Item) -> bool {
        let current = self.queue.shapes.current;
        item.created_in != current || item.routed_in != current || self.stage_of(item).is_none()
    }
}
