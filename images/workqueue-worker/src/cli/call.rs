//! The steps of one call of `submit` or `make`: send the inputs, restart what is missing, wait, and check the outputs.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use queue::name::hash;
use queue::pipeline::Pipeline;
use queue::{ItemId, Known, RunName, ask};

use super::inputs::{Input, Inputs};
use super::restart::{Restarted, Scope};
use super::submit::SendOptions;
use super::versions::{KnownFile, KnownRun, Versioning};
use super::wait::Awaited;
use super::{FINDING, Submitter, sources};
use crate::inputs::walk::print_skipped;
use crate::print::{count, explain};
use crate::protocol::reply::unless_refused;
use crate::rerun::obsolete::{Examined, Obsolete};

/// A call whose inputs the queue has accepted.
pub(super) struct Call {
    run: RunName,
    options: SendOptions,
    /// What the queue knew about the inputs before this call.
    pub(super) earlier: Vec<KnownRun>,
    pub(super) restarted: Restarted,
    pub(super) awaited: Awaited,
}

/// How a call has ended.
#[derive(Default)]
pub(super) struct Ending {
    pub(super) code: u8,
    pub(super) obsolete: Obsolete,
    /// The warnings about missing results that were printed.
    pub(super) gaps: Vec<String>,
}

impl Submitter {
    pub(super) async fn submit(&self) -> Result<u8> {
        if self.args.watch {
            return self.watch().await;
        }
        // This request makes the queue read its edited file, so it precedes the request for the pipeline.
        let contact = unless_refused(self.queue.client.ask(ask::Known(Vec::new())).await);
        let mut pipeline = None;
        if contact.is_ok() {
            pipeline = unless_refused(self.queue.ask_with_retries(&ask::Pipeline).await)?;
        }

        let pipeline = pipeline.unwrap_or_default();
        self.explain_prune(&pipeline);
        let mut inputs = sources::find(&self.args, &pipeline, &[]).await?;
        self.exclude_outputs(&mut inputs).await?;
        sources::add_flag_meta(&self.args, &mut inputs.files)?;
        print_skipped(&inputs.skipped);
        ensure!(
            !inputs.files.is_empty() || !inputs.is_incomplete(),
            "nothing was submitted, because no file can be read"
        );
        // A queue that cannot be reached at first is an error. Later the command waits for its return.
        contact?;

        let call = self.begin(&mut inputs).await?;
        if !self.args.again && self.args.from.is_none() {
            explain_known(&call, &inputs.files);
        }
        if !call.restarted.reasons.is_empty() {
            let items = count(call.restarted.reasons.len() as u64, "item");
            explain(&format!(
                "running {items} again, because published files were deleted"
            ));
        }
        let ending = self.end(&call, &inputs, None).await?;
        ending.obsolete.settle(self.args.prune)?;
        Ok(ending.code)
    }

    /// Queries what the queue supports, and warns if it does not use its configuration file as saved.
    pub(super) async fn send_options(&self) -> Result<SendOptions> {
        let known = self.refresh_queue().await?;
        if let Some(edit) = &known.unused_edit {
            explain(&edit.message);
        }
        Ok(SendOptions {
            versioning: self.versioning(&known).await?,
            tracks_outputs: known.tracks_outputs,
            tracks_files: known.tracks_files,
            is_edit_rejected: known.unused_edit.is_some_and(|edit| edit.rejected),
            ..SendOptions::default()
        })
    }

    /// Makes a server read its configuration file and the `deps`, and waits for that.
    pub(super) async fn refresh_queue(&self) -> Result<Known> {
        loop {
            let reply = self.queue.ask_with_retries(&ask::Known(Vec::new())).await;
            let known = unless_refused(reply)?.unwrap_or_default();
            if !known.reads_deps {
                return Ok(known);
            }
            explain("waiting for the queue, which is reading the files of `deps`");
        }
    }

