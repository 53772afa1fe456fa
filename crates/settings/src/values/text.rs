//! Values that are read from one text.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

use serde::de::{Deserialize, Deserializer, Error, Unexpected, Visitor};

use crate::Expected;
use crate::field::FILE_PATH;

/// A path that begins at the directory of the configuration file: see [`Field::path`](crate::Field::path).
#[derive(Clone, Debug, PartialEq)]
pub struct FilePath(pub PathBuf);

crate::schema!(FilePath, |generator| generator.subschema_for::<String>());

impl<'de> Deserialize<'de> for FilePath {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(FILE_PATH, PathVisitor)
    }
}

/// Converts a value with `parse`, whose error describes the expected value. `parse` gets `None` for a list, a mapping
/// or null.
///
/// # Errors
/// `parse` refuses the value.
pub fn scalar<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    parse: impl FnOnce(Option<&str>) -> Result<T, Expected>,
) -> Result<T, D::Error> {
    let text = deserializer.deserialize_str(TextVisitor)?;
    parse(text.as_deref())
        .map_err(|Expected(expected)| D::Error::invalid_value(Unexpected::Unit, &expected.as_str()))
}

pub(super) struct TextVisitor;

impl Visitor<'_> for TextVisitor {
    type Value = Option<String>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(text.to_owned()))
    }

    fn visit_none<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }
}

/// Takes a path as bytes, because the name of the configuration file's directory need not be UTF-8.
struct PathVisitor;

impl Visitor<'_> for PathVisitor {
    type Value = FilePath;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a path")
    }

    fn visit_byte_buf<E>(self, path: Vec<u8>) -> Result<FilePath, E> {
        Ok(FilePath(OsString::from_vec(path).into()))
    }
}
