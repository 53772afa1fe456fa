//! Finds the variant of a submitted item.

use std::collections::BTreeMap;

use crate::exact::hide_spelling;
use crate::id::Variant;
use crate::item::{Content, Item, Meta};
use crate::name::hash;

/// Distinguishes the submitted items of one input that are meant to exist side by side.
pub(super) fn variant_of(root: &Item) -> Variant {
    // `run --each` has no origins, and no metadata besides the columns of its rows.
    let Some(origin) = &root.origin else {
        return Variant::default();
    };
    match &origin.variant {
        Some(variant) => variant.clone(),
        None => meta_variant(&root.meta),
    }
}

/// The variant of a row that may have been submitted without one: its metadata without the columns, which its text
/// has too.
pub(super) fn variant_of_row(mut row: Item) -> Option<Variant> {
    if let Some(variant) = row.origin.and_then(|origin| origin.variant) {
        return Some(variant);
    }
    let Content::Text(text) = &row.files.first()?.content else {
        return None;
    };
    hide_spelling(&mut row.meta);
    if row
        .meta
        .get("line")
        .is_some_and(|line| line.as_str() == text.strip_suffix('\n'))
    {
        row.meta.remove("line");
    } else {
        let columns: Meta = serde_json::from_str(text).ok()?;
        row.meta.retain(|name, _| !columns.contains_key(name));
    }
    Some(meta_variant(&row.meta))
}

/// The default `variant` of an item with this metadata.
#[must_use]
pub fn meta_variant(meta: &Meta) -> Variant {
    if meta.is_empty() {
        return Variant::default();
    }
    let sorted = BTreeMap::from_iter(meta);
    format!("{:016x}", hash(&serde_json::json!(sorted).to_string())).into()
}
