//! Mergers for what most routes need.
//!
//! Responses are merged in the order of the shards' numbers, whichever came first, so the same responses always make
//! the same result. Values that are not computed stay as the leaf has written them, and computed ones are exact.

use std::borrow::Cow;
use std::cell::OnceCell;

use super::concat;
pub use super::concat::TableHeader;
use super::documents::{
    Document, addend_at, all_entries, check_average, documents, list_at, lists, number_at,
    responses,
};
use super::error::MergeError;
use super::group::Group;
use super::merged::Merged;
use super::nested::{EqualLists, join_results, nest};
use super::partition::Partition;
use super::rows::{Columns, Rows};
use super::shape::Shape;
use super::topk::TopK;
use super::total::{More, Total};
use super::warning::MergeWarning;
use crate::decimal::{Decimal, average, sum};
use crate::json::{
    Json, Pointer, canonical, describe, is_equal, is_null, members, write_list, write_name,
};
use crate::policy::Status;
use crate::record::Record;
use crate::shard::ShardNumber;

const RESPONSE: &str = "the leaf's response";

/// A way to merge responses. Pointers locate the values in a response.
#[derive(Clone, Debug, PartialEq)]
pub enum Builtin {
    /// The lists of all shards as one list, or their texts one after the other.
    Concat(TableHeader),
    /// The objects of all shards as one object.
    Object(EqualLists),
    /// The entries with the highest or lowest values.
    TopK(TopK),
    /// The sum of the numbers of all shards.
    Sum(Pointer),
    /// The lowest number of all shards.
    Min(Pointer),
    /// The highest number of all shards.
    Max(Pointer),
    /// The number of entries in the lists of all shards.
    Count(Pointer),
    /// The average over all shards, from their sums and counts. An average of averages would be wrong.
    Average {
        /// Where a response has its sum.
        sum: Pointer,
        /// Where a response has the number of values in its sum.
        count: Pointer,
    },
    /// One entry for each key, with the sums, extremes and averages of its values.
    Group(Group),
    /// An object of numbers, which are added up name by name.
    Histogram(Pointer),
    /// Each entry of the lists once.
    Union(Pointer),
    /// The value that most shards have.
    Vote(Pointer),
    /// The value of the first shard that has one, for the key `keep` of a route.
    Keep(Pointer),
    /// Like `Keep`, for a member in which leaves repeat a parameter of the page.
    KeepPage {
        /// The place of the member.
        at: Pointer,
        /// The number that the leaves have got.
        sent: usize,
        /// The number that the client has chosen.
        chosen: usize,
    },
    /// The first response that has a body.
    First,
    /// The results of several mergers in one document.
    Several(Vec<Builtin>),
}

// === impl Builtin ===

