//! `submit`: sends files to the queue.
//!
//! A submission has all files of a call. They are sent in parts, so a call that is interrupted leaves a
//! submission that is open. The next call with these files finds it and sends the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Once;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures_util::{StreamExt, TryStreamExt, stream};
use management::duration::millis;
use queue::pipeline::Stage;
use queue::{
    Again, Choice, Content, File, IDS_MAX, KnownItem, Receipt, Run, Submission, Submitted, ask,
};
use serde_json::json;

use super::gc::count;
use super::inputs::{Input, Inputs, Origin};
use super::sources;
use super::versions::{KnownRun, Versioning};
use super::wait::{Awaited, explain};
use super::{FINDING, QueueCommand};
use crate::inputs::rows::check_columns;
use crate::inputs::walk::print_skipped;
use crate::protocol::reply::{AskError, unless_refused};
use crate::worker::attempt::INLINE_BYTES_MAX;

/// Most files in one request.
const FILES_MAX: usize = 500;
/// A request gets no further files when their contents have this size.
const REQUEST_BYTES: usize = 4 * 1024 * 1024;
/// How many files are downloaded or uploaded at the same time.
const TRANSFERS_MAX: usize = 4;

/// How files are sent.
#[derive(Clone, Copy, Default)]
pub(super) struct SendOptions {
    /// More files will be added to the submission later.
    pub(super) stays_open: bool,
    /// Which results of files that the queue knows are made again.
    pub(super) again: Option<Again>,
    /// The queue remembers the files even after it has removed their items.
    pub(super) remember: bool,
    /// The queue has the contents already.
    pub(super) are_known: bool,
    pub(super) versioning: Option<Versioning>,
}

impl SendOptions {
    /// Whether this call takes responsibility for all items of an earlier submission.
    fn continues(self, known: &KnownRun) -> bool {
        match self.versioning {
            Some(_) => known.is_part_of_call(),
            None => known.is_covered(),
        }
    }
}

