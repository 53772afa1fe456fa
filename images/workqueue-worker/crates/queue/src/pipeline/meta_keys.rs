//! Finds the keys of the metadata that a stage uses, and that an item lacks.

use std::collections::BTreeSet;
use std::iter;

use super::{Kind, Pipeline, Property, Stage};
use crate::exact::SPELLING;
use crate::item::{Failure, Item, Verdict};

const PLACEHOLDER_START: &str = "{meta.";

/// Splits a text at its first placeholder `{meta.NAME}` into the text before it, the name, and the text after it.
#[must_use]
pub fn split_at_meta_key(text: &str) -> Option<(&str, &str, &str)> {
    let start = text.find(PLACEHOLDER_START)?;
    let end = start + text[start..].find('}')?;
    let (before, key) = text[..end].rsplit_once(PLACEHOLDER_START)?;
    Some((before, key, &text[end + 1..]))
}

/// The names in the placeholders `{meta.NAME}` of a text.
fn placeholder_keys(text: &str) -> impl Iterator<Item = &str> {
    iter::successors(split_at_meta_key(text), |(.., after)| {
        split_at_meta_key(after)
    })
    .map(|(_, key, _)| key)
}

impl Pipeline {
    /// The keys that any stage uses.
    #[must_use]
    pub fn meta_keys(&self) -> BTreeSet<String> {
        let keys = self
            .stages
            .iter()
            .flat_map(|it| it.command_keys().chain(it.property_keys()));
        keys.map(str::to_owned).collect()
    }
}

impl Stage {
    /// The command's arguments and the values of its variables, with their placeholders.
    pub fn command_words(&self) -> impl Iterator<Item = &str> {
        self.run
            .iter()
            .flat_map(|run| run.command.iter().chain(run.env.values()))
            .map(String::as_str)
    }

    /// The keys that the command and its variables use.
    pub fn command_keys(&self) -> impl Iterator<Item = &str> {
        self.command_words().flat_map(placeholder_keys)
    }

    /// The keys that the conditions, `by` and `key` use.
    pub fn property_keys(&self) -> impl Iterator<Item = &str> {
        let routing = match &self.kind {
            Kind::Filter(when) => vec![&when.of],
            Kind::Split(ports) => ports.iter().map(|(_, when)| &when.of).collect(),
            Kind::Shard { by, .. } => vec![by],
            Kind::Run | Kind::Gather { .. } => Vec::new(),
        };
        routing
            .into_iter()
            .chain(&self.key)
            .filter_map(|property| match property {
                Property::Meta(key) => Some(key.as_str()),
                Property::Name | Property::Root | Property::Run => None,
            })
    }

    /// The value of a property for an item of this stage. Without a value or a default, the text is empty.
    pub(crate) fn value_of(&self, property: &Property, item: &Item) -> String {
        match property {
            Property::Meta(key) if !item.meta.contains_key(key) => {
                self.defaults.get(key).cloned().unwrap_or_default()
            }
            _ => property.of(item),
        }
    }

    /// Adds the defaults to the copy of an item that a worker gets. Later stages have their own.
    pub(crate) fn add_defaults(&self, item: &mut Item) {
        for (key, value) in &self.defaults {
            item.meta
                .entry(key)
                .or_insert_with(|| value.as_str().into());
        }
    }

    /// The failure of an item that lacks a key. Conditions may ask for any key of an item that is not a row.
    pub(crate) fn missing_key(&self, item: &Item) -> Option<Failure> {
        let is_missing = |key: &&str| {
            !item.meta.contains_key(*key)
                && !self.defaults.contains_key(*key)
                && !item.absent_columns.iter().flatten().any(|it| it == key)
        };
        let key = self.command_keys().find(is_missing).or_else(|| {
            item.absent_columns.as_ref()?;
            self.property_keys().find(is_missing)
        })?;

        let keys: BTreeSet<&str> = item
            .meta
            .keys()
            .map(String::as_str)
            .filter(|it| *it != SPELLING)
            .collect();
        let present = match keys.is_empty() {
            true => "no metadata".to_owned(),
            false => format!("only {}", Vec::from_iter(keys).join(", ")),
        };
        Some(Failure {
            cause: format!(
                "the stage uses meta.{key}, but the item has {present}; correct the stage or the header, or add the key \
                 to the stage's `defaults`"
            ),
            verdict: Verdict::Dead,
            ..Failure::default()
        })
    }
}
