//! Reads a value of a YAML file into a struct, and creates errors that name its line and its key.

mod deserializer;

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;

pub use self::deserializer::key_names;
pub(crate) use self::deserializer::{DEFERRED, FILE_PATH};
use crate::secret::{may_have_secret, secret_name};
use crate::yaml::{Key, Node, Value};
use crate::{ConfigError, Environment, Expected, Location, ProcessEnvironment, Secret};
use crate::{number, one_of, path};

/// A value in a YAML file, with the path of keys that leads to it.
///
/// [`Field::deserialize`] reads a mapping into a struct. Checks that concern several keys come afterwards, and get
/// their errors from the field. Last, [`Field::finish`] reports the keys that no struct has.
#[derive(Clone, Debug)]
pub struct Field<'a> {
    file: &'a Path,
    node: &'a Node,
    key: String,
}

impl<'a> Field<'a> {
    /// Creates the field for the root node of a file.
    #[must_use]
    pub fn top(file: &'a Path, node: &'a Node) -> Self {
        Self {
            file,
            node,
            key: String::new(),
        }
    }

    /// The path of the file that has this value.
    #[must_use]
    pub fn file(&self) -> &'a Path {
        self.file
    }

    /// The YAML node of this value.
    #[must_use]
    pub fn node(&self) -> &'a Node {
        self.node
    }

    /// The path of keys to this value, such as `inputs[2].tls`. It is empty for the root.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    fn below(&self, name: &str) -> String {
        if self.key.is_empty() {
            name.to_owned()
        } else {
            format!("{}.{name}", self.key)
        }
    }

    fn child(&self, name: &str, node: &'a Node) -> Self {
        Self {
            file: self.file,
            node,
            key: self.below(name),
        }
    }

    /// Reads this value with serde.
    ///
    /// - The keys of a struct count as known, and other keys are left alone. So several structs can read one mapping,
    ///   which `#[serde(flatten)]` cannot do here.
    /// - A key of a struct whose value is null counts as missing.
    /// - A `String` is each scalar as written, and a `bool` is `true`, `yes`, `on`, `y` or an opposite.
    /// - An enum with a variant `Text` takes the variant `Text`, `List` or `Mapping` by the shape of the value, and
    ///   its last variant for other shapes. Other enums are a word, or a mapping with one key.
    ///
    /// # Errors
    /// A value is invalid or missing. The error names the first one in the file.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T, ConfigError> {
        deserializer::deserialize(self, None)
    }

    /// Like [`Field::deserialize`], as if this mapping had only the keys `names`.
    ///
    /// # Errors
    /// A value is invalid or missing.
    pub fn deserialize_keys<T: DeserializeOwned>(&self, names: &[&str]) -> Result<T, ConfigError> {
        deserializer::deserialize(self, Some(names))
    }

    // === errors ===

    /// Creates the error "found …, expected …" for this value. Passwords are not shown.
    #[must_use]
    pub fn invalid_value(&self, expected: impl Into<String>) -> ConfigError {
        let found = match &self.node.value {
            _ if self.node.is_null() || self.written() == Some("") => "nothing",
            Value::Scalar { text, .. } if self.key.to_ascii_lowercase().contains("password") => {
                return self.unexpected(format!("a secret of {} bytes", text.len()), expected);
            }
            Value::Scalar { text, .. } => {
                return ConfigError::new(self.location(), self.some_key(), text, expected);
            }
            other => other.shape(),
        };
        self.unexpected(found, expected)
    }

    /// Like [`Field::invalid_value`], for a place where a scalar was expected. Suggests quotes if YAML has read a text
    /// as a mapping.
    fn wrong_value(&self, expected: &str) -> ConfigError {
        let Value::Map(map) = &self.node.value else {
            return self.invalid_value(expected);
        };
        // Without quotes, a password may look like a mapping.
        let name = self.key.rsplit('.').next().unwrap_or_default();
        if secret_name(name) {
            return self.invalid_value(expected);
        }
        // YAML reads `{in}` and `echo: done` as mappings, but the user probably meant a string.
        let text = match &map.pairs[..] {
            [(key, value)] if value.is_null() => format!("{{{}}}", key.text),
            [(key, value)] if let Value::Scalar { text, .. } = &value.value => {
                format!("{}: {text}", key.text)
            }
            _ => return self.invalid_value(expected),
        };
        let is_free_form = self.key.contains(".env.") || self.key.contains(".headers.");
        if is_free_form || may_have_secret(name) || may_have_secret(&text) {
            return self.invalid_value(format!("{expected}; put quotes around the value"));
        }
        self.unexpected(
            format!("`{text}` without quotes, which is a mapping"),
            format!("{expected}; write \"{text}\""),
        )
    }

    /// Like [`Field::invalid_value`], but `found` describes the value, such as "5 items", instead of quoting it.
    #[must_use]
    pub fn unexpected(&self, found: impl Into<String>, expected: impl Into<String>) -> ConfigError {
        ConfigError::described(self.location(), self.some_key(), found, expected)
    }

    /// Creates an error with a free message, at the line and the key of this value.
    #[must_use]
    pub fn error(&self, message: impl Display) -> ConfigError {
        let message = match self.some_key() {
            Some(key) => format!("{key}: {message}"),
            None => message.to_string(),
        };
        ConfigError::message(self.location(), message)
    }

    fn location(&self) -> Location {
        Location::File(self.file.to_owned(), Some(self.node.line))
    }

    fn some_key(&self) -> Option<&str> {
        Some(self.key.as_str()).filter(|key| !key.is_empty())
    }

    // === members ===

    /// Returns a member of this mapping, even if its value is null. Returns `None` if the member is missing, or if
    /// this value is not a mapping.
    #[must_use]
    pub fn member(&self, name: &str) -> Option<Self> {
        let Value::Map(map) = &self.node.value else {
            return None;
        };
        self.note_known(name);
        let (_, node) = map.pairs.iter().find(|(key, _)| key.text == name)?;
        Some(self.child(name, node))
    }

    /// Counts a key of this mapping as known.
    fn note_known(&self, name: &str) {
        if let Value::Map(map) = &self.node.value {
            map.looked_up.borrow_mut().insert(name.to_owned());
        }
    }

    /// Counts a key of this mapping as unknown again, because it has no effect beside the other keys.
    pub fn forget(&self, name: &str) {
        if let Value::Map(map) = &self.node.value {
            map.looked_up.borrow_mut().remove(name);
        }
    }

    /// Returns a member of this mapping, unless it is missing or null.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Self> {
        self.member(name).filter(|member| !member.node.is_null())
    }

    /// Returns the member to which an error belongs, or this mapping if the member is missing.
    #[must_use]
    pub fn at(&self, name: &str) -> Self {
        self.member(name).unwrap_or_else(|| self.clone())
    }

    /// Checks that this value is a mapping in which a member has a value. `expected` describes that value in the
    /// error, where the type of the key would be too vague.
    ///
    /// # Errors
    /// The value is not a mapping, or the member is missing or null.
    pub fn require(&self, name: &str, expected: &str) -> Result<Self, ConfigError> {
        if !self.is_mapping() {
            return Err(self.invalid_value("a mapping"));
        }
        self.get(name)
            .ok_or_else(|| self.child(name, self.node).unexpected("nothing", expected))
    }

    /// Whether this value is a mapping.
    #[must_use]
    pub fn is_mapping(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    /// Returns all keys and values of a mapping whose keys the user chooses. All its keys then count as known.
    ///
    /// # Errors
    /// The value is not a mapping.
    pub fn entries(&self) -> Result<Vec<(&'a Key, Self)>, ConfigError> {
        let Value::Map(map) = &self.node.value else {
            return Err(self.invalid_value("a mapping"));
        };
        let mut entries = Vec::with_capacity(map.pairs.len());
        for (key, node) in &map.pairs {
            self.note_known(&key.text);
            entries.push((key, self.child(&key.text, node)));
        }
        Ok(entries)
    }

    /// The items of a list.
    ///
    /// # Errors
    /// The value is not a list.
    pub fn items(&self) -> Result<Vec<Self>, ConfigError> {
        let Value::List(items) = &self.node.value else {
            return Err(self.invalid_value("a list"));
        };
        let item = |(at, node)| Self {
            file: self.file,
            node,
            key: format!("{}[{at}]", self.key),
        };
        Ok(items.iter().enumerate().map(item).collect())
    }

    /// Creates the error for an unknown key of this mapping. It lists the `known` keys and suggests a similar one.
    #[must_use]
    pub fn unknown(&self, key: &Key, known: &[&str]) -> ConfigError {
        let location = Location::File(self.file.to_owned(), Some(key.line));
        let expected = one_of(&key.text, known);
        ConfigError::new(location, self.some_key(), &key.text, expected)
    }

    /// Finds the keys that were never looked up, at any depth below this value. Returns the path of each, with an
    /// error that reports it as unknown.
    #[must_use]
    pub fn unread(&self) -> Vec<(String, ConfigError)> {
        match &self.node.value {
            Value::Scalar { .. } => Vec::new(),
            Value::List(_) => {
                let items = self.items().unwrap_or_default();
                items.iter().flat_map(Self::unread).collect()
            }
            Value::Map(map) => {
                let looked_up = map.looked_up.take();
                let known: Vec<&str> = looked_up.iter().map(String::as_str).collect();
                let mut unread = Vec::new();
                for (key, member) in self.entries().into_iter().flatten() {
                    if looked_up.contains(&key.text) {
                        unread.extend(member.unread());
                    } else {
                        unread.push((member.key, self.unknown(key, &known)));
                    }
                }
                map.looked_up.replace(looked_up);
                unread
            }
        }
    }

    /// Checks that every key below this value was looked up. Call it after all members have been read.
    ///
    /// # Errors
    /// A key is unknown. The error names the first such key, and the keys that its mapping may have.
    pub fn finish(&self) -> Result<(), ConfigError> {
        self.unread()
            .into_iter()
            .next()
            .map_or(Ok(()), |(_, error)| Err(error))
    }

    // === scalars ===

    /// The text of a scalar as written, also if it looks like null.
    #[must_use]
    pub fn written(&self) -> Option<&'a str> {
        match &self.node.value {
            Value::Scalar { text, .. } => Some(text),
            _ => None,
        }
    }

    /// Reads the value as a text.
    ///
    /// # Errors
    /// The value is a list, a mapping or null.
    pub fn text(&self) -> Result<String, ConfigError> {
        self.value("a text", |text| Some(text.to_owned()))
    }

    /// Converts the text of a scalar with `read`. `expected` describes valid values in the error.
    ///
    /// # Errors
    /// The value is not a text, or `read` returns `None`.
    pub fn value<T>(
        &self,
        expected: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<T, ConfigError> {
        self.written()
            .filter(|_| !self.node.is_null())
            .and_then(read)
            .ok_or_else(|| self.wrong_value(expected))
    }

    /// Converts the text of a scalar with `read`, whose error describes the expected value. For a list or a mapping,
    /// `read` gets an empty text.
    ///
    /// # Errors
    /// `read` refuses the text.
    pub fn parse<T>(
        &self,
        read: impl FnOnce(&str) -> Result<T, Expected>,
    ) -> Result<T, ConfigError> {
        read(self.written().unwrap_or_default()).map_err(|expected| self.wrong_value(&expected.0))
    }

    /// Reads a whole number whose range depends on another key.
    ///
    /// # Errors
    /// The value is not a whole number, or is outside the range.
    pub fn number(&self, range: RangeInclusive<usize>) -> Result<usize, ConfigError> {
        self.parse(|text| number::within(text, range))
    }

    /// Reads a path. `~/` is the home directory, and other relative paths begin at the directory of the configuration
    /// file.
    ///
    /// # Errors
    /// The value is not a text, or is a URL or a path of Windows.
    pub fn path(&self) -> Result<PathBuf, ConfigError> {
        let text = self.text()?;
        let home = ProcessEnvironment.get("HOME");
        let dir = self.file.parent().unwrap_or(Path::new(""));
        let path = path::parse(&text, home.as_deref(), dir);
        Ok(dir.join(path.map_err(|expected| self.invalid_value(expected.0))?))
    }

    /// Returns the secret of this mapping. `text` is the value of the key `name`: the secret itself or `${VARIABLE}`.
    /// `file` is the value of the key `name-file`. Returns `None` if neither key is set.
    ///
    /// # Errors
    /// Both keys are set, the variable is unset or empty, or the file cannot be read.
    pub fn secret(
        &self,
        name: &str,
        text: Option<String>,
        file: Option<PathBuf>,
        env: &dyn Environment,
    ) -> Result<Option<Secret>, ConfigError> {
        let name_file = format!("{name}-file");
        match (text, file) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => Err(self.error(format!(
                "{name} and {name_file} are both set; remove one of them"
            ))),
            (None, Some(path)) => {
                crate::reload_on_change(&path);
                let file = self.at(&name_file);
                let failed = |error| file.error(format!("reading {}: {error}", path.display()));
                Secret::read(&path).map(Some).map_err(failed)
            }
            (Some(text), None) => {
                let variable = text
                    .strip_prefix("${")
                    .and_then(|rest| rest.strip_suffix('}'));
                let Some(variable) = variable else {
                    return Ok(Some(Secret::from(text)));
                };
                let value = env.get(variable).filter(|value| !value.is_empty());
                let expected = "the name of an environment variable that is set";
                let unset = || self.at(name).unexpected(format!("`{text}`"), expected);
                Ok(Some(Secret::from(value.ok_or_else(unset)?)))
            }
        }
    }
}

/// Reads the words that YAML 1.1 has for true and false.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}
