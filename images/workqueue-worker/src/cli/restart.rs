//! Restarts the items of a call that have no usable result, and cancels what earlier calls of `make` have left.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::path::PathBuf;

use anyhow::Result;
use queue::call::{KnownSubmission, Reason, Restart};
use queue::name::{decoded_path, hash};
use queue::pipeline::{Pipeline, Stage};
use queue::{Choice, IDS_MAX, Item, PublishedQuery, State, SubmissionName, ask};

use super::Submitter;
use super::inputs::Input;
use crate::print::explain;
use crate::protocol::worker_name::own_file_system;
use crate::rerun;
use crate::rerun::outputs::{OutputCheck, is_deleted};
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
    /// The output directories that are mounted only in the workers.
    unchecked: BTreeSet<PathBuf>,
}

impl Restarted {
    pub(super) fn explain_unchecked(&self) {
        for directory in &self.unchecked {
            explain(&format!(
                "not checked for deleted outputs: {} does not exist here. To restore such outputs, add --again",
                directory.display()
            ));
        }
    }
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
    pub(super) async fn restart(
        &self,
        restart: &Restart,
        inputs: &[Input],
        restarted: &mut Restarted,
    ) -> Result<()> {
        let scope = Scope::new(
            restart.inputs.iter().map(|at| &inputs[*at]),
            &restart.submissions,
        );
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
        let own_file_system = own_file_system();
        for stage in &pipeline.stages {
            let directory = rerun::restored_directory(stage);
            let is_visible = self.queue.policy.shares_files_with_worker()
                || directory.as_ref().is_some_and(|it| it.is_dir());
            let mut runs_again = |item: &Item| {
                if !scope.contains(item) {
                    return false;
                }
                // A missing directory was either deleted, or is mounted only in the workers.
                if item.state == State::Done
                    && !is_visible
                    && item.worker.file_system() != own_file_system
                {
                    restarted.unchecked.extend(directory.clone());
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
        }
        Ok(())
    }

    /// Marks the expired inputs that lack one of their outputs.
    pub(super) async fn find_deleted_outputs(
        &self,
        pipeline: &Pipeline,
        inputs: &[Input],
        expired: &mut KnownSubmission,
        restarted: &mut Restarted,
    ) -> Result<()> {
        let is_local = expired.file_systems.contains(&own_file_system());
        let directories = pipeline.stages.iter().filter_map(rerun::restored_directory);
        let (visible, others): (Vec<_>, Vec<_>) =
            directories.partition(|it| is_local || it.is_dir());
        restarted.unchecked.extend(others);

        for some in expired
            .inputs
            .chunks_mut(IDS_MAX)
            .filter(|_| !visible.is_empty())
        {
            let query = PublishedQuery {
                ids: some.iter().map(|it| inputs[it.index].id.clone()).collect(),
                current: true,
                ..PublishedQuery::default()
            };
            let mut lacking = HashSet::new();
            for file in self
                .queue
                .ask_with_retries(&ask::Published(query))
                .await?
                .published
            {
                let directory = decoded_path(&file.directory);
                let path = directory.join(decoded_path(&file.name));
                if visible.contains(&directory)
                    && path.symlink_metadata().is_err_and(|it| is_deleted(&it))
                {
                    lacking.insert(file.input);
                }
            }
            for input in some {
                input.lacks_output = lacking.contains(&inputs[input.index].id);
            }
        }
        Ok(())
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
