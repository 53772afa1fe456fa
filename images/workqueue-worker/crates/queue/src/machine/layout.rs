//! The stages of the current pipeline and of all earlier ones. Questions about them need no records.

pub(super) mod history;
mod shapes;
mod stage_table;
mod staleness;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use self::history::History;
use self::shapes::Shapes;
use self::stage_table::StageTable;
use super::message::unknown_stage_message;
use super::store::key::StageNumber;
use super::store::summary::Summary;
use crate::id::{self, ItemId, StageName};
use crate::item::Item;
use crate::name::hash;
use crate::pipeline::{DepDigests, Kind, Pipeline, Scope, Stage, StagePosition};
use crate::records::Records;

/// The pipeline with all that the queue derives from it. A transaction cannot change its layout.
pub(super) struct Layout {
    pub(super) pipeline: Pipeline,
    pub(super) stages: StageTable,
    pub(super) shapes: Shapes,
    pub(super) history: History,
}

impl Layout {
    /// Reads the earlier pipelines, and adds `pipeline`. New stages get their numbers from `summary`.
    pub(super) fn open(
        records: &dyn Records,
        pipeline: Pipeline,
        summary: &mut Summary,
    ) -> Result<Self> {
        let shapes = Shapes::read(records, &pipeline, summary.shape())?;
        let previous_shape = summary.shape().and_then(|id| shapes.get(id));
        let history = History::read(records, &pipeline, previous_shape)?;
        let stages = StageTable::new(&pipeline, history.versions(&pipeline), |name| {
            summary.number_of(name)
        })?;

        let mut layout = Self {
            pipeline,
            stages,
            shapes,
            history,
        };
        layout.add_removed_stages(summary);
        Ok(layout)
    }

    /// Gives positions after those of the pipeline to the removed stages that still have items.
    fn add_removed_stages(&mut self, summary: &Summary) {
        for (number, record) in summary.stages() {
            if self.stages.contains(number) || !record.has_items() {
                continue;
            }
            // A `reduce` must not go on without a dead-lettered item because the stage of that item was renamed.
            let last = self.shapes.last_of(&record.name);
            let gathers: BTreeSet<_> = last
                .iter()
                .flat_map(|stage| &stage.gathers)
                .filter_map(|name| self.pipeline.position(name))
                .collect();
            self.stages
                .add_removed(&record.name, number, Vec::from_iter(gathers));
        }
    }

    /// Writes the shapes and the history, unless they are stored already.
    pub(super) fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        self.shapes.save(records)?;
        self.history.save(records)
    }

    /// Gives new versions to the stages whose `deps` have other content.
    pub(super) fn set_deps(&mut self, digests: DepDigests) {
        self.history.set_deps(&self.pipeline, digests);
        self.stages
            .set_versions(self.history.versions(&self.pipeline));
    }

    pub(super) fn number(&self, stage: StagePosition) -> StageNumber {
        self.stages.number(stage)
    }

    pub(super) fn stage_name(&self, stage: StagePosition) -> &StageName {
        self.stages.name(stage)
    }

    /// Position of an item's stage. Returns `None` if the pipeline has no such stage.
    pub(super) fn stage_of(&self, item: &Item) -> Option<StagePosition> {
        self.pipeline.position(&item.stage)
    }

    /// Position of an item's stage, also if that stage was removed from the pipeline.
    pub(super) fn position_of(&self, item: &Item) -> Option<StagePosition> {
        self.stages
            .positions()
            .find(|&at| *self.stage_name(at) == item.stage)
    }

    /// The error message for an unknown stage.
    pub(super) fn unknown_stage(&self, name: &StageName) -> String {
        let stages = self.pipeline.stages.iter();
        unknown_stage_message(name, stages.map(|stage| stage.name.as_str()))
    }

    /// The stages without `needs`, each with the id that the submitted item `root` has there.
    ///
    /// The stage that has the item itself keeps it, so that the order of the stages changes no id and reruns nothing.
    pub(super) fn entry_ids(&self, root: &Item) -> Vec<(StagePosition, ItemId)> {
        let pipeline = &self.pipeline;
        let holder = pipeline
            .entries()
            .find(|&stage| pipeline[stage].name == root.stage)
            .or_else(|| pipeline.entries().next());
        let id_in = |stage| {
            if Some(stage) == holder {
                return root.id.clone();
            }
            id::below(&root.id, &pipeline[stage].name)
        };
        pipeline
            .entries()
            .map(|stage| (stage, id_in(stage)))
            .collect()
    }

    /// For the record of a file that was submitted straight to a `join` or `reduce`: the id of the item that runs
    /// the command. The record itself has no results.
    pub(super) fn collector_of(&self, item: &Item) -> Option<ItemId> {
        let stage = &self.pipeline[self.stage_of(item)?];
        let Kind::Gather { per, .. } = stage.kind else {
            return None;
        };
        let id = match per {
            Scope::Root => id::below(&item.root, &stage.name),
            Scope::Run => id::below(&item.run, &stage.name),
        };
        (stage.run.is_some() && !item.partial && item.id != id).then_some(id)
    }

    /// Where an item publishes, if it does.
    pub(super) fn publish_directory(&self, item: &Item) -> Option<&str> {
        self.directory_if(item, |_| true)
    }

    /// Where an item publishes, if its stage has `replace: true`.
    pub(super) fn replace_directory(&self, item: &Item) -> Option<&str> {
        self.directory_if(item, Stage::replaces)
    }

    /// Where an item publishes, unless its stage has `replace: false`.
    pub(super) fn restore_directory(&self, item: &Item) -> Option<&str> {
        self.directory_if(item, Stage::restores)
    }

    fn directory_if(&self, item: &Item, is_meant: fn(&Stage) -> bool) -> Option<&str> {
        let stage = &self.pipeline[self.stage_of(item)?];
        let directory = stage.destination()?;
        (is_meant(stage) && !item.partial && self.collector_of(item).is_none()).then_some(directory)
    }

    /// A hash of all commands and routes. It is stored, so its text must not change.
    pub(super) fn checksum(&self) -> u64 {
        let stages: BTreeMap<_, _> = (self.pipeline.iter())
            .map(|(at, it)| (&it.name, (self.stages.version(at), &it.kind, &it.needs)))
            .collect();
        hash(&serde_json::to_string(&stages).unwrap_or_default())
    }
}
