//! Configuration in layers: flags, then environment, then a file, then defaults.
//!
//! Every long flag has an environment variable whose name is derived from it: `--probe-addr` of `ambassador-proxy` is
//! `AMBASSADOR_PROXY_PROBE_ADDR`. Each value from the environment or the file is checked with the flag's own parser,
//! and then passed to clap as if it were on the command line.
//!
//! clap's `env` feature is not used. It reads the process environment while the command is built, so tests could not
//! inject their own, and it does not support a file.
//!
//! An empty variable counts as unset, because `${X:-}` in a Compose file gives an empty value when `X` is unset.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command};

use crate::Image;
use crate::secret::Secret;
use crate::{ctl, healthcheck, replicate};

mod effective;
mod environment;
mod error;
mod field;
mod file;
mod known;
mod layers;
mod look_alike;
mod number;
mod path;
mod shared;
mod spelling;
#[cfg(test)]
mod tests;
pub mod yaml;

pub use effective::{Effective, EffectiveValue, Source};
pub use environment::{Environment, ProcessEnvironment};
pub use error::{ConfigError, LoadError, Location};
pub use field::Field;
pub use file::{FileSettings, FileValue, yaml_settings, yaml_settings_beside, yaml_settings_file};
pub(crate) use known::keys as known_keys;
pub(crate) use layers::flag_value;
pub(crate) use shared::bare_command;
pub use shared::{LogFormat, SharedArgs};
pub use spelling::one_of;

/// The result of loading the configuration: a health check to make, or a program to run.
#[derive(Debug)]
pub enum Invocation<A> {
    /// The `healthcheck` subcommand, which needs only the probe address.
    Healthcheck(healthcheck::Request),
    /// The subcommand `ctl`, which needs only the way to the admin interface.
    Ctl(Box<ctl::Request>),
    /// A normal run or any other subcommand, with the complete configuration.
    Program(Box<Loaded<A>>),
}

/// A complete, typed configuration.
#[derive(Debug)]
pub struct Loaded<A> {
    /// The image's own flags.
    pub args: A,
    /// The flags all images share.
    pub shared: SharedArgs,
    /// Every value with its source, for `/mgmt/v1/config`.
    pub effective: Effective,
    /// The subcommand that was given, or [`Subcommand::Run`] if there was none.
    pub subcommand: Subcommand,
}

/// The action that the command line asks for.
#[derive(Debug)]
pub enum Subcommand {
    /// Run the image.
    Run,
    /// Validate the configuration, then exit with code 0 or 2. The matches hold any arguments that the image has added
    /// to `check`.
    Check(ArgMatches),
    /// A subcommand the image added to its command: its name and matches.
    Other(String, ArgMatches),
}

/// Builds the clap command of an image, with its own flags, the shared flags, `healthcheck` and `check`.
///
/// Optional flags may come before or after a subcommand, unless the subcommand has a flag of the same name.
///
/// An image can adjust the result like any clap command: `.disable_version_flag(true)` frees `-V`,
/// `.mut_arg("config", |a| a.short('c').visible_alias("conf-file"))` gives a shared flag a short form and an alias, and
/// `.subcommand(..)` adds a subcommand. The ID of each shared argument is its long name.
#[must_use]
pub fn command<A: Args>(image: &Image) -> Command {
    let kind = Arg::new("kind")
        .value_parser(clap::value_parser!(healthcheck::Kind))
        .default_value("ready")
        .help("Health check to ask: live (the process works) or ready (it can take work now)");
    A::augment_args(Command::new(image.name))
        .version(image.version)
        .about(image.about)
        .args(shared::arguments(image))
        .mut_args(|arg| {
            let anywhere = arg.get_long().is_some() && !arg.is_required_set();
            arg.global(anywhere)
        })
        .subcommand(
            Command::new("healthcheck")
                .about("Check the health of the running process: exit code 0 if healthy, 1 if not")
                .arg(kind),
        )
        // `load` reads the rest of the command line with a command of its own.
        .subcommand(ctl::command())
        .subcommand(
            Command::new("check")
                .about("Check the configuration and start nothing: exit code 0 if valid, 2 if not")
                .arg(
                    Arg::new("keys")
                        .long("keys")
                        .action(ArgAction::SetTrue)
                        .hide(true)
                        .help("Print every key that this configuration file may have"),
                ),
        )
}

