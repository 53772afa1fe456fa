//! Shortens the responses for `topk` as they arrive, so that a request holds little memory while a shard is slow.

use std::collections::VecDeque;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use gathering::merge::builtin::Builtin;
use gathering::merge::reduce::Reduced;
use gathering::record::Record;

use super::builtin_merge::INLINE_BYTES_MAX;
use super::leaf_request::Plan;
use crate::memory_budget::{RequestMemory, Reservation};

/// A shorter response stays as it is, because it takes less memory than the buffer of its connection.
const REDUCED_BYTES_MIN: usize = 8 * 1024;

type Reduction = BoxFuture<'static, Option<(Reduced, Reservation)>>;

/// The responses of one request that wait to be reduced. They take turns, which limits the memory for sorting.
pub(super) struct Reductions<'a> {
    merger: Option<&'a Builtin>,
    memory: &'a Arc<RequestMemory>,
    /// Each reduction with the index of its record.
    waiting: VecDeque<(usize, Reduction)>,
}

impl<'a> Reductions<'a> {
    pub(super) fn new(plan: &'a Plan<'_>) -> Self {
        Self {
            merger: plan.builtin().filter(|merger| merger.can_reduce()),
            memory: &plan.memory,
            waiting: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Queues a successful response.
    pub(super) fn add(&mut self, index: usize, record: &Record) {
        let bytes = record.body.len();
        let Some(merger) = self.merger.filter(|_| bytes >= REDUCED_BYTES_MIN).cloned() else {
            return;
        };
        let body = record.body.clone();
        let mut reservation = Reservation::new(self.memory);
        let reduce = move || {
            let reduced = merger.reduce(&body, |bytes| reservation.grow_if_free(bytes))?;
            Some((reduced, reservation))
        };
        let reduction = async move {
            if bytes <= INLINE_BYTES_MAX {
                return reduce();
            }
            tokio::task::spawn_blocking(reduce).await.ok()?
        };
        self.waiting.push_back((index, Box::pin(reduction)));
    }

    /// Reduces all queued responses. If the future is dropped, the next call continues its work.
    pub(super) async fn run(&mut self, records: &mut [Record]) {
        while let Some((index, reduction)) = self.waiting.front_mut() {
            if let Some((reduced, reservation)) = reduction.await {
                let record = &mut records[*index];
                record.body = reservation.attach(reduced.body.into());
                record.omitted = reduced.omitted;
            }
            self.waiting.pop_front();
        }
    }
}
