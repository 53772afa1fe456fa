//! Compares the files that the rows of a call name with the queue's records, and updates those.

use std::collections::HashMap;

use anyhow::Result;
use queue::call::{Call, KnownSubmission, Repeat};
use queue::pipeline::Pipeline;

use super::Submitter;
use super::call::CallState;
use super::inputs::{Input, Origin};
use crate::inputs::named_files::{Commands, NamedFiles, Rules};
use crate::protocol::reply::AskError;
use crate::rerun::left_behind::explain_left_behind;
use crate::rerun::output_directories;

impl Submitter {
    pub(super) fn named_files(&self, call: &Call) -> NamedFiles {
        if !self.args.inputs.rows.has_table() {
            return NamedFiles::default();
        }
        let rules = Rules {
            compares_times: !self.queue.policy.has_portable_ids(),
            sees_all_files: self.queue.policy.shares_files_with_worker(),
            repeats: call.request.repeat == Repeat::Again,
        };
        NamedFiles::new(&call.queue.pipeline, rules)
    }

    /// Does the same as [`Self::look_up`], gives the rows their fingerprints, and marks those whose files have changed.
    pub(super) async fn compare_rows(
        &self,
        inputs: &mut [Input],
        files: &mut NamedFiles,
    ) -> Result<Vec<KnownSubmission>> {
        let mut fingerprints = HashMap::new();
        let mut submissions = self
            .look_up_and_visit(inputs, |index, item| {
                fingerprints.insert(index, item.fingerprint.clone());
            })
            .await?;

        let mut is_known = vec![false; inputs.len()];
        for submission in &mut submissions {
            let ended = match submission.has_expired() {
                true => Commands::EndedLongAgo,
                false => Commands::EndedAt(submission.status.changed_at),
            };
            for known in &mut submission.inputs {
                let Input {
                    origin: Origin::Row(row),
                    meta,
                    ..
                } = &mut inputs[known.index]
                else {
                    continue;
                };
                let earlier = fingerprints.remove(&known.index).unwrap_or_default();
                let commands = if known.has_ended {
                    ended
                } else {
                    Commands::Unfinished
                };
                row.files = files.compare(meta, Some((&earlier, commands)));
                known.has_changed = row.files.has_changed;
                known.has_new_fingerprint = *row.files.fingerprint != *earlier;
                is_known[known.index] = true;
            }
        }
        for (input, _) in inputs
            .iter_mut()
            .zip(is_known)
            .filter(|(_, is_known)| !is_known)
        {
            if let Origin::Row(row) = &mut input.origin {
                row.files = files.compare(&input.meta, None);
            }
        }
        Ok(submissions)
    }

    /// Records the files as the commands of this call have left them, so that these changes cause no rerun.
    pub(super) async fn update_rows(&self, state: &CallState, inputs: &[Input]) -> Result<()> {
        let rows = inputs.iter().filter(|_| !state.named_files.is_empty());
        let rows = rows.filter_map(|input| {
            Some((
                input,
                input.meta.clone(),
                input.row()?.files.fingerprint.clone(),
            ))
        });
        let mut updated = Vec::new();
        for (input, fingerprint) in state.named_files.after_commands(rows) {
            let mut input = input.clone();
            if let Origin::Row(row) = &mut input.origin {
                row.files.fingerprint = fingerprint;
            }
            updated.push(input);
        }
        if updated.is_empty() {
            return Ok(());
        }
        match self
            .send(&state.enqueued.update(updated.len()), &updated, None)
            .await
        {
            // A row from a pipe has expired during the call.
            Err(error) if matches!(error.downcast_ref(), Some(AskError::Refused(_))) => Ok(()),
            result => result.map(drop),
        }
    }

    pub(super) fn explain_left_behind(&self, pipeline: &Pipeline, inputs: &[Input]) {
        if self.args.wait && self.args.inputs.rows.has_table() {
            explain_left_behind(
                inputs.iter().filter_map(Input::row),
                &output_directories(pipeline),
            );
        }
    }
}
