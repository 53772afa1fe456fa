//! `make --dry-run`: lists the items that the call has put into a copy of the queue, each with its reason.

use std::cell::LazyCell;
use std::collections::{BTreeSet, HashMap};
use std::path::PathBuf;

use anyhow::Result;
use queue::call::Reason;
use queue::name::hash;
use queue::pipeline::Pipeline;
use queue::{Choice, Item, Staleness, State};

use super::Queued;
use super::source::protect;
use crate::cli::call::CallState;
use crate::cli::inputs::Input;
use crate::cli::restart::Scope;
use crate::failure::name_of;
use crate::print::{self, count, explain};
use crate::rerun::named::NamedOutputs;
use crate::rerun::obsolete::Examined;
use crate::rerun::requests::{for_each, small_pages};

/// For the hash of each known input's id: its position, and why its results did not count before the call.
type KnownInputs = HashMap<u64, (usize, Option<Staleness>)>;

impl Queued {
    /// Prints what would run. Returns whether there is anything.
    pub(crate) async fn list(&self, pipeline: &Pipeline) -> Result<bool> {
        let files = &self.inputs.files;
        let scope = Scope::new(files, &[]);
        let call = &self.call;
        let known: KnownInputs = call
            .enqueued
            .before
            .iter()
            .flat_map(|it| &it.inputs)
            .map(|file| (hash(&files[file.index].id), (file.index, file.staleness)))
            .collect();

        let mut affected = BTreeSet::new();
        let protected = LazyCell::new(|| protect(&self.inputs, &self.deps));
        let mut rewritten = Vec::new();
        for stage in &pipeline.stages {
            let name = &stage.name;
            let spares_inputs = stage.run.as_ref().is_some_and(|run| run.spares_inputs);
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
                    for output in NamedOutputs::of_item(stage, &item)
                        .paths
                        .into_iter()
                        .filter(|path| path.exists())
                    {
                        if spares_inputs && protected.contains(&output) {
                            explain(&format!(
                                "{} is an input of this call, so stage {name} fails if it writes other content there",
                                output.display()
                            ));
                        }
                        rewritten.push(output);
                    }
                    let reason = self.reason(call, &item, &scope, &known);
                    Ok(print::result(print::printable(&format!(
                        "{name}: {subject} ({reason})"
                    )))?)
                };
                for_each(&self.command.queue, choice, show).await?;
            }
            if !causes.is_empty() {
                affected.insert(name.as_str());
                print::result(format!("{name}: the new results of {}", causes.join(", ")))?;
            }
        }
        call.restarted
            .check
            .report(&self.command.queue, Some(&self.state))
            .await?;
        let would_prune = self.command.args.prune && self.preview_prune(&rewritten).await?;
        Ok(would_prune || !affected.is_empty())
    }

    /// Prints what `--prune` would remove, if the commands write the files `rewritten`. Returns whether there is anything.
    async fn preview_prune(&self, rewritten: &[PathBuf]) -> Result<bool> {
        let mut obsolete = self.command.obsolete(&self.inputs, Examined::All).await?;
        self.narrow(&mut obsolete).await?;
        obsolete.spare(rewritten.iter());
        if !self.orphans.is_empty() {
            let versions = count(self.orphans.len() as u64, "version");
            print::result(format!(
                "would free: the intermediate results for {versions} of removed inputs"
            ))?;
        }
        Ok(obsolete.preview()? || !self.orphans.is_empty())
    }

    fn reason(&self, call: &CallState, item: &Item, scope: &Scope, known: &KnownInputs) -> &str {
        let earlier = known.get(&hash(&item.root));
        if earlier.is_none() && scope.has_input_of(item) {
            return "new or changed input";
        }
        let has_changed_file = |input: &Input| input.row().is_some_and(|row| row.files.has_changed);
        if earlier.is_some_and(|(index, _)| has_changed_file(&self.inputs.files[*index])) {
            return "a file that the row names has changed";
        }
        if self.command.args.again {
            return "--again";
        }
        if self.command.args.from.as_ref() == Some(&item.stage) {
            return "--from";
        }
        match call.restarted.reasons.get(&hash(&item.id)) {
            Some(Reason::Failed) => return Staleness::Failed.as_str(),
            Some(Reason::OutputDeleted) => return "an output was deleted",
            Some(Reason::Again) | None => {}
        }
        let mut stale = call
            .enqueued
            .before
            .iter()
            .filter_map(|it| it.stale_stages.get(&item.stage));
        if stale.any(|it| *it == Staleness::NewStage) {
            return Staleness::NewStage.as_str();
        }
        if let Some(change) = self.dep_changes.get(&item.stage) {
            return change;
        }
        match earlier {
            Some((_, staleness)) => {
                staleness.map_or("another stage of this input runs again", Staleness::as_str)
            }
            None => call
                .enqueued
                .before
                .iter()
                .find_map(|it| it.stale_stages.get(&item.stage))
                .map_or("the set of inputs or the pipeline has changed", |it| {
                    it.as_str()
                }),
        }
    }
}
