//! Keeps the latest transactions, to write them again if a replica without them becomes the primary server.

use std::collections::VecDeque;

use crate::store::queue_store::Changes;

/// Total size of the transactions that are kept.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The latest transactions without a gap, each with the version of the queue before it.
#[derive(Default)]
pub(super) struct RecentTransactions {
    transactions: VecDeque<(u64, Changes)>,
    bytes: usize,
}

impl RecentTransactions {
    /// Adds the transaction that follows this version, and forgets the oldest ones if there are too many.
    pub(super) fn push(&mut self, version: u64, changes: Changes) {
        self.bytes += size(&changes);
        self.transactions.push_back((version, changes));
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.transactions.pop_front()
        {
            self.bytes -= size(&oldest);
        }
    }

    /// All transactions that follow this version. `None` if the first of them is not kept.
    pub(super) fn since(&self, version: u64) -> Option<impl Iterator<Item = &(u64, Changes)>> {
        let first = self
            .transactions
            .iter()
            .position(|(before, _)| *before == version)?;
        Some(self.transactions.range(first..))
    }
}

fn size(changes: &Changes) -> usize {
    changes
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len))
        .sum()
}
