//! `make`: the steps of `submit --wait`, for a queue in this process that has no other user.

mod dep_changes;
mod digests;
mod dry_run;
mod last_call;
mod ledger;
mod settled;
mod source;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use queue::call::{CallResult, Pruning};
use queue::pipeline::Pipeline;
use queue::{ItemId, PublishedFile, ask, meta_variant};

use self::dep_changes::DepChanges;
use self::last_call::{LastCall, Success};
use self::ledger::Ledger;
use self::settled::{Settled, check_outputs};
use self::source::InPlace;
use super::call::{CallState, PreviousIds};
use super::inputs::Inputs;
use super::link::Link;
use super::policy::Policy;
use super::restart::Scope;
use super::sources;
use super::wait::AwaitedItems;
use super::{QueueCommand, Submitter};
use crate::config::SubmitArgs;
use crate::inputs::deps::Deps;
use crate::inputs::walk::print_skipped;
use crate::print::explain;
use crate::protocol::source::Source;
use crate::rerun;
use crate::rerun::obsolete::{Examined, Obsolete};
use crate::server::broker::Broker;
use crate::server::local::Local;

/// Whether `make` runs commands, or only says what it would run.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum MakeMode {
    Run,
    DryRun,
}

/// A call of `make` that has found its inputs.
pub(crate) struct Make {
    args: SubmitArgs,
    pipeline: Pipeline,
    inputs: Inputs,
    deps: Deps,
    state: PathBuf,
    ledger: Ledger,
    last_call: LastCall,
}

/// A call of `make` whose work is in the queue.
pub(crate) struct Queued {
    command: Submitter,
    inputs: Arc<Inputs>,
    settled: Option<Settled>,
    call: CallState,
    awaited: AwaitedItems,
    state: PathBuf,
    ledger: Ledger,
    /// For `--prune`, `--again` and `--from`: the items of inputs that no longer exist.
    orphans: HashSet<ItemId>,
    deps: Arc<Deps>,
    dep_changes: DepChanges,
    last_call: LastCall,
}

// === impl Make ===

impl Make {
    /// Finds the inputs outside the directories `excluded`, and identifies them by their content.
    pub(crate) async fn new(
        args: SubmitArgs,
        pipeline: Pipeline,
        deps: Deps,
        state: &Path,
        excluded: &[PathBuf],
    ) -> Result<Self> {
        let mut inputs = sources::find(&args, &pipeline, excluded).await?;
        print_skipped(&inputs.skipped);
        ensure!(
            !inputs.files.is_empty() || inputs.possible_outputs.is_empty(),
            "nothing was run, because there are no inputs outside the `publish` directories; name the files as arguments"
        );
        ensure!(
            !inputs.files.is_empty(),
            "nothing was run, because there are no inputs; check the paths, --include and --exclude"
        );
        digests::identify(&mut inputs.files, state)?;
        sources::add_flag_meta(&args, &mut inputs.files)?;
        let ledger = Ledger::open(
            state,
            meta_variant(&sources::flag_meta(&args)),
            &mut inputs.files,
        )?;
        let last_call = LastCall::new(state, &pipeline, &deps.digests(), &inputs.files);
        Ok(Self {
            args,
            pipeline,
            inputs,
            deps,
            state: state.to_owned(),
            ledger,
            last_call,
        })
    }

