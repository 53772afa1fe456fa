//! Takes the [`Steps`] of a call of `submit`, its watcher or `make`. The rules are in [`queue::call`].
//!
//! 1. [`Submitter::queue_setup`] and [`Submitter::new_call`] describe the queue and what the user has asked for.
//! 2. [`Submitter::enqueue`] puts all work into the queue.
//! 3. A front end that waits calls [`Submitter::wait_and_conclude`], and prints the result with [`Submitter::report`].

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result, ensure};
use queue::call::{
    Call, CallRequest, Conclusion, Ending, Enqueued, Ids, KnownSubmission, Plan, QueueSetup,
    Repeat, Restart, Steps,
};
use queue::name::hash;
use queue::pipeline::Pipeline;
use queue::{ItemId, Known, Receipt, Series, SubmissionName, ask};

use super::Submitter;
use super::inputs::{Input, Inputs};
use super::policy::Policy;
use super::restart::Restarted;
use super::send::unique_name;
use super::wait::AwaitedItems;
use crate::frozen;
use crate::inputs::named_files::NamedFiles;
use crate::inputs::rows::check_columns;
use crate::print::explain;
use crate::protocol::reply::unless_refused;
use crate::rerun::obsolete::{Examined, Obsolete};

/// A call whose work is in the queue.
pub(super) struct CallState {
    pub(super) enqueued: Enqueued,
    pub(super) restarted: Restarted,
    pub(super) named_files: NamedFiles,
}

/// For the position of each input that a watcher has submitted before: the id that the input had then.
pub(super) type PreviousIds = BTreeMap<usize, ItemId>;

struct SubmitterSteps<'a> {
    submitter: &'a Submitter,
    inputs: &'a mut [Input],
    previous_ids: PreviousIds,
    restarted: Restarted,
    named_files: NamedFiles,
    /// The keys that the pipeline uses. `None` if the queue does not check them.
    used_keys: Option<BTreeSet<String>>,
}

impl Steps for SubmitterSteps<'_> {
    async fn examine(&mut self, call: &Call) -> Result<Vec<KnownSubmission>> {
        let Self {
            submitter, inputs, ..
        } = self;
        let pipeline = &call.queue.pipeline;
        submitter.ensure_columns(pipeline, inputs)?;
        let mut known = match self.named_files.is_empty() {
            true => submitter.compare_with_known(inputs).await?,
            false => {
                submitter
                    .compare_rows(inputs, &mut self.named_files)
                    .await?
            }
        };
        submitter.restore_blobs(inputs, &mut known).await?;

        // The queue lacks a record of the other version if an older binary has served it.
        for input in known.iter_mut().flat_map(|it| &mut it.inputs) {
            let previous = self.previous_ids.get(&input.index);
            input.is_superseded |= previous.is_some_and(|id| *id != inputs[input.index].id);
        }
        if call.checks_expired_outputs()
            && let Some(expired) = known.iter_mut().find(|it| it.has_expired())
        {
            submitter
                .find_deleted_outputs(pipeline, inputs, expired, &mut self.restarted)
                .await?;
        }
        Ok(known)
    }

    async fn submit(&mut self, plan: &Plan) -> Result<Receipt> {
        self.submitter
            .send_plan(plan, self.inputs, self.used_keys.as_ref())
            .await
    }

    async fn look_up(&mut self) -> Result<Vec<KnownSubmission>> {
        self.submitter.look_up(self.inputs).await
    }

    async fn restart(&mut self, restart: &Restart) -> Result<()> {
        self.submitter
            .restart(restart, self.inputs, &mut self.restarted)
            .await
    }

    async fn cancel_others(&mut self, call: &Call, spared: &[SubmissionName]) -> Result<()> {
        self.submitter
            .cancel_others(&call.queue.pipeline, self.inputs, spared)
            .await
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
            has_unused_edit: known.unused_edit.is_some(),
            tracks_columns: known.tracks_columns,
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

    /// Turns the command line into a call.
    pub(super) fn new_call(&self, queue: QueueSetup, inputs: &Inputs) -> Call {
        let args = &self.args;
        let owns_queue = self.queue.policy == Policy::Make;
        let repeat = match &args.from {
            Some(stage) => Repeat::From(stage.clone()),
            None if args.again => Repeat::Again,
            None => Repeat::Nothing,
        };
        let request = CallRequest {
            inputs: inputs.files.len(),
            is_incomplete: inputs.is_incomplete(),
            is_partial: args.watch,
            waits: args.wait,
            owns_queue,
            // Lines and pipes often repeat a text to ask for the same work again.
            remembers: !owns_queue
                && !args.inputs.rows.lines
                && !inputs.files.iter().any(Input::is_from_pipe),
            ids: if self.queue.policy.has_portable_ids() {
                Ids::Content
            } else {
                Ids::Status
            },
            chosen_name: args.run.clone(),
            unique_name: unique_name().into(),
            series: self.series(),
            repeat,
            prunes: args.prune,
        };
        Call { request, queue }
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

    /// Puts all work of a call into the queue.
    pub(super) async fn enqueue(
        &self,
        call: Call,
        inputs: &mut [Input],
        previous_ids: PreviousIds,
    ) -> Result<CallState> {
        let mut steps = SubmitterSteps {
            submitter: self,
            inputs,
            previous_ids,
            restarted: Restarted::default(),
            named_files: self.named_files(&call),
            used_keys: call
                .queue
                .tracks_columns
                .then(|| call.queue.pipeline.meta_keys()),
        };
        let enqueued = call.enqueue(&mut steps).await?;
        steps.restarted.explain_unchecked();
        Ok(CallState {
            enqueued,
            restarted: steps.restarted,
            named_files: steps.named_files,
        })
    }

    /// Checks that rows have the columns that the first stages use. The queue checks the later ones, for which commands
    /// can add keys.
    fn ensure_columns(&self, pipeline: &Pipeline, inputs: &[Input]) -> Result<()> {
        if !self.args.inputs.rows.has_format() {
            return Ok(());
        }
        for stage in pipeline.entries().map(|index| &pipeline[index]) {
            let mut used: BTreeSet<&str> = stage.command_keys().collect();
            used.extend(
                stage
                    .property_keys()
                    .filter(|_| !self.args.inputs.rows.lines),
            );
            used.retain(|key| !stage.defaults.contains_key(*key));
            let rows = inputs
                .iter()
                .filter_map(|input| Some((input.row()?, input.meta.clone())));
            let warnings = check_columns(&used, rows)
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
        state: &CallState,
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

        self.update_rows(state, &inputs.files).await?;
        let lacks_files = state.named_files.explain_lost();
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
            left: tally.items.left,
            lacks_results: tally.lacks_results() || lacks_files,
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
        Ok((state.enqueued.conclude(&ending), gaps))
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
        if self.args.inputs.rows.has_numbered_names() {
            obsolete.retain_same_versions();
        }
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
