//! Makes one JSON object of several: members with different names are all kept, and objects and lists of the same name
//! are joined.

use std::fmt::Write;

use serde_json::value::RawValue;

use super::documents::Document;
use super::error::MergeError;
use super::members;
use super::warning::MergeWarning;
use crate::json::{canonical, entries, is_null, is_truthy, raw_members, unquoted, write_list};
use crate::shard::ShardNumber;

/// Decides how the merger `object` treats a list that several shards have at the same place.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EqualLists {
    /// The list appears once, because the shards describe the same thing, such as a pair of coordinates.
    Once,
    /// The route does not set this option. The list appears once, and that is reported as a [`MergeWarning`].
    Unspecified,
    /// The lists are joined, because each shard has responded for its own part of the data or of the request.
    Joined,
}

/// Writes the joined object.
struct Joiner {
    equal_lists: EqualLists,
    text: String,
    /// The place of the values that are being joined.
    pointer: String,
    /// Where a shard has another value than a shard before it.
    conflict: Finding,
    /// Where a list with entries was left out, because a shard before has the same list.
    dropped_list: Finding,
}

/// The lowest shard of which something was noted, with the first such place in that shard.
#[derive(Default)]
struct Finding(Option<(ShardNumber, String)>);

/// Joins the objects of several shards. `null` counts as absent, so any other value takes its place.
///
/// # Errors
/// Two shards have different values at the same place.
pub(super) fn nest(
    documents: &[Document<'_>],
    equal_lists: EqualLists,
    warnings: &mut Vec<MergeWarning>,
) -> Result<String, MergeError> {
    let bytes = documents.iter().map(|(_, document)| document.get().len());
    let mut joiner = Joiner {
        equal_lists,
        text: String::with_capacity(bytes.sum()),
        pointer: String::new(),
        conflict: Finding::default(),
        dropped_list: Finding::default(),
    };
    let mut objects = documents.to_vec();
    objects.retain(|(_, document)| !is_null(document));
    joiner.join_objects(&objects);

    if let Some((shard, pointer)) = joiner.conflict.0 {
        let pointer = if pointer.is_empty() {
            "the top level"
        } else {
            &pointer
        };
        return Err(MergeError(format!(
            "shard {shard} and a shard before it have different values at {pointer}"
        )));
    }
    if equal_lists == EqualLists::Unspecified
        && let Some((_, pointer)) = joiner.dropped_list.0
    {
        warnings.push(MergeWarning::DroppedList { pointer });
    }
    Ok(joiner.text)
}

// === impl Joiner ===

impl Joiner {
    /// Writes the values that the shards have at one place, none of which is `null`.
    fn join(&mut self, values: &[Document<'_>]) {
        match values {
            [] => self.text.push_str("null"),
            [(_, only)] => self.text.push_str(only.get()),
            [(_, first), ..] if first.get().starts_with('{') => self.join_objects(values),
            [(_, first), ..] if first.get().starts_with('[') => self.join_lists(values),
            [(_, first), others @ ..] => {
                let expected = canonical(first);
                self.require(others, |other| canonical(other) == expected);
                self.text.push_str(first.get());
            }
        }
    }

    fn join_objects(&mut self, objects: &[Document<'_>]) {
        self.require(objects, |value| {
            value.get().starts_with('{')
                && raw_members(value).all(|(name, _)| unquoted(name).is_some())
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
            // Writing to memory does not fail.
            let _ = write!(self.text, "{comma}{}:", serde_json::Value::from(name));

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

        let mut kept = Vec::new();
        for &(shard, list) in lists {
            let is_equal = |other: &&RawValue| {
                entries(other)
                    .map(canonical)
                    .eq(entries(list).map(canonical))
            };
            if self.equal_lists == EqualLists::Joined || !kept.iter().any(is_equal) {
                kept.push(list);
            } else if is_truthy(list) {
                self.dropped_list.note(shard, &self.pointer);
            }
        }
        match kept[..] {
            // A list that stands alone keeps its text.
            [only] => self.text.push_str(only.get()),
            _ => write_list(&mut self.text, kept.into_iter().flat_map(entries)),
        }
    }

    /// Notes a conflict unless all values fit.
    fn require(&mut self, values: &[Document<'_>], fits: impl Fn(&RawValue) -> bool) {
        if let Some((shard, _)) = values.iter().find(|(_, value)| !fits(value)) {
            self.conflict.note(*shard, &self.pointer);
        }
    }
}

// === impl Finding ===

impl Finding {
    fn note(&mut self, shard: ShardNumber, pointer: &str) {
        if self.0.as_ref().is_none_or(|(lowest, _)| shard < *lowest) {
            self.0 = Some((shard, pointer.to_owned()));
        }
    }
}
