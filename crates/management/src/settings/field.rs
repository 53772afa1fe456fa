//! Reads the values of a YAML file as texts, numbers, durations and so on. Errors name the line and the key.

use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::number::whole_number;
use super::yaml::{Key, Node, Value};
use super::{
    ConfigError, Environment, Location, ProcessEnvironment, known, look_alike, one_of, path,
};
use crate::secret::{redact_one, secret_name};
use crate::{Secret, bytes, duration};

/// A value in a YAML file, with the path of keys that leads to it.
///
/// Members are read by name, as in `field.read("timeout", Field::duration)?`. Each name is remembered, so that
/// [`Field::unread`] can report all other keys as unknown.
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

    // === errors ===

    /// Creates the error "found …, expected …" for this value. Passwords are not shown.
    #[must_use]
    pub fn wrong(&self, expected: impl Into<String>) -> ConfigError {
        let found = match &self.node.value {
            _ if self.node.is_null() || self.written() == Some("") => "nothing",
            Value::Scalar { text, .. } if self.key.to_ascii_lowercase().contains("password") => {
                return self.odd(format!("a secret of {} bytes", text.len()), expected);
            }
            Value::Scalar { text, .. } => {
                let expected = with_look_alike(expected.into(), text, self.node.column);
                return ConfigError::new(self.location(), self.some_key(), text, expected);
            }
            other => other.shape(),
        };
        self.odd(found, expected)
    }

    /// Like [`Field::wrong`], for a place where a scalar was expected. Suggests quotes if YAML has read a text as a
    /// mapping.
    fn wrong_value(&self, expected: &str) -> ConfigError {
        let Value::Map(map) = &self.node.value else {
            return self.wrong(expected);
        };
        // Without quotes, a password may look like a mapping.
        let name = self.key.rsplit('.').next().unwrap_or_default();
        if secret_name(name) {
            return self.wrong(expected);
        }
        // YAML reads `{in}` and `echo: done` as mappings, but people mean texts.
        let text = match &map.pairs[..] {
            [(key, value)] if value.is_null() => format!("{{{}}}", key.text),
            [(key, value)] if let Value::Scalar { text, .. } = &value.value => {
                format!("{}: {text}", key.text)
            }
            _ => return self.wrong(expected),
        };
        let text = redact_one(&text);
        self.odd(
            format!("`{text}` without quotes, which is a mapping"),
            format!("{expected}; write \"{text}\""),
        )
    }

    /// Like [`Field::wrong`], but `found` describes the value, such as "5 items", instead of quoting it.
    #[must_use]
    pub fn odd(&self, found: impl Into<String>, expected: impl Into<String>) -> ConfigError {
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
        map.asked.borrow_mut().insert(name.to_owned());
        known::note(|| self.below(name));
        let (_, node) = map.pairs.iter().find(|(key, _)| key.text == name)?;
        Some(Self {
            file: self.file,
            node,
            key: self.below(name),
        })
    }

    /// Returns a member of this mapping, unless it is missing or null.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Self> {
        self.member(name).filter(|member| !member.node.is_null())
    }

    /// Converts a member with `read`. Returns `None` if the member is missing or null.
    ///
    /// # Errors
    /// `read` refuses the value.
    pub fn read<T>(
        &self,
        name: &str,
        read: impl FnOnce(&Self) -> Result<T, ConfigError>,
    ) -> Result<Option<T>, ConfigError> {
        self.get(name).map(|member| read(&member)).transpose()
    }

    /// Like [`Field::read`], for a member that must have a value. `expected` describes that value in the error.
    ///
    /// # Errors
    /// The member is missing or null, or `read` refuses its value.
    pub fn required<T>(
        &self,
        name: &str,
        expected: &str,
        read: impl FnOnce(&Self) -> Result<T, ConfigError>,
    ) -> Result<T, ConfigError> {
        let missing = || {
            Self {
                key: self.below(name),
                ..self.clone()
            }
            .odd("nothing", expected)
        };
        self.read(name, read)?.ok_or_else(missing)
    }

    /// Checks that this value is a mapping, and returns it.
    ///
    /// # Errors
    /// The value is not a mapping.
    pub fn map(&self) -> Result<Self, ConfigError> {
        match &self.node.value {
            Value::Map(_) => Ok(self.clone()),
            _ => Err(self.wrong("a mapping")),
        }
    }

    /// Returns all keys and values of a mapping whose keys the user chooses. All its keys then count as known.
    ///
    /// # Errors
    /// The value is not a mapping.
    pub fn entries(&self) -> Result<Vec<(&'a Key, Self)>, ConfigError> {
        let Value::Map(map) = &self.node.value else {
            return Err(self.wrong("a mapping"));
        };
        map.asked
            .borrow_mut()
            .extend(map.pairs.iter().map(|(key, _)| key.text.clone()));
        for (key, _) in &map.pairs {
            known::note(|| self.below(&key.text));
        }
        let entry = |(key, node): &'a (Key, Node)| {
            (
                key,
                Self {
                    file: self.file,
                    node,
                    key: self.below(&key.text),
                },
            )
        };
        Ok(map.pairs.iter().map(entry).collect())
    }

    /// The items of a list.
    ///
    /// # Errors
    /// The value is not a list.
    pub fn items(&self) -> Result<Vec<Self>, ConfigError> {
        let Value::List(items) = &self.node.value else {
            return Err(self.wrong("a list"));
        };
        let item = |(at, node)| Self {
            file: self.file,
            node,
            key: format!("{}[{at}]", self.key),
        };
        Ok(items.iter().enumerate().map(item).collect())
    }

    /// Returns the items of the member `name`. A missing or null member has no items.
    ///
    /// # Errors
    /// The member is not a list, or has more than `max` items.
    pub fn list(&self, name: &str, max: usize) -> Result<Vec<Self>, ConfigError> {
        let Some(list) = self.get(name) else {
            return Ok(Vec::new());
        };
        let items = list.items()?;
        if items.len() > max {
            return Err(list.odd(format!("{} items", items.len()), format!("at most {max}")));
        }
        Ok(items)
    }

    /// Checks that this mapping has no other keys than `names`.
    ///
    /// # Errors
    /// The value is not a mapping, or has another key. The error names the first such key.
    pub fn only(&self, names: &[&str]) -> Result<(), ConfigError> {
        let entries = self.entries()?;
        for name in names {
            known::note(|| self.below(name));
        }
        let unknown = entries
            .iter()
            .find(|(key, _)| !names.contains(&key.text.as_str()));
        unknown.map_or(Ok(()), |(key, _)| Err(self.unknown(key, names)))
    }

    /// Creates the error for an unknown key of this mapping. It lists the `known` keys and suggests a similar one.
    #[must_use]
    pub fn unknown(&self, key: &Key, known: &[&str]) -> ConfigError {
        let location = Location::File(self.file.to_owned(), Some(key.line));
        let expected = with_look_alike(one_of(&key.text, known), &key.text, key.column);
        ConfigError::new(location, self.some_key(), &key.text, expected)
    }

    /// Finds the keys that were never looked up, at any depth below this value. Returns the path of each, with an
    /// error that reports it as unknown.
    #[must_use]
    pub fn unread(&self) -> Vec<(String, ConfigError)> {
        match &self.node.value {
            Value::Scalar { .. } => Vec::new(),
            Value::List(_) => self
                .items()
                .into_iter()
                .flatten()
                .flat_map(|item| item.unread())
                .collect(),
            Value::Map(map) => {
                let looked_up = map.asked.take();
                let known: Vec<&str> = looked_up.iter().map(String::as_str).collect();
                let mut unread = Vec::new();
                for (key, member) in self.entries().into_iter().flatten() {
                    if looked_up.contains(&key.text) {
                        unread.extend(member.unread());
                    } else {
                        unread.push((member.key, self.unknown(key, &known)));
                    }
                }
                map.asked.replace(looked_up);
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

    /// Reads a text that another program gets exactly as written, such as an argument or a path.
    ///
    /// # Errors
    /// The value is not a text, or has an invisible character, or one that a word processor has changed.
    /// In quotes, a text may have all characters.
    pub fn exact_text(&self) -> Result<String, ConfigError> {
        let text = self.text()?;
        let is_plain = matches!(&self.node.value, Value::Scalar { plain: true, .. });
        if let Some((index, character)) = look_alike::in_argument(&text).filter(|_| is_plain) {
            let column = self.node.column + index as u64;
            return Err(self.error(format!(
                "column {column} has {character}, or put the text into quotes to keep this character"
            )));
        }
        Ok(text)
    }

    /// Reads one text or a list of texts. A single empty text gives an empty list.
    ///
    /// # Errors
    /// The value is neither a text nor a list of texts.
    pub fn texts(&self) -> Result<Vec<String>, ConfigError> {
        match &self.node.value {
            Value::List(_) => self.items()?.iter().map(Self::text).collect(),
            _ => {
                let text = self.value("a text or a list of texts", |text| Some(text.to_owned()))?;
                Ok(Some(text)
                    .into_iter()
                    .filter(|text| !text.is_empty())
                    .collect())
            }
        }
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
        let text = self.written().filter(|_| !self.node.is_null());
        text.and_then(read)
            .ok_or_else(|| self.wrong_value(expected))
    }

    /// Converts the text of a scalar with `read`, whose error says what was expected. For a list or a mapping, `read`
    /// gets an empty text.
    ///
    /// # Errors
    /// `read` refuses the text.
    pub fn parse<T>(&self, read: impl FnOnce(&str) -> Result<T, String>) -> Result<T, ConfigError> {
        read(self.written().unwrap_or_default()).map_err(|expected| self.wrong_value(&expected))
    }

    /// Reads one of the `words`, and returns the value that belongs to it.
    ///
    /// # Errors
    /// The value is not one of the words.
    pub fn choice<T: Copy>(&self, words: &[(&str, T)]) -> Result<T, ConfigError> {
        let names = words
            .iter()
            .map(|(word, _)| *word)
            .filter(|word| !word.is_empty());
        let expected = names.collect::<Vec<_>>().join(" or ");
        let meaning = |text: &str| Some(words.iter().find(|(word, _)| *word == text)?.1);
        self.value(&expected, meaning)
    }

    /// Reads a boolean as YAML 1.1 spells it: `true`, `yes`, `on`, `y` and their opposites.
    ///
    /// # Errors
    /// The value is not one of these words.
    pub fn boolean(&self) -> Result<bool, ConfigError> {
        self.value("true or false", boolean)
    }

    /// Reads a whole number within `range`.
    ///
    /// # Errors
    /// The value is not a whole number, or is outside the range.
    pub fn number<T>(&self, range: RangeInclusive<T>) -> Result<T, ConfigError>
    where
        T: TryFrom<i128> + PartialOrd + Display,
    {
        let expected = format!("a whole number from {} to {}", range.start(), range.end());
        let number = |text: &str| T::try_from(whole_number(text.trim())?).ok();
        self.value(&expected, |text| {
            number(text).filter(|number| range.contains(number))
        })
    }

    /// Reads a number of bytes within `range`; see [`bytes::parse`].
    ///
    /// # Errors
    /// The value is not a number of bytes, or is outside the range.
    pub fn bytes(&self, range: RangeInclusive<u64>) -> Result<u64, ConfigError> {
        let expected = bytes::expected(&range);
        self.value(&expected, |text| {
            bytes::parse(text).filter(|bytes| range.contains(bytes))
        })
    }

    /// Reads a duration with its unit, such as `10s`.
    ///
    /// # Errors
    /// The value is not a duration, or has no unit.
    pub fn duration(&self) -> Result<Duration, ConfigError> {
        let text = self.written().unwrap_or_default().trim();
        let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let expected = if is_number {
            format!("a duration with its unit, such as {text}s or {text}m")
        } else if text.contains(',') {
            "a duration with a point instead of the comma, such as 1.5h".to_owned()
        } else {
            "a duration such as 10s".to_owned()
        };
        self.value(&expected, |text| duration::parse(text).ok())
    }

    /// Reads a path. `~/` is the home directory, and other relative paths begin at the folder of the configuration
    /// file.
    ///
    /// # Errors
    /// The value is not a text, or has something that only a shell would replace, as in `$HOME/a`.
    pub fn path(&self) -> Result<PathBuf, ConfigError> {
        let text = self.exact_text()?;
        let home = ProcessEnvironment.get("HOME");
        let path = path::parse(&text, home.as_deref()).map_err(|expected| self.wrong(expected))?;
        let folder = self.file.parent().unwrap_or(Path::new(""));
        Ok(folder.join(path))
    }

    /// Reads a secret from the member `name`, which has the secret itself or `${VARIABLE}`, or from the file that the
    /// member `name-file` names. Returns `None` if neither member is set.
    ///
    /// # Errors
    /// Both members are set, a value is not a text, the variable is unset or empty, or the file cannot be read.
    pub fn secret(&self, name: &str, env: &dyn Environment) -> Result<Option<Secret>, ConfigError> {
        let name_file = format!("{name}-file");
        match (self.get(name), self.get(&name_file)) {
            (None, None) => Ok(None),
            (Some(_), Some(_)) => Err(self.error(format!(
                "{name} and {name_file} are both set; remove one of them"
            ))),
            (None, Some(file)) => {
                let path = file.path()?;
                let failed = |error| file.error(format!("reading {}: {error}", path.display()));
                Secret::read(&path).map(Some).map_err(failed)
            }
            (Some(inline), None) => {
                let text = inline.text()?;
                let name = text
                    .strip_prefix("${")
                    .and_then(|rest| rest.strip_suffix('}'));
                let Some(name) = name else {
                    return Ok(Some(Secret::from(text)));
                };
                let value = env.get(name).filter(|value| !value.is_empty());
                let expected = "the name of an environment variable that is set";
                let unset = || inline.odd(format!("`{text}`"), expected);
                value
                    .map(|value| Some(Secret::from(value)))
                    .ok_or_else(unset)
            }
        }
    }
}

/// Adds a hint to `expected` if the text has a character that is invisible or looks like another one.
fn with_look_alike(expected: String, text: &str, column: u64) -> String {
    match look_alike::any(text) {
        Some((index, character)) => {
            let column = column + index as u64;
            format!("{expected}; column {column} has {character}")
        }
        None => expected,
    }
}

/// Reads the words that YAML 1.1 has for true and false.
pub(super) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "y" => Some(true),
        "false" | "no" | "off" | "n" => Some(false),
        _ => None,
    }
}
