//! Runs a built-in merger for one request: at once if the responses are short, and otherwise on another thread.

use std::sync::Arc;

use gathering::merge::builtin::Builtin;
use gathering::merge::merged::Merged;
use gathering::record::Record;

use crate::memory_budget::Reservation;

/// Longer responses are merged by another thread, so that other requests do not wait.
pub(super) const INLINE_BYTES_MAX: usize = 256 * 1024;
/// Shorter responses are merged without an estimate of the memory, which would take about as long as the merge. Only
/// one such merge runs at a time, and it frees its memory at once.
const UNMEASURED_BYTES_MAX: usize = 32 * 1024;

/// A merger with the responses that it merges.
pub(super) struct BuiltinMerge {
    merger: Builtin,
    pub(super) records: Vec<Record>,
    response_bytes: usize,
}

impl BuiltinMerge {
    pub(super) fn new(merger: Builtin, records: Vec<Record>) -> Arc<Self> {
        let response_bytes = records.iter().map(|record| record.body.len()).sum();
        Arc::new(Self {
            merger,
            records,
            response_bytes,
        })
    }

    /// The bytes that must be reserved for [`BuiltinMerge::merge`].
    pub(super) async fn memory_needed(self: &Arc<Self>) -> anyhow::Result<usize> {
        if self.response_bytes <= UNMEASURED_BYTES_MAX {
            return Ok(self.response_bytes);
        }
        self.run(|merger, records| Ok(merger.memory_needed(records)))
            .await
    }

    /// Merges the responses. A thread goes on after the request's timeout, so it owns the reservation.
    pub(super) async fn merge(
        self: &Arc<Self>,
        reservation: Reservation,
    ) -> anyhow::Result<Merged> {
        let merge = move |merger: &Builtin, records: &[Record]| {
            let mut merged = merger.merge(records)?;
            // The result of `first` is a leaf's response, which has its own reservation.
            if *merger != Builtin::First {
                merged.body = reservation.attach(merged.body);
            }
            Ok(merged)
        };
        self.run(merge).await
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Builtin, &[Record]) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        if self.response_bytes <= INLINE_BYTES_MAX {
            return work(&self.merger, &self.records);
        }
        let merge = Arc::clone(self);
        tokio::task::spawn_blocking(move || work(&merge.merger, &merge.records)).await?
    }
}
