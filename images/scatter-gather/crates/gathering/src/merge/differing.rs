//! Finds the fields that `group` copies from the first entry of a group although other entries have other values, and
//! names them in a response header.

use std::collections::BTreeSet;

use http::{HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::value::RawValue;

use crate::json::{Pointer, canonical, list, object};

/// The response header that names the differing fields.
pub static HEADER: HeaderName = HeaderName::from_static("scatter-differing");

/// Maximum number of fields that are reported. Leaves choose the names, and proxies limit the size of headers.
const FIELDS_MAX: usize = 16;
/// A longer pointer is truncated in the header.
const POINTER_BYTES_MAX: usize = 128;
/// ASCII characters that are percent-encoded in the header. So the list can be split at every comma.
const ENCODED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b'%').add(b',');

/// The values of a field in the first entry of a group and in another one. An entry may lack the field.
type Values<'v> = [Option<&'v RawValue>; 2];

/// Collects the differing fields of all groups of a result.
pub(super) struct DifferingFields {
    /// The fields that the route aggregates, which may differ.
    aggregated: Vec<Pointer>,
    found: BTreeSet<Pointer>,
}

impl DifferingFields {
    pub(super) fn new(aggregated: Vec<Pointer>) -> Self {
        Self {
            aggregated,
            found: BTreeSet::new(),
        }
    }

    /// Compares the first entry of a group with another one.
    pub(super) fn compare(&mut self, first: &RawValue, other: &RawValue) {
        if first.get() != other.get() {
            self.compare_at(Pointer::default(), Some(first), Some(other));
        }
    }

    pub(super) fn into_sorted(self) -> Vec<Pointer> {
        self.found.into_iter().collect()
    }

    fn compare_at(&mut self, pointer: Pointer, first: Option<&RawValue>, other: Option<&RawValue>) {
        let is_settled = self.aggregated.contains(&pointer) || self.found.contains(&pointer);
        if is_settled || self.found.len() == FIELDS_MAX {
            return;
        }

        let both = first.zip(other);
        let of_type = |opening| {
            both.filter(|(first, other)| {
                first.get().starts_with(opening) && other.get().starts_with(opening)
            })
        };
        if let Some((first, other)) = of_type('{') {
            self.compare_members(&pointer, first, other);
        } else if let Some((first, other)) = of_type('[')
            && self.has_columns(&pointer)
        {
            self.compare_columns(&pointer, first, other);
        } else if first.map(canonical) != other.map(canonical) {
            self.found.insert(pointer);
        }
    }

    /// Whether the items of a list are separate fields, as in a row. Any other list is a single value.
    fn has_columns(&self, pointer: &Pointer) -> bool {
        pointer.as_str().is_empty() || self.aggregated.iter().any(|field| field.overlaps(pointer))
    }

    fn compare_members(&mut self, pointer: &Pointer, first: &RawValue, other: &RawValue) {
        let first = object(first).unwrap_or_default();
        let other = object(other).unwrap_or_default();
        let only_in_other = other.keys().filter(|name| !first.contains_key(*name));
        for name in first.keys().chain(only_in_other) {
            let values = [&first, &other].map(|members| members.get(name).copied());
            self.compare_child(pointer, name, values);
        }
    }

    fn compare_columns(&mut self, pointer: &Pointer, first: &RawValue, other: &RawValue) {
        let first = list(first).unwrap_or_default();
        let other = list(other).unwrap_or_default();
        for index in 0..first.len().max(other.len()) {
            let values = [&first, &other].map(|columns| columns.get(index).copied());
            self.compare_child(pointer, &index.to_string(), values);
        }
    }

    fn compare_child(&mut self, parent: &Pointer, name: &str, [first, other]: Values<'_>) {
        // Most fields are spelled alike, and need no pointer.
        if first.map(RawValue::get) != other.map(RawValue::get) {
            self.compare_at(parent.child(name), first, other);
        }
    }
}

/// The value of [`HEADER`], a list of strings (RFC 9651) such as `"/late", "/tags"`. `from_leaves` are the values that
/// leaves have sent because they are roots themselves. Returns `None` if no field differs.
pub fn header_value<'h>(
    fields: &[Pointer],
    from_leaves: impl Iterator<Item = &'h HeaderValue>,
) -> Option<HeaderValue> {
    let mut items = BTreeSet::new();
    for field in fields {
        let encoded = utf8_percent_encode(field.as_str(), ENCODED).to_string();
        items.insert(quoted(&encoded));
    }
    for value in from_leaves.filter_map(|value| value.to_str().ok()) {
        let pointers = value.split(',').map(|item| item.trim().trim_matches('"'));
        items.extend(pointers.map(quoted));
    }
    if items.is_empty() {
        return None;
    }

    let items: Vec<String> = items.into_iter().take(FIELDS_MAX).collect();
    HeaderValue::try_from(items.join(", ")).ok()
}

/// An item of the header, for a pointer that is encoded already.
fn quoted(pointer: &str) -> String {
    format!("\"{pointer:.POINTER_BYTES_MAX$}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_names_stay_text_in_the_header() {
        let field = Pointer::default().child("ö\", \\\r\nX: 5%");
        let value = header_value(&[field], [].iter()).unwrap();
        assert_eq!(value, r#""/%C3%B6%22%2C %5C%0D%0AX: 5%25""#);
        assert_eq!(
            header_value(&[], [&value, &value].into_iter()).unwrap(),
            value
        );
    }

    #[test]
    fn the_header_fits_the_default_buffer_of_nginx() {
        let field = |number| Pointer::default().child(&format!("{number}{}", "ö".repeat(5000)));
        let fields: Vec<Pointer> = (0..100).map(field).collect();
        assert!(header_value(&fields, [].iter()).unwrap().len() < 2500);
    }
}
