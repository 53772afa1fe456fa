//! Generates the JSON schema of a configuration file.

use clap::Command;
use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform};
use schemars::{JsonSchema, Schema, json_schema};
use serde_json::{Value, json};

use crate::{file, flags};

/// The words that are read as true or false. Editors take most of them for texts.
const BOOLEANS: &str = "^([Tt]rue|TRUE|[Ff]alse|FALSE|[Yy](es)?|YES|[Nn]o?|NO|[Oo](n|ff)|ON|OFF)$";

/// The schema of a file, in draft 7, which all editors understand.
#[derive(Debug)]
pub struct FileSchema(Schema);

impl FileSchema {
    /// The schema of a file that is read into `T`.
    #[must_use]
    pub fn of<T: JsonSchema>() -> Self {
        let generator = SchemaSettings::draft07().into_generator();
        Self(generator.into_root_schema_for::<T>())
    }

    /// The schema of a file that has only flags.
    #[must_use]
    pub fn of_flags(command: &Command) -> Self {
        let empty = json_schema!({
            "$schema": SchemaSettings::draft07().meta_schema,
            "description": format!("The configuration file of {}.", command.get_name()),
            "type": "object",
        });
        Self(empty).with_flags(command)
    }

    /// Allows the flags of an image at the top of the file.
    #[must_use]
    pub fn with_flags(mut self, command: &Command) -> Self {
        for (name, schema) in flags(command) {
            self = self.with_key(&name, schema);
        }
        self
    }

    /// Allows a further key at the top of the file, unless the file has a key with this name.
    ///
    /// # Panics
    /// The file is not a mapping.
    #[must_use]
    pub fn with_key(mut self, name: &str, schema: Value) -> Self {
        let keys = self.0.ensure_object().entry("properties");
        let keys = keys.or_insert(json!({})).as_object_mut().unwrap();
        keys.entry(name).or_insert(schema);
        self
    }

    /// Checks that `schemas/NAME.schema.json` has this schema.
    ///
    /// # Panics
    /// The file is outdated.
    pub fn assert_current(mut self, name: &str) {
        self.0.insert("title".to_owned(), name.into());
        RecursiveTransform(adapt_to_yaml).transform(&mut self.0);
        let text = serde_json::to_string_pretty(&self.0).unwrap();
        file::assert_current(&format!("schemas/{name}.schema.json"), &format!("{text}\n"));
    }
}

/// Adapts a JSON schema to what `settings` accepts in YAML.
fn adapt_to_yaml(schema: &mut Schema) {
    schema.remove("format");
    if schema.get("default").is_some_and(Value::is_null) {
        schema.remove("default");
    }
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = without_links(&text.replace('\n', " "));
    }
    allow_other_spellings(schema);

    let required = schema.get("required").cloned().unwrap_or(json!([]));
    let required = required.as_array().unwrap();
    if required.is_empty() {
        schema.remove("required");
    }
    if let Some(Value::Object(keys)) = schema.get_mut("properties") {
        for (name, value) in keys {
            if !required.contains(&name.as_str().into()) {
                allow_null(value);
            }
        }
        // `Field::finish` refuses unknown keys, although the structs leave them alone.
        let others = schema.ensure_object().entry("additionalProperties");
        others.or_insert(false.into());
    }
}

/// A text may look like a number or a boolean, and these may stand in quotes.
fn allow_other_spellings(schema: &mut Schema) {
    let is_exact = ["const", "enum", "pattern"].map(|name| schema.get(name).is_some());
    let mut types = types(schema.as_value());
    if is_exact.contains(&true) {
        return;
    }
    let has = |name: &str| types.contains(&name.into());
    if has("string") {
        types.extend(["number".into(), "boolean".into()]);
    } else if has("boolean") {
        types.push("string".into());
        schema.insert("pattern".to_owned(), BOOLEANS.into());
    } else if has("integer") || has("number") {
        types.push("string".into());
        schema.insert("pattern".to_owned(), "[0-9]".into());
    } else {
        return;
    }
    schema.insert("type".to_owned(), types.into());
}

/// An optional key without a value counts as missing.
fn allow_null(schema: &mut Value) {
    let mut types = types(schema);
    let schema = schema.as_object_mut().unwrap();
    if !types.is_empty() {
        add(&mut types, "null".into());
        schema.insert("type".to_owned(), types.into());
    }
    // schemars puts a reference with a description into `allOf`.
    if let Some(reference) = schema.remove("allOf") {
        schema.insert("anyOf".to_owned(), reference);
    }
    for (name, null) in [("enum", Value::Null), ("anyOf", json!({"type": "null"}))] {
        if let Some(Value::Array(choices)) = schema.get_mut(name) {
            add(choices, null);
        }
    }
}

fn add(list: &mut Vec<Value>, item: Value) {
    if !list.contains(&item) {
        list.push(item);
    }
}

fn types(schema: &Value) -> Vec<Value> {
    match &schema["type"] {
        Value::Null => Vec::new(),
        Value::Array(types) => types.clone(),
        single => vec![single.clone()],
    }
}

/// Turns `[text](#heading)` into `text`, because the headings of a README are unknown in an editor.
fn without_links(text: &str) -> String {
    let mut text = text.to_owned();
    while let Some(middle) = text.find("](#") {
        let start = text[..middle].rfind('[').unwrap();
        let end = middle + text[middle..].find(')').unwrap();
        text.replace_range(middle..=end, "");
        text.remove(start);
    }
    text
}
