//! Parses the command line, and completes it with the values from the environment and the configuration file.

use std::any::TypeId;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};

use crate::layers::{self, secret_type, settable};
use crate::{ConfigError, Effective, Environment, FileSettings, Image, LoadError, Location, path};

/// The arguments of a process, with the flags that its image accepts.
pub struct CommandLine<'a> {
    image: &'a Image,
    command: Command,
    argv: Vec<OsString>,
    env: &'a dyn Environment,
}

/// The values of all flags, from all layers.
#[derive(Debug)]
pub struct Resolved<A> {
    /// The flags that the type `A` declares.
    pub args: A,
    /// All flags, and the subcommand.
    pub matches: ArgMatches,
    /// Every value with its source.
    pub effective: Effective,
    /// A warning for each variable that has the prefix of the image but belongs to no flag.
    pub warnings: Vec<String>,
}

// === impl CommandLine ===

impl<'a> CommandLine<'a> {
    /// Prepares `command` for the arguments `argv`, which begin with the name of the binary.
    pub fn new(
        image: &'a Image,
        command: Command,
        argv: Vec<OsString>,
        env: &'a dyn Environment,
    ) -> Self {
        let mut command = adapt_flags(command, &argv, env);
        command.build();
        Self {
            image,
            command,
            argv,
            env,
        }
    }

    /// If the command line has this subcommand, returns the flags before its name, and the words from its name on.
    #[must_use]
    pub fn split_at_subcommand(&self, name: &str) -> Option<(ArgMatches, &[OsString])> {
        let argv = &self.argv;
        for position in (1..argv.len()).filter(|position| argv[*position] == name) {
            let before = lenient(&self.command).try_get_matches_from(&argv[..=position]);
            if let Ok(before) = before
                && before.subcommand_name() == Some(name)
            {
                return Some((before, &argv[position..]));
            }
        }
        None
    }

    /// Parses what the user has typed. A required flag may be missing, because another layer may have it.
    ///
    /// # Errors
    /// clap refuses the command line, or the user has requested `--help` or `--version`.
    pub fn parse_typed(&mut self) -> Result<ArgMatches, clap::Error> {
        if self.has_required_flags() {
            lenient(&self.command).try_get_matches_from(&self.argv)
        } else {
            self.command.try_get_matches_from_mut(&self.argv)
        }
    }

    /// Returns the built command and the arguments.
    #[must_use]
    pub fn into_parts(self) -> (Command, Vec<OsString>) {
        (self.command, self.argv)
    }

    /// Returns the path of the configuration file: from the flag, else from its variable, else the image's default.
    #[must_use]
    pub fn config_path(&self, typed: &ArgMatches) -> Option<PathBuf> {
        let text = typed_value(typed, "config")
            .or_else(|| self.variable("config"))
            .or_else(|| default_value(&self.command, "config"))?;
        let home = self.env.get("HOME");
        let path = path::parse(&text, home.as_deref(), Path::new(""));
        // An invalid path is kept as it is here; the flag's own parser reports it later.
        Some(path.unwrap_or_else(|_| PathBuf::from(text)))
    }

    /// Finds the place and the text of one flag in all layers, without checking it or any other flag.
    #[must_use]
    pub fn unchecked_value(
        &self,
        name: &str,
        typed: &ArgMatches,
        file: &FileSettings,
    ) -> Option<(Location, String)> {
        let as_flag = |value| (Location::Flag(name.to_owned()), value);
        typed_value(typed, name)
            .map(as_flag)
            .or_else(|| self.configured_value(name, file))
            .or_else(|| default_value(&self.command, name).map(as_flag))
    }

    /// Finds the place and the text of one flag in the environment or else in the file, without checking it.
    #[must_use]
    pub fn configured_value(&self, name: &str, file: &FileSettings) -> Option<(Location, String)> {
        match self.variable(name) {
            Some(value) => Some((Location::Variable(self.image.variable(name)), value)),
            None => file.value_of(name),
        }
    }

    /// Refuses secrets on the command line, which every process on the machine can read.
    ///
    /// # Errors
    /// The user has typed a flag whose type is [`crate::Secret`].
    pub fn refuse_typed_secrets(&self, typed: &ArgMatches) -> Result<(), ConfigError> {
        for arg in settable(&self.command).filter(|arg| secret_type(arg)) {
            let long = arg.get_long().unwrap_or_default();
            if typed.value_source(arg.get_id().as_str()) == Some(ValueSource::CommandLine) {
                let name = self.image.variable(long);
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

    /// Adds the environment and the file to the typed flags. `file` has the settings of the file at `config_path`.
    ///
    /// # Errors
    /// A flag refuses its value, a required flag is in no layer, or the file has a key that is not a flag.
    pub fn resolve<A: Args>(
        mut self,
        typed: ArgMatches,
        file: &FileSettings,
        config_path: Option<PathBuf>,
    ) -> Result<Resolved<A>, LoadError> {
        let layered = layers::read(self.image, &self.command, &typed, self.env, file)?;
        let matches = if self.has_required_flags() || !layered.locations.is_empty() {
            self.command
                .try_get_matches_from_mut(layered.argv(self.argv))?
        } else {
            typed
        };

        let args =
            A::from_arg_matches(&matches).map_err(|error| error.format(&mut self.command))?;
        Ok(Resolved {
            args,
            effective: Effective::collect(&self.command, &matches, &layered, config_path),
            warnings: layers::unknown_variables(self.image, &self.command, self.env),
            matches,
        })
    }

    fn has_required_flags(&self) -> bool {
        self.command.get_arguments().any(Arg::is_required_set)
    }

    /// The variable of a flag, unless it is unset or empty.
    fn variable(&self, flag: &str) -> Option<String> {
        let value = self.env.get(&self.image.variable(flag));
        value.filter(|value| !value.is_empty())
    }
}

/// Returns the last value of a flag, if that flag is on the command line.
#[must_use]
pub fn typed_value(matches: &ArgMatches, id: &str) -> Option<String> {
    let typed = matches.value_source(id)? == ValueSource::CommandLine;
    let raw = matches.get_raw(id)?.next_back()?;
    typed.then(|| raw.to_string_lossy().into_owned())
}

/// Prepares the flags for one command line. Work that this command line does not need is left out, because
/// container-init must start its program within a millisecond.
fn adapt_flags(command: Command, argv: &[OsString], env: &dyn Environment) -> Command {
    let command = read_home_in_paths(command, env);
    let mut words = argv.iter().skip(1).take_while(|word| *word != "--");
    if words.any(|word| word == "help" || command.find_subcommand(word).is_some()) {
        return command;
    }
    // clap would copy each global flag into each subcommand.
    command.mut_args(|arg| arg.global(false))
}

/// Lets `~/` stand for the home directory in every flag that is a path. A shell replaces it only at the
/// beginning of a word: in `--state=~/queue`, in a variable and in a file, `~/` stays as it is.
fn read_home_in_paths(command: Command, env: &dyn Environment) -> Command {
    let home = env.get("HOME");
    let read = move |typed: PathBuf| match typed.to_str() {
        Some(text) => {
            path::parse(text, home.as_deref(), Path::new("")).map_err(|it| format!("expected {it}"))
        }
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

fn default_value(command: &Command, id: &str) -> Option<String> {
    let arg = command.get_arguments().find(|arg| arg.get_id() == id)?;
    let value = arg.get_default_values().first()?;
    Some(value.to_string_lossy().into_owned())
}