    /// Puts the work into the queue. If there is plainly none, prints the result and returns `None`.
    pub(crate) async fn enqueue(
        mut self,
        broker: &Broker,
        mode: MakeMode,
    ) -> Result<Option<Queued>> {
        let command = Submitter {
            queue: QueueCommand {
                client: Link::Own(broker.clone()),
                policy: Policy::Make,
                json: false,
                waits: true,
                // `make` has no --notify; its queue sends the notifications.
                notify_proxy: None,
            },
            args: self.args.clone(),
        };
        command.explain_prune(&self.pipeline);
        command.exclude_outputs(&mut self.inputs).await?;
        command.explain_left_behind(&self.pipeline, &self.inputs.files);
        let repeats = self.args.again || self.args.from.is_some();
        let orphans = if self.args.prune || repeats {
            self.ledger.orphans(&self.inputs.files)?
        } else {
            HashSet::new()
        };

        let is_forced = repeats || !orphans.is_empty();
        let stages = broker.ask(ask::Status).await?.stages;
        let success: Option<Success> = (!is_forced && !self.inputs.is_incomplete())
            .then(|| self.last_call.record.read(&stages))
            .flatten();

        let mut settled = None;
        match success {
            Some(success) if self.last_call.has_inputs_of(&success) => {
                let scope = Scope::new(&self.inputs.files, &success.runs);
                if let Some(check) = check_outputs(broker, &self.pipeline, &scope, |_| {}).await? {
                    success.gaps.iter().for_each(|warning| explain(warning));
                    check.report(broker, Some(&self.state)).await?;
                    if mode == MakeMode::Run {
                        command.queue.print_tally(&success.tally())?;
                    }
                    return Ok(None);
                }
            }
            Some(success)
                if mode == MakeMode::Run
                    && let Some(difference) = self.last_call.difference_from(&success) =>
            {
                let files = &self.inputs.files;
                settled =
                    Settled::find(broker, &self.pipeline, files, &success, difference).await?;
            }
            _ => {}
        }

        self.last_call.record.forget()?;
        self.ledger.record(&self.inputs.files)?;
        broker.ask(ask::SetDeps(self.deps.digests())).await?;
        let called = settled
            .as_mut()
            .map_or(&mut self.inputs, |it| &mut it.changed);
        let call = command.new_call(command.queue_setup().await?, called);
        let mut call = command
            .enqueue(call, &mut called.files, PreviousIds::new())
            .await?;
        let mut awaited = AwaitedItems::new(&call.enqueued.awaited, &called.files);
        awaited.done_before = settled.as_ref().map_or(0, |it| it.done);
        if mode == MakeMode::Run {
            call.enqueued.before = Vec::new();
        }

        Ok(Some(Queued {
            command,
            inputs: Arc::new(self.inputs),
            settled,
            call,
            awaited,
            dep_changes: dep_changes::replace_manifest(&self.state, &self.deps.manifest())?,
            deps: Arc::new(self.deps),
            last_call: self.last_call,
            state: self.state,
            ledger: self.ledger,
            orphans,
        }))
    }
}

// === impl Queued ===

impl Queued {
    /// The source for the worker.
    pub(crate) fn source(&self, local: Local) -> Arc<dyn Source> {
        Arc::new(InPlace::new(
            local,
            Arc::clone(&self.inputs),
            Arc::clone(&self.deps),
        ))
    }

    /// Reports the result after all items have ended, and returns the exit code. Replaced results stay for `retention`.
    pub(crate) async fn end(&self, retention: Duration) -> Result<u8> {
        let command = &self.command;
        let mut examined = &*self.inputs;
        if let Some(settled) = &self.settled {
            settled
                .check
                .report(&command.queue, Some(&self.state))
                .await?;
            if !settled.may_be_overwritten(&command.queue).await? {
                examined = &settled.changed;
            }
        }
        let (conclusion, gaps) = command
            .wait_and_conclude(&self.call, &self.awaited, examined)
            .await?;
        command
            .report(&self.call, &conclusion, Some(&self.state))
            .await?;
        let mut remaining = 0;
        if conclusion.pruning != Pruning::Skip {
            let mut obsolete = command.obsolete(examined, Examined::Finished).await?;
            if self.settled.is_some() {
                let ids = Vec::from_iter(self.inputs.files.iter().map(|input| &input.id));
                obsolete.spare(self.inputs.paths());
                obsolete.spare_outputs_of(&command.queue, &ids).await?;
            }
            self.narrow(&mut obsolete).await?;
            remaining = obsolete.settle(conclusion.pruning)?;
        }

        if !self.orphans.is_empty() {
            self.command
                .queue
                .client
                .ask(ask::ForgetInputs(self.orphans.iter().cloned().collect()))
                .await?;
            self.ledger.forget(&self.orphans)?;
        }
        self.command
            .queue
            .client
            .ask(ask::ForgetReplaced(retention))
            .await?;
        if conclusion.result == CallResult::Success && remaining == 0 {
            let awaited = &self.awaited;
            let tally = self.command.queue.tally(awaited).await?;
            let status = self.command.queue.client.ask(ask::Status).await?;
            self.last_call
                .remember(&awaited.submissions, &tally, status.stages, gaps)?;
        }
        Ok(rerun::exit_code(conclusion.result))
    }

    /// Leaves out the files that the queue alone would take for obsolete.
    async fn narrow(&self, obsolete: &mut Obsolete) -> Result<()> {
        // With several arguments and a directory among them, a name may have stood for another file.
        let paths = &self.command.args.paths;
        let are_names_fixed = paths.len() == 1
            || (self.inputs.tables.is_empty() && !paths.iter().any(|path| path.is_dir()));
        let series = self.command.series();
        let had_same_path = |file: &PublishedFile| are_names_fixed && file.series == series;

        obsolete.spare(self.deps.paths());
        self.ledger
            .narrow(
                obsolete,
                &self.command.queue,
                &self.inputs.files,
                had_same_path,
            )
            .await
    }
}
