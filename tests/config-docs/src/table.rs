//! Generates the tables of keys in the reference pages.

use management::docs::{splice, table};
use management::settings::key_names;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::file;

/// A key of a configuration file.
#[derive(Debug)]
pub struct Key {
    /// Name of the key.
    pub name: &'static str,
    /// Whether the file must have the key.
    pub is_required: bool,
    /// The default as it would stand in the file.
    pub default: Option<String>,
    /// The doc comment of the key's field.
    pub meaning: String,
}

/// A table with name, default and meaning of keys.
#[derive(Debug, Default)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

/// The keys of a struct, in the order of its fields.
///
/// # Panics
/// A field has no doc comment.
#[must_use]
pub fn keys<T: DeserializeOwned + JsonSchema>() -> Vec<Key> {
    let schema = schemars::schema_for!(T).to_value();
    let required = schema["required"].as_array().cloned().unwrap_or_default();

    let mut keys = Vec::new();
    for &name in key_names::<T>() {
        let key = &schema["properties"][name];
        let meaning = key["description"].as_str().unwrap_or_default();
        assert!(!meaning.is_empty(), "the key {name} has no doc comment");
        keys.push(Key {
            name,
            is_required: required.contains(&name.into()),
            default: match &key["default"] {
                Value::String(text) if !text.is_empty() => Some(text.clone()),
                value @ (Value::Bool(_) | Value::Number(_)) => Some(value.to_string()),
                _ => None,
            },
            meaning: meaning.replace('\n', " "),
        });
    }
    keys
}

impl Table {
    /// A table with the keys of a struct.
    #[must_use]
    pub fn of<T: DeserializeOwned + JsonSchema>() -> Self {
        Self::default().and::<T>()
    }

    /// Adds the keys of another struct that reads the same mapping.
    #[must_use]
    pub fn and<T: DeserializeOwned + JsonSchema>(mut self) -> Self {
        self.rows.extend(rows::<T>(""));
        self
    }

    /// Adds the keys of a struct after the row of the key `parent`, as `parent.NAME`.
    ///
    /// # Panics
    /// The table has no such key.
    #[must_use]
    pub fn below<T: DeserializeOwned + JsonSchema>(mut self, parent: &str) -> Self {
        let name = format!("`{}`", parent.trim_end_matches("[]"));
        let next = self.rows.iter().position(|row| row[0] == name).unwrap() + 1;
        self.rows
            .splice(next..next, rows::<T>(&format!("{parent}.")));
        self
    }

    /// Checks that the reference page of an image has this table between the markers `generated:MARKER`.
    ///
    /// # Panics
    /// The page is outdated, or lacks the markers.
    pub fn assert_current(self, image: &str, marker: &str) {
        let path = format!("docs/{image}/reference.md");
        let table = table(&["Key", "Default", "Meaning"], self.rows.into_iter());
        file::assert_current(&path, &splice(&file::read(&path), marker, &table).unwrap());
    }
}

fn rows<T: DeserializeOwned + JsonSchema>(prefix: &str) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for key in keys::<T>() {
        let default = match key.default {
            Some(default) => format!("`{default}`"),
            None if key.is_required => "required".to_owned(),
            None => String::new(),
        };
        rows.push(vec![
            format!("`{prefix}{}`", key.name),
            default,
            key.meaning,
        ]);
    }
    rows
}
