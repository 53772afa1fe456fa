//! Gathers what the queue knows about the inputs of a call.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use queue::call::KnownSubmission;
use queue::{IDS_MAX, ItemId, KnownItem, SubmissionName, ask};

use super::Submitter;
use super::inputs::{Input, Origin};
use crate::inputs::fingerprint::Fingerprint;
use crate::print::{count, explain};
use crate::protocol::calls::SUBMITTED;
use crate::protocol::reply::unless_refused;

impl Submitter {
    /// Queries which submissions have some of the inputs.
    pub(super) async fn look_up(&self, inputs: &[Input]) -> Result<Vec<KnownSubmission>> {
        self.look_up_and_visit(inputs, |_, _| {}).await
    }

    /// Does the same as [`Self::look_up`], after giving new ids to the files that only look like known ones.
    pub(super) async fn compare_with_known(
        &self,
        inputs: &mut [Input],
    ) -> Result<Vec<KnownSubmission>> {
        let mut fingerprints = BTreeMap::new();
        let note_fingerprint = |index, item: &KnownItem| {
            fingerprints.extend(Fingerprint::parse(&item.fingerprint).map(|it| (index, it)));
        };
        let submissions = self.look_up_and_visit(inputs, note_fingerprint).await?;

        let mut has_new_ids = false;
        for known in submissions.iter().flat_map(|it| &it.inputs) {
            let input = &mut inputs[known.index];
            if let Some(fingerprint) = fingerprints.remove(&known.index)
                && let Origin::File(path, Some(content)) = &mut input.origin
                && let Some(id) = content.distinguish(path, &input.id, fingerprint)
            {
                input.id = id;
                has_new_ids = true;
            }
        }
        if has_new_ids {
            return self.look_up(inputs).await;
        }
        Ok(submissions)
    }

    /// `visit` gets the position of each known input, with the queue's reply.
    pub(super) async fn look_up_and_visit(
        &self,
        inputs: &[Input],
        mut visit: impl FnMut(usize, &KnownItem),
    ) -> Result<Vec<KnownSubmission>> {
        let mut by_name: BTreeMap<SubmissionName, KnownSubmission> = BTreeMap::new();
        for (number, some) in inputs.chunks(IDS_MAX).enumerate() {
            let ids = some.iter().map(|input| &input.id);
            let known = self.queue.known(ids.clone().cloned().collect()).await?;
            let indexes: BTreeMap<&ItemId, usize> = ids.zip(number * IDS_MAX..).collect();
            for mut item in known {
                if let Some(&index) = indexes.get(&item.id) {
                    visit(index, &item);
                    // Only the blobs that a client has uploaded can be restored.
                    item.blob.take_if(|key| !key.starts_with(SUBMITTED));
                    by_name
                        .entry(item.run.clone())
                        .or_default()
                        .add(index, item);
                }
            }
        }

        let mut submissions = Vec::new();
        for (name, mut known) in by_name {
            known.name = name;
            if !known.has_expired() {
                // A submission is forgotten when all of it ended long ago.
                let request = ask::SubmissionStatus(known.name.clone());
                match unless_refused(self.queue.ask_with_retries(&request).await)? {
                    Some(status) => known.status = status,
                    None => continue,
                }
            }
            submissions.push(known);
        }
        Ok(submissions)
    }

    /// Uploads the known inputs whose blobs were lost, and marks them as restored.
    pub(super) async fn restore_blobs(
        &self,
        inputs: &[Input],
        known: &mut [KnownSubmission],
    ) -> Result<()> {
        let stored: Vec<_> = known
            .iter()
            .flat_map(|it| &it.inputs)
            .filter_map(|it| Some((&inputs[it.index], it.blob.as_deref()?)))
            .collect();
        if stored.is_empty() {
            return Ok(());
        }

        let restored = self.restore_missing(&stored).await?;
        let restored: BTreeSet<ItemId> = restored.iter().map(|input| input.id.clone()).collect();
        if !restored.is_empty() {
            let files = count(restored.len() as u64, "file");
            explain(&format!(
                "missing in the queue's blob store, and uploaded again: {files}"
            ));
        }
        for input in known.iter_mut().flat_map(|it| &mut it.inputs) {
            input.is_restored = restored.contains(&inputs[input.index].id);
        }
        Ok(())
    }
}