    /// Gives the queue all work of this call.
    pub(super) async fn begin(&self, inputs: &mut Inputs) -> Result<Call> {
        let options = SendOptions {
            stays_open: inputs.is_incomplete(),
            ..self.send_options().await?
        };
        self.ensure_flags_apply(options).await?;
        let files = &mut inputs.files;
        if self.args.inputs.rows.has_format() {
            self.ensure_columns(files).await?;
        }
        let (run, earlier) = self.submit_files(files, options).await?;

        let mut call = Call {
            run,
            options,
            earlier,
            restarted: Restarted::default(),
            awaited: Awaited::default(),
        };
        if self.args.wait {
            let known_runs = self.known_runs(files).await?;
            call.awaited = awaited(&call, &known_runs, files);
            if options.replaces() && !call.earlier.is_empty() {
                let scope = Scope::new(files, &call.awaited.runs);
                call.restarted = self.restart(&scope, &known_runs).await?;
            }
        }
        Ok(call)
    }

    async fn ensure_flags_apply(&self, options: SendOptions) -> Result<()> {
        let from = self.args.from.as_ref();
        ensure!(
            options.tracks_outputs || (from.is_none() && !self.args.prune),
            "nothing was submitted, because the queue runs an earlier version without --from and --prune; upgrade the queue"
        );
        ensure!(
            options.replaces() || !self.args.prune,
            "nothing was submitted: --prune needs a stage with `publish` and `replace: true`"
        );
        if let Some(from) = from {
            let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
            let names: Vec<&str> = pipeline
                .stages
                .iter()
                .map(|stage| stage.name.as_str())
                .collect();
            ensure!(
                names.contains(&from.as_str()),
                "invalid --from {from:?}: there is no such stage; choose from {}",
                names.join(", ")
            );
        }
        Ok(())
    }

    /// Waits for the items if the call asks for that, and reports the result. Digests are cached in `state`.
    pub(super) async fn end(
        &self,
        call: &Call,
        inputs: &Inputs,
        state: Option<&Path>,
    ) -> Result<Ending> {
        let mut ending = Ending::default();
        if self.args.wait {
            ending = self.wait_and_check(call, inputs).await?;
        }
        if call.options.tracks_files {
            call.restarted.check.report(&self.queue, state).await?;
        }
        if call.options.stays_open {
            explain(&format!(
                "submission {} is not complete, because some files cannot be read (see above); \
                 the others are processed, but `reduce` stages wait. Correct this and repeat the \
                 command, or leave these files out with --exclude",
                call.run
            ));
            ending.code = FINDING;
        }
        Ok(ending)
    }

    async fn wait_and_check(&self, call: &Call, inputs: &Inputs) -> Result<Ending> {
        let files = &inputs.files;
        let options = call.options;
        let mut ending = Ending {
            code: self
                .queue
                .wait_for(&call.awaited, None, self.args.notify.as_ref())
                .await?,
            ..Ending::default()
        };
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
        if pipeline.has_deps() {
            // A change during the call outdates its results.
            self.refresh_queue().await?;
        }
        let known = self.known_runs(files).await?;
        let warnings: BTreeSet<&String> = known.iter().flat_map(|run| &run.warnings).collect();
        // The warnings concern the file system of the workers. For `make`, that is the user's own.
        for warning in warnings
            .into_iter()
            .filter(|_| !self.queue.policy.shares_files_with_worker())
        {
            explain(warning);
        }
        ending.gaps = self.gaps(&pipeline, &known, files).await?;
        ending.gaps.iter().for_each(|warning| explain(warning));

        if let Some(versioning) = options.versioning.filter(|_| ending.code == 0)
            && let Some(reason) = self
                .shortfall(versioning, &call.awaited.runs, &known, files)
                .await?
        {
            explain(&reason);
            ending.code = FINDING;
        }
        if options.replaces() && options.is_edit_rejected {
            explain(
                "the outputs are those of the pipeline from before the rejected edit; correct the file, and repeat the command",
            );
            ending.code = FINDING;
        } else if options.replaces() && options.tracks_outputs {
            ending.obsolete = self.obsolete(inputs, Examined::Finished).await?;
        }
        Ok(ending)
    }

