//! Reads the lists and numbers that mergers need from the JSON responses of the shards.

use serde_json::value::RawValue;

use super::error::MergeError;
use crate::decimal::Decimal;
use crate::json::{Pointer, describe, entries, is_null};
use crate::record::Record;
use crate::shard::ShardNumber;

/// The response of a shard.
pub(super) type Document<'v> = (ShardNumber, &'v RawValue);

/// Reads a number from a value: [`Decimal::of`], or [`Decimal::of_quoted`] where quotes are allowed.
type ReadNumber<'v> = fn(&'v RawValue) -> Option<Decimal<'v>>;

/// The successful responses that have a body. A leaf may have nothing to contribute.
pub(super) fn responses(records: &[Record]) -> impl Iterator<Item = &Record> {
    records.iter().filter(|record| record.has_content())
}

/// The JSON of all responses.
pub(super) fn documents(records: &[Record]) -> Result<Vec<Document<'_>>, MergeError> {
    let mut documents = Vec::with_capacity(records.len());
    for Record { shard, body, .. } in responses(records) {
        let document = serde_json::from_slice(body).map_err(|error| {
            MergeError(format!(
                "the response of shard {shard} is not valid JSON: {error}"
            ))
        })?;
        documents.push((*shard, document));
    }
    Ok(documents)
}

/// The list at a place. `null` is an empty list, as programs written in Go send it.
pub(super) fn list_at<'v>(
    document: &'v RawValue,
    at: &Pointer,
) -> Result<&'v RawValue, MergeError> {
    let found = at.of(document);
    let list = found.filter(|value| value.get().starts_with('[') || is_null(value));
    list.ok_or_else(|| {
        let found = describe(found);
        MergeError(format!(
            "the leaf's response has no list at {at}: found {found}"
        ))
    })
}

/// The number at a place. `None` for `null`, which a shard without matches sends.
pub(super) fn number_at<'v>(
    whose: &str,
    value: &'v RawValue,
    at: &Pointer,
    read: ReadNumber<'v>,
) -> Result<Option<Decimal<'v>>, MergeError> {
    let found = at.of(value);
    let number = found.and_then(read);
    if number.is_none() && !found.is_some_and(is_null) {
        let found = describe(found);
        return Err(MergeError(format!(
            "{whose} has no number at {at}: found {found}"
        )));
    }
    Ok(number)
}

/// The number at a place, if it can be added up. `None` for `null`.
pub(super) fn addend_at<'v>(
    whose: &str,
    value: &'v RawValue,
    at: &Pointer,
    read: ReadNumber<'v>,
) -> Result<Option<Decimal<'v>>, MergeError> {
    match number_at(whose, value, at, read)? {
        Some(number) if !number.can_be_added() => Err(MergeError(format!(
            "{whose} has a number at {at} that is too large or too long to be added up"
        ))),
        number => Ok(number),
    }
}

/// Checks the sum and the count of a shard. One of them may be `null` only if the other is `null` or 0, because
/// half of a pair would falsify the average.
pub(super) fn check_average<'v>(
    whose: &str,
    value: &'v RawValue,
    sum_at: &Pointer,
    count_at: &Pointer,
    read: ReadNumber<'v>,
) -> Result<(), MergeError> {
    let sum = addend_at(whose, value, sum_at, read)?;
    let count = addend_at(whose, value, count_at, read)?;
    let (null_at, number_at) = match (sum, count) {
        (None, Some(count)) if !count.is_zero() => (sum_at, count_at),
        (Some(sum), None) if !sum.is_zero() => (count_at, sum_at),
        _ => return Ok(()),
    };
    Err(MergeError(format!(
        "{whose} has no number at {null_at}: found null, although the number at \
         {number_at} is not 0"
    )))
}

/// The entries of the lists of all shards at a place, and the length of each shard's list.
pub(super) fn entries_and_lengths<'v>(
    documents: &[Document<'v>],
    at: &Pointer,
) -> (Vec<&'v RawValue>, Vec<usize>) {
    let lists: Vec<&RawValue> = lists(documents, at).collect();
    let lengths: Vec<usize> = lists.iter().map(|list| entries(list).count()).collect();
    // A vector that grows would need up to three times the memory.
    let mut all = Vec::with_capacity(lengths.iter().sum());
    all.extend(lists.into_iter().flat_map(entries));
    (all, lengths)
}

/// The list of each shard at a place.
pub(super) fn lists<'v>(
    documents: &[Document<'v>],
    at: &Pointer,
) -> impl Iterator<Item = &'v RawValue> {
    documents
        .iter()
        .map(|(_, document)| at.of(document).unwrap_or(RawValue::NULL))
}

/// The entries of the lists of all shards at a place.
pub(super) fn all_entries<'v>(
    documents: &[Document<'v>],
    at: &Pointer,
) -> impl Iterator<Item = &'v RawValue> {
    lists(documents, at).flat_map(entries)
}
