//! Keeps the latest transactions, to write them again if a replica without them becomes the primary server.

use std::collections::VecDeque;

use super::Transaction;

/// Total size of the transactions that are kept.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The latest transactions without a gap, each with the version of the queue before it.
#[derive(Default)]
pub(super) struct RecentTransactions {
    transactions: VecDeque<(u64, Transaction)>,
    bytes: usize,
}

impl RecentTransactions {
    /// Adds the transaction that follows this version, and forgets the oldest ones if there are too many.
    pub(super) fn push(&mut self, version: u64, transaction: Transaction) {
        self.bytes += transaction.bytes();
        self.transactions.push_back((version, transaction));
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.transactions.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }

    /// All transactions that follow this version. `None` if the first of them is not kept.
    pub(super) fn since(&self, version: u64) -> Option<impl Iterator<Item = &(u64, Transaction)>> {
        let first = self
            .transactions
            .iter()
            .position(|(before, _)| *before == version)?;
        Some(self.transactions.range(first..))
    }
}
