//! Iterates over the entries of a list and the members of an object, without storing them.

use std::borrow::Cow;
use std::iter;

use serde::Deserialize;
use serde_json::value::RawValue;

/// The entries of a list. Other values have none.
pub(crate) fn entries(list: &RawValue) -> impl Iterator<Item = &RawValue> {
    let mut rest = list.get().strip_prefix('[').unwrap_or_default();
    iter::from_fn(move || take_value(&mut rest))
}

/// The members of an object, in the order of its text and with repeated names. Other values have none.
pub(crate) fn members(object: &RawValue) -> impl Iterator<Item = (Cow<'_, str>, &RawValue)> {
    raw_members(object).filter_map(|(name, value)| Some((unquoted(name)?, value)))
}

/// Like [`members`], with the names as they are written.
pub(crate) fn raw_members(object: &RawValue) -> impl Iterator<Item = (&RawValue, &RawValue)> {
    let mut rest = object.get().strip_prefix('{').unwrap_or_default();
    iter::from_fn(move || {
        let name = take_value(&mut rest)?;
        Some((name, take_value(&mut rest)?))
    })
}

/// The member of an object with this name. If the name is repeated, the last member counts.
pub(crate) fn member<'v>(object: &'v RawValue, name: &str) -> Option<&'v RawValue> {
    members(object)
        .filter(|(found, _)| found == name)
        .last()
        .map(|(_, value)| value)
}

/// The content of a string. `None` for other values.
pub(crate) fn unquoted(value: &RawValue) -> Option<Cow<'_, str>> {
    let content = value.get().strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        return serde_json::from_str(value.get()).ok().map(Cow::Owned);
    }
    Some(Cow::Borrowed(content))
}

/// Removes the next value and its separator from the inside of a valid list or object.
fn take_value<'v>(rest: &mut &'v str) -> Option<&'v RawValue> {
    let text = rest.trim_ascii_start();
    if text.is_empty() || text.starts_with([']', '}']) {
        return None;
    }
    let value = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;

    let after = text[value.get().len()..].trim_ascii_start();
    *rest = after.strip_prefix([',', ':']).unwrap_or(after);
    Some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(text: &str) -> &RawValue {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn entries_are_those_that_serde_json_finds() {
        for text in [
            "[]",
            "[ ]",
            "[1,2]",
            "[\n1 ,\t\"],\" , [[ ]],{\"a\":[1]}, null\r]",
        ] {
            let expected: Vec<&RawValue> = serde_json::from_str(text).unwrap();
            let expected = expected.into_iter().map(RawValue::get);
            assert!(
                entries(value(text)).map(RawValue::get).eq(expected),
                "{text}"
            );
        }
        assert_eq!(entries(value(r#"{"a":1}"#)).count(), 0);
    }

    #[test]
    fn the_last_member_with_a_name_counts_however_it_is_escaped() {
        let object = value(r#"{ "a" : 1, "b":{"a":2} , "\u0061":3 }"#);
        assert_eq!(member(object, "a").map(RawValue::get), Some("3"));
        assert!(member(object, "c").is_none());
        assert!(member(value(r#"["a",1]"#), "a").is_none());
    }
}
