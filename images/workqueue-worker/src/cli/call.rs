//! Takes the steps that [`decide`] chooses for a call of `submit`, its watcher or `make`.
//!
//! A *call* is one use of such a front end, from its list of inputs to its exit code. This file has no rules of its own.
//! This module sends the request that each [`Step`] names, and notes the response in the call's [`Facts`]:
//!
//! 1. [`Submitter::queue_setup`] and [`Submitter::new_call`] describe the queue and what the user has asked for.
//! 2. [`Submitter::advance`] takes steps until all work is in the queue, and returns a [`Pause`].
//! 3. A front end that waits calls [`Submitter::wait_and_conclude`], and prints the result with [`Submitter::report`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result, bail, ensure};
use queue::call::{
    Awaited, Call, CallRequest, Conclusion, Ending, Facts, FrontEnd, KnownSubmission, QueueSetup,
    Repeat, Step, decide,
};
use queue::name::hash;
use queue::pipeline::Pipeline;
use queue::{ItemId, Known, Series, ask};

use super::Submitter;
use super::inputs::{Input, Inputs, Origin};
use super::policy::Policy;
use super::restart::Restarted;
use super::send::unique_name;
use super::wait::AwaitedItems;
use crate::frozen;
use crate::inputs::rows::check_columns;
use crate::print::explain;
use crate::protocol::reply::unless_refused;
use crate::rerun::obsolete::{Examined, Obsolete};

/// A call, and what its steps have found so far.
pub(super) struct CallState {
    pub(super) call: Call,
    facts: Facts,
    /// The work that the step [`Step::Restart`] has run again.
    pub(super) restarted: Restarted,
    /// For the position of each input that a watcher has submitted before: the id that the input had then.
    pub(super) previous_ids: BTreeMap<usize, ItemId>,
}

/// Why [`Submitter::advance`] has returned. Each front end waits and finishes in its own way.
pub(super) enum Pause {
    /// The queue has all work of the call, and these items are unfinished.
    Wait(AwaitedItems),
    /// The call has nothing to wait for.
    Finish(Conclusion),
}

// === impl CallState ===

impl CallState {
    /// The queue's records of the inputs before this call.
    pub(super) fn known_before(&self) -> &[KnownSubmission] {
        self.facts.before.as_deref().unwrap_or_default()
    }

    /// Frees the list of [`Self::known_before`], which has an entry for each input. [`decide`] does not read that list
    /// once the call is waiting.
    pub(super) fn forget_known_before(&mut self) {
        self.facts.before = None;
    }
}

// === impl Submitter ===

impl Submitter {
    /// Queries what the queue runs, and warns if it does not use its configuration file as saved.
    pub(super) async fn queue_setup(&self) -> Result<QueueSetup> {
        let known = self.refresh_queue().await?;
        if let Some(edit) = &known.unused_edit {
            explain(&edit.message);
        }
        Ok(QueueSetup {
            pipeline: self.queue.ask_with_retries(&ask::Pipeline).await?,
            has_rejected_edit: known.unused_edit.is_some_and(|edit| edit.rejected),
        })
    }

    /// Makes a server read its configuration file and the `deps`, and waits for that.
    pub(super) async fn refresh_queue(&self) -> Result<Known> {
        loop {
            let known = self.queue.ask_with_retries(&ask::Known(Vec::new())).await?;
            ensure!(
                known.tracks_files,
                "nothing was submitted, because the queue is too old for this client; upgrade the queue"
            );
            if !known.reads_deps {
                return Ok(known);
            }
            explain("waiting for the queue, which is reading the files of `deps`");
        }
    }

