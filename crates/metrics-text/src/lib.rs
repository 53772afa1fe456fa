//! Parses the lines of Prometheus' text format and of OpenMetrics, without allocating.
//!
//! [`Line::parse`] only splits a line. Labels, timestamps and exemplars are checked when a caller reads them.

pub mod accept;

use std::borrow::Cow;

/// The reason why a line of a metrics page is invalid.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum SyntaxError {
    /// The name of the metric is missing or invalid.
    #[error("expected the name of a metric")]
    Name,
    /// The text in braces is invalid.
    #[error("expected different labels, as in {{code=\"200\"}}")]
    Labels,
    /// The value or a timestamp is missing or invalid.
    #[error("expected a number, and at most a timestamp after it")]
    Number,
}

/// One line of a page. Texts keep their escape sequences, and names lose their quotes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Line<'a> {
    /// `# HELP`, with the name and the text.
    Help(&'a str, &'a str),
    /// `# TYPE`, with the name and the type.
    Type(&'a str, &'a str),
    /// A value of a series.
    Sample(Sample<'a>),
    /// An empty line or another comment.
    Other,
}

/// A value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample<'a> {
    /// Empty if the name is quoted. [`labels`] then returns it as `__name__`.
    pub name: &'a str,
    /// The text between the braces, without a last comma.
    pub labels: &'a str,
    /// The value as it is written.
    pub written_value: &'a str,
    /// The value.
    pub value: f64,
    rest: &'a str,
}

impl<'a> Line<'a> {
    /// Splits a line.
    ///
    /// # Errors
    /// The line is neither a comment nor a sample.
    pub fn parse(line: &'a str) -> Result<Self, SyntaxError> {
        let line = line.trim();
        match line.strip_prefix('#') {
            Some(comment) => Ok(Self::metadata(comment).unwrap_or(Self::Other)),
            None if line.is_empty() => Ok(Self::Other),
            None => Sample::parse(line).map(Self::Sample),
        }
    }

    fn metadata(comment: &'a str) -> Option<Self> {
        let (keyword, rest) = word(comment);
        let (name, rest) = quoted(rest.trim_ascii_start()).unwrap_or_else(|| word(rest));
        match keyword {
            "HELP" => Some(Self::Help(name, rest.get(1..).unwrap_or_default())),
            "TYPE" => Some(Self::Type(name, rest.trim_ascii())),
            _ => None,
        }
    }
}

impl<'a> Sample<'a> {
    fn parse(line: &'a str) -> Result<Self, SyntaxError> {
        let end = memchr::memchr3(b'{', b' ', b'\t', line.as_bytes()).unwrap_or(line.len());
        let (name, rest) = line.split_at(end);
        if !name.is_empty() && !is_plain_name(name) {
            return Err(SyntaxError::Name);
        }
        let (labels, rest) = match rest.trim_ascii_start().strip_prefix('{') {
            Some(rest) => {
                let end = closing_brace(rest.as_bytes()).ok_or(SyntaxError::Labels)?;
                (
                    rest[..end].trim_ascii().trim_end_matches(','),
                    &rest[end + 1..],
                )
            }
            None => ("", rest),
        };
        let (written_value, rest) = word(rest);
        let value = written_value.parse().map_err(|_| SyntaxError::Number)?;
        Ok(Self {
            name,
            labels,
            written_value,
            value,
            rest,
        })
    }

    /// The timestamp, which has milliseconds in the text format and seconds in OpenMetrics.
    ///
    /// # Errors
    /// Something else follows the value.
    #[inline]
    pub fn timestamp(&self) -> Result<Option<f64>, SyntaxError> {
        if self.rest.is_empty() {
            return Ok(None);
        }
        match self.rest.split('#').next().unwrap_or_default().trim_ascii() {
            "" => Ok(None),
            text => text
                .parse()
                .ok()
                .filter(|time: &f64| time.is_finite())
                .map(Some)
                .ok_or(SyntaxError::Number),
        }
    }

    /// The exemplar, which is a sample without a name. `None` also for a comment in its place.
    #[inline]
    #[must_use]
    pub fn exemplar(&self) -> Option<Self> {
        if self.rest.is_empty() {
            return None;
        }
        Self::parse(self.rest.split_once('#')?.1.trim_ascii_start())
            .ok()
            .filter(|exemplar| exemplar.name.is_empty())
    }
}

