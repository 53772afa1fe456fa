//! Reads flags from environment variables and the configuration file, and checks each value.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;

use clap::error::ContextKind;
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::field::boolean;
use crate::number::whole_number;
use crate::secret::Secret;
use crate::spelling::nearest;
use crate::{ConfigError, Environment, FileSettings, Image, Location};

/// The values of flags that come from environment variables or the configuration file.
#[derive(Debug, Default)]
pub(crate) struct Layered {
    pub(crate) locations: BTreeMap<String, Location>,
    typed: Vec<OsString>,
}

impl Layered {
    /// Inserts these values as flags into the command line `argv`, before the arguments that the user typed.
    pub(crate) fn argv(&self, argv: Vec<OsString>) -> Vec<OsString> {
        let mut argv = argv.into_iter();
        argv.next()
            .into_iter()
            .chain(self.typed.iter().cloned())
            .chain(argv)
            .collect()
    }
}

/// The long flags that the environment and a file may set.
pub fn settable(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| {
        let own = matches!(
            arg.get_action(),
            ArgAction::Help | ArgAction::HelpShort | ArgAction::HelpLong | ArgAction::Version
        );
        arg.get_long().is_some() && !own
    })
}

/// Whether the type of a flag is [`Secret`].
pub(crate) fn secret_type(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<Secret>()
}

/// Looks up every flag that is not on the command line, first in the environment and then in the file.
///
/// # Errors
/// A flag refuses its value, or the file has a key that is not a flag.
pub(crate) fn read(
    image: &Image,
    command: &Command,
    typed: &ArgMatches,
    env: &dyn Environment,
    file: &FileSettings,
) -> Result<Layered, ConfigError> {
    refuse_unknown(command, file)?;
    let mut layered = Layered::default();
    for arg in settable(command) {
        let long = arg.get_long().unwrap_or_default();
        let id = arg.get_id().as_str();
        if typed.value_source(id) == Some(ValueSource::CommandLine) {
            continue;
        }
        let name = image.variable(long);
        let variable = env
            .get(&name)
            .filter(|value| !value.is_empty() && !is_foreign(&name, value));
        let (location, key, values) = match (variable, file.values.get(long)) {
            (Some(value), _) => {
                let values = match arg.get_action() {
                    ArgAction::Append => {
                        let comma = arg.get_value_delimiter().unwrap_or(',');
                        value
                            .split(comma)
                            .map(|item| item.trim().to_owned())
                            .collect()
                    }
                    _ => vec![value],
                };
                (Location::Variable(name), None, values)
            }
            (None, Some(value)) => (file.location(value.line), Some(long), value.values.clone()),
            (None, None) => continue,
        };
        let words = read_words(arg, &values)
            .or_else(|refusal| read_numbers(arg, &values).ok_or(refusal))
            .map_err(|(found, expected)| {
                let found = if secret_type(arg) {
                    "a secret"
                } else {
                    found.as_str()
                };
                ConfigError::new(location.clone(), key, found, expected)
            })?;
        layered.locations.insert(id.to_owned(), location);
        layered.typed.extend(words);
    }
    Ok(layered)
}

/// Returns a warning for each variable that has the image's prefix but belongs to no flag.
pub(crate) fn unknown_variables(
    image: &Image,
    command: &Command,
    env: &dyn Environment,
) -> Vec<String> {
    let prefix = image.prefix();
    let mut names = env.names();
    names.retain(|name| name.starts_with(&prefix));
    if names.is_empty() {
        return Vec::new();
    }
    names.sort();

    let known: Vec<String> = settable(command)
        .filter_map(|arg| Some(image.variable(arg.get_long()?)))
        .collect();
    names
        .into_iter()
        .filter_map(|name| {
            let value = env.get(&name).unwrap_or_default();
            let is_unknown = !known.contains(&name) && !is_foreign(&name, &value);
            is_unknown.then(|| {
                let suggestion = nearest(&name, known.iter().map(String::as_str));
                let image = image.name;
                format!("{name} is ignored, because {image} has no flag of this name{suggestion}")
            })
        })
        .collect()
}

/// Whether a variable has the prefix of the image, but was not set for this binary.
fn is_foreign(name: &str, value: &str) -> bool {
    // Dockerfiles and Compose files use such variables to name the release that they install. ambassador-proxy also has
    // a flag `--version`.
    let endings = ["_VERSION", "_IMAGE", "_SHA256"];
    let names_release = endings.iter().any(|ending| name.ends_with(ending)) && value != "true";
    names_release || injected(name, value)
}

/// Whether Kubernetes has set this variable. It puts `<SERVICE>_PORT=tcp://…` and similar variables into every
/// container of a namespace, and a service often has the name of its image.
fn injected(name: &str, value: &str) -> bool {
    let address = ["tcp://", "udp://", "sctp://"]
        .iter()
        .any(|start| value.starts_with(start));
    let service = name.contains("_SERVICE_HOST") || name.contains("_SERVICE_PORT");
    let port = name.contains("_PORT_")
        && ["_PROTO", "_PORT", "_ADDR"]
            .iter()
            .any(|e| name.ends_with(e));
    (address && name.contains("_PORT")) || service || port
}

