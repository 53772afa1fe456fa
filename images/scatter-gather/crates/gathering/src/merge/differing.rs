//! Names the members that `keep` has copied although shards disagree, in a response header.

use std::collections::BTreeSet;

use http::{HeaderName, HeaderValue};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::json::Pointer;

/// The response header that names the differing fields.
pub static HEADER: HeaderName = HeaderName::from_static("scatter-differing");

/// Maximum number of fields that are reported. Proxies limit the size of headers.
const FIELDS_MAX: usize = 16;
/// A longer pointer is truncated in the header.
const POINTER_BYTES_MAX: usize = 128;
/// ASCII characters that are percent-encoded in the header. So the list can be split at every comma.
const ENCODED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b'%').add(b',');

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
