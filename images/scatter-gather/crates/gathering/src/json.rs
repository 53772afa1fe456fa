//! Parses JSON only as far as needed. Everything else stays the text that a client or leaf has written: no number loses
//! a digit, and no document is copied into memory as a tree.

mod parts;
mod punctuation;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use serde_json::Value;

pub(crate) use self::parts::{entries, has_escape, member, members, raw_members, unquoted};
pub(crate) use self::punctuation::nesting_depth;
use crate::decimal::Decimal;
pub use crate::json_text::Json;

/// The byte-order mark that some programs write before a text in UTF-8.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A JSON pointer (RFC 6901), which names a place in a document.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct Pointer(String);

/// The members of an object, by their names.
pub type Object<'v> = BTreeMap<Cow<'v, str>, Json<'v>>;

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

    /// The way to this place from the top-level member or entry that contains it.
    pub(crate) fn without_first_part(&self) -> Self {
        let second = self.0.match_indices('/').nth(1);
        Self(second.map_or_default(|(begin, _)| self.0[begin..].to_owned()))
    }

    /// The places of all values around this one, from the nearest to the top level.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = Self> + '_ {
        self.0
            .rmatch_indices('/')
            .map(|(end, _)| Self(self.0[..end].to_owned()))
    }

    /// The value at this pointer within `value`.
    pub fn of<'v>(&self, value: Json<'v>) -> Option<Json<'v>> {
        self.parts()
            .try_fold(value, |value, part| match value.get().as_bytes().first() {
                Some(b'{') => member(value, &part),
                _ => entries(value).nth(part.parse().ok()?),
            })
    }

    /// Splits a document into the text before the value at this pointer, the value, and the text after it.
    pub fn cut<'v>(&self, document: Json<'v>) -> Option<(&'v str, Json<'v>, &'v str)> {
        let value = self.of(document)?;
        let text = document.get();
        let begin = value.offset_in(document);
        let end = begin + value.get().len();
        Some((text.get(..begin)?, value, text.get(end..)?))
    }

    /// The document with `value` at this place. Objects that are missing on the way there are added, and all other
    /// text stays as it is. `None` if the place is missing and cannot be a member of an object.
    pub(crate) fn set(&self, document: Json<'_>, value: &str) -> Option<String> {
        if let Some((before, _, after)) = self.cut(document) {
            return Some([before, value, after].concat());
        }

        let parent = self.ancestors().next()?;
        let opening = parent
            .of(document)
            .filter(|siblings| !is_null(*siblings))
            .map_or("{}", Json::get)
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
pub fn object(value: Json<'_>) -> Option<Object<'_>> {
    if !value.get().starts_with('{') {
        return None;
    }
    raw_members(value)
        .map(|(name, member)| Some((unquoted(name)?, member)))
        .collect()
}

/// The entries of a value that is a list. `null` is an empty list, as programs written in Go send it.
pub fn list(value: Json<'_>) -> Option<Vec<Json<'_>>> {
    (is_null(value) || value.get().starts_with('[')).then(|| entries(value).collect())
}

/// Whether a value is `null`.
pub(crate) fn is_null(value: Json<'_>) -> bool {
    value.get() == "null"
}

/// Briefly describes the value that was found at a place, for error messages.
pub fn describe(value: Option<Json<'_>>) -> String {
    const SHOWN_BYTES_MAX: usize = 40;
    let Some(text) = value.map(Json::get) else {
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
pub fn is_truthy(value: Json<'_>) -> bool {
    match value.get() {
        "false" | "null" | "\"\"" => false,
        text if text.starts_with('{') => members(value).next().is_some(),
        text if text.starts_with('[') => entries(value).next().is_some(),
        _ => Decimal::of(value).is_none_or(|number| !number.is_zero()),
    }
}

/// Whether two values are equal, however they are written.
pub(crate) fn is_equal(one: Json<'_>, other: Json<'_>) -> bool {
    one.get() == other.get() || canonical(one) == canonical(other)
}

/// The text that all spellings of a value have in common: programs escape different characters, write numbers
/// in different ways, and the members of objects in any order.
pub fn canonical(value: Json<'_>) -> Cow<'_, str> {
    let text = value.get();
    match text.as_bytes().first() {
        Some(b'{' | b'[') => {
            let mut canonical = String::with_capacity(text.len());
            write_canonical(&mut canonical, value);
            canonical.into()
        }
        Some(b'"') if has_escape(text) => match unquoted(value) {
            Some(content) => Value::from(content).to_string().into(),
            None => text.into(),
        },
        _ => Decimal::of(value).map_or(text.into(), |number| number.canonical()),
    }
}

fn write_canonical(text: &mut String, value: Json<'_>) {
    match value.get().as_bytes().first() {
        Some(b'{') => {
            let mut members: Vec<_> = raw_members(value)
                .map(|(name, member)| (canonical(name), member))
                .collect();
            // If several members have the same name, the last one counts.
            members.reverse();
            members.sort_by(|(one, _), (other, _)| one.cmp(other));
            members.dedup_by(|(one, _), (other, _)| one == other);

            text.push('{');
            for (name, member) in members {
                text.push_str(&name);
                write_canonical(text, member);
                text.push(',');
            }
            text.push('}');
        }
        Some(b'[') => {
            text.push('[');
            for entry in entries(value) {
                write_canonical(text, entry);
                text.push(',');
            }
            text.push(']');
        }
        _ => text.push_str(&canonical(value)),
    }
}

/// A text without the byte-order mark before it. RFC 8259 allows readers to ignore the mark.
pub fn without_bom(text: &Bytes) -> Bytes {
    match text.starts_with(BYTE_ORDER_MARK) {
        true => text.slice(BYTE_ORDER_MARK.len()..),
        false => text.clone(),
    }
}

/// A list of these entries.
pub fn joined(entries: &[Json<'_>]) -> String {
    let entry_bytes: usize = entries.iter().map(|entry| entry.get().len() + 1).sum();
    let mut text = String::with_capacity(entry_bytes + 2);
    write_list(&mut text, entries.iter().copied());
    text
}

/// Appends the name of a member and its colon to a text.
pub(crate) fn write_name(text: &mut String, name: &str) {
    if name
        .bytes()
        .all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\')
    {
        text.extend(["\"", name, "\":"]);
    } else {
        text.extend([&Value::from(name).to_string(), ":"]);
    }
}

/// Appends a list of these entries to a text.
pub(crate) fn write_list<'v>(text: &mut String, entries: impl Iterator<Item = Json<'v>>) {
    text.push('[');
    for (nth, entry) in entries.enumerate() {
        text.push_str(if nth == 0 { "" } else { "," });
        text.push_str(entry.get());
    }
    text.push(']');
}

#[cfg(test)]
pub(crate) fn parsed(text: &str) -> Json<'_> {
    serde_json::from_str::<serde::de::IgnoredAny>(text).unwrap();
    Json::valid(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cutting_out_a_value_keeps_the_text_around_it() {
        let text = r#" {"a~/b": [1.10, {"é\u0041": 1E+2 }], "z":12345678901234567890123,"a":0 } "#;
        let document = parsed(text);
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
            let document = parsed(text);
            let result = Pointer::parse(pointer).unwrap().set(document, "7");
            assert_eq!(result.as_deref(), expected, "{text}");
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
            let [left, right] = [one, other].map(parsed);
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
            assert!(is_truthy(parsed(yes)), "{yes}");
        }
        for no in ["false", "null", "0", "-0.0", "\"\"", "[ ]", "{}"] {
            assert!(!is_truthy(parsed(no)), "{no}");
        }
    }
}
