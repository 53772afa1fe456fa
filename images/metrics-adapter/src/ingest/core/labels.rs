//! Makes the labels of a series from the tags of a line and the labels of its rule.

use std::borrow::Cow;
use std::collections::BTreeMap;

use exposition::labels::push_pair;
use statsd::mapping::{NonAsciiNames, Settings};
use statsd::{Tag, escape};

/// The labels of a series, and those that the mapping has removed.
pub(super) struct SeriesLabels<'a> {
    /// If two labels have the same name, the registry uses the last one.
    kept: Vec<Tag<'a>>,
    /// The removed labels, sorted and rendered. Empty if the line has none of them.
    pub(super) dropped: String,
    /// Whether characters outside ASCII became `_` in the name of a label that is kept.
    pub(super) has_replaced: bool,
}

impl<'a> SeriesLabels<'a> {
    pub(super) fn new(
        tags: &'a [Tag<'a>],
        rule_labels: &'a [(&'a str, String)],
        settings: &Settings,
        drop_labels: &[String],
    ) -> Self {
        let tags = tags.iter().map(|(name, value)| (&**name, *value));
        let rule_labels = rule_labels
            .iter()
            .map(|(name, value)| (*name, value.as_str()));
        let all: Vec<(&str, &str)> = if settings.honor_labels {
            rule_labels.chain(tags).collect()
        } else {
            tags.chain(rule_labels).collect()
        };

        let mut kept = Vec::with_capacity(all.len());
        let mut dropped = BTreeMap::new();
        let mut has_replaced = false;
        for (name, value) in all {
            if drop_labels.iter().any(|label| label == name) {
                dropped.insert(name, value);
            } else if name.is_ascii() {
                kept.push((Cow::Borrowed(name), value));
            } else {
                has_replaced |= is_replaced(name, settings);
                kept.push((settings.non_ascii_names.escape(name, escape), value));
            }
        }

        let mut rendered = String::new();
        for (name, value) in dropped {
            push_pair(&mut rendered, name, value);
        }
        Self {
            kept,
            dropped: rendered,
            has_replaced,
        }
    }

    pub(super) fn pairs(&self) -> Vec<(&str, &str)> {
        self.kept
            .iter()
            .map(|(name, value)| (&**name, *value))
            .collect()
    }
}

/// Whether a name loses characters outside ASCII, so that it may become the same as another name.
pub(super) fn is_replaced(name: &str, settings: &Settings) -> bool {
    settings.non_ascii_names == NonAsciiNames::Replace && !name.is_ascii()
}
