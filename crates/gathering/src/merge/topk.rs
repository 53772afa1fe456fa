//! The merger `topk`: chooses the best entries of all shards, and checks that the leaves have sent enough of them.
//!
//! A leaf sends only its best entries. The result is right if all entries that the leaf has left out rank behind
//! the end of the result. They do if the leaf has left out nothing, or if its list is sorted and reaches the end
//! of the result.

use std::collections::HashSet;

use serde_json::value::RawValue;

use super::builtin::{Document, entries_and_lengths};
use super::finding::Finding;
use super::page::Page;
use super::ranking::{SortField, check_places, rank_of_each, ranked};
use super::total::{Total, apparent_limit};
use crate::json::{Pointer, canonical, is_null, joined};

/// The options of the merger `topk`.
#[derive(Clone, Debug, PartialEq)]
pub struct TopK {
    /// Where an answer has its list of entries.
    pub at: Pointer,
    /// The fields by which entries are sorted, the most important one first.
    pub by: Vec<SortField>,
    /// Number of entries in the result.
    pub n: usize,
    /// Number of best entries that are skipped.
    pub offset: usize,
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
        let (entries, lengths) = entries_and_lengths(documents, &self.at);
        check_places(&entries, &self.by, self.n)?;

        let ranking = ranked(&entries, &self.by);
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
        let all_ranks = rank_of_each(ranking);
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
            let is_short = self.page.is_some() && looks_cut && !reaches_end;
            // A leaf that sorts in another way, such as with `null` first, has chosen other entries than the route.
            let has_other_order = sent == self.needed() && !ranks.is_sorted();
            let has_more = self.total.has_more(document, &self.at, sent);
            if has_more.unwrap_or(is_short || has_other_order) {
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

#[cfg(test)]
mod tests;
