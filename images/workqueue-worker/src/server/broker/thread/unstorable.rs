//! Ends requests whose transaction the Redis server never accepts, although it works. The item of such a result is
//! dead-lettered, and such a submission is refused.
//!
//! A failed transaction does not say which of its requests was the cause. So when clients repeat their requests, each
//! result and each submission of that transaction gets a transaction of its own.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use anyhow::{Error, Result};
use queue::{Epoch, Failure, ItemId, Outcome, Reply, Report, Request, TransactionResult, Verdict};
use queue_store::is_full;
use timestamps::WallMs;
use tracing::error;

use super::{QueueThread, refuse};
use crate::server::broker::PendingRequest;

const LOG_TARGET: &str = "workqueue_worker::broker::thread::unstorable";
/// A result or a submission cannot be stored when this number of transactions with nothing else have failed.
const FAILURES_MAX: u32 = 3;
/// Clients need not repeat a submission, so above this number all suspected submissions are forgotten.
const SUBMISSIONS_MAX: usize = 4096;

/// The id of an item and the epoch of its lease.
type LeaseId = (ItemId, Epoch);

/// The requests that were part of a failed transaction.
#[derive(Default)]
pub(super) struct Suspects {
    results: BTreeMap<LeaseId, Suspect>,
    /// By their [`fingerprint`].
    submissions: BTreeMap<u64, Suspect>,
}

#[derive(Default)]
struct Suspect {
    /// Failed transactions with only this request, after each of which the server accepted others at once.
    failures: u32,
    last_error: String,
}

/// The requests of a transaction that may be too large for the server.
#[derive(Default)]
pub(super) struct PossibleCauses {
    results: Vec<LeaseId>,
    submissions: Vec<u64>,
}

// === impl QueueThread ===

impl QueueThread {
    /// The results and submissions among these requests. Empty for a queue in files, which accepts any transaction.
    pub(super) fn possible_causes(&self, batch: &[PendingRequest]) -> PossibleCauses {
        if !self.store.is_shared() {
            return PossibleCauses::default();
        }
        PossibleCauses {
            results: results(batch).map(lease_id).collect(),
            submissions: batch.iter().filter_map(fingerprint).collect(),
        }
    }

    /// Notes the results and submissions of a failed transaction.
    pub(super) fn suspect(&mut self, causes: PossibleCauses) {
        for lease in causes.results {
            self.suspects.results.entry(lease).or_default();
        }
        if self.suspects.submissions.len() > SUBMISSIONS_MAX {
            self.suspects.submissions.clear();
        }
        for submission in causes.submissions {
            self.suspects.submissions.entry(submission).or_default();
        }
    }

    /// Stores each suspected result in a transaction of its own. The transaction of the batch then treats its report as
    /// a duplicate. If a transaction fails, refuses the batch and returns when the thread must go on.
    pub(super) fn store_suspected_results(
        &mut self,
        batch: &mut Vec<PendingRequest>,
    ) -> Option<WallMs> {
        let suspects = &mut self.suspects.results;
        suspects.retain(|(id, epoch), _| self.queue.leased_item(id, *epoch).is_some());
        if suspects.is_empty() {
            return None;
        }

        let suspected = results(batch).filter(|report| suspects.contains_key(&lease_id(report)));
        for report in suspected.cloned().collect::<Vec<_>>() {
            let lease = lease_id(&report);
            let Err(error) = self.store_result(report) else {
                continue;
            };
            let responses = batch.drain(..).map(|pending| pending.response);
            let retry_at = self.fail(&error, responses.collect());

            let is_open = self.closed.is_none();
            let suspect = self.suspects.results.entry(lease).or_default();
            suspect.count_failure(&error, is_open);
            return Some(retry_at);
        }
        None
    }