    /// Turns the command line into a call that has taken no step yet.
    pub(super) fn new_call(&self, queue: QueueSetup, inputs: &Inputs) -> CallState {
        let args = &self.args;
        let front_end = match self.queue.policy {
            Policy::Make => FrontEnd::Make,
            Policy::Client if args.watch => FrontEnd::Watch,
            Policy::Client if args.wait => FrontEnd::SubmitAndWait,
            Policy::Client => FrontEnd::Submit,
        };
        let repeat = match &args.from {
            Some(stage) => Repeat::From(stage.clone()),
            None if args.again => Repeat::Again,
            None => Repeat::Nothing,
        };
        let request = CallRequest {
            front_end,
            chosen_name: args.run.clone(),
            unique_name: unique_name().into(),
            series: self.series(),
            repeat,
            prunes: args.prune,
        };
        CallState {
            call: Call { request, queue },
            facts: Facts {
                inputs: inputs.files.len(),
                is_incomplete: inputs.is_incomplete(),
                ..Facts::default()
            },
            restarted: Restarted::default(),
            previous_ids: BTreeMap::new(),
        }
    }

    /// Hash of the arguments that choose the inputs, so that one call never prunes the `reduce` output of another job.
    pub(super) fn series(&self) -> Series {
        let inputs = &self.args.inputs;
        let [include, exclude] = inputs.filter.texts();
        let meta = inputs
            .meta
            .iter()
            .map(|(name, value)| format!("{name}={value}"));
        let mut arguments: Vec<Vec<PathBuf>> = vec![
            include.map(PathBuf::from).collect(),
            exclude.map(PathBuf::from).collect(),
            meta.map(PathBuf::from).collect(),
            self.args
                .run
                .as_deref()
                .into_iter()
                .map(PathBuf::from)
                .collect(),
        ];
        // `make` keeps relative paths, so that its project directory can be moved.
        let paths = self.args.paths.iter().flat_map(|path| {
            if self.queue.policy.has_portable_ids() {
                Ok(path.clone())
            } else {
                absolute(path)
            }
        });
        arguments.push(paths.map(|path| path.components().collect()).collect());
        let text = frozen::list(arguments.iter().map(|it| frozen::texts(it)));
        Series::from_hash(hash(&text))
    }

    /// Takes steps until the queue has all work of the call.
    pub(super) async fn advance(
        &self,
        state: &mut CallState,
        inputs: &mut [Input],
    ) -> Result<Pause> {
        loop {
            let CallState { call, facts, .. } = state;
            match decide(call, facts)? {
                Step::LookUp => {
                    self.ensure_columns(&call.queue.pipeline, inputs)?;
                    let mut known = self.compare_with_known(inputs).await?;
                    self.restore_blobs(inputs, &mut known).await?;
                    let previous_ids = &state.previous_ids;
                    facts.note_lookup(known, |at| {
                        previous_ids.get(&at).is_some_and(|id| *id != inputs[at].id)
                    });
                }
                Step::Repair(batches) => {
                    for batch in &batches {
                        self.send(batch, inputs).await?;
                    }
                    facts.note_repair();
                }
                Step::FindChangedInputs(submission) => {
                    facts.changed_inputs = Some(self.changed_inputs(submission, inputs).await?);
                }
                Step::Submit(plan) => facts.receipt = Some(self.send_plan(&plan, inputs).await?),
                Step::LookUpAgain => facts.after = Some(self.look_up(inputs).await?),
                Step::Restart(restart) => {
                    state.restarted = self.restart(&restart, inputs).await?;
                    facts.has_restarted = true;
                }
                Step::CancelOthers(Awaited { submissions, .. }) => {
                    self.cancel_others(&call.queue.pipeline, inputs, &submissions)
                        .await?;
                    facts.has_cancelled_others = true;
                }
                Step::Wait(awaited) => {
                    // The wait may be long, and this list has an entry for each input.
                    facts.after = None;
                    return Ok(Pause::Wait(AwaitedItems::new(awaited, inputs)));
                }
                Step::Finish(conclusion) => return Ok(Pause::Finish(conclusion)),
            }
        }
    }

