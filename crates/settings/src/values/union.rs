//! Schemas of mappings that several structs read, each for some of the keys.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::Value;

/// Builds the schema of a mapping from the structs that read it.
#[derive(Debug)]
pub struct Union<'g> {
    generator: &'g mut SchemaGenerator,
    properties: serde_json::Map<String, Value>,
    required: Vec<Value>,
}

impl<'g> Union<'g> {
    /// Begins with the keys of `T`.
    pub fn of<T: JsonSchema>(generator: &'g mut SchemaGenerator) -> Self {
        let empty = Self {
            generator,
            properties: serde_json::Map::new(),
            required: Vec::new(),
        };
        empty.and::<T>()
    }

    /// Adds the keys of `T`, and requires those that `T` requires.
    #[must_use]
    pub fn and<T: JsonSchema>(mut self) -> Self {
        if let Some(Value::Array(required)) = T::json_schema(self.generator).remove("required") {
            self.required.extend(required);
        }
        self.maybe::<T>()
    }

    /// Adds the keys of `T`, and requires none of them.
    #[must_use]
    pub fn maybe<T: JsonSchema>(mut self) -> Self {
        if let Some(Value::Object(keys)) = T::json_schema(self.generator).remove("properties") {
            self.properties.extend(keys);
        }
        self
    }

    /// Requires that `key`, which decides what the mapping is, has one of these values. It may be missing if
    /// its default is among them.
    #[must_use]
    pub fn when(mut self, key: &str, values: &[&str]) -> Self {
        let description = self.properties[key]["description"].clone();
        let has_default = values
            .iter()
            .any(|value| self.properties[key]["default"] == *value);
        let property = json_schema!({ "description": description, "enum": values });
        self.properties.insert(key.to_owned(), property.into());
        if !has_default && !self.required.contains(&key.into()) {
            self.required.push(key.into());
        }
        self
    }

    /// The schema of the mapping.
    #[must_use]
    pub fn schema(self) -> Schema {
        json_schema!({ "type": "object", "properties": self.properties, "required": self.required })
    }
}