impl QueueCommand<'_> {
    pub(super) async fn submit(&self) -> Result<u8> {
        if self.matches.get_flag("watch") {
            return self.watch().await;
        }
        let mut inputs = sources::find(self.matches).await?;
        let meta = sources::flag_meta(self.matches);
        for input in &mut inputs.files {
            sources::add_meta(input, &meta)?;
        }
        print_skipped(&inputs.skipped);
        let is_incomplete = inputs.is_incomplete();
        ensure!(
            !inputs.files.is_empty() || !is_incomplete,
            "nothing was submitted, because no file can be read"
        );

        // A queue that cannot be reached at first is an error. Later the command waits for its return.
        unless_refused(self.client.ask(ask::Known(Vec::new())).await)?;
        let Inputs { files, .. } = inputs;
        if self.matches.contains_id("rows") {
            self.ensure_columns(&files).await?;
        }
        let options = SendOptions {
            stays_open: is_incomplete,
            versioning: self.versioning().await?,
            ..SendOptions::default()
        };
        let run = self.submit_files(&files, options).await?;

        let mut code = 0;
        if self.matches.get_flag("wait") {
            let known_runs = self.known_runs(&files).await?;
            if options.versioning.is_some_and(|it| it.replaces) {
                self.restore_deleted_outputs(&known_runs).await?;
            }
            let awaited = awaited(&run, known_runs, options);
            code = self.wait_for(&awaited).await?;
            if let Some(versioning) = options.versioning.filter(|_| code == 0)
                && let Some(reason) = self.shortfall(versioning, &awaited.runs, &files).await?
            {
                explain(&reason);
                code = FINDING;
            }
        }
        if is_incomplete {
            explain(&format!(
                "submission {run} is not complete, because some files cannot be read (see above); \
                 the others are processed, but `reduce` stages wait. Correct this and repeat the \
                 command, or leave these files out with --exclude"
            ));
            return Ok(FINDING);
        }
        Ok(code)
    }

    /// Explains why the outputs differ from those of a run from scratch, although no item has failed.
    async fn shortfall(
        &self,
        versioning: Versioning,
        runs: &[String],
        files: &[Input],
    ) -> Result<Option<String>> {
        for name in runs.iter().filter(|_| versioning.joins) {
            let Some(run) = unless_refused(self.ask_with_retries(&ask::Run(name.clone())).await)?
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

        let known = self.known_runs(files).await?;
        let files = known.iter().flat_map(|known| &known.files);
        let stale = files.filter(|file| versioning.is_stale(file)).count() as u64;
        Ok((versioning.replaces && stale > 0).then(|| {
            format!(
                "the results of {} were cancelled, overwritten or outdated during this call; \
                 check that no two inputs have the same output, and repeat the command",
                count(stale, "file")
            )
        }))
    }

    /// Checks that the rows have the columns that the commands of the first stages use.
    async fn ensure_columns(&self, inputs: &[Input]) -> Result<()> {
        let pipeline = self.ask_with_retries(&ask::Pipeline).await?;
        for stage in pipeline.entries().map(|index| &pipeline.stages[index]) {
            let Some(run) = &stage.run else { continue };
            let words = [run.command.clone(), run.env.values().cloned().collect()].concat();
            let rows = inputs.iter().filter_map(|input| match &input.origin {
                Origin::Row(row) => Some((row, input.meta.clone())),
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

    /// Submits the files that the queue does not have, and prints how many it has accepted. Returns the
    /// name of the submission.
    pub(super) async fn submit_files(
        &self,
        files: &[Input],
        mut options: SendOptions,
    ) -> Result<String> {
        let mut known_runs = self.known_runs(files).await?;
        let is_repeated = !options.remember && self.matches.get_flag("again");
        let run = choose_run(self.text("run"), &known_runs, options)?;
        if is_repeated || options.versioning.is_some_and(|it| it.joins || it.renews) {
            // The results of these files have expired.
            known_runs.retain(|known| !known.name.is_empty());
        }
        if let Some(versioning) = &mut options.versioning {
            let wants_new_run =
                (versioning.replaces && self.text("run").is_some()) || options.stays_open;
            versioning.joins &=
                wants_new_run || !versioning.is_repetition(&known_runs, files.len());
        }
        if let Some(continued) = known_runs.iter().find(|known| known.name == run)
            && self.text("run").is_none()
        {
            self.refuse_changes(continued, files).await?;
        }

        let again = is_repeated.then(|| results_to_repeat(&known_runs));
        let (receipt, unlisted) = self
            .send_all(run, files, &known_runs, SendOptions { again, ..options })
            .await?;
        let Receipt { run, new, known } = receipt;
        self.print_result(
            &format!("run={run} new={new} known={known}"),
            &json!({"run": run, "new": new, "known": known}),
        )?;
        if !is_repeated && !options.remember {
            explain_known(&known_runs, options.versioning);
        }
        if unlisted > 0 && !options.remember {
            self.explain_unlisted(unlisted, is_repeated).await?;
        }
        Ok(run)
    }

    /// Sends the new files, and then the known ones if the queue has to check their results. Also returns the number
    /// of files that the queue knew without listing them.
    async fn send_all(
        &self,
        run: String,
        files: &[Input],
        known_runs: &[KnownRun],
        options: SendOptions,
    ) -> Result<(Receipt, u64)> {
        let known = known_runs.iter().flat_map(|known| &known.files);
        let runs: BTreeMap<&str, &str> =
            known.map(|it| (it.id.as_str(), it.run.as_str())).collect();
        let (mut known_files, new_files): (Vec<&Input>, Vec<&Input>) = files
            .iter()
            .partition(|input| runs.contains_key(input.id.as_str()));
        let known_count = known_files.len() as u64;
        let is_checked =
            options.again.is_some() || (options.versioning.is_some() && !options.remember);
        known_files.retain(|input| is_checked && !runs[input.id.as_str()].is_empty());

        let first = SendOptions {
            stays_open: options.stays_open || !known_files.is_empty(),
            again: None,
            ..options
        };
        let mut receipt = self.send(run, &new_files, first).await?;
        self.ensure_kept(&receipt).await?;
        if !known_files.is_empty() {
            let second = SendOptions {
                are_known: true,
                ..options
            };
            let sent = self.send(receipt.run.clone(), &known_files, second).await;
            sent.context("submitting the files that the queue knows already failed")?;
        }
        let unlisted = receipt.known;
        receipt.known += known_count;
        Ok((receipt, unlisted))
    }

    /// Prints a note about known files if the queue runs an earlier version, which cannot list or repeat them.
    async fn explain_unlisted(&self, files: u64, is_repeated: bool) -> Result<()> {
        if self.known(Vec::new()).await?.is_some() {
            return Ok(());
        }
        let files = count(files, "file");
        ensure!(
            !is_repeated,
            "not processed again: {files}, because the queue runs an earlier version without \
             --again; upgrade the queue, or change the files, for example with `touch`"
        );
        explain(&format!(
            "submitted before: {files}. The queue runs an earlier version, so --wait neither waits \
             for these files nor counts them"
        ));
        Ok(())
    }

    /// Fails if the queue has lost files between two requests of this call, as a queue on Redis can in a failover.
    async fn ensure_kept(&self, receipt: &Receipt) -> Result<()> {
        let request = ask::Run(receipt.run.clone());
        let Some(run) = unless_refused(self.ask_with_retries(&request).await)? else {
            return Ok(());
        };
        // Queues of earlier versions do not count submitted files.
        ensure!(
            run.submitted == 0 || run.submitted >= receipt.new,
            "the queue has accepted {} files and has only {} of them, because its store has lost \
             data; cancel the submission {}, and repeat the command with --again",
            receipt.new,
            run.submitted,
            receipt.run
        );
        Ok(())
    }

    /// Queries which submissions have some of the files.
    async fn known_runs(&self, files: &[Input]) -> Result<Vec<KnownRun>> {
        let mut items: BTreeMap<String, Vec<KnownItem>> = BTreeMap::new();
        for some in files.chunks(IDS_MAX) {
            let ids = some.iter().map(|input| input.id.clone()).collect();
            let Some(known) = self.known(ids).await? else {
                return Ok(Vec::new());
            };
            for item in known {
                items.entry(item.run.clone()).or_default().push(item);
            }
        }

        let mut runs = Vec::new();
        for (name, files) in items {
            if name.is_empty() {
                // The queue has removed the items, but remembers the files.
                let run = Run::default();
                runs.push(KnownRun { name, run, files });
                continue;
            }
            // A submission is forgotten when all of it ended long ago.
            let request = ask::Run(name.clone());
            if let Some(run) = unless_refused(self.ask_with_retries(&request).await)? {
                runs.push(KnownRun { name, run, files });
            }
        }
        Ok(runs)
    }

    /// Fails if an interrupted submission has earlier versions of the files, and a stage collects all of
    /// its files.
    async fn refuse_changes(&self, interrupted: &KnownRun, files: &[Input]) -> Result<()> {
        if interrupted.run.submitted <= interrupted.files.len() as u64 {
            return Ok(());
        }
        let pipeline = self.ask_with_retries(&ask::Pipeline).await?;
        if !pipeline.stages.iter().any(Stage::collects_runs) {
            return Ok(());
        }

        let ids: BTreeSet<&str> = files.iter().map(|input| input.id.as_str()).collect();
        let names: BTreeSet<&str> = files.iter().map(|input| input.name.as_str()).collect();
        let mut choice = Choice {
            run: Some(interrupted.name.clone()),
            ..Choice::default()
        };
        loop {
            let request = ask::List(choice.clone());
            let page = self.ask_with_retries(&request).await?;
            let submitted = page.items.iter().filter(|item| item.id == item.root);
            for item in submitted.filter(|item| !ids.contains(item.id.as_str())) {
                if names.contains(item.name.as_str()) {
                    bail!(
                        "nothing was submitted: submission {run} was interrupted, and {file} has \
                         changed since then, so a `reduce` stage would get both versions; to \
                         continue anyway, add `--run {run}`",
                        run = interrupted.name,
                        file = item.name
                    );
                }
            }
            choice.after = page.next;
            if choice.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Sends files to a submission, and closes it unless it stays open.
    pub(super) async fn send(
        &self,
        run: String,
        files: &[&Input],
        options: SendOptions,
    ) -> Result<Receipt> {
        let mut receipt = Receipt {
            run,
            new: 0,
            known: 0,
        };
        let mut progress = management::Progress::new("files submitted", files.len());
        let moment = moment();
        let mut sent = 0;
        loop {
            let part = self
                .send_part(&receipt.run, &files[sent..], &moment, options)
                .await;
            let (count, accepted) = match part {
                Err(error) if sent > 0 => {
                    let run = &receipt.run;
                    let all = files.len();
                    return Err(error.context(format!(
                        "submission {run} is not complete: the queue has {sent} of {all} new \
                         files; repeat the command to send the others"
                    )));
                }
                part => part?,
            };
            sent += count;
            progress.step(count);
            receipt.run = accepted.run;
            receipt.new += accepted.new;
            receipt.known += accepted.known;
            if sent == files.len() {
                return Ok(receipt);
            }
        }
    }

    /// Sends the first of these files, as many as one request may have.
    async fn send_part(
        &self,
        run: &str,
        files: &[&Input],
        moment: &str,
        options: SendOptions,
    ) -> Result<(usize, Receipt)> {
        let part = &files[..part_length(files)];
        let contents =
            stream::iter(part).map(|input| self.content(input, moment, options.are_known));
        let contents: Vec<Content> = contents.buffered(TRANSFERS_MAX).try_collect().await?;
        let delay = self.matches.get_one::<Duration>("delay");

        let mut items = Vec::new();
        for (input, content) in part.iter().zip(contents) {
            let file = File {
                name: input.name.clone(),
                size: input.size,
                content,
                ..File::default()
            };
            items.push(Submitted {
                id: input.id.clone(),
                files: vec![file],
                meta: input.meta.clone(),
                priority: self.matches.get_one("priority").copied().unwrap_or(0),
                delay_ms: delay.copied().map_or(0, millis),
                remember: options.remember,
                again: options.again,
                version: options.versioning.map(|it| it.version_of(input)),
                ..Submitted::default()
            });
        }

        let count = items.len();
        let submission = Submission {
            run: run.to_owned(),
            more: count < files.len() || options.stays_open,
            items,
        };
        Ok((count, self.send_submission(submission).await?))
    }

    /// Sends a submission, and repeats it without `remember` if the queue is of a version that refuses this member.
    async fn send_submission(&self, mut submission: Submission) -> Result<Receipt> {
        static EXPLAINED: Once = Once::new();

        let request = ask::Submit(submission.clone());
        match self.ask_with_retries(&request).await {
            Err(AskError::Refused(reason)) if reason.contains("unknown field `remember`") => {}
            reply => return Ok(reply?),
        }
        EXPLAINED.call_once(|| {
            explain(
                "the queue runs an earlier version, and forgets finished files after `retention`; \
                 if this command is restarted after that time, the files are processed again",
            );
        });
        for item in &mut submission.items {
            item.remember = false;
        }
        let request = ask::Submit(submission);
        Ok(self.ask_with_retries(&request).await?)
    }
}

/// What `--wait` waits for: all given files, whichever call has submitted them.
fn awaited(run: &str, known_runs: Vec<KnownRun>, options: SendOptions) -> Awaited {
    let mut awaited = Awaited {
        runs: vec![run.to_owned()],
        files: Vec::new(),
        is_incomplete: options.stays_open,
    };
    for known in known_runs {
        if known.name == run || known.name.is_empty() {
            continue;
        }
        if options.continues(&known) && !known.run.open {
            awaited.runs.push(known.name);
        } else {
            let ids = known.files.into_iter().map(|file| file.id);
            awaited.files.extend(ids);
        }
    }
    awaited
}

/// How many of these files go into the next request.
fn part_length(files: &[&Input]) -> usize {
    let mut bytes = 0;
    let fitting = files.iter().take(FILES_MAX).take_while(|input| {
        let fits = bytes < REQUEST_BYTES;
        if input.size <= INLINE_BYTES_MAX {
            bytes += input.size as usize;
        }
        bytes += serde_json::to_vec(&input.meta).map_or(0, |meta| meta.len());
        fits
    });
    fitting.count()
}

/// The meaning of `--again`: only what is missing or outdated, or else everything.
fn results_to_repeat(known_runs: &[KnownRun]) -> Again {
    let mut files = known_runs.iter().flat_map(|known| &known.files);
    if files.any(|file| file.outdated + file.dead + file.cancelled > 0) {
        Again::Outdated
    } else {
        Again::All
    }
}

/// Explains why files are not processed, and how they can be.
fn explain_known(known_runs: &[KnownRun], versioning: Option<Versioning>) {
    let is_refreshed = |file: &KnownItem| {
        versioning.is_some_and(|it| it.is_stale(file) || (it.joins && file.outdated > 0))
    };
    let files = known_runs.iter().flat_map(|known| &known.files);
    let files = files.filter(|file| !is_refreshed(file));
    let failed = files.clone().filter(|file| file.dead > 0).count() as u64;
    let outdated = files.clone().filter(|file| file.outdated > 0).count() as u64;
    let finished = files.filter(|file| file.left == 0).count() as u64;
    if failed > 0 {
        explain(&format!(
            "dead-lettered earlier: {}; `logs` shows why. To retry, use `requeue` or add --again",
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

/// The submission to which new files go: one that was interrupted, or else a new one.
fn choose_run(named: Option<String>, known: &[KnownRun], options: SendOptions) -> Result<String> {
    let interrupted = known
        .iter()
        .filter(|known| known.run.open && options.continues(known))
        .max_by_key(|known| known.files.len());
    match (named, interrupted) {
        (Some(name), Some(other)) if other.name != name => bail!(
            "nothing was submitted: {} of these files belong to submission {other}, which was \
             interrupted and is not complete; continue it with `--run {other}`",
            other.files.len(),
            other = other.name
        ),
        (Some(name), _) => Ok(name),
        (None, Some(other)) => Ok(other.name.clone()),
        (None, None) => Ok(moment()),
    }
}

/// A name that no other call has.
pub(super) fn moment() -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{:x}", now.as_micros())
}