impl Builtin {
    /// The mergers of a list, or just this one.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Several(mergers) => mergers,
            merger => std::slice::from_ref(merger),
        }
    }

    /// Whether a leaf's response has the values that this merger needs. If not, the call has failed, whatever its
    /// status.
    ///
    /// # Errors
    /// The response lacks such a value. The error is a message for the client.
    pub fn check(&self, record: &Record) -> Result<(), MergeError> {
        if *self == Self::First || record.body.is_empty() {
            return Ok(());
        }
        if let Self::Concat(header) = self {
            return concat::check(record, *header);
        }
        if !record.json {
            return Err(MergeError(
                "the route's merger needs JSON, and the Content-Type of the leaf's response is \
                 not application/json"
                    .to_owned(),
            ));
        }
        self.check_document(Json::of_body(&record.body).unwrap_or(Json::NULL))
    }

    fn check_document(&self, document: Json<'_>) -> Result<(), MergeError> {
        match self {
            Self::First | Self::Concat(_) | Self::Keep(_) | Self::KeepPage { .. } => Ok(()),
            Self::Object(_) if document.get().starts_with('{') || is_null(document) => Ok(()),
            Self::Object(_) => Err(MergeError(
                "the leaf's response is not a JSON object".to_owned(),
            )),
            Self::TopK(TopK { at, .. }) | Self::Count(at) | Self::Union(at) => {
                list_at(document, at).map(drop)
            }
            Self::Min(at) | Self::Max(at) => {
                number_at(RESPONSE, at.of(document), at, Decimal::of).map(drop)
            }
            Self::Sum(at) => addend_at(RESPONSE, at.of(document), at, Decimal::of).map(drop),
            Self::Average { sum, count } => {
                let addend = |at: &Pointer| addend_at(RESPONSE, at.of(document), at, Decimal::of);
                check_average(RESPONSE, addend(sum)?, addend(count)?, sum, count)
            }
            Self::Group(group) => group.check(list_at(document, &group.at)?),
            Self::Histogram(at) => check_histogram(document, at),
            Self::Vote(at) => match at.of(document) {
                Some(_) => Ok(()),
                None => Err(MergeError(format!(
                    "the leaf's response has no value at {at}"
                ))),
            },
            Self::Several(mergers) => mergers
                .iter()
                .try_for_each(|merger| merger.check_document(document)),
        }
    }

    /// The responses that are incompatible with the others, by their indices among the records, with the reason:
    /// `concat` makes one list or one text, so an HTML page among lists counts as a failed shard.
    pub fn incompatible(&self, records: &[Record]) -> Vec<(usize, String)> {
        match self {
            Self::Concat(header) => concat::incompatible(records, *header),
            _ => Vec::new(),
        }
    }

    /// Merges responses that have all passed [`Builtin::check`].
    ///
    /// # Errors
    /// The responses contradict each other, or a result is too large.
    pub fn merge(&self, records: &[Record]) -> Result<Merged, MergeError> {
        let is_ok = |record: &&Record| record.status == Status::Ok;
        if *self == Self::First {
            let first = records
                .iter()
                .filter(is_ok)
                .min_by_key(|record| (record.body.is_empty(), record.took))
                .ok_or_else(|| MergeError("no shard has responded".to_owned()))?;
            // An empty body with the type of JSON would be invalid for the client.
            let has_type =
                !first.body.is_empty() || concat::is_empty_data(first, TableHeader::ByContentType);
            let kind = match has_type {
                true => first.kind.clone(),
                false => String::new(),
            };
            return Ok(Merged {
                kind,
                body: first.body.clone(),
                warnings: Vec::new(),
            });
        }

        if let Self::Concat(header) = self {
            if !responses(records).all(|record| record.json) {
                return Ok(concat::joined_bodies(responses(records), *header));
            }
            if let Some(empty) = concat::empty_result(records, *header) {
                return Ok(empty);
            }
        }
        let documents = documents(records);
        let mut warnings = Vec::new();
        Ok(Merged {
            kind: "application/json".to_owned(),
            body: self.combine(&documents, records, &mut warnings)?.into(),
            warnings,
        })
    }

    fn combine(
        &self,
        documents: &[Document<'_>],
        records: &[Record],
        warnings: &mut Vec<MergeWarning>,
    ) -> Result<String, MergeError> {
        let document = |at: &Pointer, value: &str| Shape::of(documents, at).document(value);
        Ok(match self {
            // This merger does not parse the documents.
            Self::First => String::new(),
            Self::Concat(_) => {
                let bytes = documents.iter().map(|(_, document)| document.get().len());
                let mut text = String::with_capacity(bytes.sum());
                write_list(&mut text, all_entries(documents, &Pointer::default()));
                text
            }
            Self::Object(equal_lists) => nest(documents, *equal_lists)?,
            Self::TopK(topk) => topk.merge(documents, records, warnings)?,
            Self::Sum(at) => document(at, &sum(numbers(documents, at))?),
            Self::Min(at) => document(at, text_or_null(numbers(documents, at).iter().min())),
            // Among equal numbers, the spelling of the first shard is kept. `max` alone would return the last one.
            Self::Max(at) => document(at, text_or_null(numbers(documents, at).iter().rev().max())),
            Self::Count(at) => {
                warnings.extend(truncated_list(documents, at));
                document(at, &all_entries(documents, at).count().to_string())
            }
            Self::Average { sum: at, count } => {
                let total = sum(numbers(documents, at))?;
                let count = sum(numbers(documents, count))?;
                let average = average(&total, &count);
                let average = average.as_deref().unwrap_or("null");
                format!("{{\"avg\":{average},\"count\":{count},\"sum\":{total}}}")
            }
            Self::Group(group) => group.merge(documents, warnings)?,
            Self::Histogram(at) => document(at, &histogram(documents, at)?),
            Self::Union(at) => {
                warnings.extend(truncated_list(documents, at));
                union(documents, at)?
            }
            Self::Vote(at) => vote(documents, at),
            Self::Keep(at) => keep(documents, at, warnings),
            Self::KeepPage { at, sent, chosen } => {
                let first = documents.iter().find_map(|(_, document)| at.of(*document));
                let sent = sent.to_string();
                match first.map(Json::get) {
                    Some(value) if value.trim_matches('"') == sent => {
                        document(at, &value.replace(&sent, &chosen.to_string()))
                    }
                    _ => keep(documents, at, warnings),
                }
            }
            Self::Several(mergers) => several(mergers, documents, records, warnings)?,
        })
    }
}

fn check_histogram(document: Json<'_>, at: &Pointer) -> Result<(), MergeError> {
    let found = at.of(document);
    let counts = found
        .filter(|value| value.get().starts_with('{') || is_null(*value))
        .ok_or_else(|| {
            let found = describe(found);
            MergeError(format!(
                "the leaf's response has no object of numbers at {at}: found {found}"
            ))
        })?;
    for (name, count) in members(counts) {
        if !is_null(count) && !Decimal::of(count).is_some_and(|count| count.can_be_added()) {
            return Err(MergeError(format!(
                "{name:?} in the object at {at} of the leaf's response is not a number, or is too \
                 large to be added up: found {}",
                describe(Some(count))
            )));
        }
    }
    Ok(())
}

