//! Gives the labels of a source one spelling, so that equal series have equal texts.

use std::borrow::Cow;

use metrics_text::{SyntaxError, is_plain_name, unescape};

use super::{INPUT, Part, REPLICA, Type};
use crate::labels::{escape, is_label_name};

/// A name as it is written, with any quotes, and an escaped value.
pub(super) type Pair<'a> = (Cow<'a, str>, Cow<'a, str>);

/// Decides how names are spelled that need quotes.
pub(super) struct Spelling {
    pub(super) allows_quotes: bool,
    pub(super) has_met_quotes: bool,
}

/// A label that an input adds to all its series.
pub(super) struct Added {
    pub(super) name: String,
    /// With escape sequences.
    pub(super) value: String,
    /// Whether the label tells this source from others, so that the source cannot replace it.
    is_identity: bool,
}

impl Added {
    pub(super) fn sorted(labels: &[(String, String)], is_replica: bool) -> Vec<Self> {
        let mut added = Vec::new();
        for (name, value) in labels.iter().filter(|(_, value)| !value.is_empty()) {
            added.push(Self {
                name: name.clone(),
                value: escape(value),
                is_identity: name == INPUT || is_replica && name == REPLICA,
            });
        }
        added.sort_by(|one, other| one.name.cmp(&other.name));
        added
    }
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
pub(super) fn add(pairs: &mut Vec<Pair<'_>>, added: &[Added]) {
    for Added {
        name,
        value,
        is_identity,
    } in added
    {
        if let Some(own) = pairs.iter().position(|pair| pair.0 == *name) {
            if !is_identity {
                continue;
            }
            let mut exported = name.clone();
            while pairs.iter().any(|pair| pair.0 == exported) {
                exported.insert_str(0, "exported_");
            }
            pairs[own].0 = exported.into();
        }
        pairs.push((name.clone().into(), value.clone().into()));
    }
}

/// Replaces `text` by the sorted pairs. Returns whether all names are different.
pub(super) fn render(pairs: &mut [Pair<'_>], text: &mut String) -> bool {
    pairs.sort_unstable_by(|one, other| one.0.bytes().cmp(other.0.bytes()));
    text.clear();
    for (name, value) in &*pairs {
        push(text, name, value);
    }
    text.pop();
    pairs.windows(2).all(|two| two[0].0 != two[1].0)
}

/// Removes `le` or `quantile`, and returns its number and its text. `None` if the labels do not fit this part.
pub(super) fn take_bound<'a>(
    pairs: &mut Vec<Pair<'a>>,
    r#type: Type,
    part: Part,
) -> Option<(f64, Cow<'a, str>)> {
    let mut bound = Default::default();
    if let Some(label) = part.bound_label() {
        let (_, text) = pairs.remove(pairs.iter().position(|pair| pair.0 == label)?);
        bound = (parse_bound(&text)?, text);
    }
    let reserved = r#type.reserved_label();
    pairs
        .iter()
        .all(|pair| Some(&*pair.0) != reserved)
        .then_some(bound)
}

pub(super) fn parse_bound(text: &str) -> Option<f64> {
    text.parse().ok().filter(|bound: &f64| !bound.is_nan())
}

#[inline]
pub(super) fn push(text: &mut String, name: &str, value: &str) {
    text.push_str(name);
    text.push_str("=\"");
    text.push_str(value);
    text.push_str("\",");
}
