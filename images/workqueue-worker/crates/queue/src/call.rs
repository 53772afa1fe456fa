//! Decides what a call submits, waits for and prunes, and its result.
//!
//! A *call* is one use of a front end: `submit`, one scan of its watcher, `make`, or `run --each`. The front end
//! describes itself in a [`CallRequest`], and implements the [`Steps`], which only send requests and look at files.
//! [`Call::enqueue`] takes these steps in their order, so the simulation runs the same rules as the binary.

mod conclusion;
mod facts;
mod plan;
mod request;
mod restart;
mod settled;
mod waiting;

use anyhow::Result;

pub use self::conclusion::{CallResult, Conclusion, Finding, Pruning};
pub use self::facts::{Ending, KnownInput, KnownSubmission};
pub use self::plan::{Batch, InputKeys, Payload, Plan};
pub use self::request::{Call, CallError, CallRequest, Ids, QueueSetup, Repeat};
pub use self::restart::{Reason, Restart};
pub use self::settled::SettledOutputs;
pub use self::waiting::Awaited;
use crate::id::SubmissionName;
use crate::machine::Receipt;

/// The work that a front end does for a call. Inputs are named by their positions among the inputs of the call.
pub trait Steps {
    /// Does the same as [`Steps::look_up`] before anything is sent, and compares the reply with the files.
    fn examine(&mut self, call: &Call) -> impl Future<Output = Result<Vec<KnownSubmission>>>;

    /// Sends the batches of a plan. The receipt is that of the batches with content, plus the plan's known inputs.
    fn submit(&mut self, plan: &Plan) -> impl Future<Output = Result<Receipt>>;

    /// Asks which submissions have the inputs.
    fn look_up(&mut self) -> impl Future<Output = Result<Vec<KnownSubmission>>>;

    /// Restarts the items that have ended without a usable result.
    fn restart(&mut self, restart: &Restart) -> impl Future<Output = Result<()>>;

    /// Cancels all unfinished items but those of the inputs and of these submissions.
    fn cancel_others(
        &mut self,
        call: &Call,
        spared: &[SubmissionName],
    ) -> impl Future<Output = Result<()>>;
}

/// A call whose work is in the queue.
#[derive(Debug)]
pub struct Enqueued {
    call: Call,
    submission: SubmissionName,
    /// The submissions that had some of the inputs before this call. A front end may empty this list, which is long.
    pub before: Vec<KnownSubmission>,
    /// The items that the call waits for. Empty if it does not wait.
    pub awaited: Awaited,
}

impl Call {
    /// Puts all work of the call into the queue.
    ///
    /// # Errors
    /// A step has failed. After a [`CallError`], nothing was submitted.
    pub async fn enqueue(self, steps: &mut impl Steps) -> Result<Enqueued> {
        self.ensure_supported()?;
        let mut before = steps.examine(&self).await?;
        let receipt = steps.submit(&Plan::new(&self, &mut before)?).await?;
        if let Some(restart) = Restart::of_returned_versions(&self, &before) {
            steps.restart(&restart).await?;
        }

        let mut awaited = Awaited::default();
        if self.request.waits {
            let after = steps.look_up().await?;
            awaited = Awaited::of(&self, &receipt.run, &after);
            if receipt.known > 0 {
                steps
                    .restart(&Restart::of_all_inputs(&self, &after, &awaited))
                    .await?;
            }
            if self.request.owns_queue {
                steps.cancel_others(&self, &awaited.submissions).await?;
            }
        }
        Ok(Enqueued {
            call: self,
            submission: receipt.run,
            before,
            awaited,
        })
    }
}

impl Enqueued {
    /// The known inputs whose results the call leaves as they are, unless it restarts their items.
    #[must_use]
    pub fn skipped(&self) -> Vec<&KnownInput> {
        self.call.skipped(&self.before)
    }

    /// The batch that gives so many of the inputs new fingerprints.
    #[must_use]
    pub fn update(&self, inputs: usize) -> Batch {
        Batch::update(
            &self.call,
            &self.submission,
            (0..inputs).collect(),
            Payload::Content,
        )
    }

    /// The result of a call that does not wait.
    #[must_use]
    pub fn leave(&self) -> Conclusion {
        self.with_open_submission(Conclusion::default())
    }

    /// The result of a call whose awaited items have ended.
    #[must_use]
    pub fn conclude(&self, ending: &Ending) -> Conclusion {
        self.with_open_submission(self.call.conclude(ending))
    }

    fn with_open_submission(&self, mut conclusion: Conclusion) -> Conclusion {
        if self.call.request.is_incomplete {
            conclusion.add(Finding::Incomplete(self.submission.clone()));
        }
        conclusion
    }
}