    /// Checks that rows have the columns that the commands of the first stages use.
    fn ensure_columns(&self, pipeline: &Pipeline, inputs: &[Input]) -> Result<()> {
        if !self.args.inputs.rows.has_format() {
            return Ok(());
        }
        for stage in pipeline.entries().map(|index| &pipeline[index]) {
            let Some(run) = &stage.run else { continue };
            let words = [run.command.clone(), run.env.values().cloned().collect()].concat();
            let rows = inputs.iter().filter_map(|input| match &input.origin {
                Origin::Row(row) => Some((&**row, input.meta.clone())),
                _ => None,
            });
            let warnings = check_columns(&words, rows)
                .with_context(|| format!("nothing was submitted to stage {}", stage.name))?;
            for warning in warnings {
                explain(&warning);
            }
        }
        Ok(())
    }

    /// Waits for the items, and returns the conclusion with the printed warnings about missing results.
    pub(super) async fn wait_and_conclude(
        &self,
        state: &mut CallState,
        awaited: &AwaitedItems,
        inputs: &Inputs,
    ) -> Result<(Conclusion, Vec<String>)> {
        let notify = self.args.notify.as_ref();
        let tally = self.queue.wait_for(awaited, None, notify).await?;
        let tally = tally.unwrap_or_default();
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
        if pipeline.has_deps() {
            // A change during the call outdates its results.
            self.refresh_queue().await?;
        }

        let known = self.look_up(&inputs.files).await?;
        // The warnings concern the file system of the workers. For `make`, that is the user's own.
        if !self.queue.policy.shares_files_with_worker() {
            let warnings: BTreeSet<&String> = known.iter().flat_map(|it| &it.warnings).collect();
            warnings.into_iter().for_each(|warning| explain(warning));
        }
        let gaps = self.gaps(&pipeline, &known, &inputs.files).await?;
        gaps.iter().for_each(|warning| explain(warning));

        let mut ending = Ending {
            dead: tally.items.dead,
            cancelled: tally.items.cancelled,
            left: tally.items.left,
            lacks_results: tally.lacks_results(),
            awaited: Vec::new(),
            known,
        };
        for name in &awaited.submissions {
            let reply = self
                .queue
                .ask_with_retries(&ask::SubmissionStatus(name.clone()))
                .await;
            ending
                .awaited
                .extend(unless_refused(reply)?.map(|status| (name.clone(), status)));
        }
        state.facts.ending = Some(ending);
        match decide(&state.call, &state.facts)? {
            Step::Finish(conclusion) => Ok((conclusion, gaps)),
            step => bail!("the call has ended, but has another step: {step:?}"),
        }
    }

    /// Prints the findings, and names the outputs that have changed. Digests are cached in `state_dir`.
    pub(super) async fn report(
        &self,
        state: &CallState,
        conclusion: &Conclusion,
        state_dir: Option<&Path>,
    ) -> Result<()> {
        state.restarted.check.report(&self.queue, state_dir).await?;
        for finding in &conclusion.findings {
            explain(&finding.to_string());
        }
        Ok(())
    }

    /// The outputs that only older inputs have written. The inputs of this call are never among them.
    pub(super) async fn obsolete(&self, inputs: &Inputs, examined: Examined) -> Result<Obsolete> {
        let ids: Vec<&ItemId> = inputs.files.iter().map(|input| &input.id).collect();
        let mut obsolete = Obsolete::find(&self.queue, &ids, Path::new(""), examined).await?;
        obsolete.spare(inputs.paths());
        Ok(obsolete)
    }

    /// Says which stages `--prune` does not cover.
    pub(super) fn explain_prune(&self, pipeline: &Pipeline) {
        if !self.args.prune {
            return;
        }
        for stage in &pipeline.stages {
            if let Some(bucket) = stage.run.as_ref().and_then(|run| run.bucket.as_ref()) {
                explain(&format!(
                    "--prune does not work in buckets: obsolete outputs of stage {} in {} are neither named nor deleted",
                    stage.name, bucket.url
                ));
            }
        }
    }
}
