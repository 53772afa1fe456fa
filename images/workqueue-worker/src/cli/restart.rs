//! Restarts the items of a call whose published files were deleted and, for `make`, those that have failed.

use std::collections::{HashMap, HashSet};

use anyhow::Result;
use queue::name::hash;
use queue::pipeline::Stage;
use queue::{Choice, Item, RunName, State, ask};

use super::Submitter;
use super::inputs::Input;
use super::versions::KnownRun;
use crate::print::explain;
use crate::protocol::worker_name::{file_system_of, own_file_system};
use crate::rerun::outputs::OutputCheck;
use crate::rerun::requests::small_pages;
use crate::rerun::{self, Reason};

/// The items for which a call is responsible.
pub(super) struct Scope {
    /// Hashes of the ids of the inputs.
    inputs: HashSet<u64>,
    /// The submissions whose `reduce` results belong to the call.
    runs: Vec<RunName>,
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
    pub(super) fn new(files: &[Input], runs: &[RunName]) -> Self {
        Self {
            inputs: files.iter().map(|input| hash(&input.id)).collect(),
            runs: runs.to_vec(),
        }
    }

    pub(super) fn has_input_of(&self, item: &Item) -> bool {
        self.inputs.contains(&hash(&item.root))
    }

    pub(super) fn contains(&self, item: &Item) -> bool {
        self.has_input_of(item) || self.runs.contains(&item.run)
    }
}

impl Submitter {
    /// Goes through the stages in their order, because a restart withdraws the items that follow.
    pub(super) async fn restart(&self, scope: &Scope, runs: &[KnownRun]) -> Result<Restarted> {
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
                let Some(reason) = restarted.check.examine(item, directory.as_deref()) else {
                    return false;
                };
                restarted.reasons.insert(hash(&item.id), reason);
                restarted.inputs.insert(hash(&item.root));
                true
            };
            for choice in self.candidates(stage, directory.is_some(), runs) {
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

    /// The lists in which a stage can have items to restart.
    fn candidates(&self, stage: &Stage, publishes: bool, runs: &[KnownRun]) -> Vec<Choice> {
        let mut choices = Vec::new();
        if self.queue.policy.always_renews() {
            choices.push(small_pages(State::Dead));
            choices.extend(publishes.then(|| small_pages(State::Done)));
        } else if publishes {
            let runs = runs.iter().filter(|run| !run.name.is_empty());
            choices.extend(runs.map(|run| Choice {
                run: Some(run.name.clone()),
                state: Some(State::Done),
                ..Choice::default()
            }));
        }
        for choice in &mut choices {
            choice.stage = Some(stage.name.clone());
        }
        choices
    }
}
