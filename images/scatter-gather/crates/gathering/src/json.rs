//! Parses JSON only as far as needed. Everything else stays the text that a client or leaf has written: no number loses
//! a digit, and no document is copied into memory as a tree.

mod parts;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde_json::Value;
use serde_json::value::RawValue;

pub(crate) use self::parts::{entries, member, members, raw_members, unquoted};
use crate::decimal::Decimal;

/// The byte-order mark that some programs write before a text in UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A JSON pointer (RFC 6901), which names a place in a document.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct Pointer(String);

/// The members of an object, by their names.
pub type Object<'v> = BTreeMap<Cow<'v, str>, &'v RawValue>;

// === impl Pointer ===

impl Pointer {
    /// Reads a JSON pointer such as `/hits/0`. `None` if the text is not empty and does not begin with `/`.
    pub fn parse(text: &str) -> Option<Self> {
        (text.is_empty() || text.starts_with('/')).then(|| Self(text.to_owned()))
    }

    /// The pointer as RFC 6901 writes it.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// The names and indices on the way to this place.
    pub(crate) fn parts(&self) -> impl DoubleEndedIterator<Item = Cow<'_, str>> {
        let path = self.0.strip_prefix('/');
        path.into_iter()
            .flat_map(|path| path.split('/'))
            .map(|part| match part.contains('~') {
                true => Cow::Owned(part.replace("~1", "/").replace("~0", "~")),
                false => Cow::Borrowed(part),
            })
    }

    /// The place of a member or an entry of the value at this place.
    pub fn child(&self, name: &str) -> Self {
        let part = name.replace('~', "~0").replace('/', "~1");
        Self(format!("{}/{part}", self.0))
    }

    /// The places of all values around this one, from the nearest to the top level.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Self> + '_ {
        self.0
            .rmatch_indices('/')
            .map(|(end, _)| Self(self.0[..end].to_owned()))
    }

    /// The value at this pointer within `value`.
    pub fn of<'v>(&self, value: &'v RawValue) -> Option<&'v RawValue> {
        self.parts()
            .try_fold(value, |value, part| match value.get().as_bytes().first() {
                Some(b'{') => member(value, &part),
                _ => entries(value).nth(part.parse().ok()?),
            })
    }

    /// Splits a document into the text before the value at this pointer, the value, and the text after it.
    pub fn cut<'v>(&self, document: &'v RawValue) -> Option<(&'v str, &'v RawValue, &'v str)> {
        let value = self.of(document)?;
        let text = document.get();
        // The value is a part of the document's text, and so is its address.
        let begin = value.get().as_ptr().addr() - text.as_ptr().addr();
        let end = begin + value.get().len();
        Some((text.get(..begin)?, value, text.get(end..)?))
    }

    /// The document with `value` at this place. Objects that are missing on the way there are added, and all other
    /// text stays as it is. `None` if the place is missing and cannot be a member of an object.
    pub(crate) fn set(&self, document: &RawValue, value: &str) -> Option<Box<RawValue>> {
        if let Some((before, _, after)) = self.cut(document) {
            return RawValue::from_string([before, value, after].concat()).ok();
        }

        let parent = self.ancestors().next()?;
        let opening = parent
            .of(document)
            .filter(|siblings| !is_null(siblings))
            .map_or("{}", RawValue::get)
            .strip_suffix('}')?;
        let comma = if opening.trim_end() == "{" { "" } else { "," };
        let name = Value::from(self.name()?);
        parent.set(document, &format!("{opening}{comma}{name}:{value}}}"))
    }

    /// The last name in the pointer. `None` for the top level.
    pub(crate) fn name(&self) -> Option<Cow<'_, str>> {
        self.parts().next_back()
    }

    /// Whether both places are the same, or one is within the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.parts()
            .zip(other.parts())
            .all(|(name, other_name)| name == other_name)
    }
}

impl fmt::Display for Pointer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_str() {
            "" => out.write_str("the top level"),
            pointer => out.write_str(pointer),
        }
    }
}

/// The members of a value that is an object.
pub fn object(value: &RawValue) -> Option<Object<'_>> {
    serde_json::from_str(value.get()).ok()
}

/// The entries of a value that is a list. `null` is an empty list, as programs written in Go send it.
pub fn list(value: &RawValue) -> Option<Vec<&RawValue>> {
    if is_null(value) {
        return Some(Vec::new());
    }
    serde_json::from_str(value.get()).ok()
}

/// Whether a value is `null`.
pub(crate) fn is_null(value: &RawValue) -> bool {
    value.get() == "null"
}

/// Briefly describes the value that was found at a place, for error messages.
pub fn describe(value: Option<&RawValue>) -> String {
    const SHOWN_BYTES_MAX: usize = 40;
    let Some(text) = value.map(RawValue::get) else {
        return "nothing".to_owned();
    };
    let is_long = text.len() > SHOWN_BYTES_MAX;
    match text.as_bytes().first() {
        Some(b'{') => "an object".to_owned(),
        Some(b'[') => "a list".to_owned(),
        Some(b'"') if is_long => "a string".to_owned(),
        Some(b'"') => format!("the string {text}"),
        _ if is_long => "a number".to_owned(),
        _ => text.to_owned(),
    }
}

/// Whether a value is truthy: anything but `false`, `null`, 0, and an empty text, list or object.
pub fn is_truthy(value: &RawValue) -> bool {
    match value.get() {
        "false" | "null" | "\"\"" => false,
        text if text.starts_with('{') => members(value).next().is_some(),
        text if text.starts_with('[') => entries(value).next().is_some(),
        _ => Decimal::of(value).is_none_or(|number| !number.is_zero()),
    }
}