/// Finds a shard whose response indicates, with a flag or a link, that further entries follow its list.
fn truncated_list(documents: &[Document<'_>], at: &Pointer) -> Option<MergeWarning> {
    let has_more = |document| Total::Usual.has_more_without_usual_numbers(document, at, 0);
    let &(shard, _) = documents
        .iter()
        .find(|(_, document)| has_more(*document) == Some(More::Reported))?;
    let at = at.clone();
    Some(MergeWarning::TruncatedList { shard, at })
}

fn union(documents: &[Document<'_>], at: &Pointer) -> Result<String, MergeError> {
    let lists: Vec<Json<'_>> = lists(documents, at).collect();
    let rows = Rows::read(&lists, &Columns::new([]))?;
    let partition = Partition::new(rows.all().len(), |row| canonical(rows.entry(row)))?;
    let distinct = partition
        .groups()
        .map(|members| rows.entry(members.first()));
    Ok(Shape::of(documents, at).list_document(distinct))
}

/// The numbers of all shards at a place.
fn numbers<'v>(documents: &[Document<'v>], at: &Pointer) -> Vec<Decimal<'v>> {
    documents
        .iter()
        .filter_map(|(_, document)| Decimal::of(at.of(*document)?))
        .collect()
}

/// A number as its leaf has written it, or `null` if no shard has sent one.
fn text_or_null<'v>(number: Option<&Decimal<'v>>) -> &'v str {
    number.map_or("null", Decimal::text)
}

fn histogram(documents: &[Document<'_>], at: &Pointer) -> Result<String, MergeError> {
    let histograms: Vec<Document<'_>> = documents
        .iter()
        .filter_map(|(shard, document)| Some((*shard, at.of(*document)?)))
        .collect();
    let counts = super::members::sorted(&histograms);

    let mut text = String::from("{");
    for same_name in counts.chunk_by(|one, other| one.name == other.name) {
        let comma = if text.len() == 1 { "" } else { "," };
        let total = sum(same_name
            .iter()
            .filter_map(|count| Decimal::of(count.value)))?;
        text.push_str(comma);
        write_name(&mut text, &same_name[0].name);
        text.push_str(&total);
    }
    text.push('}');
    Ok(text)
}

fn vote(documents: &[Document<'_>], at: &Pointer) -> String {
    let mut votes: Vec<(OnceCell<Cow<'_, str>>, Json<'_>, usize)> = Vec::new();
    for value in documents
        .iter()
        .filter_map(|(_, document)| at.of(*document))
    {
        // Shards that agree usually write their value alike, and then it need not be taken apart.
        let known = OnceCell::new();
        let same_text = votes
            .iter()
            .position(|(_, other, _)| other.get() == value.get());
        let same = same_text.or_else(|| {
            votes.iter().position(|(other_known, other, _)| {
                other_known.get_or_init(|| canonical(*other))
                    == known.get_or_init(|| canonical(value))
            })
        });
        match same {
            Some(index) => votes[index].2 += 1,
            None => votes.push((known, value, 1)),
        }
    }
    // If several values have the most votes, the first of them wins.
    let (value, count) = votes
        .iter()
        .rev()
        .max_by_key(|(.., count)| *count)
        .map_or(("null", 0), |(_, value, count)| (value.get(), *count));
    let agreement = count as f64 / documents.len().max(1) as f64;
    format!("{{\"value\":{value},\"votes\":{count},\"agreement\":{agreement}}}")
}

/// A document with the first value that a shard has at a place. It is `null` if no shard has one.
fn keep(documents: &[Document<'_>], at: &Pointer, warnings: &mut Vec<MergeWarning>) -> String {
    let mut values = documents
        .iter()
        .filter_map(|(_, document)| at.of(*document));
    let Some(first) = values.next() else {
        return "null".to_owned();
    };
    if values.any(|other| !is_equal(first, other)) {
        warnings.push(MergeWarning::DifferentMember { at: at.clone() });
    }
    Shape::of(documents, at).document(first.get())
}

/// One document with the results of several mergers.
fn several(
    mergers: &[Builtin],
    documents: &[Document<'_>],
    records: &[Record],
    warnings: &mut Vec<MergeWarning>,
) -> Result<String, MergeError> {
    let mut results = Vec::with_capacity(mergers.len());
    for merger in mergers {
        results.push(merger.combine(documents, records, warnings)?);
    }
    // The results are joined as if each came from another shard.
    let results: Vec<Document<'_>> = ShardNumber::all(results.len())
        .zip(results.iter().map(|result| Json::valid(result)))
        .collect();
    join_results(&results).map_err(|_| {
        MergeError("two mergers of this route have results at the same place".to_owned())
    })
}

#[cfg(test)]
mod tests;
