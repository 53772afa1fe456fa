//! Makes one JSON object of several: members with different names are all kept, and objects and lists of the same name
//! are joined.

use super::documents::Document;
use super::error::MergeError;
use super::members;
use crate::json::{
    Json, canonical, entries, has_escape, is_equal, is_null, raw_members, unquoted, write_list,
    write_name,
};
use crate::shard::ShardNumber;

/// Decides how the merger `object` treats a list that several shards have at the same place.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EqualLists {
    /// The list appears once, because the shards describe the same thing, such as a pair of coordinates.
    Once,
    /// The lists are joined, because each shard has responded for its own part of the data or of the request.
    Joined,
}

/// How lists at the same place become one.
#[derive(Clone, Copy)]
enum Lists {
    /// One list follows the other.
    Appended(EqualLists),
    /// The entries with the same index are joined.
    ByIndex,
}

/// Writes the joined object.
struct Joiner {
    lists: Lists,
    text: String,
    /// The place of the values that are being joined.
    pointer: String,
    /// The lowest shard that has another value than a shard before it, with the first such place.
    conflict: Option<(ShardNumber, String)>,
}

/// Joins the objects of several shards. `null` counts as absent, so any other value takes its place.
///
/// # Errors
/// Two shards have different values at the same place.
pub(super) fn nest(
    documents: &[Document<'_>],
    equal_lists: EqualLists,
) -> Result<String, MergeError> {
    let mut joiner = Joiner::new(documents, Lists::Appended(equal_lists));
    joiner.join_objects(&without_nulls(documents));
    joiner.check_conflict()?;
    Ok(joiner.text)
}

/// Joins the results of several mergers. Their pointers do not overlap, so lists at the same place lead to different
/// results, and each entry must keep its index.
///
/// # Errors
/// Two results are at the same place.
pub(super) fn join_results(results: &[Document<'_>]) -> Result<String, MergeError> {
    let mut joiner = Joiner::new(results, Lists::ByIndex);
    joiner.join(&without_nulls(results));
    joiner.check_conflict()?;
    Ok(joiner.text)
}

fn without_nulls<'v>(values: &[Document<'v>]) -> Vec<Document<'v>> {
    let mut values = values.to_vec();
    values.retain(|(_, value)| !is_null(*value));
    values
}

// === impl Joiner ===

impl Joiner {
    fn new(documents: &[Document<'_>], lists: Lists) -> Self {
        let bytes = documents.iter().map(|(_, document)| document.get().len());
        Self {
            lists,
            text: String::with_capacity(bytes.sum()),
            pointer: String::new(),
            conflict: None,
        }
    }

    fn check_conflict(&self) -> Result<(), MergeError> {
        let Some((shard, pointer)) = &self.conflict else {
            return Ok(());
        };
        let pointer = if pointer.is_empty() {
            "the top level"
        } else {
            pointer
        };
        Err(MergeError(format!(
            "shard {shard} and a shard before it have different values at {pointer}"
        )))
    }

    /// Writes the values that the shards have at one place, none of which is `null`.
    fn join(&mut self, values: &[Document<'_>]) {
        match values {
            [] => self.text.push_str("null"),
            [(_, only)] => self.text.push_str(only.get()),
            [(_, first), ..] if first.get().starts_with('{') => self.join_objects(values),
            [(_, first), ..] if first.get().starts_with('[') => self.join_lists(values),
            [(_, first), others @ ..] => {
                self.require(others, |other| is_equal(*first, other));
                self.text.push_str(first.get());
            }
        }
    }

    fn join_objects(&mut self, objects: &[Document<'_>]) {
        self.require(objects, |value| {
            value.get().starts_with('{')
                && (!has_escape(value.get())
                    || raw_members(value).all(|(name, _)| unquoted(name).is_some()))
        });

        let members = members::sorted(objects);
        let parent_length = self.pointer.len();
        let mut values = Vec::new();
        self.text.push('{');
        for (nth, same_name) in members
            .chunk_by(|one, other| one.name == other.name)
            .enumerate()
        {
            let name = same_name[0].name.as_ref();
            let comma = if nth == 0 { "" } else { "," };
            self.text.push_str(comma);
            write_name(&mut self.text, name);

            values.clear();
            values.extend(
                same_name
                    .iter()
                    .filter(|it| !is_null(it.value))
                    .map(|it| (it.shard, it.value)),
            );
            self.pointer.extend(["/", name]);
            self.join(&values);
            self.pointer.truncate(parent_length);
        }
        self.text.push('}');
    }

    fn join_lists(&mut self, lists: &[Document<'_>]) {
        self.require(lists, |value| value.get().starts_with('['));
        match self.lists {
            Lists::Appended(equal_lists) => self.append_lists(lists, equal_lists),
            Lists::ByIndex => self.join_by_index(lists),
        }
    }

    fn join_by_index(&mut self, lists: &[Document<'_>]) {
        let mut remaining: Vec<_> = lists
            .iter()
            .map(|&(shard, list)| entries(list).map(move |entry| (shard, entry)))
            .collect();

        self.text.push('[');
        for index in 0.. {
            let values: Vec<Document<'_>> =
                remaining.iter_mut().filter_map(Iterator::next).collect();
            if values.is_empty() {
                break;
            }
            self.text.push_str(if index == 0 { "" } else { "," });
            self.join(&without_nulls(&values));
        }
        self.text.push(']');
    }

    fn append_lists(&mut self, lists: &[Document<'_>], equal_lists: EqualLists) {
        let mut kept = Vec::new();
        for &(_, list) in lists {
            let is_same = |other: &Json<'_>| {
                entries(*other)
                    .map(canonical)
                    .eq(entries(list).map(canonical))
            };
            if equal_lists == EqualLists::Joined || !kept.iter().any(is_same) {
                kept.push(list);
            }
        }
        match kept[..] {
            // A list that stands alone keeps its text.
            [only] => self.text.push_str(only.get()),
            _ => write_list(&mut self.text, kept.into_iter().flat_map(entries)),
        }
    }

    /// Notes a conflict unless all values fit.
    fn require(&mut self, values: &[Document<'_>], fits: impl Fn(Json<'_>) -> bool) {
        if let Some((shard, _)) = values.iter().find(|(_, value)| !fits(*value))
            && self
                .conflict
                .as_ref()
                .is_none_or(|(lowest, _)| shard < lowest)
        {
            self.conflict = Some((*shard, self.pointer.clone()));
        }
    }
}
