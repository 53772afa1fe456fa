//! Lets a submission take over the `reduce` results of an earlier one with the same inputs.
//!
//! After an edit of the pipeline, all inputs move to a new submission. A `reduce` that the edit does not affect would
//! otherwise run again.

use std::collections::BTreeSet;

use anyhow::Result;

use super::report::{below, prefix_below};
use super::{Item, State, Transaction};
use crate::id::RunName;
use crate::pipeline::StagePosition;

/// The finished inputs that an open submission has taken from one other. Losing this only reruns the `reduce` stages.
#[derive(Default)]
pub(super) struct Inheritance {
    earlier: Option<RunName>,
    inputs: u64,
    /// The stages that have other results for some input.
    changed: BTreeSet<StagePosition>,
}

impl Inheritance {
    pub(super) fn add<'a>(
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
}

impl Transaction<'_> {
    /// Finishes the items of the submission `name` that would only repeat earlier results. It must just have been closed.
    pub(super) fn inherit_results(
        &mut self,
        name: &RunName,
        inheritance: &Inheritance,
    ) -> Result<()> {
        let Some(earlier) = &inheritance.earlier else {
            return Ok(());
        };
        for run in [earlier, name] {
            if self
                .run(run)?
                .is_none_or(|run| run.submitted != inheritance.inputs)
            {
                return Ok(());
            }
        }

        let pipeline = self.queue.pipeline.clone();
        let changed = pipeline
            .positions()
            .filter(|at| inheritance.changed.contains(at));
        let affected: BTreeSet<_> = changed.flat_map(|at| pipeline.stages_from(at)).collect();
        for (at, reduce) in pipeline.iter() {
            if !reduce.collects_runs() || affected.contains(&at) {
                continue;
            }
            for mut result in self.reusable_results(earlier, &reduce.name)? {
                if let Some(way) = result.item.id.strip_prefix(&prefix_below(earlier))
                    && !affected.contains(&result.stage)
                {
                    result.item.id = below(name, way);
                    self.reuse(result, None)?;
                }
            }
        }
        Ok(())
    }
}