/// The names and values in [`Sample::labels`]. They keep their escape sequences. Nothing follows an error.
pub fn labels(mut text: &str) -> impl Iterator<Item = Result<(&str, &str), SyntaxError>> {
    std::iter::from_fn(move || {
        let rest = std::mem::take(&mut text).trim_ascii_start();
        if rest.is_empty() {
            return None;
        }
        let Some((pair, rest)) = label(rest) else {
            return Some(Err(SyntaxError::Labels));
        };
        text = rest;
        Some(Ok(pair))
    })
}

#[inline]
fn label(text: &str) -> Option<((&str, &str), &str)> {
    let (name, rest) = quoted(text)
        .or_else(|| Some(text.split_at(text.bytes().position(|byte| !is_name_byte(byte))?)))?;
    let (pair, rest) = match rest.trim_ascii_start().strip_prefix('=') {
        Some(rest) => {
            let (value, rest) = quoted(rest.trim_ascii_start())?;
            ((name, value), rest)
        }
        None if text.starts_with('"') => (("__name__", name), rest),
        None => return None,
    };
    let rest = rest.trim_ascii_start();
    let rest = if rest.is_empty() {
        rest
    } else {
        rest.strip_prefix(',')?
    };
    (!name.is_empty()).then_some((pair, rest))
}

/// Resolves `\\`, `\n` and `\"`. Any other backslash stands for itself.
#[must_use]
pub fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return text.into();
    }
    let parts: Vec<String> = text
        .split(r"\\")
        .map(|part| part.replace(r"\n", "\n").replace("\\\"", "\""))
        .collect();
    parts.join("\\").into()
}

/// Whether a metric can have this name without quotes.
#[inline]
#[must_use]
pub fn is_plain_name(name: &str) -> bool {
    name.bytes().all(is_name_byte)
        && name
            .bytes()
            .next()
            .is_some_and(|first| !first.is_ascii_digit())
}

#[inline]
fn is_name_byte(byte: u8) -> bool {
    const TABLE: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0_u8;
        while byte < 128 {
            table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_' || byte == b':';
            byte += 1;
        }
        table
    };
    TABLE[usize::from(byte)]
}

#[inline]
fn word(text: &str) -> (&str, &str) {
    let text = text.trim_ascii_start();
    text.split_at(
        text.bytes()
            .position(|byte| byte.is_ascii_whitespace())
            .unwrap_or(text.len()),
    )
}

/// Splits a text that begins with a quote into the quoted part and the rest.
#[inline]
fn quoted(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('"')?;
    let end = closing_quote(text.as_bytes())?;
    Some((&text[..end], &text[end + 1..]))
}

#[inline]
fn closing_quote(text: &[u8]) -> Option<usize> {
    let mut position = 0;
    loop {
        match text.get(position)? {
            b'"' => return Some(position),
            b'\\' => position += 2,
            _ => position += 1,
        }
    }
}

fn closing_brace(text: &[u8]) -> Option<usize> {
    // Few values contain a brace or a backslash.
    let first = memchr::memchr2(b'}', b'\\', text)?;
    if text[first] == b'}'
        && memchr::memchr_iter(b'"', &text[..first])
            .count()
            .is_multiple_of(2)
    {
        return Some(first);
    }

    let mut position = 0;
    loop {
        match text.get(position)? {
            b'}' => return Some(position),
            b'"' => position += closing_quote(&text[position + 1..])? + 2,
            _ => position += 1,
        }
    }
}

#[test]
fn a_line_may_have_quoted_names_braces_in_values_and_an_exemplar() {
    let line = r##"{"größe", "a.b" = "} # \"",c="",} 1e3 17.5 # {id="#"} 2 18"##;
    let Ok(Line::Sample(sample)) = Line::parse(line) else {
        panic!("not a sample")
    };
    assert_eq!(
        labels(sample.labels).flatten().collect::<Vec<_>>(),
        [("__name__", "größe"), ("a.b", r#"} # \""#), ("c", "")]
    );
    assert_eq!((sample.value, sample.timestamp()), (1e3, Ok(Some(17.5))));
    assert_eq!(sample.exemplar().unwrap().timestamp(), Ok(Some(18.0)));
    assert_eq!(unescape(r"\\n\n\z"), "\\n\n\\z");
    for line in ["<html>", "a", "a{b=\"c} 1", "a one"] {
        assert!(Line::parse(line).is_err(), "{line}");
    }
}
