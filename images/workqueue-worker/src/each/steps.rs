//! Takes the [`Steps`] of a call for some inputs of `run --each`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use queue::call::{Call, KnownSubmission, Plan, Restart, Steps};
use queue::{Choice, Item, ItemId, Receipt, State, Submission, SubmissionName, ask};

use super::{Each, Planned};
use crate::protocol::reply::AskError;
use crate::rerun;
use crate::rerun::outputs::OutputCheck;
use crate::server::broker::Broker;

/// The inputs that go into the queue together.
pub(crate) struct EachSteps<'a> {
    pub(crate) each: &'a Each,
    pub(crate) broker: &'a Broker,
    pub(crate) planned: &'a [Planned],
    pub(crate) check: &'a Mutex<OutputCheck>,
    /// Whether the previous call was killed, so that this one continues it.
    pub(crate) is_restart: bool,
}

impl EachSteps<'_> {
    pub(crate) async fn enqueue(mut self) -> Result<()> {
        self.each
            .call(self.planned.len())
            .enqueue(&mut self)
            .await
            .map(drop)
    }

    fn runs_again(&self, restart: &Restart, planned: &Planned, item: &Item) -> bool {
        let each = self.each;
        // Otherwise an item that kills the whole container would cause restarts for ever.
        let is_fatal = item.state == State::Dead && self.is_restart && each.keeps_crashing(item);
        if is_fatal || each.has_run(item) {
            return false;
        }
        let lacks_output = || {
            each.is_original_again(planned)
                || (!planned.is_doubtful()
                    && each.lacks_output(planned, item, &mut self.check.lock()))
        };
        let runs_again = restart.reason(item, lacks_output).is_some();
        if !runs_again && item.state == State::Done {
            each.count_skipped(1);
        }
        runs_again
    }
}

impl Steps for EachSteps<'_> {
    /// An item has only the path of its file, so sending it costs no more than asking for it.
    async fn examine(&mut self, _: &Call) -> Result<Vec<KnownSubmission>> {
        Ok(Vec::new())
    }

    async fn submit(&mut self, plan: &Plan) -> Result<Receipt> {
        let mut receipt = Receipt::default();
        for batch in &plan.batches {
            let inputs = batch.inputs.iter().map(|at| &self.planned[*at]);
            let submission = Submission {
                run: batch.submission.clone(),
                more: batch.stays_open,
                items: inputs.map(|it| self.each.submitted(it, batch)).collect(),
            };
            let reply = self.broker.ask(ask::Submit(submission)).await;
            if let Err(refusal @ AskError::Refused(_)) = &reply {
                bail!("`run --each` cannot process its input files: {refusal}");
            }
            receipt.known += reply?.known;
        }
        Ok(receipt)
    }

    /// The call waits for the whole queue, whatever submissions it has.
    async fn look_up(&mut self) -> Result<Vec<KnownSubmission>> {
        Ok(Vec::new())
    }

    async fn restart(&mut self, restart: &Restart) -> Result<()> {
        let examined = restart.inputs.iter().map(|at| &self.planned[*at]);
        let by_id: BTreeMap<&ItemId, &Planned> = examined.map(|it| (&it.id, it)).collect();
        let choice = Choice {
            ids: by_id.keys().copied().cloned().collect(),
            ..Choice::default()
        };
        let runs_again = |item: &Item| {
            by_id
                .get(&item.id)
                .is_some_and(|it| self.runs_again(restart, it, item))
        };
        rerun::restart(self.broker, choice, runs_again)
            .await
            .context("retrying the files that an earlier call left without a result failed")
    }

    /// This was done for all inputs at once, before the worker could begin with those of an earlier call.
    async fn cancel_others(&mut self, _: &Call, _: &[SubmissionName]) -> Result<()> {
        Ok(())
    }
}
