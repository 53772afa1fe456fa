//! The merger `group`: makes one entry of all entries with the same key.
//!
//! The values that the route lists are merged as SQL would aggregate them, and all other values are copied from the
//! first entry.

use std::borrow::Cow;
use std::collections::HashMap;
use std::slice;

use serde_json::value::RawValue;

use super::builtin::{Document, addend_at, check_average, entries_and_lengths};
use super::differing::DifferingFields;
use super::finding::Finding;
use super::ranking::{SortField, check_places, rank_of_each, ranked};
use super::total::{Total, apparent_limit};
use crate::decimal::{Decimal, average, sum};
use crate::json::{Pointer, canonical, describe, joined};

const ENTRY: &str = "an entry of the leaf's answer";

/// The options of the merger `group`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Group {
    /// Where an answer has its list of entries.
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
    /// Where an answer says how many groups its leaf has.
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
    pub(super) fn check(&self, entry: &RawValue) -> Result<(), String> {
        for at in &self.sums {
            addend_at(ENTRY, entry, at, Decimal::of_quoted)?;
        }
        for Average { sum, count, .. } in &self.averages {
            check_average(ENTRY, entry, sum, count, Decimal::of_quoted)?;
        }
        for SortField { at, .. } in &self.extremes {
            let found = at.of(entry);
            if found.is_none_or(|value| value.get().starts_with('{')) {
                let found = describe(found);
                return Err(format!(
                    "{ENTRY} has no value to compare at {at}: found {found}"
                ));
            }
        }
        Ok(())
    }

    /// Returns the document with one entry for each key.
    ///
    /// # Errors
    /// No entry has a place that the route names, or a sum is too large.
    pub(super) fn merge(
        &self,
        documents: &[Document<'_>],
        findings: &mut Vec<Finding>,
    ) -> Result<String, String> {
        let (entries, lengths) = entries_and_lengths(documents, &self.at);
        let groups = self.groups(&entries)?;
        findings.extend(self.missing_groups(documents, &lengths, groups.len()));
        findings.extend(self.different_values(&entries, &groups));

        let mut rows = Vec::with_capacity(groups.len());
        for members in &groups {
            rows.push(self.row_with_sums(&entries, members)?);
        }
        for field in &self.extremes {
            set_extremes(&mut rows, field, &entries, &groups)?;
        }
        for average in &self.averages {
            for row in &mut rows {
                average.set(row)?;
            }
        }

        let rows: Vec<&RawValue> = rows.iter().map(AsRef::as_ref).collect();
        check_places(&rows, &self.by, 0)?;
        let mut ranking = ranked(&rows, &self.by);
        ranking.truncate(self.n.unwrap_or(rows.len()));
        let chosen: Vec<&RawValue> = ranking.into_iter().map(|index| rows[index]).collect();
        Ok(self.at.document(joined(&chosen)))
    }

    /// The indexes of the entries of each group, in the order in which the keys appear.
    fn groups(&self, entries: &[&RawValue]) -> Result<Vec<Vec<usize>>, String> {
        for key in &self.keys {
            if !entries.is_empty() && entries.iter().all(|entry| key.of(entry).is_none()) {
                return Err(format!(
                    "no entry has a key at {key}; compare `key` of `group` with an answer of a leaf"
                ));
            }
        }

        let mut groups = Vec::<Vec<usize>>::new();
        let mut numbers = HashMap::new();
        for (index, entry) in entries.iter().enumerate() {
            let number = *numbers.entry(self.key(entry)).or_insert(groups.len());
            match groups.get_mut(number) {
                Some(members) => members.push(index),
                None => groups.push(vec![index]),
            }
        }
        Ok(groups)
    }

    /// The text that all entries of a group have in common: the parts of the key, with commas between them. A missing
    /// part is empty, so it differs from every value of JSON.
    fn key<'v>(&self, entry: &'v RawValue) -> Cow<'v, str> {
        let parts = self.keys.iter().map(|key| key.of(entry).map(canonical));
        let parts = parts.map(Option::unwrap_or_default);
        let key = parts.reduce(|key, part| format!("{key},{part}").into());
        key.unwrap_or_default()
    }

    /// The first entry of a group, with the sums of the whole group.
    fn row_with_sums<'v>(
        &self,
        entries: &[&'v RawValue],
        members: &[usize],
    ) -> Result<Cow<'v, RawValue>, String> {
        let mut row = Cow::Borrowed(entries[members[0]]);
        if members.len() == 1 {
            return Ok(row);
        }

        for at in &self.sums {
            let mut numbers = Vec::with_capacity(members.len());
            let mut has_quotes = false;
            for value in members.iter().filter_map(|&index| at.of(entries[index])) {
                numbers.extend(Decimal::of_quoted(value));
                has_quotes |= value.get().starts_with('"');
            }
            if numbers.is_empty() {
                // All entries of this group have `null` here, and so has the result.
                continue;
            }

            let mut total = sum(&numbers)?;
            if has_quotes {
                total = format!("\"{total}\"");
            }
            set(&mut row, at, &total)?;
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
    ) -> Option<Finding> {
        // The usual mistake is to give the leaves the LIMIT that is meant for the result.
        let longest = lengths.iter().copied().max();
        let limit = if longest == self.n {
            longest
        } else {
            apparent_limit(lengths)
        };

        for (&(shard, document), &sent) in documents.iter().zip(lengths) {
            let has_more = if self.n.is_some() {
                let looks_cut = Some(sent) == limit && sent < group_count;
                self.total
                    .has_more(document, &self.at, sent)
                    .unwrap_or(looks_cut)
            } else {
                // Beside a list of all groups, `total` and `count` mostly count rows or money.
                self.total
                    .has_more_without_usual_numbers(document, &self.at, sent)
                    .unwrap_or(false)
            };
            if has_more {
                let at = self.at.clone();
                return Some(Finding::MissingGroups { shard, at, sent });
            }
        }
        None
    }

    /// Finds the fields that are copied from the first entry of a group, although another entry has another value.
    fn different_values(&self, entries: &[&RawValue], groups: &[Vec<usize>]) -> Option<Finding> {
        let mut merged = self.sums.clone();
        merged.extend(self.extremes.iter().map(|field| field.at.clone()));
        merged.extend(self.averages.iter().map(|average| average.at.clone()));

        let mut fields = DifferingFields::new(merged);
        for members in groups {
            for &other in &members[1..] {
                fields.compare(entries[members[0]], entries[other]);
            }
        }
        let places = fields.into_sorted();
        (!places.is_empty()).then_some(Finding::DifferentValues { places })
    }
}

