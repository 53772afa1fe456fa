//! The merger `group`: makes one entry of all entries with the same key.
//!
//! The values that the route lists are merged as SQL would aggregate them, and all other values must be equal
//! within a group.

use std::borrow::Cow;
use std::slice;

use serde_json::value::RawValue;

use super::copied::CopiedColumns;
use super::documents::{Document, addend_at, check_average, entries_and_lengths};
use super::error::MergeError;
use super::partition::{Members, Partition};
use super::ranking::{Ranking, SortField};
use super::shape::Shape;
use super::total::{More, Total, apparent_limit};
use super::warning::MergeWarning;
use crate::decimal::{Decimal, SumError, average, non_finite, sum};
use crate::json::{Pointer, canonical, describe, unquoted};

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

// === impl Group ===

impl Group {
    /// Checks that an entry of a leaf has the values that are merged.
    pub(super) fn check(&self, entry: &RawValue) -> Result<(), MergeError> {
        let is_finite = |at: &Pointer| at.of(entry).and_then(quoted_non_finite).is_none();
        for at in &self.sums {
            if let Err(error) = addend_at(ENTRY, entry, at, Decimal::of_quoted)
                && is_finite(at)
            {
                return Err(error);
            }
        }
        for Average { sum, count, .. } in &self.averages {
            if is_finite(sum) {
                check_average(ENTRY, entry, sum, count, Decimal::of_quoted)?;
            }
        }
        for SortField { at, .. } in &self.extremes {
            let found = at.of(entry);
            if found.is_none_or(|value| value.get().starts_with('{')) {
                let found = describe(found);
                return Err(MergeError(format!(
                    "{ENTRY} has no value to compare at {at}: found {found}"
                )));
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
        let (entries, lengths) = entries_and_lengths(documents, &self.at);
        self.check_keys(&entries)?;
        let partition = Partition::new(&entries, |entry| self.key(entry))?;
        warnings.extend(self.missing_groups(documents, &lengths, partition.groups().count()));
        self.check_copied_columns(&partition)?;

        // The entries of all groups show together whether texts stand for numbers.
        let mut extremes = Vec::with_capacity(self.extremes.len());
        for field in &self.extremes {
            let mut ranking = Ranking::new(slice::from_ref(field));
            for entry in &entries {
                ranking.count(entry);
            }
            extremes.push(ranking);
        }

        // Sorted rows are made twice, because storing all of them would need more memory than the responses.
        let rows = || {
            partition
                .groups()
                .map(|members| self.row(members, &extremes))
        };
        let mut ranking = Ranking::new(&self.by);
        if !self.by.is_empty() {
            for row in rows() {
                ranking.count(&row?);
            }
            ranking.check_pointers(0)?;
        }

        let mut failure = None;
        let rows = rows().map_while(|row| row.map_err(|error| failure = Some(error)).ok());
        let best = ranking.best(rows, self.n.unwrap_or(usize::MAX), None);
        if let Some(error) = failure {
            return Err(error);
        }
        let chosen: Vec<&RawValue> = best.iter().map(|candidate| &*candidate.entry).collect();
        Ok(Shape::of(documents, &self.at).list_document(&chosen))
    }

    /// Fails if no entry has a place of the key, which is then probably misspelt.
    fn check_keys(&self, entries: &[&RawValue]) -> Result<(), MergeError> {
        for key in &self.keys {
            if !entries.is_empty() && entries.iter().all(|entry| key.of(entry).is_none()) {
                return Err(MergeError(format!(
                    "no entry has a key at {key}; compare `key` of `group` with a response of a leaf"
                )));
            }
        }
        Ok(())
    }

    /// The text that all entries of a group have in common: the parts of the key, with commas between them. A missing
    /// part is empty, so it differs from every value of JSON.
    fn key<'v>(&self, entry: &'v RawValue) -> Cow<'v, str> {
        let parts = self
            .keys
            .iter()
            .map(|key| key.of(entry).map(canonical))
            .map(Option::unwrap_or_default);
        parts
            .reduce(|key, part| format!("{key},{part}").into())
            .unwrap_or_default()
    }

