//! Puts a result at its pointer, within the same lists and objects as in the responses of the leaves.

use serde_json::Value;

use super::documents::Document;
use crate::json::{Json, Pointer, write_list};

/// The texts before and after the only result of a document.
pub(super) struct Shape {
    before: String,
    after: String,
}

// === impl Shape ===

impl Shape {
    /// The way to `at` in these responses. Earlier entries of a list become `null`, so that the pointer stays valid.
    pub(super) fn of(documents: &[Document<'_>], at: &Pointer) -> Self {
        let mut before = String::new();
        let mut after = String::new();
        let mut parent = Pointer::default();
        for part in at.parts() {
            match part.parse() {
                Ok(index) if is_list(documents, &parent) => {
                    before.push('[');
                    before.push_str(&"null,".repeat(index));
                    after.insert(0, ']');
                }
                _ => {
                    before.push_str(&format!("{{{}:", Value::from(&*part)));
                    after.insert(0, '}');
                }
            }
            parent = parent.child(&part);
        }
        Self { before, after }
    }

    /// Builds a document that has only `value`.
    pub(super) fn document(&self, value: &str) -> String {
        [&self.before, value, &self.after].concat()
    }

    /// Builds a document that has only a list of these entries.
    pub(super) fn list_document<'v>(
        &self,
        entries: impl Iterator<Item = Json<'v>> + Clone,
    ) -> String {
        let entry_bytes: usize = entries.clone().map(|entry| entry.get().len() + 1).sum();
        let bytes = self.before.len() + entry_bytes + 2 + self.after.len();
        let mut text = String::with_capacity(bytes);
        text.push_str(&self.before);
        write_list(&mut text, entries);
        text.push_str(&self.after);
        text
    }
}

/// Whether the responses have a list at a place. If one has an object there, only an object can hold all results.
fn is_list(documents: &[Document<'_>], at: &Pointer) -> bool {
    let mut has_list = false;
    for value in documents
        .iter()
        .filter_map(|(_, document)| at.of(*document))
    {
        if value.get().starts_with('{') {
            return false;
        }
        has_list |= value.get().starts_with('[');
    }
    has_list
}
