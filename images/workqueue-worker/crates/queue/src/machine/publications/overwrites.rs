//! Finds the finished items whose published files have got other content since.

use anyhow::Result;

use super::Publication;
use crate::id;
use crate::item::{Item, State};
use crate::machine::message::{OutputPath, Overwrite};
use crate::machine::store::key;
use crate::machine::view::View;
use crate::records::key_after;

/// Maximum number of items that are compared with one whose publication was not recorded.
const SIBLINGS_MAX: usize = 256;

/// Whether another item may have overwritten a file that this one has published.
pub(crate) fn is_overwritten(view: View<'_>, item: &Item) -> Result<bool> {
    if item.state != State::Done || view.layout.restore_directory(item).is_none() {
        return Ok(false);
    }
    let is_unrecorded = item.publication == 0 && view.layout.replace_directory(item).is_some();
    Ok(overwrite_of(view, item)?.is_some() || (is_unrecorded && has_later_sibling(view, item)?))
}

/// The first published file of a finished item that has got other content since.
pub(crate) fn overwrite_of(view: View<'_>, item: &Item) -> Result<Option<Overwrite>> {
    let Some(directory) = view.layout.restore_directory(item) else {
        return Ok(None);
    };
    for name in item.published_names() {
        let last = Publication::read(view.records, directory, name)?;
        if let Some(last) = last.filter(|last| last.changed > item.publication) {
            let path = OutputPath {
                directory: directory.to_owned(),
                name: name.clone(),
            };
            return Ok(Some(Overwrite {
                path,
                item: item.id.clone(),
                by: last.item,
            }));
        }
    }
    Ok(None)
}

/// Older binaries recorded no publications. Such a result is ambiguous if another version ran after it.
fn has_later_sibling(view: View<'_>, item: &Item) -> Result<bool> {
    let layout = view.layout;
    let Some(stage) = layout.stage_of(item) else {
        return Ok(false);
    };
    let pipeline = &layout.pipeline;
    if pipeline[stage].is_reduce() {
        let from = key_after(&key::index(layout.number(stage), item));
        let [_, to] = key::all_items_in_state(layout.number(stage), State::Done);
        return Ok(!view.records.scan(&from, &to, 1)?.is_empty());
    }

    let hides_outputs = pipeline.successors(stage, None).next().is_some();
    let [from, to] = key::items_below(&id::prefix_of_versions(&item.root));
    for (_, record) in view.records.scan(&from, &to, SIBLINGS_MAX)? {
        let other: Item = serde_json::from_slice(&record)?;
        let is_shared = |name| other.published_names().any(|it| it == name);
        let may_have_replaced = if other.state == State::Done {
            other.changed_at > item.changed_at
                && (hides_outputs || item.published_names().any(is_shared))
        } else {
            other.started_at > item.changed_at && (hides_outputs || !item.outputs.is_empty())
        };
        if may_have_replaced && other.root != item.root && other.stage == item.stage {
            return Ok(true);
        }
    }
    Ok(false)
}
