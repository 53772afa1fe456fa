//! Sends the batches of a call to the queue.
//!
//! A batch is sent in parts, so a call that is interrupted leaves a submission that is open. The next call with these
//! inputs finds that submission, and sends the rest.

use std::collections::BTreeSet;
use std::thread;

use anyhow::{Context, Result, ensure};
use management::duration::millis;
use queue::call::{Batch, InputKeys, Payload, Plan};
use queue::{File, Receipt, Submission, Submitted, ask, meta_variant};
use serde_json::json;
use tokio::sync::oneshot;

use super::Submitter;
use super::inputs::{Input, Origin};
use super::sources::flag_meta;
use crate::protocol::reply::unless_refused;
use crate::worker::attempt::INLINE_BYTES_MAX;

/// Most files in one request.
const FILES_MAX: usize = 500;
/// A request gets no further files when their contents have this size.
const REQUEST_BYTES: usize = 4 * 1024 * 1024;

/// The keys of the metadata that the pipeline uses. `None` if the queue does not check them.
type UsedKeys<'a> = Option<&'a BTreeSet<String>>;

impl Submitter {
    /// Sends all batches of a plan, and prints how many inputs the queue has accepted.
    pub(super) async fn send_plan(
        &self,
        plan: &Plan,
        inputs: &[Input],
        used_keys: UsedKeys<'_>,
    ) -> Result<Receipt> {
        let mut receipt = Receipt::default();
        for batch in &plan.batches {
            let sent = self.send(batch, inputs, used_keys).await;
            if batch.payload == Payload::Known {
                sent.context("submitting the files that the queue knows already failed")?;
                continue;
            }
            let sent = sent?;
            receipt.run = sent.run;
            receipt.new += sent.new;
            receipt.known += sent.known;
            self.ensure_kept(&receipt).await?;
        }

        receipt.known += plan.known;
        if self.queue.policy.shows_submissions() {
            let Receipt { run, new, known } = &receipt;
            self.queue.print_result(
                &format!("run={run} new={new} known={known}"),
                &json!({"run": run, "new": new, "known": known}),
            )?;
        }
        Ok(receipt)
    }

    /// Fails if the queue has lost files between two requests of this call, as a queue on Redis can in a failover.
    async fn ensure_kept(&self, receipt: &Receipt) -> Result<()> {
        let request = ask::SubmissionStatus(receipt.run.clone());
        let Some(run) = unless_refused(self.queue.ask_with_retries(&request).await)? else {
            return Ok(());
        };
        ensure!(
            run.submitted >= receipt.new,
            "the queue has accepted {} files and has only {} of them, because its store has lost \
             data; cancel the submission {}, and repeat the command with --again",
            receipt.new,
            run.submitted,
            receipt.run
        );
        Ok(())
    }

    /// Sends a batch, and closes its submission unless that stays open.
    pub(super) async fn send(
        &self,
        batch: &Batch,
        inputs: &[Input],
        used_keys: UsedKeys<'_>,
    ) -> Result<Receipt> {
        let files: Vec<&Input> = batch.inputs.iter().map(|at| &inputs[*at]).collect();
        let mut receipt = Receipt::default();
        let mut progress = management::progress::Progress::new("files submitted", files.len());
        let blob_dir = unique_name();
        let mut sent = 0;
        loop {
            let (count, accepted) = match self
                .send_part(batch, &files[sent..], &blob_dir, used_keys)
                .await
            {
                Err(error) if sent > 0 => {
                    return Err(error.context(format!(
                        "submission {} is not complete: the queue has {sent} of {} new files; repeat the command to \
                         send the others",
                        batch.submission,
                        files.len()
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
        batch: &Batch,
        files: &[&Input],
        blob_dir: &str,
        used_keys: UsedKeys<'_>,
    ) -> Result<(usize, Receipt)> {
        let part = &files[..part_length(files)];
        let (contents, fingerprints) = tokio::try_join!(
            self.contents(part, blob_dir, batch.payload),
            fingerprints(if batch.has_fingerprints { part } else { &[] })
        )?;
        let mut fingerprints = fingerprints.into_iter();
        let row_variant = meta_variant(&flag_meta(&self.args));

        let mut items = Vec::new();
        for (input, content) in part.iter().zip(contents) {
            let file = File {
                name: input.name.clone(),
                size: input.size,
                content,
                ..File::default()
            };
            let mut item = Submitted {
                id: input.id.clone(),
                files: vec![file],
                meta: input.meta.clone(),
                fingerprint: fingerprints.next().unwrap_or_default(),
                priority: self.args.priority.unwrap_or(0),
                delay_ms: self.args.delay.map_or(0, millis),
                ..Submitted::default()
            };
            if let Some(row) = input.row() {
                item.fingerprint = row.files.fingerprint.to_string();
                item.absent_columns =
                    used_keys.and_then(|used| row.absent_columns(&input.meta, used));
            }
            let keys = InputKeys {
                source: Some(input.source),
                identity: input.identity,
                variant: matches!(input.origin, Origin::Row(_)).then(|| row_variant.clone()),
            };
            items.push(batch.complete(item, keys));
        }

        let submission = Submission {
            run: batch.submission.clone(),
            more: part.len() < files.len() || batch.stays_open,
            items,
        };
        let request = ask::Submit(submission);
        Ok((part.len(), self.queue.ask_with_retries(&request).await?))
    }
}

/// Reads the files in a thread that does not delay the end of an interrupted call.
async fn fingerprints(inputs: &[&Input]) -> Result<Vec<String>> {
    if inputs.is_empty() {
        return Ok(Vec::new());
    }
    let inputs = Vec::from_iter(inputs.iter().copied().cloned());
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new()
        .name("fingerprints".to_owned())
        .spawn(move || sender.send(inputs.iter().map(Input::fingerprint).collect()))?;
    Ok(receiver.await?)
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

/// A name that no other call has.
pub(super) fn unique_name() -> String {
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
    format!("{:x}", now.as_micros())
}
