//! Lists, mappings, and values that are read later.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use schemars::{JsonSchema, json_schema};
use serde::de::{DeserializeOwned, Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::text::TextVisitor;
use crate::field::DEFERRED;
use crate::{ConfigError, Field};

/// A list of at most `MAX` items.
#[derive(Debug)]
pub struct List<T, const MAX: usize>(pub Vec<T>);

/// A mapping whose keys the user chooses, in the order of the file.
#[derive(Debug)]
pub struct Entries<T>(pub Vec<(String, T)>);

/// A list. A single value counts as a list with one item.
#[derive(Debug, Deserialize)]
pub enum OneOrList<T> {
    /// The single value.
    Text(T),
    /// The items.
    List(Vec<T>),
}

/// One text or a list of texts. A single empty text is an empty list.
#[derive(Debug, Default)]
pub struct Texts(pub Vec<String>);

/// A key whose value is read later, because its meaning depends on other keys, or because checks need the lines of
/// its parts. `T` gives the value its schema.
#[derive(Debug)]
pub struct Deferred<T> {
    name: String,
    value: PhantomData<T>,
}

// === impl List ===

impl<T, const MAX: usize> Default for List<T, MAX> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for List<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let items = Vec::deserialize(deserializer)?;
        if items.len() > MAX {
            let expected = format!("at most {MAX}");
            return Err(D::Error::invalid_length(items.len(), &expected.as_str()));
        }
        Ok(Self(items))
    }
}

crate::schema!([T: JsonSchema, const MAX: usize] List<T, MAX>, |generator| json_schema!({
    "type": "array", "items": generator.subschema_for::<T>(), "maxItems": MAX
}));

// === impl Entries ===

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a mapping")
    }

    fn visit_map<M: MapAccess<'de>>(mut self, mut members: M) -> Result<Self, M::Error> {
        while let Some(entry) = members.next_entry()? {
            self.0.push(entry);
        }
        Ok(self)
    }
}

crate::schema!([T: JsonSchema] Entries<T>, |generator| generator.subschema_for::<BTreeMap<String, T>>());

// === impl OneOrList, Texts ===

impl<T> OneOrList<T> {
    /// The items.
    pub fn into_vec(self) -> Vec<T> {
        match self {
            Self::Text(item) => vec![item],
            Self::List(items) => items,
        }
    }
}

impl<T> Default for OneOrList<T> {
    fn default() -> Self {
        Self::List(Vec::new())
    }
}

crate::schema!([T: JsonSchema] OneOrList<T>, |generator| json_schema!({
    "anyOf": [generator.subschema_for::<T>(), generator.subschema_for::<Vec<T>>()]
}));

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        crate::scalar!(Single(String), "a text or a list of texts", |text| Some(
            text.to_owned()
        ));

        #[derive(Deserialize)]
        enum Shape {
            List(Vec<String>),
            Text(Single),
        }

        Ok(Self(match Shape::deserialize(deserializer)? {
            Shape::List(texts) => texts,
            Shape::Text(Single(text)) if text.is_empty() => Vec::new(),
            Shape::Text(Single(text)) => vec![text],
        }))
    }
}

crate::schema!(Texts, |generator| generator
    .subschema_for::<OneOrList<String>>());

// === impl Deferred ===

impl<T> Deferred<T> {
    /// The value in `parent`, which is the mapping that has this key.
    #[must_use]
    pub fn field<'a>(&self, parent: &Field<'a>) -> Field<'a> {
        parent.at(&self.name)
    }

    /// Reads the value in `parent`, which is the mapping that has this key.
    ///
    /// # Errors
    /// The value is invalid.
    pub fn read(&self, parent: &Field<'_>) -> Result<T, ConfigError>
    where
        T: DeserializeOwned,
    {
        self.field(parent).deserialize()
    }
}

impl<'de, T> Deserialize<'de> for Deferred<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = deserializer.deserialize_newtype_struct(DEFERRED, TextVisitor)?;
        Ok(Self {
            name: name.unwrap_or_default(),
            value: PhantomData,
        })
    }
}

crate::schema!([T: JsonSchema] Deferred<T>, |generator| generator.subschema_for::<T>());
