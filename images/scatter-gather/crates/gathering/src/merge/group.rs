//! The merger `group`: makes one entry of all entries with the same key.
//!
//! The values that the route lists are merged as SQL would aggregate them, and all other values must be equal
//! within a group.

mod aggregates;
mod copied;

use self::copied::CopiedColumns;
use super::documents::{Document, addend_at, check_average, lists};
use super::error::MergeError;
use super::partition::Partition;
use super::ranking::SortField;
use super::rows::{Columns, Rows};
use super::shape::Shape;
use super::total::{More, Total, apparent_limit};
use super::warning::MergeWarning;
use crate::decimal::{Decimal, non_finite};
use crate::json::{Json, Pointer, canonical, describe, entries, unquoted};

const ENTRY: &str = "an entry of the leaf's response";

/// The options of the merger `group`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    /// Where a response has its list of entries.
    pub at: Pointer,
    /// Where an entry has the parts of its key. Without any, all entries are one group.
    pub keys: Vec<Pointer>,
    /// Where an entry has the sums and counts that are added up, including those of `averages`.
    pub sums: Vec<Pointer>,
    /// Lowest and highest values: a group gets the value that comes first in the order of the field.
    pub extremes: Vec<SortField>,
    /// Averages that are computed for each group.
    pub averages: Vec<Average>,
    /// The fields by which the merged groups are sorted. Without any, they keep the order of their first entries.
    pub by: Vec<SortField>,
    /// Number of groups in the result. `None` keeps all.
    pub n: Option<usize>,
    /// Where a response has the leaf's total number of groups.
    pub total: Total,
}

/// An average of a group, from the sums and counts of its entries. An average of averages would be wrong.
#[derive(Clone, Debug, PartialEq)]
pub struct Average {
    /// Where the merged entry gets the average.
    pub at: Pointer,
    /// Where an entry has its sum.
    pub sum: Pointer,
    /// Where an entry has the number of values in its sum.
    pub count: Pointer,
}

impl Group {
    /// The values that are read from each entry.
    pub(super) fn columns(&self) -> Columns<'_> {
        let sorted = self.extremes.iter().chain(&self.by).map(|field| &field.at);
        let mut pointers: Vec<&Pointer> =
            self.keys.iter().chain(&self.sums).chain(sorted).collect();
        pointers.sort();
        pointers.dedup();
        Columns::new(pointers)
    }

    /// Checks that each entry of a leaf's list has the values that are merged.
    pub(super) fn check(&self, list: Json<'_>) -> Result<(), MergeError> {
        let extremes = self.extremes.iter().map(|field| &field.at);
        let columns = Columns::new(self.sums.iter().chain(extremes));
        let mut values = Vec::new();
        for entry in entries(list) {
            columns.find(entry, &mut values);
            let (sums, extremes) = values.split_at(self.sums.len());
            for (at, found) in self.sums.iter().zip(sums) {
                if let Err(error) = addend_at(ENTRY, *found, at, Decimal::of_quoted)
                    && found.and_then(quoted_non_finite).is_none()
                {
                    return Err(error);
                }
            }
            for Average { sum, count, .. } in &self.averages {
                let found = |at| values[columns.index_of(at)];
                if found(sum).and_then(quoted_non_finite).is_none() {
                    let addend = |at| addend_at(ENTRY, found(at), at, Decimal::of_quoted);
                    check_average(ENTRY, addend(sum)?, addend(count)?, sum, count)?;
                }
            }
            for (SortField { at, .. }, found) in self.extremes.iter().zip(extremes) {
                if found.is_none_or(|value| value.get().starts_with('{')) {
                    let found = describe(*found);
                    return Err(MergeError(format!(
                        "{ENTRY} has no value to compare at {at}: found {found}"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the document with one entry for each key.
    ///
    /// # Errors
    /// No entry has a place that the route names, a copied value differs within a group, or a sum is too large.
    pub(super) fn merge(
        &self,
        documents: &[Document<'_>],
        warnings: &mut Vec<MergeWarning>,
    ) -> Result<String, MergeError> {
        let lists: Vec<Json<'_>> = lists(documents, &self.at).collect();
        let columns = self.columns();
        let rows = Rows::read(&lists, &columns)?;
        let partition = self.partition(&rows, &columns)?;
        warnings.extend(self.missing_groups(documents, &rows.lengths, partition.groups().count()));
        CopiedColumns::of(self, &columns).check(&rows, &partition)?;

        self.aggregate(&rows, &columns, &partition, &Shape::of(documents, &self.at))
    }

    /// Divides the rows by their keys.
    ///
    /// # Errors
    /// No row has a place of the key, which is then probably misspelt.
    fn partition(&self, rows: &Rows<'_>, columns: &Columns<'_>) -> Result<Partition, MergeError> {
        let key_columns: Vec<usize> = self.keys.iter().map(|key| columns.index_of(key)).collect();
        for (key, &column) in self.keys.iter().zip(&key_columns) {
            if !rows.all().is_empty() && rows.all().all(|row| rows.value(row, column).is_none()) {
                return Err(MergeError(format!(
                    "no entry has a key at {key}; compare `key` of `group` with a response of a leaf"
                )));
            }
        }

        // The parts of a key have commas between them. A missing part is empty, so it differs from every value of JSON.
        Partition::new(rows.all().len(), |row| {
            key_columns
                .iter()
                .map(|&column| rows.value(row, column).map_or_default(canonical))
                .reduce(|key, part| [&key, ",", &part].concat().into())
                .unwrap_or_default()
        })
    }

    /// The places in a row that get a computed value.
    fn aggregated(&self) -> impl Iterator<Item = &Pointer> {
        let extremes = self.extremes.iter().map(|field| &field.at);
        let averages = self.averages.iter().map(|average| &average.at);
        self.sums.iter().chain(extremes).chain(averages)
    }

    /// Finds a shard that may have left out groups. Unlike with `topk`, any such shard can falsify the result: a group
    /// that is small in every shard can be the largest of all.
    fn missing_groups(
        &self,
        documents: &[Document<'_>],
        lengths: &[usize],
        group_count: usize,
    ) -> Option<MergeWarning> {
        // The usual mistake is to give the leaves the LIMIT that is meant for the result.
        let longest = lengths.iter().copied().max();
        let limit = if longest == self.n {
            longest
        } else {
            apparent_limit(lengths)
        };

        let mut suspected = None;
        for (&(shard, document), &sent) in documents.iter().zip(lengths) {
            let more = if self.n.is_some() {
                let looks_truncated = Some(sent) == limit && sent < group_count;
                self.total
                    .has_more(document, &self.at, sent)
                    .unwrap_or(More::suspected_if(looks_truncated))
            } else {
                // Beside a list of all groups, `total` and `count` mostly count rows or money.
                self.total
                    .has_more_without_usual_numbers(document, &self.at, sent)
                    .unwrap_or(More::No)
            };
            let warning = || MergeWarning::MissingGroups {
                shard,
                at: self.at.clone(),
                sent,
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

/// The value of a string such as `"NaN"` or `"+Inf"`.
fn quoted_non_finite(value: Json<'_>) -> Option<f64> {
    non_finite(&unquoted(value)?)
}

#[cfg(test)]
mod tests;
