//! Lets serde read a [`Field`]. [`Field::deserialize`] states the rules.

use std::fmt::Display;
use std::os::unix::ffi::OsStringExt;

use serde::de::value::StrDeserializer;
use serde::de::{
    self, DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Expected, MapAccess,
    SeqAccess, Unexpected, VariantAccess, Visitor,
};
use serde::forward_to_deserialize_any;

use super::Field;
use crate::ConfigError;
use crate::yaml::{Node, Value};

// Names of the newtypes in `values` that need more than the text of a value.
pub(crate) const DEFERRED: &str = "Deferred";
pub(crate) const FILE_PATH: &str = "FilePath";

/// The deserializer of one value.
struct Reader<'a> {
    field: Field<'a>,
    /// If set, a struct gets only these keys of the mapping.
    only: Option<&'a [&'a str]>,
    /// A required key that the file lacks, with a null value. Its type then reports the expected value.
    missing: Option<&'a Field<'a>>,
}

/// An error of serde. The box keeps results small, and so the code that serde derives.
#[derive(Debug, thiserror::Error)]
#[error("invalid value in a configuration file")]
struct Error(Box<Problem>);

#[derive(Debug)]
enum Problem {
    /// A text is not what its type expects.
    Expected(String),
    TooLong {
        items: usize,
        expected: String,
    },
    Message(String),
    UnknownKey(String, &'static [&'static str]),
    MissingKey(&'static str),
    /// A missing key with its whole path, and the line of its mapping.
    MissingAt(String, u64),
    /// The error has its line and its key.
    Located(ConfigError),
}

/// Reads a field. With `only`, the other keys of its mapping are left out.
pub(super) fn deserialize<T: DeserializeOwned>(
    field: &Field<'_>,
    only: Option<&[&str]>,
) -> Result<T, ConfigError> {
    let mut reader = Reader {
        field: field.clone(),
        only,
        missing: None,
    };
    let problem = match T::deserialize(&reader) {
        Ok(value) => return Ok(value),
        Err(error) => *reader.locate(error).0,
    };
    let Problem::MissingAt(key, line) = problem else {
        return Err(problem.at(field));
    };

    // serde only names a missing key. A second attempt, in which the key is null, reveals which value is expected.
    let null = Node::null(line);
    let missing = Field {
        file: field.file,
        node: &null,
        key,
    };
    reader.missing = Some(&missing);
    match T::deserialize(&reader) {
        Ok(_) => Err(missing.invalid_value("a value")),
        Err(error) => Err(error.0.at(&missing)),
    }
}

/// Returns the keys of a struct, or the variants of an enum, in the order of the source.
#[must_use]
pub fn key_names<T: DeserializeOwned>() -> &'static [&'static str] {
    match T::deserialize(KeyNames).map_err(|error| *error.0) {
        Err(Problem::UnknownKey(_, names)) => names,
        _ => &[],
    }
}

// === impl Reader ===

impl<'a> Reader<'a> {
    fn child(&self, field: Field<'a>) -> Self {
        Self {
            field,
            only: None,
            missing: self.missing,
        }
    }

    fn read<'de, S: DeserializeSeed<'de>>(&self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self).map_err(|error| self.locate(error))
    }

    /// Gives an error the line and the key of this value, unless it has those of a value below.
    fn locate(&self, error: Error) -> Error {
        match *error.0 {
            Problem::MissingKey(name) => {
                Problem::MissingAt(self.field.below(name), self.field.node.line).into()
            }
            Problem::MissingAt(..) => error,
            problem => problem.at(&self.field).into(),
        }
    }

    /// The members that a struct with these keys gets. All its keys then count as known.
    fn members(&self, names: &'static [&'static str]) -> Result<Members<'a>, Error> {
        let Value::Map(map) = &self.field.node.value else {
            return Err(self.field.invalid_value("a mapping").into());
        };
        let mut members = Vec::new();
        for name in names {
            self.field.note_known(name);
            if let Some(missing) = self.missing
                && missing.key == self.field.below(name)
            {
                members.push((*name, self.child(missing.clone())));
            }
        }
        for (key, node) in &map.pairs {
            let name = key.text.as_str();
            let is_unset = node.is_null() && names.contains(&name);
            let is_left_out = self.only.is_some_and(|only| !only.contains(&name));
            if !is_unset && !is_left_out {
                members.push((name, self.child(self.field.child(name, node))));
            }
        }
        Ok(Members::new(members))
    }

    /// All members of a mapping whose keys the user chooses.
    fn entries(&self) -> Result<Members<'a>, Error> {
        let mut members = Vec::new();
        for (key, field) in self.field.entries()? {
            members.push((key.text.as_str(), self.child(field)));
        }
        Ok(Members::new(members))
    }

    fn items(&self) -> Result<Items<'a>, Error> {
        let readers: Vec<Self> = self
            .field
            .items()?
            .into_iter()
            .map(|field| self.child(field))
            .collect();
        Ok(Items(readers.into_iter()))
    }

    /// Chooses the variant of an enum: by the shape of the value if there is a variant `Text`, or else by its text or
    /// its only key.
    fn variant(&self, names: &'static [&'static str]) -> Result<&'static str, Error> {
        let find = |wanted: &str| names.iter().copied().find(|name| *name == wanted);
        if !names.contains(&"Text") {
            let name = match &self.field.node.value {
                Value::Map(map) if let [(key, _)] = &map.pairs[..] => find(&key.text),
                _ => self.field.written().and_then(find),
            };
            return name.ok_or_else(|| self.field.wrong_value(&names.join(" or ")).into());
        }
        let shape = match self.field.node.value {
            Value::Scalar { .. } => "Text",
            Value::List(_) => "List",
            Value::Map(_) => "Mapping",
        };
        Ok(find(shape).unwrap_or(names[names.len() - 1]))
    }
}