// === impl Average ===

impl Average {
    /// Writes the average into a row that has the sum and the count of its whole group.
    fn set(&self, row: &mut Cow<'_, RawValue>) -> Result<(), String> {
        let sum = self.sum.of(row).and_then(Decimal::of_quoted);
        let count = self.count.of(row).and_then(Decimal::of_quoted);
        let both = sum.zip(count);
        let average = both.and_then(|(sum, count)| average(sum.text(), count.text()));
        set(row, &self.at, average.as_deref().unwrap_or("null"))
    }
}

/// Gives each row the value of its group that comes first in the order of `field`.
fn set_extremes(
    rows: &mut [Cow<'_, RawValue>],
    field: &SortField,
    entries: &[&RawValue],
    groups: &[Vec<usize>],
) -> Result<(), String> {
    // The entries of all groups are ranked together, because they all show whether texts stand for numbers.
    let ranks = rank_of_each(&ranked(entries, slice::from_ref(field)));
    for (row, members) in rows.iter_mut().zip(groups) {
        let best = members.iter().min_by_key(|&&index| ranks[index]);
        if let Some(value) = best.and_then(|&index| field.at.of(entries[index])) {
            set(row, &field.at, value.get())?;
        }
    }
    Ok(())
}

fn set(row: &mut Cow<'_, RawValue>, at: &Pointer, value: &str) -> Result<(), String> {
    let changed = at.set(row, value).ok_or_else(|| {
        format!("an entry has no place for the result at {at}; let the leaves send `null` there")
    })?;
    *row = Cow::Owned(changed);
    Ok(())
}

#[cfg(test)]
mod tests;
