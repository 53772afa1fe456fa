//! The merger `topk`: chooses the best entries of all shards, and checks that the leaves have sent enough of them.
//!
//! A leaf sends only its best entries. The result is right if all entries that the leaf has left out rank behind
//! the end of the result. They do if the leaf has left out nothing, or if its list is sorted and reaches the end
//! of the result.

use std::ops::Range;

use super::documents::{Document, lists, responses};
use super::error::MergeError;
use super::ranking::{Ranking, SortField};
use super::rows::{Columns, Rows};
use super::shape::Shape;
use super::total::{More, Total, apparent_limit};
use super::warning::MergeWarning;
use crate::json::{Json, Pointer};
use crate::record::Record;

/// The options of the merger `topk`.
#[derive(Clone, Debug, PartialEq)]
pub struct TopK {
    /// Where a response has its list of entries.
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
    /// Where a response has the leaf's total number of entries.
    pub total: Total,
}

/// The parameters of a page, and their limit.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// Parameter with the number of entries.
    pub n: Parameter,
    /// Parameter with the number of entries to skip.
    pub offset: Option<Parameter>,
    /// Greatest sum of both.
    pub max: usize,
}

/// Where a request has a number that chooses the page.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Parameter {
    /// In the query of the URL, under this name.
    Query(String),
    /// At this place of the JSON body.
    Body(Pointer),
}

/// The list of one shard.
struct ShardList {
    rows: Range<usize>,
    /// The length of the list before it was reduced.
    sent: usize,
}

impl TopK {
    /// Returns the document with the chosen entries. `documents` are the bodies of `records`.
    ///
    /// # Errors
    /// No entry has a value to sort by.
    pub(super) fn merge(
        &self,
        documents: &[Document<'_>],
        records: &[Record],
        warnings: &mut Vec<MergeWarning>,
    ) -> Result<String, MergeError> {
        let lists: Vec<Json<'_>> = lists(documents, &self.at).collect();
        let rows = Rows::read(&lists, &self.columns())?;
        let mut ranking = self.ranking(&rows);
        let mut shard_lists = Vec::with_capacity(documents.len());
        let mut begin = 0;
        for (length, record) in rows.lengths.iter().zip(responses(records)) {
            let rows = begin..begin + length;
            begin = rows.end;
            let omitted = record.omitted.iter().find(|omitted| omitted.at == self.at);
            match omitted {
                Some(omitted) => ranking.count_original(omitted),
                None => ranking.count(rows.clone()),
            }
            let sent = omitted.map_or(*length, |omitted| omitted.sent);
            shard_lists.push(ShardList { rows, sent });
        }
        ranking.check_pointers(self.n)?;

        let best = ranking.best(rows.all(), self.needed());
        if self.n > 0 {
            let end = best.get(self.needed() - 1).copied();
            warnings.extend(self.missing_entries(documents, &shard_lists, &ranking, end));
        }

        let chosen = best.iter().skip(self.offset).map(|&row| rows.entry(row));
        Ok(Shape::of(documents, &self.at).list_document(chosen))
    }

    /// The values that [`TopK::ranking`] needs of each entry.
    pub(super) fn columns(&self) -> Columns<'_> {
        Columns::new(self.by.iter().map(|field| &field.at).chain(&self.unique))
    }

    pub(super) fn ranking<'r>(&'r self, rows: &'r Rows<'_>) -> Ranking<'r> {
        Ranking::new(&self.by, rows).with_ids(self.unique.is_some())
    }

    /// Number of entries up to the end of the result.
    pub(super) fn needed(&self) -> usize {
        self.offset.saturating_add(self.n)
    }

    /// Finds a shard that may have left out entries of the result. `end` is the result's last entry, or `None` if the
    /// result is not full. A shard that says so itself comes before one that is only suspected.
    fn missing_entries(
        &self,
        documents: &[Document<'_>],
        shard_lists: &[ShardList],
        ranking: &Ranking<'_>,
        end: Option<usize>,
    ) -> Option<MergeWarning> {
        let lengths: Vec<usize> = shard_lists.iter().map(|list| list.sent).collect();
        let limit = apparent_limit(&lengths);

        let mut suspected = None;
        for (&(shard, document), shard_list) in documents.iter().zip(shard_lists) {
            let sent = shard_list.sent;
            let last = shard_list.rows.clone().next_back();
            let reaches_end = last
                .zip(end)
                .is_some_and(|(last, end)| ranking.compare(last, end).then(last.cmp(&end)).is_ge());
            let is_sorted = ranking.first_unsorted(shard_list.rows.clone()).is_none();
            if reaches_end && is_sorted {
                continue;
            }

            // With `page`, the root requested a number of entries. If the leaf has sent exactly that many and they do
            // not reach the end, `unique` has dropped some.
            let looks_truncated = sent == self.needed() || Some(sent) == limit;
            let is_short = self.page.is_some() && looks_truncated && !reaches_end;
            // A leaf that sorts in another way, such as with `null` first, has chosen other entries than the route.
            let has_other_order = sent == self.needed() && !is_sorted;
            let guess = More::suspected_if(is_short || has_other_order);
            let more = self
                .total
                .has_more(document, &self.at, sent)
                .unwrap_or(guess);
            let warning = || MergeWarning::MissingEntries {
                shard,
                at: self.at.clone(),
                sent,
                needed: self.needed(),
                more,
            };
            match more {
                More::No => {}
                More::Suspected => suspected = suspected.or_else(|| Some(warning())),
                More::Reported => return Some(warning()),
            }
        }
        suspected
    }
}

#[cfg(test)]
mod tests;