    pub(super) async fn obsolete(&self, inputs: &Inputs, examined: Examined) -> Result<Obsolete> {
        let ids: Vec<&ItemId> = inputs.files.iter().map(|input| &input.id).collect();
        let mut obsolete = Obsolete::find(&self.queue, &ids, Path::new(""), examined).await?;
        obsolete.spare(inputs.paths());
        Ok(obsolete)
    }

    /// Says which stages `--prune` does not cover.
    pub(super) fn explain_prune(&self, pipeline: &Pipeline) {
        for stage in pipeline.stages.iter().filter(|_| self.args.prune) {
            if let Some(bucket) = stage.run.as_ref().and_then(|run| run.bucket.as_ref()) {
                explain(&format!(
                    "--prune does not work in buckets: obsolete outputs of stage {} in {} are neither named nor deleted",
                    stage.name, bucket.url
                ));
            }
        }
    }

    /// Explains why the outputs differ from those of a run from scratch, although no item has failed.
    async fn shortfall(
        &self,
        versioning: Versioning,
        runs: &[RunName],
        known: &[KnownRun],
        files: &[Input],
    ) -> Result<Option<String>> {
        for name in runs.iter().filter(|_| versioning.joins) {
            let Some(run) =
                unless_refused(self.queue.ask_with_retries(&ask::Run(name.clone())).await)?
            else {
                continue;
            };
            let is_cancelled = run.cancelled > 0 && (run.superseded || versioning.replaces);
            if is_cancelled || (versioning.replaces && run.submitted > files.len() as u64) {
                return Ok(Some(format!(
                    "the `reduce` of submission {name} was cancelled, or has other inputs than this call; \
                     repeat the command as a new submission"
                )));
            }
        }

        let files = known.iter().flat_map(|known| &known.files);
        let remedy = if files.clone().any(|file| file.is_lost) {
            "check that no two inputs have the same output, and repeat the command"
        } else {
            "the pipeline or a file in `deps` has changed, so repeat the command"
        };
        let stale = files.filter(|file| versioning.is_stale(file)).count() as u64;
        Ok((versioning.replaces && stale > 0).then(|| {
            format!(
                "the results of {} were cancelled, overwritten or outdated during this call; {remedy}",
                count(stale, "file")
            )
        }))
    }
}

/// What `--wait` waits for: all given files, whichever call has submitted them.
fn awaited(call: &Call, known_runs: &[KnownRun], files: &[Input]) -> Awaited {
    let mut awaited = Awaited {
        runs: vec![call.run.clone()],
        files: Vec::new(),
        is_incomplete: call.options.stays_open,
    };
    for known in known_runs {
        if known.name == call.run || known.name.is_empty() {
            continue;
        }
        if call.options.continues(known) && !known.run.open {
            awaited.runs.push(known.name.clone());
        } else {
            let ids = known.files.iter().map(|file| files[file.index].id.clone());
            awaited.files.extend(ids);
        }
    }
    awaited
}

/// Explains why files are not processed, and how they can be.
fn explain_known(call: &Call, inputs: &[Input]) {
    let versioning = call.options.versioning;
    let is_refreshed = |file: &KnownFile| {
        call.restarted
            .inputs
            .contains(&hash(&inputs[file.index].id))
            || versioning.is_some_and(|it| it.is_stale(file) || (it.joins && file.is_outdated))
    };
    let files = call
        .earlier
        .iter()
        .flat_map(|known| &known.files)
        .filter(|file| !is_refreshed(file));
    let failed = files.clone().filter(|file| file.has_failed).count() as u64;
    let outdated = files.clone().filter(|file| file.is_outdated).count() as u64;
    let finished = files.filter(|file| file.has_ended).count() as u64;
    if failed > 0 {
        explain(&format!(
            "dead-lettered earlier: {}; `logs` shows why. To retry, use `requeue`",
            count(failed, "file")
        ));
    } else if outdated > 0 {
        explain(&format!(
            "processed before the pipeline was changed: {}. To recompute the results, add --again",
            count(outdated, "file")
        ));
    } else if finished > 0 {
        explain(&format!(
            "already processed, and not processed again: {}. To process them again, add --again",
            count(finished, "file")
        ));
    }
}
