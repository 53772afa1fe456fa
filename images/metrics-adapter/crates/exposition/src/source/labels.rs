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
        push(text, name, value);
    }
    text.pop();
    pairs.windows(2).all(|two| two[0].0 != two[1].0)
}

/// Gives the result of [`Spelling::read`], [`add`] and [`render`] in one pass, for labels as most client libraries
/// write them: sorted, without spaces, escapes or empty values. `added` must be sorted.
///
/// Returns `None` for any other labels, and if one has the `reserved` name.
pub(super) fn render_sorted(
    text: &str,
    mut added: &[(String, String)],
    reserved: Option<&str>,
    out: &mut String,
) -> Option<()> {
    let mut previous = "";
    let mut accept = |name| {
        let is_next = str::bytes(name).gt(previous.bytes());
        previous = name;
        (is_next && name != "__name__" && Some(name) != reserved).then_some(())
    };
    out.clear();

    let (mut copied, mut start) = (0, 0);
    while start < text.len() {
        let (name, length) = plain_pair(&text[start..])?;
        while let [(next, value), later @ ..] = added
            && next.bytes().lt(name.bytes())
        {
            accept(next.as_str())?;
            out.push_str(&text[copied..start]);
            push(out, next, value);
            (copied, added) = (start, later);
        }
        accept(name)?;
        start += length;
    }
    out.push_str(&text[copied..]);
    if !out.is_empty() && !out.ends_with(',') {
        out.push(',');
    }
    for (name, value) in added {
        accept(name.as_str())?;
        push(out, name, value);
    }
    out.pop();
    Some(())
}

/// The name of the first label, and the label's length with any comma. `None` unless [`render`] would write it so.
#[inline]
fn plain_pair(text: &str) -> Option<(&str, usize)> {
    let (name, rest) = text.split_at(text.bytes().position(|byte| byte == b'=')?);
    let value = rest.as_bytes().strip_prefix(b"=\"")?;
    let end = value.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
    let left = match &value[end..] {
        [b'"'] => 0,
        [b'"', b',', left @ ..] => left.len(),
        _ => return None,
    };
    (end > 0 && is_label_name(name)).then_some((name, text.len() - left))
}

#[inline]
fn push(text: &mut String, name: &str, value: &str) {
    text.push_str(name);
    text.push_str("=\"");
    text.push_str(value);
    text.push_str("\",");
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn added() -> [(String, String); 2] {
        ["c", INPUT].map(|name| (name.to_owned(), "1".to_owned()))
    }

    #[test]
    fn sorted_labels_take_one_pass_unless_a_name_is_reserved() {
        let mut out = String::new();
        render_sorted(r#"a="x",le="2""#, &added(), None, &mut out).unwrap();
        assert_eq!(out, r#"a="x",c="1",input="1",le="2""#);
        assert_eq!(render_sorted(r#"le="2""#, &[], Some("le"), &mut out), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn one_pass_gives_the_same_text_as_three(
            texts in prop::collection::vec(r#"(([a-e]|[x-z]|input|__name__|1a|a:b| a)="[a-cé,=\\]{0,3}",?){0,4}"#, 50),
        ) {
            let added = added();
            for text in &texts {
                let (mut fast, mut general, mut pairs) = (String::new(), String::new(), Vec::new());
                if render_sorted(text, &added, None, &mut fast).is_some() {
                    let mut spelling = Spelling { allows_quotes: true, has_met_quotes: false };
                    prop_assert_eq!(spelling.read(text, &mut pairs), Ok(None));
                    add(&mut pairs, &added);
                    prop_assert!(render(&mut pairs, &mut general));
                    prop_assert_eq!(fast, general);
                }
            }
        }
    }
}
