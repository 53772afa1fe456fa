//! Handles labels as client libraries write them, without spaces, escapes or quoted names, faster than [`labels`].

use super::labels::{self, Added};

/// A label's name, and the whole `name="value"`.
pub(super) type PlainPair<'a> = (&'a str, &'a str);

/// The text that all lines of one histogram or summary have around their bound.
#[derive(Clone, Copy)]
pub(super) struct Series<'a> {
    before: &'a str,
    bound_label: &'static str,
    after: &'a str,
}

impl Series<'_> {
    /// Where the bound begins in the labels.
    pub(super) fn bound_offset(&self) -> usize {
        let comma = usize::from(!self.before.is_empty());
        self.before.len() + comma + self.bound_label.len() + "=\"".len()
    }

    /// The text in the place of the bound, which is empty for a sum or count. `None` for the labels of another series.
    #[inline]
    pub(super) fn bound_in<'a>(&self, text: &'a str, bound_label: &str) -> Option<&'a str> {
        if bound_label != self.bound_label {
            return None;
        }
        let mut rest = text;
        if !self.before.is_empty() {
            rest = rest.strip_prefix(self.before)?;
            if !rest.is_empty() {
                rest = rest.strip_prefix(',')?;
            }
        }
        if !self.after.is_empty() {
            rest = rest.strip_suffix(self.after)?;
            if !rest.is_empty() {
                rest = rest.strip_suffix(',').filter(|it| !it.is_empty())?;
            }
        }
        if rest.is_empty() {
            return Some("");
        }
        let bound = rest
            .strip_prefix(bound_label)?
            .strip_prefix("=\"")?
            .strip_suffix('"')?;
        bound.bytes().all(|byte| byte != b'"').then_some(bound)
    }
}

/// Writes the sorted labels of `text` and `added` to `out`, except for the bound, which is returned or empty.
///
/// Returns `None` if the labels are not plain, or a name occurs twice.
pub(super) fn render<'a>(
    text: &'a str,
    added: &[Added],
    bound_label: Option<&'static str>,
    pairs: &mut Vec<PlainPair<'a>>,
    out: &mut String,
) -> Option<(Option<Series<'a>>, &'a str)> {
    let mut series = None;
    let mut bound = "";
    pairs.clear();
    let mut rest = text;
    while !rest.is_empty() {
        let ((name, pair), after) = first_pair(rest)?;
        let value = &pair[name.len() + 2..pair.len() - 1];
        if let Some(bound_label) = bound_label.filter(|label| *label == name) {
            let before = &text[..(text.len() - rest.len()).saturating_sub(1)];
            if series
                .replace(Series {
                    before,
                    bound_label,
                    after,
                })
                .is_some()
            {
                return None;
            }
            bound = value;
        } else if !value.is_empty() {
            pairs.push((name, pair));
        }
        rest = after;
    }
    pairs.sort_unstable_by(|one, other| one.0.bytes().cmp(other.0.bytes()));

    let is_repeated = |label: &Added| {
        Some(&*label.name) == bound_label || pairs.iter().any(|pair| pair.0 == label.name)
    };
    if pairs
        .windows(2)
        .any(|two| two[0].0.bytes().eq(two[1].0.bytes()))
        || added.iter().any(is_repeated)
    {
        return None;
    }

    out.clear();
    let mut added = added.iter().peekable();
    for (name, pair) in &*pairs {
        while let Some(label) = added.next_if(|label| label.name.bytes().lt(name.bytes())) {
            labels::push(out, &label.name, &label.value);
        }
        out.push_str(pair);
        out.push(',');
    }
    for label in added {
        labels::push(out, &label.name, &label.value);
    }
    out.pop();
    Some((series, bound))
}

/// The first label, and the text after its comma.
#[inline]
fn first_pair(text: &str) -> Option<(PlainPair<'_>, &str)> {
    const IS_IN_NAME: [bool; 256] = {
        let mut table = [false; 256];
        let mut byte = 0_u8;
        while byte < 128 {
            table[byte as usize] = byte.is_ascii_alphanumeric() || byte == b'_';
            byte += 1;
        }
        table
    };
    let length = text
        .bytes()
        .position(|byte| !IS_IN_NAME[usize::from(byte)])?;
    let (name, rest) = text.split_at(length);
    if name.bytes().next()?.is_ascii_digit() || name == "__name__" {
        return None;
    }
    let value = rest.as_bytes().strip_prefix(b"=\"")?;
    let end = value.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
    let (pair, rest) = text.split_at(length + end + 3);
    match &value[end..] {
        [b'"'] => Some(((name, pair), rest)),
        [b'"', b',', ..] => Some(((name, pair), &rest[1..])),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::source::labels::Spelling;

    fn added() -> Vec<Added> {
        Added::sorted(
            &["c", "input"].map(|name| (name.to_owned(), "1".to_owned())),
            false,
        )
    }

    #[test]
    fn the_lines_of_one_histogram_are_recognised() {
        let mut out = String::new();
        let (series, bound) = render(
            r#"z="1",le="2",a="x""#,
            &added(),
            Some("le"),
            &mut Vec::new(),
            &mut out,
        )
        .unwrap();
        assert_eq!(out, r#"a="x",c="1",input="1",z="1""#);
        assert_eq!(bound, "2");
        for (text, expected) in [
            (r#"z="1",le="+Inf",a="x""#, Some("+Inf")),
            (r#"z="1",a="x""#, Some("")),
            (r#"z="1",aa="x""#, None),
            (r#"z="1",le="2",b="3",a="x""#, None),
            (r#"z="1",le="2""#, None),
        ] {
            assert_eq!(series.unwrap().bound_in(text, "le"), expected, "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_fast_way_gives_the_same_text_as_the_general_one(
            texts in prop::collection::vec(r#"(([a-e]|[x-z]|input|__name__|1a|a:b| a)="[a-cé,=\\]{0,3}",?){0,4}"#, 50),
        ) {
            let added = added();
            for text in &texts {
                let (mut fast, mut general, mut pairs) = (String::new(), String::new(), Vec::new());
                if render(text, &added, None, &mut Vec::new(), &mut fast).is_some() {
                    let mut spelling = Spelling { allows_quotes: true, has_met_quotes: false };
                    prop_assert_eq!(spelling.read(text, &mut pairs), Ok(None));
                    labels::add(&mut pairs, &added);
                    prop_assert!(labels::render(&mut pairs, &mut general));
                    prop_assert_eq!(fast, general);
                }
            }
        }
    }
}