impl<'de> Deserializer<'de> for &Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.field.written() {
            Some(text) if !self.field.node.is_null() => visitor.visit_str(text),
            _ => visitor.visit_none(),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.field.value("true or false", super::boolean)?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.field.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.field.node.is_null() {
            visitor.visit_none()
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match name {
            DEFERRED => visitor.visit_str(self.field.key.rsplit('.').next().unwrap_or_default()),
            FILE_PATH => visitor.visit_byte_buf(self.field.path()?.into_os_string().into_vec()),
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(self.items()?)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_map(self.entries()?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(self.members(names)?)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(Variant {
            name: self.variant(names)?,
            names,
            reader: self,
        })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    // Numbers have types of their own in `values`, which know their range.
    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct tuple tuple_struct identifier
    }
}

// === lists, mappings and enums ===

struct Items<'a>(std::vec::IntoIter<Reader<'a>>);

impl<'de> SeqAccess<'de> for Items<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.0.next().map(|item| item.read(seed)).transpose()
    }
}

struct Members<'a> {
    members: Vec<(&'a str, Reader<'a>)>,
    /// Index of the member whose key or value is read next.
    next: usize,
}

impl<'a> Members<'a> {
    fn new(members: Vec<(&'a str, Reader<'a>)>) -> Self {
        Self { members, next: 0 }
    }
}

impl<'de> MapAccess<'de> for Members<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let Some((name, _)) = self.members.get(self.next) else {
            return Ok(None);
        };
        seed.deserialize(StrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (_, value) = &self.members[self.next];
        self.next += 1;
        value.read(seed)
    }
}

/// The chosen variant of an enum.
struct Variant<'r, 'a> {
    name: &'static str,
    /// All variants of the enum.
    names: &'static [&'static str],
    reader: &'r Reader<'a>,
}

impl<'a> Variant<'_, 'a> {
    /// The value that the variant holds.
    fn content(&self) -> Reader<'a> {
        let field = &self.reader.field;
        if self.names.contains(&"Text") {
            self.reader.child(field.clone())
        } else {
            self.reader.child(field.at(self.name))
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, '_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let variant = seed.deserialize(StrDeserializer::<Error>::new(self.name))?;
        Ok((variant, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        if self.reader.field.is_mapping() {
            return Err(Problem::Expected(self.names.join(" or ")).into());
        }
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.content().read(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.content().deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.content().deserialize_struct("", names, visitor)
    }
}

/// A deserializer without data. Its error lists the keys of the struct that is deserialized from it.
struct KeyNames;

impl<'de> Deserializer<'de> for KeyNames {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_struct("", &[], visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Error> {
        Err(de::Error::unknown_field("", names))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_struct(name, names, visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map identifier ignored_any
    }
}

// === impl Error ===

impl Problem {
    /// Reports this problem for a value.
    fn at(self, field: &Field<'_>) -> ConfigError {
        match self {
            Self::Located(error) => error,
            Self::Expected(expected) => field.wrong_value(&expected),
            Self::TooLong { items, expected } => {
                field.unexpected(format!("{items} items"), expected)
            }
            Self::Message(message) => field.error(message),
            Self::MissingKey(_) | Self::MissingAt(..) => field.invalid_value("a value"),
            Self::UnknownKey(name, known) => {
                let entries = field.entries().unwrap_or_default();
                match entries.iter().find(|(key, _)| key.text == name) {
                    Some((key, _)) => field.unknown(key, known),
                    None => field.invalid_value("a mapping"),
                }
            }
        }
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self(Box::new(problem))
    }
}

impl From<ConfigError> for Error {
    fn from(error: ConfigError) -> Self {
        Problem::Located(error).into()
    }
}

impl de::Error for Error {
    fn custom<T: Display>(message: T) -> Self {
        Problem::Message(message.to_string()).into()
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Problem::Expected(expected.to_string()).into()
    }

    fn invalid_length(items: usize, expected: &dyn Expected) -> Self {
        let expected = expected.to_string();
        Problem::TooLong { items, expected }.into()
    }

    fn unknown_field(name: &str, known: &'static [&'static str]) -> Self {
        Problem::UnknownKey(name.to_owned(), known).into()
    }

    fn missing_field(name: &'static str) -> Self {
        Problem::MissingKey(name).into()
    }
}