    /// The first entry of a group, with the merged values of the whole group. `extremes` has the ranking for each of
    /// the route's extremes.
    fn row<'v>(
        &self,
        members: Members<'_, 'v>,
        extremes: &[Ranking<'_>],
    ) -> Result<Cow<'v, RawValue>, MergeError> {
        let mut row = Cow::Borrowed(members.first());
        if members.iter().len() > 1 {
            for at in &self.sums {
                if let Some(total) = total(members.iter().filter_map(|entry| at.of(entry)))? {
                    set(&mut row, at, &total)?;
                }
            }
            for (field, ranking) in self.extremes.iter().zip(extremes) {
                let best = members
                    .iter()
                    .min_by(|one, other| ranking.compare(one, other));
                if let Some(value) = best.and_then(|entry| field.at.of(entry)) {
                    set(&mut row, &field.at, value.get())?;
                }
            }
        }
        for average in &self.averages {
            average.set(&mut row)?;
        }
        Ok(row)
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

    /// Fails if the entries of a group differ in a value that is copied from the first one.
    fn check_copied_columns(&self, partition: &Partition<'_, '_>) -> Result<(), MergeError> {
        let mut merged = self.sums.clone();
        merged.extend(self.extremes.iter().map(|field| field.at.clone()));
        merged.extend(self.averages.iter().map(|average| average.at.clone()));

        let columns = CopiedColumns::all_but(merged);
        for members in partition.groups() {
            for other in members.iter().skip(1) {
                columns.compare(members.first(), other)?;
            }
        }
        Ok(())
    }
}

// === impl Average ===

impl Average {
    /// Writes the average into a row that has the sum and the count of its whole group.
    fn set(&self, row: &mut Cow<'_, RawValue>) -> Result<(), MergeError> {
        let sum = self.sum.of(row);
        if let Some(sum) = sum.filter(|sum| quoted_non_finite(sum).is_some()) {
            let average = sum.get().to_owned();
            return set(row, &self.at, &average);
        }

        let sum = sum.and_then(Decimal::of_quoted);
        let count = self.count.of(row).and_then(Decimal::of_quoted);
        let average = sum
            .zip(count)
            .and_then(|(sum, count)| average(sum.text(), count.text()));
        set(row, &self.at, average.as_deref().unwrap_or("null"))
    }
}

/// The sum of the values of a group, in quotes if any of them has quotes. `None` if all of them are `null`.
fn total<'v>(values: impl Iterator<Item = &'v RawValue>) -> Result<Option<String>, SumError> {
    let mut has_quotes = false;
    let mut non_finite_sum = 0.0;
    let mut non_finite_text = None;
    let numbers = values.filter_map(|value| {
        has_quotes |= value.get().starts_with('"');
        if let Some(number) = quoted_non_finite(value) {
            non_finite_sum += number;
            non_finite_text = Some(value.get());
        }
        Decimal::of_quoted(value)
    });
    let mut numbers = numbers.peekable();
    let has_numbers = numbers.peek().is_some();
    let total = sum(numbers)?;

    Ok(match non_finite_text {
        Some(_) if f64::is_nan(non_finite_sum) => Some("\"NaN\"".to_owned()),
        Some(infinity) => Some(infinity.to_owned()),
        None if has_quotes => Some(format!("\"{total}\"")),
        None => has_numbers.then_some(total),
    })
}

/// The value of a string such as `"NaN"` or `"+Inf"`.
fn quoted_non_finite(value: &RawValue) -> Option<f64> {
    non_finite(&unquoted(value)?)
}

fn set(row: &mut Cow<'_, RawValue>, at: &Pointer, value: &str) -> Result<(), MergeError> {
    let changed = at.set(row, value).ok_or_else(|| {
        MergeError(format!(
            "cannot write the result to {at} in an entry; let the leaves send `null` there"
        ))
    })?;
    *row = Cow::Owned(changed);
    Ok(())
}

#[cfg(test)]
mod tests;
