//! Makes one JSON object of several: members with different names are all kept, and objects and lists of the same name
//! are joined.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write;

use serde_json::value::RawValue;

use super::warning::MergeWarning;
use crate::json::{canonical, entries, is_null, is_truthy, object, write_list};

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

/// A part of the document that is being built.
enum Node<'v> {
    /// A value of one document, as it was written.
    Raw(&'v RawValue),
    Object(BTreeMap<Cow<'v, str>, Node<'v>>),
    /// The lists of several documents.
    Lists(Vec<&'v RawValue>),
}

/// Joins the objects of several shards. `null` counts as absent, so any other value takes its place.
///
/// # Errors
/// Two shards have different values at the same place.
pub(super) fn nest(
    documents: &[(usize, &RawValue)],
    equal_lists: EqualLists,
    warnings: &mut Vec<MergeWarning>,
) -> Result<String, String> {
    let mut all = Node::Object(BTreeMap::new());
    let mut dropped_at = None;
    for (shard, document) in documents {
        all.add(document, "", equal_lists, &mut dropped_at)
            .map_err(|pointer| {
                let pointer = if pointer.is_empty() {
                    "the top level"
                } else {
                    &pointer
                };
                format!("shard {shard} and a shard before it have different values at {pointer}")
            })?;
    }
    if equal_lists == EqualLists::Unspecified {
        warnings.extend(dropped_at.map(|pointer| MergeWarning::DroppedList { pointer }));
    }

    let bytes = documents.iter().map(|(_, document)| document.get().len());
    let mut text = String::with_capacity(bytes.sum());
    all.write(&mut text);
    Ok(text)
}

// === impl Node ===

impl<'v> Node<'v> {
    /// Adds a value. Fails with the place at which two documents have different values. `dropped_at` gets the place
    /// of the first list with entries that is dropped.
    fn add(
        &mut self,
        value: &'v RawValue,
        pointer: &str,
        equal_lists: EqualLists,
        dropped_at: &mut Option<String>,
    ) -> Result<(), String> {
        if is_null(value) {
            return Ok(());
        }
        if let Self::Raw(known) = *self {
            if is_null(known) {
                *self = Self::Raw(value);
                return Ok(());
            }
            if known.get().starts_with('{') {
                let members = object(known).ok_or_else(|| pointer.to_owned())?;
                let members = members.into_iter();
                *self = Self::Object(members.map(|(name, it)| (name, Self::Raw(it))).collect());
            } else if known.get().starts_with('[') {
                *self = Self::Lists(vec![known]);
            } else if canonical(known) == canonical(value) {
                return Ok(());
            } else {
                return Err(pointer.to_owned());
            }
        }
        match self {
            Self::Object(members) => {
                for (name, value) in object(value).ok_or_else(|| pointer.to_owned())? {
                    let pointer = format!("{pointer}/{name}");
                    match members.get_mut(&name) {
                        Some(known) => known.add(value, &pointer, equal_lists, dropped_at)?,
                        None => {
                            members.insert(name, Self::Raw(value));
                        }
                    }
                }
            }
            Self::Lists(lists) => {
                if !value.get().starts_with('[') {
                    return Err(pointer.to_owned());
                }
                let is_known = |known: &&RawValue| {
                    let known_entries = entries(known).map(canonical);
                    known_entries.eq(entries(value).map(canonical))
                };
                if equal_lists == EqualLists::Joined || !lists.iter().any(is_known) {
                    lists.push(value);
                } else if dropped_at.is_none() && is_truthy(value) {
                    *dropped_at = Some(pointer.to_owned());
                }
            }
            Self::Raw(_) => {}
        }
        Ok(())
    }

    fn write(&self, out: &mut String) {
        match self {
            Self::Raw(value) => out.push_str(value.get()),
            // A list that stands alone keeps its text.
            Self::Lists(lists) if lists.len() == 1 => out.push_str(lists[0].get()),
            Self::Lists(lists) => write_list(out, lists.iter().flat_map(|list| entries(list))),
            Self::Object(members) => {
                out.push('{');
                for (nth, (name, value)) in members.iter().enumerate() {
                    let comma = if nth == 0 { "" } else { "," };
                    // Writing to memory does not fail.
                    let _ = write!(out, "{comma}{}:", serde_json::Value::from(name.as_ref()));
                    value.write(out);
                }
                out.push('}');
            }
        }
    }
}
