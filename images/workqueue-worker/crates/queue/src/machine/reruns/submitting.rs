//! The state that the items of one submitting request share.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::cache::brief_results_of_submission;
use super::inheritance::Inheritance;
use super::versions::Versions;
use crate::id::{ItemId, SubmissionName};
use crate::item::Item;
use crate::machine::Transaction;
use crate::machine::collecting::parts::PartCache;
use crate::machine::message::{Again, Submitted, Version};
use crate::pipeline::{Kind, StagePosition};

/// The state of one request that submits items.
#[derive(Default)]
pub(crate) struct Submitting {
    pub(crate) run: SubmissionName,
    pub(crate) is_open: bool,
    /// The rank of the versions that this request submits. The first version draws the number.
    pub(crate) sequence: Option<u64>,
    pub(crate) parts: PartCache,
    /// Whether any call has invalidated results.
    pub(crate) has_invalidations: bool,
    pub(crate) inheritance: Inheritance,
    /// The submissions whose `reduce` results were checked.
    pub(crate) refreshed_submissions: BTreeSet<SubmissionName>,
    /// The submissions whose `reduce` results were restarted for `again_from`.
    pub(crate) repeated_submissions: BTreeSet<SubmissionName>,
    /// The submissions whose `reduce` stages wait until all inputs of the request are replayed, each with the item from
    /// which their results inherit.
    pub(crate) held: BTreeMap<SubmissionName, Item>,
}

/// The request of a call for an input that the queue knows.
pub(crate) struct Rerun {
    /// Whether the input moves to the submission of the call.
    pub(crate) joins: bool,
    /// Whether results are computed again although they are current.
    pub(crate) repeats: bool,
    /// Which items of the input are restarted one by one.
    pub(crate) again: Option<Again>,
    /// Whether the caller restarts items whose published files were deleted.
    pub(crate) restores_published: bool,
    /// The stages whose results are not reused.
    pub(crate) forced: Vec<StagePosition>,
}

impl Submitting {
    pub(crate) fn new(run: &SubmissionName, is_open: bool) -> Self {
        Self {
            run: run.to_owned(),
            is_open,
            ..Self::default()
        }
    }

    /// Decides whether a submitted item that the queue already has must run again, and in which stages.
    pub(crate) fn rerun_for(
        &self,
        transaction: &mut Transaction<'_>,
        submitted: &Submitted,
    ) -> Result<Rerun> {
        let pipeline = &transaction.layout.pipeline;
        let from = submitted
            .again_from
            .as_ref()
            .and_then(|it| pipeline.position(it));
        let mut forced = from.map_or_default(|at| pipeline.stages_from(at));
        let mut again = submitted.again;
        // The item of a first stage that collects has no result of its own that could be restarted.
        let collects = |at| matches!(pipeline[at].kind, Kind::Gather { .. });
        if again == Some(Again::All) && pipeline.entries().any(collects) {
            forced = pipeline.positions().collect();
            again = None;
        }
        let version = submitted.version.as_ref();
        if let Some(version) = version {
            forced.extend(self.invalidated_stages(transaction, &submitted.id, version)?);
        }
        Ok(Rerun {
            joins: version.is_some_and(|it| it.joins),
            repeats: submitted.again.is_some() || !forced.is_empty(),
            again,
            restores_published: version.is_some_and(|it| it.renews),
            forced,
        })
    }

    /// The stages that the submitted item `id` must run again because of an earlier call.
    fn invalidated_stages(
        &self,
        transaction: &mut Transaction<'_>,
        id: &ItemId,
        version: &Version,
    ) -> Result<BTreeSet<StagePosition>> {
        if !self.has_invalidations {
            return Ok(BTreeSet::new());
        }
        let layout = transaction.layout;
        let invalidations =
            Versions::new(transaction.records).invalidations(&layout.pipeline, id, version)?;
        if invalidations.is_empty() {
            return Ok(BTreeSet::new());
        }

        let mut items = transaction.view().family(id)?;
        if let Some(run) = items.first().map(|item| item.run.clone()) {
            items.extend(brief_results_of_submission(transaction, &run)?);
        }

        let mut stages = BTreeSet::new();
        for item in &items {
            if let Some(stage) = layout.stage_of(item)
                && invalidations.iter().any(|it| it.covers(stage, item))
            {
                stages.extend(layout.pipeline.stages_from(stage));
            }
        }
        Ok(stages)
    }
}
