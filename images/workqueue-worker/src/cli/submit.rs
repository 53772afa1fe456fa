//! `submit`: sends files to the queue.
//!
//! A submission has all files of a call. They are sent in parts, so a call that is interrupted leaves a
//! submission that is open. The next call with these files finds it and sends the rest.

use std::collections::BTreeSet;
use std::sync::Once;

use anyhow::{Context, Result, bail, ensure};
use management::duration::millis;
use queue::pipeline::Stage;
use queue::{Again, Choice, File, Receipt, RunName, Submission, Submitted, ask};
use serde_json::json;

use super::Submitter;
use super::inputs::{Input, Origin};
use super::versions::{KnownRun, Versioning};
use crate::inputs::rows::check_columns;
use crate::print::{count, explain};
use crate::protocol::refusal::RefusalKind;
use crate::protocol::reply::{AskError, unless_refused};
use crate::worker::attempt::INLINE_BYTES_MAX;

/// Most files in one request.
const FILES_MAX: usize = 500;
/// A request gets no further files when their contents have this size.
const REQUEST_BYTES: usize = 4 * 1024 * 1024;

/// How files are sent.
#[derive(Clone, Copy, Default)]
pub(super) struct SendOptions {
    /// More files will be added to the submission later.
    pub(super) stays_open: bool,
    /// Which results of files that the queue knows are made again.
    pub(super) again: Option<Again>,
    /// The call reruns every stage, so the results for other versions of its inputs are invalid too.
    pub(super) invalidates_all: bool,
    /// The queue remembers the files even after it has removed their items.
    pub(super) remember: bool,
    /// The queue has the contents already.
    pub(super) are_known: bool,
    pub(super) versioning: Option<Versioning>,
    /// The queue stores fingerprints and lists obsolete outputs.
    pub(super) tracks_outputs: bool,
    /// The queue looks up the records of single outputs.
    pub(super) tracks_files: bool,
    /// The queue has rejected the last edit of its configuration file.
    pub(super) is_edit_rejected: bool,
}

impl SendOptions {
    /// Whether a stage overwrites published files.
    pub(super) fn replaces(self) -> bool {
        self.versioning.is_some_and(|it| it.replaces)
    }

    /// Whether this call takes responsibility for all items of an earlier submission.
    pub(super) fn continues(self, known: &KnownRun) -> bool {
        match self.versioning {
            Some(_) => known.is_part_of_call(),
            None => known.is_covered(),
        }
    }
}

impl Submitter {
    /// Checks that the rows have the columns that the commands of the first stages use.
    pub(super) async fn ensure_columns(&self, inputs: &[Input]) -> Result<()> {
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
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

    /// Submits the files that the queue does not have, and prints how many it has accepted. Returns the
    /// name of the submission, and what the queue knew about the files before.
    pub(super) async fn submit_files(
        &self,
        files: &mut [Input],
        mut options: SendOptions,
    ) -> Result<(RunName, Vec<KnownRun>)> {
        let mut known_runs = self.compare_with_known(files).await?;
        self.repair(files, &mut known_runs).await?;
        let has_from = self.args.from.is_some();
        let is_repeated = !options.remember && self.args.again;
        let run = choose_run(self.args.run.clone(), &known_runs, options)?;
        if is_repeated || has_from || options.versioning.is_some_and(|it| it.joins || it.renews) {
            // The results of these files have expired.
            known_runs.retain(|known| !known.name.is_empty());
        }
        if let Some(versioning) = &mut options.versioning {
            let wants_new_run =
                (versioning.replaces && self.args.run.is_some()) || options.stays_open;
            versioning.joins &=
                wants_new_run || !versioning.is_repetition(&known_runs, files.len());
        }
        if let Some(continued) = known_runs.iter().find(|known| known.name == run)
            && self.args.run.is_none()
        {
            self.refuse_changes(continued, files).await?;
        }

        let again = is_repeated.then(|| {
            if self.queue.policy.always_renews() {
                Again::All
            } else {
                results_to_repeat(&known_runs)
            }
        });
        let (receipt, unlisted) = self
            .send_all(
                run,
                files,
                &known_runs,
                SendOptions {
                    again,
                    invalidates_all: again == Some(Again::All),
                    ..options
                },
            )
            .await?;
        let Receipt { run, new, known } = receipt;
        if self.queue.policy.shows_submissions() {
            self.queue.print_result(
                &format!("run={run} new={new} known={known}"),
                &json!({"run": run, "new": new, "known": known}),
            )?;
        }
        if unlisted > 0 && !options.remember {
            self.explain_unlisted(unlisted, is_repeated).await?;
        }
        Ok((run, known_runs))
    }

    /// Uploads the known files whose blobs were lost, and restarts those of them that have failed.
    async fn repair(&self, files: &[Input], known_runs: &mut [KnownRun]) -> Result<()> {
        let stored: Vec<_> = known_runs
            .iter()
            .flat_map(|known| &known.files)
            .filter_map(|file| Some((&files[file.index], file.blob.as_deref()?)))
            .collect();
        if stored.is_empty() {
            return Ok(());
        }
        let restored = self.restore_missing(&stored).await?;
        let restored_ids: BTreeSet<_> = restored.iter().map(|input| input.id.clone()).collect();
        if !restored_ids.is_empty() {
            let files = count(restored_ids.len() as u64, "file");
            explain(&format!(
                "missing in the queue's blob store, and uploaded again: {files}"
            ));
        }

        for known in known_runs {
            let mut failed = Vec::new();
            for file in &mut known.files {
                let input = &files[file.index];
                if file.has_failed && restored_ids.contains(&input.id) {
                    file.has_failed = false;
                    file.has_ended = false;
                    failed.push(input);
                }
            }
            if !failed.is_empty() {
                let options = SendOptions {
                    stays_open: known.run.open,
                    are_known: true,
                    // The intermediate results were probably lost together with the input.
                    again: Some(Again::All),
                    ..SendOptions::default()
                };
                self.send(known.name.clone(), &failed, options).await?;
            }
        }
        Ok(())
    }

    /// Sends the new files, and then the known ones if the queue has to check their results. Also returns the number
    /// of files that the queue knew without listing them.
    async fn send_all(
        &self,
        run: RunName,
        files: &[Input],
        known_runs: &[KnownRun],
        options: SendOptions,
    ) -> Result<(Receipt, u64)> {
        let mut runs: Vec<Option<&KnownRun>> = vec![None; files.len()];
        for known in known_runs {
            for file in &known.files {
                runs[file.index] = Some(known);
            }
        }
        let known_count = runs.iter().flatten().count() as u64;
        let is_checked = options.again.is_some()
            || self.args.from.is_some()
            || (options.versioning.is_some() && !options.remember);
        let mut new_files = Vec::new();
        let mut known_files = Vec::new();
        for (input, known) in files.iter().zip(runs) {
            match known {
                None => new_files.push(input),
                Some(known) if is_checked && !known.name.is_empty() => known_files.push(input),
                Some(_) => {}
            }
        }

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
            self.send(receipt.run.clone(), &known_files, second)
                .await
                .context("submitting the files that the queue knows already failed")?;
        }
        let unlisted = receipt.known;
        receipt.known += known_count;
        Ok((receipt, unlisted))
    }

