//! Sorts, checks and escapes the labels of a series.

use std::borrow::Cow;

use exposition::labels::{is_label_name, push_pair};

use super::cell::CellKind;

/// How many labels were changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LabelChanges {
    pub(super) renamed: u64,
    pub(super) cut: u64,
}

/// Renders the labels of a series into `text`, which is emptied first. Labels with an empty value
/// are left out: Prometheus treats them as missing, so keeping them could duplicate a series.
pub(super) fn render(
    text: &mut String,
    labels: &[(&str, &str)],
    stored: CellKind,
    bytes_max: usize,
) -> LabelChanges {
    text.clear();
    let plain = |(name, value): &(&str, &str)| {
        is_label_name(name)
            && !is_reserved(name, stored)
            && !value.is_empty()
            && name.len().max(value.len()) <= bytes_max
    };
    if labels.iter().all(plain) && labels.is_sorted_by(|one, next| one.0 < next.0) {
        for (name, value) in labels {
            push_pair(text, name, value);
        }
        return LabelChanges::default();
    }
    let mut changes = LabelChanges::default();
    let mut sorted: Vec<(Cow<'_, str>, &str)> = Vec::with_capacity(labels.len());
    for (name, value) in labels {
        let name = cut(name, bytes_max, &mut changes);
        let value = cut(value, bytes_max, &mut changes);
        sorted.push((sanitize(name), value));
    }
    // The sort is stable, so the later of two labels with the same name stays later, and wins.
    sorted.sort_by(|one, next| one.0.cmp(&next.0));
    sorted.dedup_by(|later, kept| {
        let same = later.0 == kept.0;
        if same {
            kept.1 = later.1;
        }
        same
    });
    sorted.retain(|(_, value)| !value.is_empty());
    let renamed: Vec<(usize, String)> = sorted
        .iter()
        .enumerate()
        .filter(|(_, (name, _))| is_reserved(name, stored))
        .map(|(at, (name, _))| (at, rename(name, &sorted)))
        .collect();
    changes.renamed = renamed.len() as u64;
    for (at, name) in renamed {
        sorted[at].0 = Cow::Owned(name);
    }
    if changes.renamed > 0 {
        sorted.sort_by(|one, next| one.0.cmp(&next.0));
    }
    for (name, value) in sorted {
        push_pair(text, &name, value);
    }
    changes
}

/// Truncates a text to `bytes_max` at a character boundary, and counts the truncation.
pub(super) fn cut<'a>(text: &'a str, bytes_max: usize, changes: &mut LabelChanges) -> &'a str {
    if text.len() <= bytes_max {
        return text;
    }
    changes.cut += 1;
    &text[..text.floor_char_boundary(bytes_max)]
}

fn is_reserved(name: &str, stored: CellKind) -> bool {
    name.starts_with("__") || stored.label() == Some(name)
}

/// Puts `exported_` before a name until no other label has it. Two reserved names cannot collide,
/// because no reserved name has this prefix.
fn rename(name: &str, sorted: &[(Cow<'_, str>, &str)]) -> String {
    let mut renamed = format!("exported_{name}");
    while sorted
        .binary_search_by(|(other, _)| (**other).cmp(&*renamed))
        .is_ok()
    {
        renamed.insert_str(0, "exported_");
    }
    renamed
}

/// Replaces invalid characters in a label name. Callers escape names already, but a single invalid
/// name would make Prometheus refuse the whole page.
fn sanitize(name: &str) -> Cow<'_, str> {
    if is_label_name(name) {
        return Cow::Borrowed(name);
    }
    let good = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    let first = name.chars().next().filter(|first| !first.is_ascii_digit());
    let prefix = if first.is_none() { "_" } else { "" };
    Cow::Owned(prefix.chars().chain(name.chars().map(good)).collect())
}
