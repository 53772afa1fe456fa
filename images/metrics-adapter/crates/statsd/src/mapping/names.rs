//! Prepares names with characters outside ASCII, which a page cannot show, for escaping.

use std::borrow::Cow;

/// `non_ascii_names`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NonAsciiNames {
    /// Each character becomes `_`, as in `statsd_exporter`. Different names can become the same.
    Replace,
    /// Each character becomes `u`, its hexadecimal code point and `_`, so different names stay different.
    #[default]
    Encode,
}

impl NonAsciiNames {
    /// Applies `escape` to a name, after its characters outside ASCII were encoded if this setting says so.
    pub fn escape<'a>(self, name: &'a str, escape: fn(&str) -> Cow<'_, str>) -> Cow<'a, str> {
        if self == Self::Replace || name.is_ascii() {
            return escape(name);
        }
        Cow::Owned(escape(&Self::encode(name)).into_owned())
    }

    /// Encodes the characters outside ASCII.
    #[must_use]
    pub fn encode(name: &str) -> Cow<'_, str> {
        if name.is_ascii() {
            return Cow::Borrowed(name);
        }
        let mut encoded = String::new();
        for character in name.chars() {
            if character.is_ascii() {
                encoded.push(character);
            } else {
                encoded.push_str(&format!("u{:04x}_", u32::from(character)));
            }
        }
        Cow::Owned(encoded)
    }
}