/// Reads all layers into a typed configuration.
///
/// `argv` begins with the program's name. If a configuration file is set, `file` is called with its path and returns
/// the settings in it, each with its line. An image whose file holds more than settings reads the rest itself.
///
/// # Errors
/// Returns [`LoadError::Usage`] for anything that clap reports, including `--help`, and [`LoadError::Config`] for a
/// wrong value from the environment or the file.
pub fn load<A: Args>(
    image: &Image,
    command: Command,
    argv: impl IntoIterator<Item = OsString>,
    env: &dyn Environment,
    file: impl FnOnce(&Path) -> Result<FileSettings, ConfigError>,
) -> Result<Invocation<A>, LoadError> {
    let argv: Vec<OsString> = argv.into_iter().collect();
    let mut command = adapt_flags(command, image, &argv, env);
    command.build();
    if let Some((typed, matches)) = find_ctl(image, &command, &argv)? {
        let config = config_path(image, &command, &typed, env);
        let settings = config.and_then(|path| file(&path).ok()).unwrap_or_default();
        let setting = |name: &str| {
            let variable = env.get(&image.variable(name));
            let variable = variable.filter(|value| !value.is_empty());
            variable.or_else(|| Some(settings.value_of(name)?.1))
        };
        let request =
            ctl::Request::new(image, &matches, |name| typed_value(&typed, name), setting)?;
        return Ok(Invocation::Ctl(Box::new(request)));
    }
    let has_required_flags = command.get_arguments().any(Arg::is_required_set);
    let typed = if has_required_flags {
        lenient(&command).try_get_matches_from(&argv)?
    } else {
        command.try_get_matches_from_mut(&argv)?
    };
    let config = config_path(image, &command, &typed, env);
    if let Some(("check", matches)) = typed.subcommand()
        && matches.get_flag("keys")
    {
        known::record();
    }
    if let Some(("healthcheck", matches)) = typed.subcommand() {
        let settings = config.and_then(|path| file(&path).ok()).unwrap_or_default();
        return healthcheck_request(image, &command, &typed, matches, env, &settings);
    }
    refuse_typed_secrets(image, &command, &typed)?;
    let settings = match &config {
        Some(path) => file(path)?,
        None => FileSettings::default(),
    };
    let layered = layers::read(image, &command, &typed, env, &settings)?;
    let matches = if has_required_flags || !layered.locations.is_empty() {
        command.try_get_matches_from_mut(layered.argv(argv))?
    } else {
        typed
    };
    let args = A::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    let mut effective = Effective::collect(&command, &matches, &layered, config);
    let mut shared = SharedArgs::collect(image, &matches, &effective, env)?;
    if shared
        .replicate
        .as_ref()
        .is_some_and(replicate::Settings::is_secret)
    {
        effective.hide("replicate");
    }
    shared.warnings = layers::unknown_variables(image, &command, env);
    let subcommand = match matches.subcommand() {
        None => Subcommand::Run,
        Some(("check", matches)) => Subcommand::Check(matches.clone()),
        Some((name, matches)) => Subcommand::Other(name.to_owned(), matches.clone()),
    };
    Ok(Invocation::Program(Box::new(Loaded {
        args,
        shared,
        effective,
        subcommand,
    })))
}

/// The long flags that the environment and a file may set.
pub(crate) fn settable(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| {
        let own = matches!(
            arg.get_action(),
            ArgAction::Help | ArgAction::HelpShort | ArgAction::HelpLong | ArgAction::Version
        );
        arg.get_long().is_some() && !own
    })
}

/// If the subcommand is `ctl`, returns the flags before that word and those after it. They are read apart, because an
/// image may have flags with the same names and other meanings, such as `--url`.
fn find_ctl(
    image: &Image,
    command: &Command,
    argv: &[OsString],
) -> Result<Option<(ArgMatches, ArgMatches)>, LoadError> {
    for position in (1..argv.len()).filter(|position| argv[*position] == "ctl") {
        let before = lenient(command).try_get_matches_from(&argv[..=position]);
        if let Ok(before) = before
            && before.subcommand_name() == Some("ctl")
        {
            let after = ctl::full_command(image).try_get_matches_from(&argv[position..])?;
            return Ok(Some((before, after)));
        }
    }
    Ok(None)
}

/// Prepares the flags for one command line. Work that this command line does not need is left out, because
/// container-init must start its program within a millisecond.
fn adapt_flags(
    command: Command,
    image: &Image,
    argv: &[OsString],
    env: &dyn Environment,
) -> Command {
    let command = read_home_in_paths(command, env);
    let words = || argv.iter().skip(1).take_while(|word| *word != "--");
    let names_subcommand =
        words().any(|word| word == "help" || command.find_subcommand(word).is_some());
    let may_ask_for_help = words().any(|word| match word.as_encoded_bytes() {
        [b'-', b'-', long @ ..] => long == b"help",
        [b'-', ..] => true,
        _ => false,
    });

    if names_subcommand {
        return describe_variables(command, image);
    }
    // clap would copy each global flag into each subcommand.
    let command = command.mut_args(|arg| arg.global(false));
    if may_ask_for_help {
        describe_variables(command, image)
    } else {
        command
    }
}

