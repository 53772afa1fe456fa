//! Reads the lists and numbers that mergers need from the JSON responses of the shards.

use super::error::MergeError;
use crate::decimal::Decimal;
use crate::json::{Json, Pointer, describe, entries, is_null};
use crate::record::Record;
use crate::shard::ShardNumber;

/// The response of a shard.
pub(super) type Document<'v> = (ShardNumber, Json<'v>);

/// Reads a number from a value: [`Decimal::of`], or [`Decimal::of_quoted`] where quotes are allowed.
type ReadNumber<'v> = fn(Json<'v>) -> Option<Decimal<'v>>;

/// The successful responses that have a body. A leaf may have nothing to contribute.
pub(super) fn responses(records: &[Record]) -> impl Iterator<Item = &Record> {
    records.iter().filter(|record| record.has_content())
}

/// The JSON of all responses.
pub(super) fn documents(records: &[Record]) -> Vec<Document<'_>> {
    responses(records)
        .filter_map(|record| Some((record.shard, Json::of_body(&record.body)?)))
        .collect()
}

/// The list at a place. `null` is an empty list, as programs written in Go send it.
pub(super) fn list_at<'v>(document: Json<'v>, at: &Pointer) -> Result<Json<'v>, MergeError> {
    let found = at.of(document);
    let list = found.filter(|value| value.get().starts_with('[') || is_null(*value));
    list.ok_or_else(|| {
        let found = describe(found);
        MergeError(format!(
            "the leaf's response has no list at {at}: found {found}"
        ))
    })
}

/// The number that was found at a place. `None` for `null`, which a shard without matches sends.
pub(super) fn number_at<'v>(
    whose: &str,
    found: Option<Json<'v>>,
    at: &Pointer,
    read: ReadNumber<'v>,
) -> Result<Option<Decimal<'v>>, MergeError> {
    let number = found.and_then(read);
    if number.is_none() && !found.is_some_and(is_null) {
        let found = describe(found);
        return Err(MergeError(format!(
            "{whose} has no number at {at}: found {found}"
        )));
    }
    Ok(number)
}

/// The number that was found at a place, if it can be added up. `None` for `null`.
pub(super) fn addend_at<'v>(
    whose: &str,
    found: Option<Json<'v>>,
    at: &Pointer,
    read: ReadNumber<'v>,
) -> Result<Option<Decimal<'v>>, MergeError> {
    match number_at(whose, found, at, read)? {
        Some(number) if !number.can_be_added() => Err(MergeError(format!(
            "{whose} has a number at {at} that is too large or too long to be added up"
        ))),
        number => Ok(number),
    }
}

/// Checks the sum and the count of a shard. One of them may be `null` only if the other is `null` or 0, because
/// half of a pair would falsify the average.
pub(super) fn check_average(
    whose: &str,
    sum: Option<Decimal<'_>>,
    count: Option<Decimal<'_>>,
    sum_at: &Pointer,
    count_at: &Pointer,
) -> Result<(), MergeError> {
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

/// The list of each shard at a place.
pub(super) fn lists<'v>(
    documents: &[Document<'v>],
    at: &Pointer,
) -> impl Iterator<Item = Json<'v>> {
    documents
        .iter()
        .map(|(_, document)| at.of(*document).unwrap_or(Json::NULL))
}

/// The entries of the lists of all shards at a place.
pub(super) fn all_entries<'v>(
    documents: &[Document<'v>],
    at: &Pointer,
) -> impl Iterator<Item = Json<'v>> {
    lists(documents, at).flat_map(entries)
}
