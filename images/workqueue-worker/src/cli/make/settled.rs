//! Leaves out the inputs that have not changed since the last successful call. The rule is in [`SettledOutputs`].

use anyhow::Result;
use queue::call::SettledOutputs;
use queue::pipeline::Pipeline;
use queue::{Choice, IDS_MAX, Item, PublishedQuery, State, ask};

use super::last_call::{Difference, Success};
use crate::cli::inputs::{Input, Inputs, Origin};
use crate::cli::restart::Scope;
use crate::inputs::named_files::{NamedFiles, Rules};
use crate::rerun;
use crate::rerun::outputs::OutputCheck;
use crate::rerun::requests::{Queue, select, small_pages};
use crate::server::broker::Broker;

/// The inputs that a call leaves out.
pub(super) struct Settled {
    /// The other inputs.
    pub(super) changed: Inputs,
    /// The number of their finished items.
    pub(super) done: u64,
    /// Has seen their outputs.
    pub(super) check: OutputCheck,
    outputs: SettledOutputs,
}

impl Settled {
    /// Returns `None` if the call needs all inputs.
    pub(super) async fn find(
        broker: &Broker,
        pipeline: &Pipeline,
        files: &[Input],
        success: &Success,
        difference: Difference,
    ) -> Result<Option<Self>> {
        // Rows are checked together, and the queue counts gaps and unrouted files only for whole submissions.
        let has_only_files = files.iter().all(|it| matches!(it.origin, Origin::File(..)))
            && NamedFiles::new(pipeline, Rules::default()).is_empty();
        let has_warnings = !success.gaps.is_empty() || success.unrouted > 0;
        let is_possible = has_only_files && !has_warnings && !difference.added.is_empty();
        let Some(mut outputs) = SettledOutputs::new(pipeline).filter(|_| is_possible) else {
            return Ok(None);
        };

        let mut changed = Inputs::default();
        let mut settled = Vec::new();
        for (position, input) in files.iter().enumerate() {
            match difference.added.binary_search(&position) {
                Ok(_) => changed.files.push(input.clone()),
                Err(_) => settled.push(input),
            }
        }
        let scope = Scope::new(settled, &[]);
        let Some(check) = check_outputs(broker, pipeline, &scope, |item| outputs.add(item)).await?
        else {
            return Ok(None);
        };

        let mut done = success.done;
        for ids in difference.removed.chunks(IDS_MAX) {
            let known = broker.ask(ask::Known(ids.to_vec())).await?.submitted;
            done = done.saturating_sub(known.iter().map(|it| it.done).sum());
        }
        Ok(Some(Self {
            changed,
            done,
            check,
            outputs,
        }))
    }

    /// Whether the changed inputs have published a file with the name of a settled output.
    pub(super) async fn may_be_overwritten(&self, queue: &impl Queue) -> Result<bool> {
        for some in self.changed.files.chunks(IDS_MAX) {
            let query = PublishedQuery {
                ids: some.iter().map(|input| input.id.clone()).collect(),
                current: true,
                ..PublishedQuery::default()
            };
            let published = queue.request(ask::Published(query)).await?.published;
            if self.outputs.may_be_overwritten_by(&published) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Calls `visit` with each finished item of the scope that publishes files. Returns `None` if an output was deleted.
pub(super) async fn check_outputs(
    broker: &Broker,
    pipeline: &Pipeline,
    scope: &Scope,
    mut visit: impl FnMut(&Item),
) -> Result<Option<OutputCheck>> {
    let mut check = OutputCheck::default();
    for stage in &pipeline.stages {
        let Some(directory) = rerun::restored_directory(stage) else {
            continue;
        };
        let choice = Choice {
            stage: Some(stage.name.clone()),
            ..small_pages(State::Done)
        };
        let lacks_output = |item: &Item| {
            if !scope.contains(item) {
                return false;
            }
            visit(item);
            check.lacks_output(item, &directory)
        };
        if !select(broker, choice, lacks_output).await?.is_empty() {
            return Ok(None);
        }
    }
    Ok(Some(check))
}
