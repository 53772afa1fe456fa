//! Gives the labels of a source one spelling, so that equal series have equal texts.

use std::borrow::Cow;

use metrics_text::{SyntaxError, is_plain_name, unescape};

use super::INPUT;
use crate::labels::{escape, is_label_name};

/// A name as it is written, with any quotes, and an escaped value.
pub(super) type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// Decides how names are spelled that need quotes.
pub(super) struct Spelling {
    pub(super) allows_quotes: bool,
    pub(super) has_met_quotes: bool,
}

impl Spelling {
    /// Returns the unescaped name of a metric.
    pub(super) fn metric<'a>(&mut self, name: &'a str) -> Cow<'a, str> {
        if is_plain_name(name) {
            return name.into();
        }
        self.has_met_quotes = true;
        if self.allows_quotes {
            unescape(name)
        } else {
            with_underscores(name).into()
        }
    }

    #[inline]
    fn label<'a>(&mut self, name: &'a str) -> Cow<'a, str> {
        if is_label_name(name) {
            return name.into();
        }
        self.has_met_quotes = true;
        if self.allows_quotes {
            format!("\"{}\"", escape(&unescape(name))).into()
        } else {
            with_underscores(name).replace(':', "_").into()
        }
    }

    /// Fills `pairs`, and returns the metric's name if it is among the labels. An empty label is the same as none.
    pub(super) fn read<'a>(
        &mut self,
        text: &'a str,
        pairs: &mut Vec<Pair<'a>>,
    ) -> Result<Option<&'a str>, SyntaxError> {
        pairs.clear();
        let has_escapes = memchr::memchr(b'\\', text.as_bytes()).is_some();
        let mut metric = None;
        for pair in metrics_text::labels(text) {
            match pair? {
                (_, "") => {}
                ("__name__", name) => metric = Some(name),
                (name, value) if has_escapes => {
                    pairs.push((self.label(name), escape(&unescape(value)).into()))
                }
                (name, value) => pairs.push((self.label(name), value.into())),
            }
        }
        Ok(metric)
    }
}

fn with_underscores(name: &str) -> String {
    let is_allowed =
        |at, it: char| it.is_ascii_alphabetic() || it == ':' || it.is_ascii_digit() && at > 0;
    unescape(name)
        .char_indices()
        .map(|(at, it)| if is_allowed(at, it) { it } else { '_' })
        .collect()
}

/// Adds the labels of the input. The source's own labels win, but its `input` becomes `exported_input`.
pub(super) fn add<'a>(pairs: &mut Vec<Pair<'a>>, added: &'a [(String, String)]) {
    for (name, value) in added {
        if let Some(own) = pairs.iter().position(|pair| pair.0 == *name) {
            if name != INPUT {
                continue;
            }
            let mut exported = name.clone();
            while pairs.iter().any(|pair| pair.0 == exported) {
                exported.insert_str(0, "exported_");
            }
            pairs[own].0 = exported.into();
        }
        pairs.push((name.into(), value.into()));
    }
}

/// Replaces `text` by the sorted pairs. Returns whether all names are different.
pub(super) fn render(pairs: &mut [Pair<'_>], text: &mut String) -> bool {
    pairs.sort_unstable_by(|one, other| one.0.bytes().cmp(other.0.bytes()));
    text.clear();
    for (name, value) in &*pairs {
        text.push_str(name);
        text.push_str("=\"");
        text.push_str(value);
        text.push_str("\",");
    }
    text.pop();
    pairs.windows(2).all(|two| two[0].0 != two[1].0)
}
