//! The effective configuration: the value of each flag, and where the value came from.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::Location;
use crate::layers::{Layered, secret_type, settable};
use crate::secret::{redact_value, secret_name};

/// Where the value of a flag came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The command line.
    Flag,
    /// An environment variable.
    Env,
    /// The configuration file.
    File,
    /// The flag's default, because no value was given.
    Default,
}

/// The effective value of one flag.
#[derive(Clone, Debug)]
pub struct EffectiveValue {
    /// The value with its secrets. [`Effective::to_json`] redacts them.
    pub value: Value,
    /// Where the value came from.
    pub source: Source,
    /// Line of the value in the configuration file, counted from 1.
    pub line: Option<u64>,
    /// Whether the value is a secret. The admin interface then shows only whether it is set.
    pub secret: bool,
    /// Whether the value can change while the process runs.
    pub dynamic: bool,
}

/// The effective values of all flags, as `/mgmt/v1/config` shows them.
#[derive(Clone, Debug, Default)]
pub struct Effective {
    /// The configuration file that was loaded, if there is one.
    pub file: Option<PathBuf>,
    values: BTreeMap<String, EffectiveValue>,
    locations: BTreeMap<String, Location>,
}

/// The response of `/mgmt/v1/config`. It has no secrets.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ConfigReport {
    /// The path of the configuration file.
    pub file: Option<String>,
    /// The settings, by the long names of their flags.
    pub values: BTreeMap<String, ConfigEntry>,
}

/// One setting in a [`ConfigReport`].
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ConfigEntry {
    /// The value, unless it is a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<Value>,
    /// Whether the value is a secret.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub secret: bool,
    /// For a secret: whether it has a value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub set: Option<bool>,
    /// Where the value came from, as in [`Source::as_str`].
    pub source: String,
    /// Line of the value in the configuration file, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// Whether the value can change while the process runs.
    pub dynamic: bool,
}

// === impl Source ===

impl Source {
    /// The name of the source in `/mgmt/v1/config`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Flag => "flag",
            Self::Env => "env",
            Self::File => "file",
            Self::Default => "default",
        }
    }
}

// === impl Effective ===

impl Effective {
    /// Sets or replaces a value.
    pub fn insert(&mut self, name: impl Into<String>, value: EffectiveValue) {
        self.values.insert(name.into(), value);
    }

    /// Returns the value of a flag by its long name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&EffectiveValue> {
        self.values.get(name)
    }

    /// Marks values that can change while the process runs. Unknown names are ignored.
    #[must_use]
    pub fn dynamic(mut self, names: &[&str]) -> Self {
        for name in names {
            if let Some(value) = self.values.get_mut(*name) {
                value.dynamic = true;
            }
        }
        self
    }

    /// Compares with the configuration that a reload has read, and returns the names of the flags whose values have
    /// changed. These keep their old values until a restart. Unchanged values get their new source and line.
    pub fn refresh(&mut self, reloaded: Self) -> Vec<String> {
        let mut changed = Vec::new();
        for (name, new) in reloaded.values {
            match self.values.get_mut(&name) {
                Some(current) if current.value == new.value => {
                    current.source = new.source;
                    current.line = new.line;
                }
                _ => changed.push(name),
            }
        }
        changed
    }

    /// Where the value of a flag was written, for an error about values that contradict each other.
    #[must_use]
    pub fn location(&self, name: &str) -> Location {
        self.locations
            .get(name)
            .cloned()
            .unwrap_or(Location::Flag(name.to_owned()))
    }

    /// Treats a value as a secret.
    pub fn hide(&mut self, name: &str) {
        if let Some(value) = self.values.get_mut(name) {
            value.secret = true;
        }
    }

    /// A [`ConfigReport`] in JSON. Secrets are redacted: values of the type `Secret`, values whose name suggests a secret,
    /// and secrets in URLs.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let entry = |(name, value): (&String, _)| (name.clone(), redacted_entry(name, value));
        json!(ConfigReport {
            file: self.file.as_ref().map(|path| path.display().to_string()),
            values: self.values.iter().map(entry).collect(),
        })
    }

    /// The settings that are no defaults, redacted as in [`Effective::to_json`].
    pub fn explicit_entries(&self) -> impl Iterator<Item = (&str, ConfigEntry)> {
        self.values
            .iter()
            .filter(|(_, value)| value.source != Source::Default)
            .map(|(name, value)| (name.as_str(), redacted_entry(name, value)))
    }

    pub(crate) fn collect(
        command: &Command,
        matches: &ArgMatches,
        layered: &Layered,
        file: Option<PathBuf>,
    ) -> Self {
        let mut effective = Self {
            file,
            ..Self::default()
        };
        for arg in settable(command) {
            let long = arg.get_long().unwrap_or_default();
            let id = arg.get_id().as_str();
            let location = layered.locations.get(id);
            let line = match location {
                Some(Location::File(_, line)) => *line,
                _ => None,
            };
            let typed = matches.value_source(id) == Some(ValueSource::CommandLine);
            let source = match location {
                Some(Location::Variable(_)) => Source::Env,
                Some(Location::File(..)) => Source::File,
                _ if typed => Source::Flag,
                _ => Source::Default,
            };
            if let Some(location) = location {
                effective
                    .locations
                    .insert(long.to_owned(), location.clone());
            }
            let value = EffectiveValue {
                value: current(arg, matches),
                source,
                line,
                secret: secret_type(arg) || secret_name(long),
                dynamic: long == "log",
            };
            effective.insert(long, value);
        }
        effective
    }
}

fn current(arg: &Arg, matches: &ArgMatches) -> Value {
    let id = arg.get_id().as_str();
    match arg.get_action() {
        ArgAction::SetTrue | ArgAction::SetFalse => json!(matches.get_flag(id)),
        ArgAction::Count => json!(matches.get_count(id)),
        action => {
            let raw: Vec<String> = matches
                .get_raw(id)
                .into_iter()
                .flatten()
                .map(|value| value.to_string_lossy().into_owned())
                .collect();
            match (action, raw.as_slice()) {
                (ArgAction::Append, _) => json!(raw),
                (_, []) => Value::Null,
                (_, [value]) => json!(value),
                _ => json!(raw),
            }
        }
    }
}

fn redacted_entry(name: &str, value: &EffectiveValue) -> ConfigEntry {
    let is_secret = value.secret || secret_name(name);
    ConfigEntry {
        value: (!is_secret).then(|| redact_value(value.value.clone())),
        secret: is_secret,
        set: is_secret.then_some(!value.value.is_null()),
        source: value.source.as_str().to_owned(),
        line: value.line,
        dynamic: value.dynamic,
    }
}

impl EffectiveValue {
    /// Creates a value that an image adds to the configuration itself. It is neither secret nor dynamic.
    #[must_use]
    pub fn new(value: Value, source: Source) -> Self {
        Self {
            value,
            source,
            line: None,
            secret: false,
            dynamic: false,
        }
    }
}