fn refuse_unknown(command: &Command, file: &FileSettings) -> Result<(), ConfigError> {
    for (name, value) in &file.values {
        let location = || file.location(value.line);
        if name == "config" {
            let expected = "another setting: a configuration file cannot load a second one";
            return Err(ConfigError::new(location(), None, "config", expected));
        }
        if !settable(command).any(|arg| arg.get_long() == Some(name)) {
            let sections = file.sections.iter().map(String::as_str);
            let suggestion = nearest(
                name,
                settable(command).filter_map(Arg::get_long).chain(sections),
            );
            let expected = format!("the name of a flag{suggestion}");
            return Err(ConfigError::new(location(), None, name, expected));
        }
    }
    Ok(())
}

/// Why a flag refuses a value: what was found, and what was expected.
type Refusal = (String, String);

/// Turns `values` into command-line arguments, and checks that the flag accepts them.
fn read_words(arg: &Arg, values: &[String]) -> Result<Vec<OsString>, Refusal> {
    let words = words(arg, values)?;
    accepted(arg, &words)?;
    Ok(words)
}

/// Like [`read_words`], for numbers in YAML spellings that flags do not accept: `1_000`, `0x10`, `4.0`, `1e3`.
fn read_numbers(arg: &Arg, values: &[String]) -> Option<Vec<OsString>> {
    let mut numbers = Vec::with_capacity(values.len());
    for value in values {
        numbers.push(whole_number(value)?.to_string());
    }
    read_words(arg, &numbers).ok()
}

/// Turns `values` into command-line arguments, such as `--timeout=5s`.
fn words(arg: &Arg, values: &[String]) -> Result<Vec<OsString>, Refusal> {
    let long = arg.get_long().unwrap_or_default();
    let flag = || OsString::from(format!("--{long}"));
    let single = || match values {
        [value] => Ok(value.as_str()),
        _ => Err((
            format!("a list of {} values", values.len()),
            "one value".to_owned(),
        )),
    };
    match arg.get_action() {
        ArgAction::SetTrue | ArgAction::SetFalse => {
            let on = truth(single()?)?;
            let wanted = matches!(arg.get_action(), ArgAction::SetTrue);
            Ok(if on == wanted {
                vec![flag()]
            } else {
                Vec::new()
            })
        }
        ArgAction::Count => {
            let value = single()?;
            let count: u8 = value
                .parse()
                .map_err(|_| (value.to_owned(), "a number from 0 to 255".to_owned()))?;
            Ok((0..count).map(|_| flag()).collect())
        }
        ArgAction::Append => Ok(values
            .iter()
            .map(|value| OsString::from(format!("--{long}={value}")))
            .collect()),
        _ => {
            let value = match arg.get_value_delimiter() {
                Some(delimiter) => values.join(&delimiter.to_string()),
                None => single()?.to_owned(),
            };
            Ok(vec![OsString::from(format!("--{long}={value}"))])
        }
    }
}

fn truth(value: &str) -> Result<bool, Refusal> {
    flag_value(value).ok_or_else(|| (value.to_owned(), "true or false".to_owned()))
}

/// Reads the value of a flag that is on or off, from a variable or a query.
pub fn flag_value(text: &str) -> Option<bool> {
    match text {
        "1" => Some(true),
        "0" => Some(false),
        word => boolean(word),
    }
}

/// Checks arguments with a command that has only this flag, so that an error cannot be about another flag.
fn accepted(arg: &Arg, words: &[OsString]) -> Result<(), Refusal> {
    let mut alone = Arg::new("value").action(arg.get_action().clone());
    if let Some(long) = arg.get_long() {
        alone = alone.long(long.to_owned());
    }
    if arg.get_action().takes_values() {
        alone = alone.value_parser(arg.get_value_parser().clone());
    }
    if let Some(delimiter) = arg.get_value_delimiter() {
        alone = alone.value_delimiter(delimiter);
    }
    let command = Command::new("value")
        .no_binary_name(true)
        .disable_help_flag(true)
        .arg(alone);
    let Err(error) = command.try_get_matches_from(words) else {
        return Ok(());
    };
    let context = |kind| error.get(kind).map(ToString::to_string);
    let found = context(ContextKind::InvalidValue).unwrap_or_default();
    if let Some(values) = context(ContextKind::ValidValue).filter(|values| !values.is_empty()) {
        return Err((found, format!("one of {values}")));
    }
    let reason = std::error::Error::source(&error).map_or_else(
        || "the flag refuses this one".to_owned(),
        ToString::to_string,
    );
    let expected = match reason.strip_prefix("expected ") {
        Some(expected) => expected.to_owned(),
        None => {
            let name = arg.get_value_names().and_then(|names| names.first());
            format!(
                "a valid {} ({reason})",
                name.map_or("value", |name| name.as_str())
            )
        }
    };
    Err((found, expected))
}
