//! Errors in the configuration. A message names the place, the key, what was found and what was expected.

use std::fmt;
use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ContextKind;

use crate::pasted;
use crate::secret::{REDACTED, hide_in_refused, redact_one, redact_setting, secret_name};

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A flag, by its long name.
    Flag(String),
    /// An environment variable, by its name.
    Variable(String),
    /// A file, and the line if it is known. Lines are counted from 1.
    File(PathBuf, Option<u64>),
    /// No place that the user wrote, as for a default value. Messages then name no place.
    Start,
}

/// An invalid value in the configuration, or several in one file. At startup, it makes the process exit with code 2.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    location: Location,
    key: Option<String>,
    /// The message without place and key, usually "found …, expected …".
    message: String,
    more: Vec<ConfigError>,
}

/// The error of a function that reads one value. It describes the valid values, such as "a duration such as 10s", and
/// follows the word "expected" in a [`ConfigError`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Expected(pub String);

impl From<&str> for Expected {
    fn from(description: &str) -> Self {
        Self(description.to_owned())
    }
}

/// Why loading returned no configuration.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// clap refused the command line, or the user requested `--help` or `--version`.
    #[error("{0}")]
    Usage(#[from] clap::Error),
    /// A variable or a file has an invalid value, or two values contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
}

// === impl ConfigError ===

impl ConfigError {
    /// Creates the error "found `found`, expected `expected`". `key` is the key of the value in a file. Passwords in
    /// URLs and commands are redacted, and long values are shortened.
    #[must_use]
    pub fn new(
        location: Location,
        key: Option<&str>,
        found: &str,
        expected: impl Into<String>,
    ) -> Self {
        let name = key.map_or_else(|| location.to_string(), str::to_owned);
        let whole = hide_in_refused(&redact_setting(&name, found));
        // A long value would make the message hard to read.
        let mut shown: String = whole.chars().take(80).collect();
        if shown.len() < whole.len() {
            shown.push('…');
        }
        let visible = |character: char| match character {
            '\t' | '\n' | '\r' => " ".to_owned(),
            _ if pasted::is_invisible(character) => character.escape_unicode().to_string(),
            _ => character.to_string(),
        };
        let shown: String = shown.chars().map(visible).collect();
        Self::described(location, key, format!("`{shown}`"), expected)
    }

    /// Like [`ConfigError::new`], but `found` describes the value, such as "a list", instead of quoting it.
    #[must_use]
    pub fn described(
        location: Location,
        key: Option<&str>,
        found: impl Into<String>,
        expected: impl Into<String>,
    ) -> Self {
        let message = format!("found {}, expected {}", found.into(), expected.into());
        Self {
            key: key.map(str::to_owned),
            ..Self::message(location, message)
        }
    }

    /// Creates an error with a free message, for cases without a value to show.
    #[must_use]
    pub fn message(location: Location, message: impl Into<String>) -> Self {
        Self {
            location,
            key: None,
            message: message.into(),
            more: Vec::new(),
        }
    }

    /// The same message for another place, such as the flag from which a file was generated.
    #[must_use]
    pub fn moved_to(self, location: Location) -> Self {
        Self::message(location, self.message)
    }

    /// Combines several errors into one, sorted by line. Returns `None` if there are no errors.
    #[must_use]
    pub fn all(mut errors: Vec<Self>) -> Option<Self> {
        errors.sort_by_key(Self::line);
        let mut errors = errors.into_iter();
        let first = errors.next()?;
        Some(Self {
            more: errors.collect(),
            ..first
        })
    }

    /// The line of the error in its file, if it is known.
    #[must_use]
    pub fn line(&self) -> Option<u64> {
        match self.location {
            Location::File(_, line) => line,
            _ => None,
        }
    }

    /// The flag, variable or file that has the error.
    #[must_use]
    pub fn location(&self) -> &Location {
        &self.location
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Start => {}
            location => write!(f, "{location}: ")?,
        }
        if let Some(key) = &self.key {
            write!(f, "{key}: ")?;
        }
        f.write_str(&self.message)?;
        self.more
            .iter()
            .try_for_each(|error| write!(f, "\n{error}"))
    }
}

impl std::error::Error for ConfigError {}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Variable(name) => f.write_str(name),
            Self::File(path, line) => {
                // A user may have given a URL with a password instead of a path.
                f.write_str(&redact_one(&path.display().to_string()))?;
                line.map_or(Ok(()), |line| write!(f, ":{line}"))
            }
            Self::Start => f.write_str("start"),
        }
    }
}

// === impl LoadError ===

impl LoadError {
    /// The exit code of the process: 0 after `--help` or `--version`, and 2 after an error.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Usage(error) if !error.use_stderr() => ExitCode::SUCCESS,
            _ => ExitCode::from(2),
        }
    }

    /// The text of the error with its secrets redacted. `None` after `--help` or `--version`, which are not failures.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        match self {
            Self::Usage(error) if !error.use_stderr() => None,
            Self::Usage(error) => Some(redacted(error)),
            Self::Config(error) => Some(error.to_string()),
        }
    }

    /// Prints help and version to standard output, or an error to standard error, and returns the exit code.
    pub fn report(&self, image: &str) -> ExitCode {
        // If the stream is closed, the exit code must still be the same.
        let _ = match self {
            Self::Usage(error) if !error.use_stderr() => error.print(),
            Self::Usage(error) => write!(std::io::stderr(), "{}", redacted(error)),
            Self::Config(error) => writeln!(std::io::stderr(), "{image}: {error}"),
        };
        self.exit_code()
    }
}

/// Returns the message of clap, with secrets in the refused value redacted.
fn redacted(error: &clap::Error) -> String {
    let flag = error
        .get(ContextKind::InvalidArg)
        .map_or_default(ToString::to_string);
    let name = flag.split([' ', '=']).next().unwrap_or_default();
    let secret = secret_name(name);
    let mut message = error.render().to_string();
    for (kind, value) in error.context() {
        let value = value.to_string();
        if kind == ContextKind::InvalidValue && secret && !value.is_empty() {
            message = message.replace(&value, REDACTED);
        } else if kind == ContextKind::InvalidValue {
            message = message.replace(&value, &hide_in_refused(&redact_setting(name, &value)));
        } else if value.contains("://") {
            message = message.replace(&value, &redact_one(&value));
        }
    }
    message
}