/// Adds `[env: NAME]` to the help of every flag.
fn describe_variables(command: Command, image: &Image) -> Command {
    let names: BTreeMap<String, String> = settable(&command)
        .filter_map(|arg| Some((arg.get_id().to_string(), image.variable(arg.get_long()?))))
        .collect();
    command.mut_args(|arg| {
        let Some(name) = names.get(arg.get_id().as_str()) else {
            return arg;
        };
        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        arg.help(format!("{help} [env: {name}]"))
    })
}

/// Lets `~/` stand for the home directory in every flag that is a path. A shell replaces it only at the
/// beginning of a word: in `--state=~/queue`, in a variable and in a file, `~/` stays as it is.
fn read_home_in_paths(command: Command, env: &dyn Environment) -> Command {
    let home = env.get("HOME");
    let read = move |typed: PathBuf| match typed.to_str() {
        Some(text) => path::parse(text, home.as_deref()).map_err(|it| format!("expected {it}")),
        None => Ok(typed),
    };
    command.mut_args(|arg| {
        let is_path = arg.get_value_parser().type_id() == TypeId::of::<PathBuf>();
        if arg.get_long().is_none() || !is_path {
            return arg;
        }
        arg.value_parser(PathBufValueParser::new().try_map(read.clone()))
    })
}

/// Returns the command with no argument required, because a missing value may come from the environment or the file.
fn lenient(command: &Command) -> Command {
    command.clone().mut_args(|arg| arg.required(false))
}

fn typed_value(matches: &ArgMatches, id: &str) -> Option<String> {
    let typed = matches.value_source(id)? == ValueSource::CommandLine;
    let raw = matches.get_raw(id)?.next_back()?;
    typed.then(|| raw.to_string_lossy().into_owned())
}

fn default_value(command: &Command, id: &str) -> Option<String> {
    let arg = command.get_arguments().find(|arg| arg.get_id() == id)?;
    Some(
        arg.get_default_values()
            .first()?
            .to_string_lossy()
            .into_owned(),
    )
}

/// Returns the path of the configuration file: from the flag, else from its variable, else the image's default.
fn config_path(
    image: &Image,
    command: &Command,
    typed: &ArgMatches,
    env: &dyn Environment,
) -> Option<PathBuf> {
    typed_value(typed, "config")
        .or_else(|| {
            env.get(&image.variable("config"))
                .filter(|value| !value.is_empty())
        })
        .or_else(|| default_value(command, "config"))
        // An invalid path is kept as it is here; the flag's own parser reports it later.
        .map(|text| {
            let home = env.get("HOME");
            path::parse(&text, home.as_deref()).unwrap_or_else(|_| PathBuf::from(text))
        })
}

/// Refuses secrets on the command line, which every process on the machine can read.
fn refuse_typed_secrets(
    image: &Image,
    command: &Command,
    typed: &ArgMatches,
) -> Result<(), ConfigError> {
    for arg in settable(command).filter(|arg| secret_type(arg)) {
        let long = arg.get_long().unwrap_or_default();
        if typed.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
            let name = image.variable(long);
            let message = format!(
                "a secret in a flag can be read by other processes; set the variable {name} or use \
                 the configuration file"
            );
            return Err(ConfigError::message(
                Location::Flag(long.to_owned()),
                message,
            ));
        }
    }
    Ok(())
}

/// Builds the request of `healthcheck` from the probe address alone. The rest of the configuration is not validated,
/// because the container engine may run the check without it.
fn healthcheck_request<A>(
    image: &Image,
    command: &Command,
    typed: &ArgMatches,
    matches: &ArgMatches,
    env: &dyn Environment,
    settings: &FileSettings,
) -> Result<Invocation<A>, LoadError> {
    let kind = matches.get_one::<healthcheck::Kind>("kind").copied();
    let name = image.variable("probe-addr");
    let found = typed_value(typed, "probe-addr")
        .map(|value| (Location::Flag("probe-addr".to_owned()), value))
        .or_else(|| {
            let value = env.get(&name).filter(|value| !value.is_empty())?;
            Some((Location::Variable(name), value))
        })
        .or_else(|| settings.value_of("probe-addr"))
        .or_else(|| {
            let value = default_value(command, "probe-addr")?;
            Some((Location::Flag("probe-addr".to_owned()), value))
        });
    let (location, value) = found.unwrap_or((Location::Start, String::new()));
    let addr = value
        .parse()
        .map_err(|_| ConfigError::new(location, None, &value, shared::ADDRESS_EXPECTED))?;
    let typed = typed_value(typed, "probe-addr").is_some();
    let kind = kind.unwrap_or_default();
    Ok(Invocation::Healthcheck(healthcheck::Request {
        addr,
        typed,
        kind,
    }))
}

/// Whether a flag's type says that its value is a secret.
fn secret_type(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<Secret>()
}
