//! Keeps secrets out of logs, error messages and responses.
//!
//! The main protection is the type [`Secret`], which cannot be printed by accident. Values whose names suggest a
//! secret, and secrets in URLs, are redacted too. That alone would not be enough, because a list of names always
//! misses one.

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::{anyhow, bail};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value;
use subtle::ConstantTimeEq;

use crate::read_text;
pub use command_line::{hide_in_line, hide_in_words};
pub(crate) use command_line::{hide_in_refused, may_have_secret};
pub(crate) use url::redact_setting;
pub use url::{redact_one, redact_text};

mod command_line;
#[cfg(test)]
mod tests;
mod url;

/// The text that is shown in place of a secret.
pub const REDACTED: &str = "***";

const SECRET_BYTES_MAX: u64 = 64 * 1024;

/// A secret value. It prints as `***` and serialises to `{"set":true}`.
#[derive(Clone, Default, Deserialize, PartialEq, Eq)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Reads a secret from a file, without its trailing line end.
    ///
    /// # Errors
    /// [`read_text`] fails, or the file is larger than 64 KiB. An empty file gives `InvalidData`.
    pub fn read(path: &Path) -> io::Result<Self> {
        let text = read_text(path, SECRET_BYTES_MAX)?;
        let text = text.trim_end_matches(['\r', '\n']);
        if text.is_empty() {
            return Err(io::Error::new(ErrorKind::InvalidData, "the file is empty"));
        }
        Ok(Self(text.to_owned()))
    }

    /// Reads a bearer token from a file. Surrounding whitespace is removed, as HTTP does with header values.
    ///
    /// # Errors
    /// [`Secret::read`] fails, or [`check_token`] refuses the token.
    pub fn read_token(path: &Path) -> io::Result<Self> {
        let token = Self::read(path)?.0.trim().to_owned();
        check_token(&token).map_err(|message| io::Error::new(ErrorKind::InvalidData, message))?;
        Ok(Self(token))
    }

    /// Returns the secret itself. This is the only way to get it, so a search for `expose` finds all uses.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether `given` equals this secret. The time of the comparison depends only on `given`, which prevents timing
    /// attacks. An empty secret matches nothing.
    #[must_use]
    pub fn matches(&self, given: &str) -> bool {
        // With equal lengths, the time does not reveal that of the secret.
        let repeated: Vec<u8> = self.0.bytes().cycle().take(given.len()).collect();
        !self.0.is_empty()
            && bool::from(repeated.ct_eq(given.as_bytes()) & self.0.len().ct_eq(&given.len()))
    }
}

// === impl Secret ===

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REDACTED)
    }
}

impl fmt::Display for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(REDACTED)
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(1))?;
        map.serialize_entry("set", &!self.0.is_empty())?;
        map.end()
    }
}

/// Checks that clients can send a token in the header `Authorization`.
///
/// # Errors
/// The token is empty or has characters that cannot be sent, and would never be accepted. The message does not
/// show the token.
pub fn check_token(token: &str) -> anyhow::Result<()> {
    if token.is_empty() {
        bail!("the token is empty");
    }
    // Spaces can be sent, though few programs make such tokens.
    let can_be_sent = |c: char| c.is_ascii_graphic() || c == ' ' || c == '\t';
    let Some((index, character)) = token.chars().enumerate().find(|(_, c)| !can_be_sent(*c)) else {
        return Ok(());
    };
    let name = match character {
        '\n' | '\r' => "a line end; write one line".to_owned(),
        _ => format!(
            "U+{:04X}, which may be invisible; delete it",
            u32::from(character)
        ),
    };
    Err(anyhow!(
        "a token can only have characters of ASCII, but character {} is {name}",
        index + 1
    ))
}

/// Whether a name suggests that its value is a secret, as `api-token` does. Names of paths, such as `token-file`, do
/// not.
#[must_use]
pub fn secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let path = ["file", "path", "dir"]
        .iter()
        .any(|end| name.ends_with(end));
    let marks = ["token", "secret", "password", "passwd", "key", "credential"];
    !path && (name.ends_with("auth") || marks.iter().any(|mark| name.contains(mark)))
}

/// Redacts a JSON value at any depth: members whose names suggest a secret, and secrets in URLs.
#[must_use]
pub fn redact_value(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(redact_one(&text)),
        Value::Array(items) => Value::Array(items.into_iter().map(redact_value).collect()),
        Value::Object(mut members) => {
            for (name, value) in &mut members {
                *value = if secret_name(name) && !value.is_null() {
                    serde_json::json!({"set": true})
                } else {
                    redact_value(value.take())
                };
            }
            Value::Object(members)
        }
        other => other,
    }
}
