//! Iterates over the entries of a list and the members of an object, without storing them.

use std::borrow::Cow;
use std::iter;

use super::Json;
use super::punctuation::Punctuation;

/// The entries of a list. Other values have none.
pub(crate) fn entries(list: Json<'_>) -> impl Iterator<Item = Json<'_>> + Clone {
    Parts::within(list, '[')
}

/// The members of an object, in the order of its text and with repeated names. Other values have none.
pub(crate) fn members(object: Json<'_>) -> impl Iterator<Item = (Cow<'_, str>, Json<'_>)> {
    raw_members(object).filter_map(|(name, value)| Some((unquoted(name)?, value)))
}

/// Like [`members`], with the names as they are written.
pub(crate) fn raw_members(object: Json<'_>) -> impl Iterator<Item = (Json<'_>, Json<'_>)> {
    let mut parts = Parts::within(object, '{');
    iter::from_fn(move || Some((parts.next()?, parts.next()?)))
}

/// The member of an object with this name. If the name is repeated, the last member counts.
pub(crate) fn member<'v>(object: Json<'v>, name: &str) -> Option<Json<'v>> {
    members(object)
        .filter(|(found, _)| found == name)
        .last()
        .map(|(_, value)| value)
}

/// The content of a string. `None` for other values.
pub(crate) fn unquoted(value: Json<'_>) -> Option<Cow<'_, str>> {
    let content = value.get().strip_prefix('"')?.strip_suffix('"')?;
    if has_escape(content) {
        return serde_json::from_str(value.get()).ok().map(Cow::Owned);
    }
    Some(Cow::Borrowed(content))
}

/// Most strings are too short for a library's search to pay off.
pub(crate) fn has_escape(text: &str) -> bool {
    text.bytes()
        .fold(false, |found, byte| found | (byte == b'\\'))
}

/// The entries of a list, or the names and values of an object in turn.
#[derive(Clone)]
struct Parts<'v> {
    /// The text after the opening bracket.
    text: &'v str,
    punctuation: Punctuation<'v>,
    next_begin: usize,
}

impl<'v> Parts<'v> {
    fn within(value: Json<'v>, opening: char) -> Self {
        let text = value.get().strip_prefix(opening).unwrap_or_default();
        Self {
            text,
            punctuation: Punctuation::new(text.as_bytes()),
            next_begin: 0,
        }
    }
}

impl<'v> Iterator for Parts<'v> {
    type Item = Json<'v>;

    #[inline]
    fn next(&mut self) -> Option<Json<'v>> {
        let is_opening = |position: usize| matches!(self.text.as_bytes()[position], b'[' | b'{');
        let mut end = self.punctuation.next_mark()?;
        if is_opening(end) {
            let mut depth = 1_usize;
            while depth > 0 {
                let bracket = self.punctuation.next_bracket()?;
                depth = if is_opening(bracket) {
                    depth + 1
                } else {
                    depth - 1
                };
            }
            end = self.punctuation.next_mark()?;
        }

        let part = self.text.get(self.next_begin..end)?.trim_ascii();
        self.next_begin = end + 1;
        (!part.is_empty()).then_some(Json(part))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::value::RawValue;
    use testing::Rng;

    use super::*;
    use crate::json::{nesting_depth, parsed as value};

    /// A value and its depth. Its strings are full of escapes and punctuation, and cross the ends of blocks.
    fn draw(rng: &mut Rng, depth_max: usize) -> (String, usize) {
        let string = |rng: &mut Rng| {
            let pieces = [
                "\\\\", "\\\"", "\\n", "[", "}", ",", ":", "é", " ", "abcdefg",
            ];
            let content: String = (0..rng.below(20)).map(|_| *rng.pick(&pieces)).collect();
            format!("\"{content}\"")
        };
        let kind = rng.below(if depth_max == 0 { 2 } else { 4 });
        if kind < 2 {
            return ([string(rng), "-1.5e3".to_owned()][kind].clone(), 0);
        }
        let mut parts = Vec::new();
        let mut deepest = 0;
        for _ in 0..rng.below(5) {
            let (part, depth) = draw(rng, depth_max - 1);
            deepest = deepest.max(depth);
            parts.push(if kind == 2 {
                part
            } else {
                format!("{} :{part}", string(rng))
            });
        }
        let inside = parts.join(*rng.pick(&[",", " ,\r\n\t"])) + *rng.pick(&["", " "]);
        let text = if kind == 2 {
            format!("[{inside}]")
        } else {
            format!("{{{inside}}}")
        };
        (text, deepest + 1)
    }

    #[test]
    fn parts_are_those_that_serde_json_finds() {
        let mut rng = Rng::from_environment();
        for _ in 0..5000 {
            let (text, depth) = draw(&mut rng, 4);
            assert_eq!(nesting_depth(text.as_bytes()), depth, "{text}");

            let expected: Vec<&RawValue> = serde_json::from_str(&text).unwrap_or_default();
            let expected = expected.into_iter().map(RawValue::get);
            assert!(entries(value(&text)).map(Json::get).eq(expected), "{text}");

            let expected: BTreeMap<Cow<'_, str>, &RawValue> =
                serde_json::from_str(&text).unwrap_or_default();
            let found: BTreeMap<_, _> = members(value(&text)).collect();
            let expected = expected.iter().map(|(name, value)| (name, value.get()));
            assert!(
                found
                    .iter()
                    .map(|(name, value)| (name, value.get()))
                    .eq(expected),
                "{text}"
            );
        }
    }

    #[test]
    fn the_last_member_with_a_name_counts_however_it_is_escaped() {
        let object = value(r#"{ "a" : 1, "b":{"a":2} , "\u0061":3 }"#);
        assert_eq!(member(object, "a").map(Json::get), Some("3"));
        assert!(member(object, "c").is_none());
        assert!(member(value(r#"["a",1]"#), "a").is_none());
    }
}
