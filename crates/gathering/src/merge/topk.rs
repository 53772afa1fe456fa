//! The merger `topk`: chooses the best entries of all shards, and checks that the leaves have sent enough of them.
//!
//! A leaf sends only its best entries. The result is right if all entries that the leaf has left out rank behind
//! the end of the result. They do if the leaf has left out nothing, or if its list is sorted and reaches the end
//! of the result.

use std::collections::HashSet;

use serde_json::value::RawValue;

use super::builtin::{Document, Order};
use super::finding::Finding;
use super::page::Page;
use super::ranking::{check_place, ranked};
use super::total::Total;
use crate::json::{Pointer, canonical, is_null, joined, list};

/// Smallest limit of a leaf's page size that is recognised by the lengths of the lists alone.
const LIMIT_MIN: usize = 10;

/// The options of the merger `topk`.
#[derive(Clone, Debug, PartialEq)]
pub struct TopK {
    /// Where an answer has its list of entries.
    pub at: Pointer,
    /// Where an entry has the value by which it is sorted.
    pub by: Pointer,
    /// Number of entries in the result.
    pub n: usize,
    /// Number of best entries that are skipped.
    pub offset: usize,
    /// Whether the highest or the lowest values are the best.
    pub order: Order,
    /// If several entries have the same value at this place, all but the first are left out.
    pub unique: Option<Pointer>,
    /// Lets clients choose `n` and `offset`.
    pub page: Option<Page>,
    /// Where an answer says how many entries its leaf has.
    pub total: Total,
}

impl TopK {
    /// Returns the document with the chosen entries.
    ///
    /// # Errors
    /// No entry has a value to sort by.
    pub(super) fn merge(
        &self,
        documents: &[Document<'_>],
        findings: &mut Vec<Finding>,
    ) -> Result<String, String> {
        let mut entries = Vec::new();
        let mut lengths = Vec::with_capacity(documents.len());
        for (_, document) in documents {
            let shard_entries = self.at.of(document).and_then(list).unwrap_or_default();
            lengths.push(shard_entries.len());
            entries.extend(shard_entries);
        }
        check_place(&entries, &self.by, self.n)?;

        let ranking = ranked(&entries, &self.by, self.order);
        let best = self.best(&entries, &ranking);
        if self.n > 0 {
            let last_rank = best.get(self.needed() - 1).copied();
            findings.extend(self.missing_entries(documents, &lengths, &ranking, last_rank));
        }

        let chosen = best.iter().skip(self.offset);
        let chosen: Vec<&RawValue> = chosen.map(|&rank| entries[ranking[rank]]).collect();
        Ok(self.at.document(joined(&chosen)))
    }

    /// Number of entries up to the end of the result.
    fn needed(&self) -> usize {
        self.offset.saturating_add(self.n)
    }

    /// The ranks of the entries up to the end of the result, without those that `unique` drops.
    fn best(&self, entries: &[&RawValue], ranking: &[usize]) -> Vec<usize> {
        let mut seen = HashSet::new();
        let is_first = |rank: &usize| {
            let entry = entries[ranking[*rank]];
            let id = self.unique.as_ref().and_then(|unique| unique.of(entry));
            // `null` identifies no entry, just as a missing value does not.
            id.is_none_or(|id| is_null(id) || seen.insert(canonical(id)))
        };
        let ranks = (0..ranking.len()).filter(is_first);
        ranks.take(self.needed()).collect()
    }

    /// Finds a shard that may have left out entries of the result. `last_rank` is the rank of the result's last
    /// entry, or `None` if the result is not full.
    fn missing_entries(
        &self,
        documents: &[Document<'_>],
        lengths: &[usize],
        ranking: &[usize],
        last_rank: Option<usize>,
    ) -> Option<Finding> {
        let mut all_ranks = vec![0; ranking.len()];
        for (rank, &entry) in ranking.iter().enumerate() {
            all_ranks[entry] = rank;
        }
        let limit = apparent_limit(lengths);

        let mut remaining_ranks = all_ranks.as_slice();
        for (&(shard, document), &sent) in documents.iter().zip(lengths) {
            let (ranks, later_ranks) = remaining_ranks.split_at(sent);
            remaining_ranks = later_ranks;
            let reaches_end = last_rank.is_some() && ranks.last().copied() >= last_rank;
            if reaches_end && ranks.is_sorted() {
                continue;
            }

            // With `page`, the leaf was asked for a number of entries. If it has sent just so many and they do not
            // reach the end, `unique` has dropped some.
            let looks_cut = sent == self.needed() || Some(sent) == limit;
            let is_suspect = self.page.is_some() && looks_cut && !reaches_end;
            let has_more = self.total.has_more(document, &self.at, sent);
            if has_more.unwrap_or(is_suspect) {
                return Some(Finding::MissingEntries {
                    shard,
                    at: self.at.clone(),
                    sent,
                    needed: self.needed(),
                });
            }
        }
        None
    }
}

/// The length at which leaves seem to cut their lists: several lists have this round length, and none is longer.
fn apparent_limit(lengths: &[usize]) -> Option<usize> {
    let longest = *lengths.iter().max()?;
    let is_round = longest >= LIMIT_MIN && (longest.is_multiple_of(5) || longest.is_power_of_two());
    let equally_long = lengths.iter().filter(|&&length| length == longest).count();
    (is_round && equally_long > 1).then_some(longest)
}

#[cfg(test)]
mod tests;