    /// Stores a result, or dead-letters its item if this has failed too often.
    fn store_result(&mut self, mut report: Report) -> Result<()> {
        let suspect = self.suspects.results.get(&lease_id(&report));
        if let Some(suspect) = suspect.filter(|suspect| suspect.failures >= FAILURES_MAX) {
            error!(
                target: LOG_TARGET,
                item = report.id.as_str(),
                error = suspect.last_error,
                "the result of an item cannot be stored, although the Redis server accepts other changes; the item \
                 is dead-lettered"
            );
            report.outcome = Outcome::Failed(Failure {
                cause: format!("the result cannot be stored: {}", suspect.last_error),
                verdict: Verdict::Dead,
                ..Failure::default()
            });
        }

        self.store_alone(Request::Report(vec![report]))?;
        Ok(())
    }

    /// Takes each suspected submission out of the batch, and replies to it after a transaction of its own. If a
    /// transaction fails, refuses the batch and returns when the thread must go on.
    pub(super) fn store_suspected_submissions(
        &mut self,
        batch: &mut Vec<PendingRequest>,
    ) -> Option<WallMs> {
        while let Some((pending, key, mut suspect)) = self.suspects.take_submission(batch) {
            let error = match self.store_alone(pending.request) {
                Ok(mut done) => {
                    self.publish(done.status);
                    // The caller may have gone.
                    let _ = pending.response.send(Ok(done.replies.remove(0)));
                    continue;
                }
                Err(error) => error,
            };
            let responses = batch.drain(..).map(|pending| pending.response);
            let retry_at = self.fail(&error, responses.collect());

            suspect.count_failure(&error, self.closed.is_none());
            if suspect.failures < FAILURES_MAX {
                refuse([pending.response], &suspect.last_error);
                self.suspects.submissions.insert(key, suspect);
                return Some(retry_at);
            }

            let reason = format!(
                "the submission cannot be stored, although the Redis server accepts other changes: {}; send fewer \
                 items in a request, shorten their names and keys, or raise `proto-max-bulk-len` and \
                 `client-query-buffer-limit` of the server",
                suspect.last_error
            );
            error!(target: LOG_TARGET, reason, "a submission is refused");
            // The caller may have gone.
            let _ = pending.response.send(Ok(Reply::Refused(reason)));
            return Some(retry_at);
        }
        None
    }

    /// Handles a request in a transaction of its own.
    fn store_alone(&mut self, request: Request) -> Result<TransactionResult> {
        let now = self.clock.now();
        let queue = &mut self.queue;
        self.store
            .write(|records| queue.transact(records, vec![request], [], now))
    }
}

// === impl Suspects ===

impl Suspects {
    /// Removes the first suspected submission from a batch and from the suspects. Returns it with its fingerprint.
    fn take_submission(
        &mut self,
        batch: &mut Vec<PendingRequest>,
    ) -> Option<(PendingRequest, u64, Suspect)> {
        if self.submissions.is_empty() {
            return None;
        }
        for (position, pending) in batch.iter().enumerate() {
            if let Some(key) = fingerprint(pending)
                && let Some(suspect) = self.submissions.remove(&key)
            {
                return Some((batch.remove(position), key, suspect));
            }
        }
        None
    }
}

// === impl Suspect ===

impl Suspect {
    /// Counts a failed transaction. `is_open` says whether the queue could be opened again at once.
    fn count_failure(&mut self, error: &Error, is_open: bool) {
        let is_server_working = is_open && !is_full(error);
        self.failures = if is_server_working {
            self.failures + 1
        } else {
            0
        };
        self.last_error = format!("{error:#}");
    }
}

/// A number by which a repeated submission is recognised. `None` for other requests.
fn fingerprint(pending: &PendingRequest) -> Option<u64> {
    let Request::Submit(submission) = &pending.request else {
        return None;
    };
    let mut hasher = DefaultHasher::new();
    submission.run.hash(&mut hasher);
    for item in &submission.items {
        item.id.hash(&mut hasher);
    }
    Some(hasher.finish())
}

/// The reports of attempts that have succeeded.
fn results(batch: &[PendingRequest]) -> impl Iterator<Item = &Report> {
    let reports = batch.iter().flat_map(|pending| match &pending.request {
        Request::Report(reports) => reports.as_slice(),
        _ => &[],
    });
    reports.filter(|report| matches!(report.outcome, Outcome::Done(_)))
}

fn lease_id(report: &Report) -> LeaseId {
    (report.id.clone(), report.epoch)
}
