//! Restarts the items of a call that have no usable result, and cancels what earlier calls of `make` have left.

use std::collections::{HashMap, HashSet};

use anyhow::Result;
use queue::call::{Reason, Restart};
use queue::name::hash;
use queue::pipeline::{Pipeline, Stage};
use queue::{Choice, Item, SubmissionName, ask};

use super::Submitter;
use super::inputs::Input;
use crate::print::explain;
use crate::protocol::worker_name::{file_system_of, own_file_system};
use crate::rerun;
use crate::rerun::outputs::OutputCheck;
use crate::rerun::requests::PAGE_ITEMS;

/// The items for which a call is responsible.
pub(super) struct Scope {
    /// Hashes of the ids of the inputs.
    inputs: HashSet<u64>,
    /// The submissions whose `reduce` results belong to the call.
    submissions: Vec<SubmissionName>,
}

/// The items that were started again.
#[derive(Default)]
pub(super) struct Restarted {
    /// By the hashes of the items' ids.
    pub(super) reasons: HashMap<u64, Reason>,
    /// Hashes of the ids of their inputs.
    pub(super) inputs: HashSet<u64>,
    /// Has seen the outputs of the other items.
    pub(super) check: OutputCheck,
}

impl Scope {
    pub(super) fn new<'a>(
        inputs: impl IntoIterator<Item = &'a Input>,
        submissions: &[SubmissionName],
    ) -> Self {
        Self {
            inputs: inputs.into_iter().map(|input| hash(&input.id)).collect(),
            submissions: submissions.to_vec(),
        }
    }

    pub(super) fn has_input_of(&self, item: &Item) -> bool {
        self.inputs.contains(&hash(&item.root))
    }

    pub(super) fn contains(&self, item: &Item) -> bool {
        self.has_input_of(item) || self.submissions.contains(&item.run)
    }
}

impl Submitter {
    /// Goes through the stages in their order, because a restart withdraws the items that follow.
    pub(super) async fn restart(&self, restart: &Restart, inputs: &[Input]) -> Result<Restarted> {
        let scope = Scope::new(
            restart.inputs.iter().map(|at| &inputs[*at]),
            &restart.submissions,
        );
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
        let own_file_system = own_file_system();
        let mut restarted = Restarted::default();
        for stage in &pipeline.stages {
            let directory = rerun::output_directory(stage).filter(|_| stage.replaces());
            let is_visible = self.queue.policy.shares_files_with_worker()
                || directory.as_ref().is_some_and(|it| it.is_dir());
            let mut is_unchecked = false;
            let mut runs_again = |item: &Item| {
                if !scope.contains(item) {
                    return false;
                }
                // A missing directory was either deleted, or is mounted only in the workers.
                if !is_visible && file_system_of(&item.worker) != own_file_system {
                    is_unchecked = true;
                    return false;
                }
                let lacks_output = || {
                    directory
                        .as_ref()
                        .is_some_and(|it| restarted.check.lacks_output(item, it))
                };
                let Some(reason) = restart.reason(item, lacks_output) else {
                    return false;
                };
                restarted.reasons.insert(hash(&item.id), reason);
                restarted.inputs.insert(hash(&item.root));
                true
            };
            for mut choice in restart.lists(stage, directory.is_some()) {
                choice.limit = Some(PAGE_ITEMS);
                rerun::restart(&self.queue, choice, &mut runs_again).await?;
            }

            if let Some(directory) = directory.filter(|it| is_unchecked && !it.is_dir()) {
                explain(&format!(
                    "not checked for deleted outputs: {} does not exist here. To restore such outputs, add --again",
                    directory.display()
                ));
            }
        }
        Ok(restarted)
    }

    /// Cancels all unfinished items but those of these inputs and submissions.
    pub(super) async fn cancel_others(
        &self,
        pipeline: &Pipeline,
        inputs: &[Input],
        submissions: &[SubmissionName],
    ) -> Result<()> {
        if pipeline.stages.iter().any(Stage::is_reduce) {
            self.cancel_other_submissions(submissions).await?;
        }
        let scope = Scope::new(inputs, submissions);
        rerun::cancel_others(&self.queue, |item| scope.contains(item)).await
    }

    /// Keeps the `reduce` stages of earlier calls from running when the inputs that they share with this call are done.
    async fn cancel_other_submissions(&self, awaited: &[SubmissionName]) -> Result<()> {
        let mut after = None;
        loop {
            let list = self.queue.client.ask(ask::Submissions(after)).await?;
            for other in list.submissions {
                let has_ended = !other.run.open && other.run.left + other.run.dead == 0;
                if has_ended || awaited.contains(&other.name) {
                    continue;
                }
                let mut choice = Choice {
                    run: Some(other.name),
                    ..Choice::default()
                };
                while let Some(next) = self
                    .queue
                    .client
                    .ask(ask::Cancel(choice.clone()))
                    .await?
                    .next
                {
                    choice.after = Some(next);
                }
            }
            after = list.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }
}
