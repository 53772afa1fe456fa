//! Reads the values of flags from a YAML file, as texts with their line numbers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::spelling::nearest;
use crate::yaml::{Node, Value, read_file};
use crate::{ConfigError, Field, Location};

/// The values that a configuration file gives to flags.
#[derive(Clone, Debug, Default)]
pub struct FileSettings {
    /// The path of the file, for error messages.
    pub path: PathBuf,
    /// Values by long flag name, without dashes.
    pub values: BTreeMap<String, FileValue>,
    /// Top-level keys that are not flags. The image reads these sections itself.
    pub sections: Vec<String>,
}

/// One setting of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileValue {
    /// One text for a scalar, several for a list.
    pub values: Vec<String>,
    /// The line of the value, counted from 1.
    pub line: Option<u64>,
}

// === impl FileSettings ===

impl FileSettings {
    /// Stores the value or the list of values of `field` for the flag `name`. A null value is ignored.
    ///
    /// # Errors
    /// The field is neither a scalar nor a list of scalars.
    pub fn insert(&mut self, name: &str, field: &Field<'_>) -> Result<(), ConfigError> {
        let text = |item: &Field<'_>| match &item.node().value {
            Value::Scalar { .. } => item.text(),
            _ => {
                let suggestion = nearest(name, self.sections.iter().map(String::as_str));
                let wrong = if suggestion.is_empty() { item } else { field };
                Err(wrong.invalid_value(format!("a value or a list of values{suggestion}")))
            }
        };
        let values = match &field.node().value {
            _ if field.node().is_null() => return Ok(()),
            Value::List(_) => field.items()?.iter().map(text).collect::<Result<_, _>>()?,
            _ => vec![text(field)?],
        };
        let value = FileValue {
            values,
            line: Some(field.node().line),
        };
        self.values.insert(name.to_owned(), value);
        Ok(())
    }

    pub(crate) fn location(&self, line: Option<u64>) -> Location {
        Location::File(self.path.clone(), line)
    }

    /// Returns the place and the value of a setting. If it is a list, the last item is returned.
    pub(crate) fn value_of(&self, name: &str) -> Option<(Location, String)> {
        let value = self.values.get(name)?;
        Some((self.location(value.line), value.values.last()?.clone()))
    }
}

/// Reads and parses a file of plain `flag: value` lines.
///
/// # Errors
/// The file cannot be read, is larger than 4 MiB, or is not such a file.
pub fn yaml_settings_file(path: &Path) -> Result<FileSettings, ConfigError> {
    yaml_settings_beside(path, &[])
}

/// Reads the flags from a file and skips its `sections`, which the image reads itself.
///
/// # Errors
/// See [`yaml_settings_file`].
pub fn yaml_settings_beside(path: &Path, sections: &[&str]) -> Result<FileSettings, ConfigError> {
    yaml_settings(path, &read_file(path)?, sections)
}

/// Parses the text of a file whose top level has flag names with a scalar or a list of scalars. Skips its `sections`.
///
/// # Errors
/// The text is not YAML, or a value is a mapping.
pub fn yaml_settings(
    path: &Path,
    text: &str,
    sections: &[&str],
) -> Result<FileSettings, ConfigError> {
    let root = Node::parse(path, text)?;
    let mut settings = FileSettings {
        path: path.to_owned(),
        sections: sections.iter().map(|&name| name.to_owned()).collect(),
        ..FileSettings::default()
    };
    for (key, field) in Field::top(path, &root).entries()? {
        if sections.contains(&key.text.as_str()) {
            continue;
        }
        settings.insert(&key.text, &field)?;
    }
    Ok(settings)
}
