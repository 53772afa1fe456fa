//! Lets a submission take over the `reduce` results of an earlier one with the same inputs.
//!
//! After an edit of the pipeline, all inputs move to a new submission. A `reduce` that the edit does not affect would
//! otherwise run again.

use std::collections::BTreeSet;

use anyhow::Result;

use super::reuse::Reusable;
use crate::id::{self, SubmissionName};
use crate::item::{Item, State};
use crate::machine::Transaction;
use crate::pipeline::StagePosition;

/// The finished inputs that an open submission has taken from one other. Losing this only reruns the `reduce` stages.
#[derive(Default)]
pub(crate) struct Inheritance {
    earlier: Option<SubmissionName>,
    inputs: u64,
    /// The stages that have other results for some input.
    changed: BTreeSet<StagePosition>,
}

impl Inheritance {
    pub(crate) fn add<'a>(
        &mut self,
        root: &Item,
        family: &[Item],
        changed: impl IntoIterator<Item = &'a StagePosition>,
    ) {
        let earlier = self.earlier.get_or_insert_with(|| root.run.clone());
        if *earlier == root.run && family.iter().all(|item| item.state == State::Done) {
            self.inputs += 1;
            self.changed.extend(changed);
        }
    }

    /// Finishes the items of the submission `name` that would only repeat earlier results. It must just have been closed.
    pub(crate) fn apply(
        &self,
        transaction: &mut Transaction<'_>,
        name: &SubmissionName,
    ) -> Result<()> {
        let Some(earlier) = &self.earlier else {
            return Ok(());
        };
        for run in [earlier, name] {
            if transaction
                .submission(run)?
                .is_none_or(|run| run.submitted != self.inputs)
            {
                return Ok(());
            }
        }

        let pipeline = &transaction.layout.pipeline;
        let changed = pipeline.positions().filter(|at| self.changed.contains(at));
        let affected: BTreeSet<_> = changed.flat_map(|at| pipeline.stages_from(at)).collect();
        for (at, reduce) in pipeline.iter() {
            if !reduce.is_reduce() || affected.contains(&at) {
                continue;
            }
            for mut result in Reusable::of_reduce(transaction, earlier, &reduce.name)? {
                if let Some(id) = id::moved(&result.item.id, earlier, name)
                    && !affected.contains(&result.stage)
                {
                    result.item.id = id;
                    result.restore(transaction, None)?;
                }
            }
        }
        Ok(())
    }
}