/// The text that all spellings of a value have in common: programs escape different characters, write numbers
/// in different ways, and the members of objects in any order.
pub fn canonical(value: &RawValue) -> Cow<'_, str> {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'{') => canonical_object(value),
        Some(b'[') => {
            let entries: Vec<Cow<'_, str>> = list(value)
                .unwrap_or_default()
                .into_iter()
                .map(canonical)
                .collect();
            Some(format!("[{}]", entries.join(",")))
        }
        Some(b'"') if text.contains('\\') => {
            let text = serde_json::from_str::<String>(text).ok();
            text.map(|text| Value::from(text).to_string())
        }
        _ => Decimal::of(value).map(|number| number.canonical()),
    }
    .map_or(Cow::Borrowed(text), Cow::Owned)
}

fn canonical_object(value: &RawValue) -> Option<String> {
    let mut members = Vec::new();
    for (name, member) in object(value)? {
        members.push(format!("{}:{}", Value::from(name), canonical(member)));
    }
    Some(format!("{{{}}}", members.join(",")))
}

/// A text without the byte-order mark before it. RFC 8259 allows readers to ignore the mark.
pub fn without_bom(text: &Bytes) -> Bytes {
    match text.starts_with(BYTE_ORDER_MARK) {
        true => text.slice(BYTE_ORDER_MARK.len()..),
        false => text.clone(),
    }
}

/// A list of these entries.
pub fn joined(entries: &[&RawValue]) -> String {
    let entry_bytes: usize = entries.iter().map(|entry| entry.get().len() + 1).sum();
    let mut text = String::with_capacity(entry_bytes + 2);
    write_list(&mut text, entries.iter().copied());
    text
}

/// Appends a list of these entries to a text.
pub(crate) fn write_list<'v>(text: &mut String, entries: impl Iterator<Item = &'v RawValue>) {
    text.push('[');
    for (nth, entry) in entries.enumerate() {
        text.push_str(if nth == 0 { "" } else { "," });
        text.push_str(entry.get());
    }
    text.push(']');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cutting_out_a_value_keeps_the_text_around_it() {
        let text = r#" {"a~/b": [1.10, {"é\u0041": 1E+2 }], "z":12345678901234567890123,"a":0 } "#;
        let document: &RawValue = serde_json::from_str(text).unwrap();
        for (pointer, expected) in [
            ("", text.trim()),
            ("/a~0~1b/0", "1.10"),
            ("/a~0~1b/1/éA", "1E+2"),
            ("/z", "12345678901234567890123"),
        ] {
            let (before, value, after) = Pointer::parse(pointer).unwrap().cut(document).unwrap();
            assert_eq!(value.get(), expected, "{pointer}");
            assert_eq!([before, expected, after].concat(), text.trim(), "{pointer}");
        }
        assert!(Pointer::parse("/a~0~1b/2").unwrap().cut(document).is_none());
    }

    #[test]
    fn setting_a_value_adds_missing_objects_and_keeps_all_other_text() {
        for (pointer, text, expected) in [
            ("/a", r#"{"a": 1, "b":1.10}"#, Some(r#"{"a": 7, "b":1.10}"#)),
            ("/a", "{ }", Some(r#"{ "a":7}"#)),
            (
                "/a/b~1\"",
                r#"{"c":{}}"#,
                Some(r#"{"c":{},"a":{"b/\"":7}}"#),
            ),
            ("/a/b", r#"{"a":null}"#, Some(r#"{"a":{"b":7}}"#)),
            ("/0/b", "[{}]", Some(r#"[{"b":7}]"#)),
            ("/a/b", r#"{"a":"}"}"#, None),
            ("/1", "[{}]", None),
        ] {
            let document = serde_json::from_str(text).unwrap();
            let result = Pointer::parse(pointer).unwrap().set(document, "7");
            assert_eq!(result.as_deref().map(RawValue::get), expected, "{text}");
        }
    }

    #[test]
    fn equal_values_are_equal_however_they_are_written() {
        for (one, other, expected) in [
            (r#""caf\u00e9""#, r#""café""#, true),
            (r#""http:\/\/a""#, r#""http://a""#, true),
            (r#""\ud83d\ude00""#, r#""😀""#, true),
            (r#""a""#, r#""b""#, false),
            (
                r#"{"a":1,"b":[2.0]}"#,
                r#"{ "b": [2], "\u0061": 1e0 }"#,
                true,
            ),
            (r#"{"a":[1,2]}"#, r#"{"a":[2,1]}"#, false),
            ("1.10", "1.1", true),
            ("100", "1E+2", true),
            ("-0.0", "0", true),
            ("12345678901234567890123", "12345678901234567890124", false),
            ("1", "\"1\"", false),
            ("null", "false", false),
        ] {
            let [left, right] = [one, other].map(|text| serde_json::from_str(text).unwrap());
            assert_eq!(
                canonical(left) == canonical(right),
                expected,
                "{one} {other}"
            );
        }
    }

    #[test]
    fn only_false_null_zero_and_empty_values_are_not_truthy() {
        for yes in ["true", "1", "0.5", "\"index 3\"", "[0]", "{\"a\":0}"] {
            assert!(is_truthy(serde_json::from_str(yes).unwrap()), "{yes}");
        }
        for no in ["false", "null", "0", "-0.0", "\"\"", "[ ]", "{}"] {
            assert!(!is_truthy(serde_json::from_str(no).unwrap()), "{no}");
        }
    }
}
