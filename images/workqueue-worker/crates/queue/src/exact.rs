//! Keeps numbers in metadata as they were written.
//!
//! A JSON reader turns `12345678901234567890123` into `1.2345678901234568e22`. Ids of other systems look
//! like this, so such numbers are stored as texts. Other numbers, such as `3.10`, keep their type, and their
//! spelling is stored beside them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde_json::Value;
use serde_json::value::RawValue;

use crate::Meta;

/// Member of the metadata with the original text of the values that a JSON writer would spell differently. It travels
/// from `submit` to our workers; [`hide_spelling`] removes it wherever other programs get the metadata.
pub const SPELLING: &str = "_spelling";

/// Adds [`SPELLING`] to the metadata that was read from the object `json`, if any value needs it.
pub fn keep_spelling(meta: &mut Meta, json: &str) {
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(json).unwrap_or_default();
    let mut spelling = Meta::new();
    for (name, raw) in members {
        if has_own_spelling(raw.get()) {
            spelling.insert(name, raw.get().into());
        }
    }
    if !spelling.is_empty() {
        meta.entry(SPELLING).or_insert(spelling.into());
    }
}

/// Removes the member that [`keep_spelling`] has added. A user's own member of that name stays.
pub fn hide_spelling(meta: &mut Meta) {
    let Some(Value::Object(spelling)) = meta.get(SPELLING) else {
        return;
    };
    let is_ours = |(name, text): (&String, &Value)| {
        meta.contains_key(name) && text.as_str().is_some_and(has_own_spelling)
    };
    if !spelling.is_empty() && spelling.iter().all(is_ours) {
        meta.retain(|name, _| name != SPELLING);
    }
}

/// Whether a JSON writer would spell a number in this text differently.
fn has_own_spelling(json: &str) -> bool {
    let is_respelled = |number: &[u8]| {
        let value = serde_json::from_slice::<Value>(number);
        value.is_ok_and(|value| value.to_string().as_bytes() != number) && !loses_digits(number)
    };
    matches!(quote_numbers(json.as_bytes(), is_respelled), Cow::Owned(_))
}

/// The original text of a value, unless a later stage has changed the value.
pub(crate) fn spelling<'a>(meta: &'a Meta, name: &str) -> Option<&'a str> {
    let text = meta.get(SPELLING)?.get(name)?.as_str()?;
    let value: Value = serde_json::from_slice(&quote_long_numbers(text.as_bytes())).ok()?;
    (meta.get(name) == Some(&value)).then_some(text)
}

/// Puts quotation marks around numbers in a JSON text that have more digits than a number of 64 bits can
/// keep. Everything else stays as it is, also if the text is not valid JSON.
#[must_use]
pub fn quote_long_numbers(json: &[u8]) -> Cow<'_, [u8]> {
    /// Every decimal number with fewer digits fits a 64-bit floating-point number.
    const DIGITS_SAFE: usize = 15;
    quote_numbers(json, |number| {
        number.len() > DIGITS_SAFE && loses_digits(number)
    })
}

fn quote_numbers(json: &[u8], is_chosen: impl Fn(&[u8]) -> bool) -> Cow<'_, [u8]> {
    let mut quoted = Vec::new();
    let mut copied = 0;
    let mut at = 0;
    while at < json.len() {
        match json[at] {
            b'"' => at = end_of_string(json, at),
            b'-' | b'0'..=b'9' => {
                let is_part =
                    |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
                let length = json[at..].iter().take_while(is_part).count();
                let number = &json[at..at + length];
                if is_chosen(number) {
                    quoted.extend(&json[copied..at]);
                    quoted.push(b'"');
                    quoted.extend(number);
                    quoted.push(b'"');
                    copied = at + length;
                }
                at += length;
            }
            _ => at += 1,
        }
    }
    if copied == 0 {
        return Cow::Borrowed(json);
    }
    quoted.extend(&json[copied..]);
    Cow::Owned(quoted)
}

/// The position after the string that begins at `start`.
fn end_of_string(json: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while at < json.len() {
        match json[at] {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    json.len()
}

/// Whether reading a number and writing it again changes its digits.
fn loses_digits(number: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(number) else {
        return false;
    };
    if text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok() {
        return false;
    }
    let Ok(value) = text.parse::<f64>() else {
        return false;
    };
    !value.is_finite() || digits(text) != digits(&format!("{value:e}"))
}

/// The digits of a number without its sign, its exponent, and the zeros at both ends.
fn digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    let digits: String = mantissa.chars().filter(char::is_ascii_digit).collect();
    digits.trim_matches('0').to_owned()
}

#[cfg(test)]
mod tests {
    use super::quote_long_numbers;

    #[test]
    fn only_numbers_that_would_change_become_texts() {
        for (json, expected) in [
            (
                r#"{"n": 12345678901234567890123}"#,
                r#"{"n": "12345678901234567890123"}"#,
            ),
            (
                "[-12345678901234567890.5,1]",
                r#"["-12345678901234567890.5",1]"#,
            ),
            (
                "[0.12345678901234567890123]",
                r#"["0.12345678901234567890123"]"#,
            ),
            ("[1e999999999999999]", r#"["1e999999999999999"]"#),
            ("[18446744073709551615,-9223372036854775808]", ""),
            ("[1000000000000000000000000,1.50000000000000000000]", ""),
            (r#"{"a\"1": "x 12345678901234567890123", "b": 0.1}"#, ""),
            (r#""12345678901234567890123\"#, ""),
            ("", ""),
        ] {
            let expected = if expected.is_empty() { json } else { expected };
            let quoted = quote_long_numbers(json.as_bytes());
            assert_eq!(String::from_utf8_lossy(&quoted), expected);
        }
    }
}
