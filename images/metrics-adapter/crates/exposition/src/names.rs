//! Remembers the names on a page, so that no two families have the same one.

use std::hash::BuildHasher as _;

use hashbrown::{DefaultHashBuilder, HashTable};

/// A set of strings in one allocation.
#[derive(Debug, Default)]
pub(super) struct Names {
    text: String,
    spans: HashTable<(u32, u32)>,
    hasher: DefaultHashBuilder,
}

impl Names {
    /// Reserves `stem` with each of the suffixes. Returns false, and reserves nothing, if one of these names is taken.
    pub(super) fn take(&mut self, stem: &str, suffixes: &[&str]) -> bool {
        let start = self.text.len();
        let mut free = u32::try_from(start + suffixes.len() * (stem.len() + 8)).is_ok();
        for suffix in suffixes {
            let at = self.text.len();
            self.text.push_str(stem);
            self.text.push_str(suffix);
            let name = &self.text[at..];
            let hash = self.hasher.hash_one(name);
            let is_same = |&span: &(u32, u32)| slice(&self.text, span) == name;
            free &= self.spans.find(hash, is_same).is_none();
        }
        if !free {
            self.text.truncate(start);
            return false;
        }
        let mut at = start;
        for suffix in suffixes {
            let span = (at as u32, (stem.len() + suffix.len()) as u32);
            at += stem.len() + suffix.len();
            let hash = |&span: &(u32, u32)| self.hasher.hash_one(slice(&self.text, span));
            self.spans.insert_unique(hash(&span), span, hash);
        }
        true
    }
}

fn slice(text: &str, (at, len): (u32, u32)) -> &str {
    &text[at as usize..][..len as usize]
}
