//! `make --dry-run`: lists the items that the call has put into a copy of the queue, each with its reason.

use std::collections::{BTreeSet, HashMap};

use anyhow::Result;
use queue::name::hash;
use queue::pipeline::Pipeline;
use queue::{Choice, Item, Staleness, State};

use super::Queued;
use crate::cli::restart::Scope;
use crate::failure::name_of;
use crate::print;
use crate::rerun::Reason;
use crate::rerun::requests::{for_each, small_pages};

/// For the hash of each known input's id: why its results did not count before the call.
type KnownInputs = HashMap<u64, Option<Staleness>>;

impl Queued {
    /// Prints what would run. Returns whether there is anything.
    pub(crate) async fn list(&self, pipeline: &Pipeline) -> Result<bool> {
        let files = &self.inputs.files;
        let scope = Scope::new(files, &[]);
        let known: KnownInputs = self
            .call
            .earlier
            .iter()
            .flat_map(|run| &run.files)
            .map(|file| (hash(&files[file.index].id), file.staleness))
            .collect();

        let mut affected = BTreeSet::new();
        for stage in &pipeline.stages {
            let name = &stage.name;
            // Only a command knows which files it writes, so the items that follow cannot be named.
            let causes: Vec<&str> = stage
                .needs
                .iter()
                .map(|need| need.stage.as_str())
                .filter(|need| affected.contains(need))
                .collect();

            for state in State::ALL.into_iter().filter(|state| !state.is_final()) {
                let choice = Choice {
                    stage: Some(name.clone()),
                    ..small_pages(state)
                };
                let show = |item| {
                    affected.insert(name.as_str());
                    let subject = if scope.has_input_of(&item) {
                        name_of(&item)
                    } else {
                        "all inputs".to_owned()
                    };
                    let reason = self.reason(&item, &scope, &known);
                    Ok(print::result(format!("{name}: {subject} ({reason})"))?)
                };
                for_each(&self.command.queue, choice, show).await?;
            }
            if !causes.is_empty() {
                affected.insert(name.as_str());
                print::result(format!("{name}: the new results of {}", causes.join(", ")))?;
            }
        }
        Ok(!affected.is_empty())
    }

    fn reason(&self, item: &Item, scope: &Scope, known: &KnownInputs) -> &str {
        let earlier = known.get(&hash(&item.root));
        if earlier.is_none() && scope.has_input_of(item) {
            return "new or changed input";
        }
        if self.command.args.again {
            return "--again";
        }
        if self.command.args.from.as_ref() == Some(&item.stage) {
            return "--from";
        }
        match self.call.restarted.reasons.get(&hash(&item.id)) {
            Some(Reason::Failed) => return Staleness::Failed.as_str(),
            Some(Reason::OutputDeleted) => return "an output was deleted",
            None => {}
        }
        let mut stale = self
            .call
            .earlier
            .iter()
            .filter_map(|run| run.stale_stages.get(&item.stage));
        if stale.any(|it| *it == Staleness::NewStage) {
            return Staleness::NewStage.as_str();
        }
        if let Some(change) = self.dep_changes.get(&item.stage) {
            return change;
        }
        match earlier {
            Some(staleness) => {
                staleness.map_or("another stage of this input runs again", Staleness::as_str)
            }
            None => self
                .call
                .earlier
                .iter()
                .find_map(|run| run.stale_stages.get(&item.stage))
                .map_or("the set of inputs or the pipeline has changed", |it| {
                    it.as_str()
                }),
        }
    }
}
