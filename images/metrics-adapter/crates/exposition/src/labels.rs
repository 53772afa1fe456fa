//! Labels in the form that the page shows, such as `code="200",path="/a"`.
//!
//! All labels of a series share one allocation, which a scrape in a text format only copies. Code that needs the pairs
//! (protobuf, tests) parses them with [`Labels::pairs`].

use std::borrow::Cow;
use std::fmt;

use metrics_text::{is_plain_name, unescape};

#[cfg(test)]
mod tests;

/// Label pairs without braces, in the order in which they were added. The caller escapes names and sorts the pairs.
#[derive(Clone, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Labels(Box<str>);

// === impl Labels ===

impl Labels {
    /// Renders pairs in their order. Backslash, double quote and line feed of a value are escaped as the text format
    /// requires.
    pub fn new<N: AsRef<str>, V: AsRef<str>>(pairs: impl IntoIterator<Item = (N, V)>) -> Self {
        let mut text = String::new();
        for (name, value) in pairs {
            push_pair(&mut text, name.as_ref(), value.as_ref());
        }
        Self(text.into_boxed_str())
    }

    /// Takes text that [`push_pair`] has written.
    #[must_use]
    pub fn from_rendered(text: &str) -> Self {
        Self(text.into())
    }

    /// The text, without braces.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether there are no labels.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The pairs, values unescaped.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
        pairs(&self.0)
    }
}

impl fmt::Debug for Labels {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{}}}", self.0)
    }
}

/// Appends `name="value"`, after a comma if the text is not empty.
pub fn push_pair(text: &mut String, name: &str, value: &str) {
    if !text.is_empty() {
        text.push(',');
    }
    text.push_str(name);
    text.push_str("=\"");
    let mut rest = value;
    while let Some(at) = memchr::memchr3(b'\\', b'"', b'\n', rest.as_bytes()) {
        text.push_str(&rest[..at]);
        text.push_str(match rest.as_bytes()[at] {
            b'\n' => "\\n",
            b'"' => "\\\"",
            _ => "\\\\",
        });
        rest = &rest[at + 1..];
    }
    text.push_str(rest);
    text.push('"');
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('\\', r"\\")
        .replace('\n', r"\n")
        .replace('"', "\\\"")
}

/// Whether a text is a valid label name.
#[must_use]
pub fn is_label_name(name: &str) -> bool {
    is_plain_name(name) && !name.contains(':')
}

/// Parses rendered pairs. Returns fewer pairs, or none, for text that was not rendered by this module.
pub fn pairs(mut rest: &str) -> impl Iterator<Item = (&str, Cow<'_, str>)> {
    std::iter::from_fn(move || {
        let at = memchr::memchr(b'=', rest.as_bytes())?;
        let name = &rest[..at];
        let tail = rest.get(at + 2..)?;
        let mut end = 0;
        loop {
            end += memchr::memchr2(b'"', b'\\', tail.as_bytes().get(end..)?)?;
            if tail.as_bytes()[end] == b'"' {
                break;
            }
            end += 2;
        }
        let value = &tail[..end];
        rest = tail[end + 1..].strip_prefix(',').unwrap_or_default();
        Some((name, unescape(value)))
    })
}