    /// Prints a note about known files if the queue runs an earlier version, which cannot list or repeat them.
    async fn explain_unlisted(&self, files: u64, is_repeated: bool) -> Result<()> {
        if self.queue.known(Vec::new()).await?.is_some() {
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
        let Some(run) = unless_refused(self.queue.ask_with_retries(&request).await)? else {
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

    /// Fails if an interrupted submission has earlier versions of the files, and a stage collects all of
    /// its files.
    async fn refuse_changes(&self, interrupted: &KnownRun, files: &[Input]) -> Result<()> {
        if interrupted.run.submitted <= interrupted.files.len() as u64 {
            return Ok(());
        }
        let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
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
            let page = self.queue.ask_with_retries(&request).await?;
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
        run: RunName,
        files: &[&Input],
        options: SendOptions,
    ) -> Result<Receipt> {
        let mut receipt = Receipt {
            run,
            new: 0,
            known: 0,
        };
        let mut progress = management::Progress::new("files submitted", files.len());
        let unique_name = unique_run_name();
        let mut sent = 0;
        loop {
            let part = self
                .send_part(&receipt.run, &files[sent..], &unique_name, options)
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
            if self.queue.policy.shows_submissions() || files.len() > FILES_MAX {
                progress.step(count);
            }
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
        run: &RunName,
        files: &[&Input],
        unique_name: &str,
        options: SendOptions,
    ) -> Result<(usize, Receipt)> {
        let part = &files[..part_length(files)];
        let contents = self.contents(part, unique_name, options.are_known).await?;

        // The ids of `make` cover the content already.
        let has_fingerprints = options.tracks_outputs && !self.queue.policy.has_portable_ids();
        let mut invalidates = Vec::from_iter(self.args.from.clone());
        if options.invalidates_all && options.replaces() {
            let pipeline = self.queue.ask_with_retries(&ask::Pipeline).await?;
            invalidates.extend(pipeline.entries().map(|at| pipeline[at].name.clone()));
        }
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
                priority: self.args.priority.unwrap_or(0),
                delay_ms: self.args.delay.map_or(0, millis),
                remember: options.remember,
                again: options.again,
                again_from: self.args.from.clone().filter(|_| options.are_known),
                fingerprint: if has_fingerprints {
                    input.fingerprint()
                } else {
                    String::new()
                },
                version: options
                    .versioning
                    .map(|it| it.version_of(input, &self.args, &invalidates)),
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
        match self.queue.ask_with_retries(&request).await {
            Err(AskError::Refused(refusal)) if refusal.kind == RefusalKind::UnknownRemember => {}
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
        Ok(self.queue.ask_with_retries(&request).await?)
    }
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

/// The meaning of `submit --again`: the outdated results after a change of the pipeline, or else everything.
fn results_to_repeat(known_runs: &[KnownRun]) -> Again {
    let files = known_runs.iter().flat_map(|known| &known.files);
    if !files.clone().any(|file| file.is_outdated) {
        return Again::All;
    }

    let skipped = files.filter(|file| !file.is_outdated && !file.has_failed && !file.is_lost);
    let skipped = match skipped.count() {
        0 => "the stages before the changed ones".to_owned(),
        files => count(files as u64, "file"),
    };
    explain(&format!(
        "the pipeline was changed, so --again recomputes only outdated results, and skips {skipped}. To rerun \
         everything, repeat the command when it has finished, or use --from with the first stage"
    ));
    Again::Outdated
}

/// The submission to which new files go: one that was interrupted, or else a new one.
fn choose_run(named: Option<RunName>, known: &[KnownRun], options: SendOptions) -> Result<RunName> {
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
        (None, None) => Ok(unique_run_name().into()),
    }
}

/// A name that no other call has.
pub(super) fn unique_run_name() -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{:x}", now.as_micros())
}
