//! Gives an item up if the Redis server works, and yet never accepts the transaction with its result.
//!
//! A failed transaction does not say which of its requests was the cause. So when workers repeat their reports, each
//! result of that transaction gets a transaction of its own.

use std::collections::BTreeMap;

use anyhow::Result;
use queue::{Failure, Outcome, Report, Request, Verdict};
use tracing::error;

use super::QueueThread;
use crate::broker::PendingRequest;
use crate::store::disk::is_full;

/// An item is given up when this number of transactions with only its result have failed.
const FAILURES_MAX: u32 = 3;

/// The id of an item and the epoch of its lease.
pub(super) type LeaseId = (String, u64);

/// The results that were part of a failed transaction.
pub(super) type Suspects = BTreeMap<LeaseId, Suspect>;

#[derive(Default)]
pub(super) struct Suspect {
    /// Failed transactions with only this result, after each of which the server accepted others at once.
    failures: u32,
    last_error: String,
}

impl QueueThread {
    /// The leases for which these requests have results. Empty for a queue in files, which accepts any transaction.
    pub(super) fn leases_with_results(&self, batch: &[PendingRequest]) -> Vec<LeaseId> {
        if !self.store.is_shared() {
            return Vec::new();
        }
        results(batch).map(lease_id).collect()
    }

    /// Notes the results of a failed transaction.
    pub(super) fn suspect(&mut self, leases: Vec<LeaseId>) {
        for lease in leases {
            self.suspects.entry(lease).or_default();
        }
    }

    /// Stores each suspected result in a transaction of its own. The transaction of the batch then answers its report
    /// as a repeated one. If a transaction fails, refuses the batch and returns when the thread must go on.
    pub(super) fn store_suspects(&mut self, batch: &mut Vec<PendingRequest>) -> Option<u64> {
        self.suspects
            .retain(|(id, epoch), _| self.queue.leased_item(id, *epoch).is_some());
        if self.suspects.is_empty() {
            return None;
        }

        let suspected =
            results(batch).filter(|report| self.suspects.contains_key(&lease_id(report)));
        for report in suspected.cloned().collect::<Vec<_>>() {
            let lease = lease_id(&report);
            let Err(error) = self.store_alone(report) else {
                continue;
            };
            let answers = batch.drain(..).map(|pending| pending.answer);
            let retry_ms = self.fail(&error, answers.collect());

            let is_server_working = self.closed.is_none() && !is_full(&error);
            let suspect = self.suspects.entry(lease).or_default();
            suspect.failures = if is_server_working {
                suspect.failures + 1
            } else {
                0
            };
            suspect.last_error = format!("{error:#}");
            return Some(retry_ms);
        }
        None
    }

    /// Stores a result, or gives its item up if this has failed too often.
    fn store_alone(&mut self, mut report: Report) -> Result<()> {
        let suspect = self.suspects.get(&lease_id(&report));
        if let Some(suspect) = suspect.filter(|suspect| suspect.failures >= FAILURES_MAX) {
            error!(
                item = report.id,
                error = suspect.last_error,
                "the result of an item cannot be stored, although the Redis server accepts other changes; the item \
                 is given up"
            );
            report.outcome = Outcome::Failed(Failure {
                cause: format!("the result cannot be stored: {}", suspect.last_error),
                verdict: Verdict::Dead,
                ..Failure::default()
            });
        }

        let now_ms = self.clock.now_ms();
        let requests = vec![Request::Report(vec![report])];
        let queue = &mut self.queue;
        self.store
            .write(|records| queue.transact(records, requests, [], now_ms))?;
        Ok(())
    }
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
