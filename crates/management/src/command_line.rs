//! The command line of an image: its own flags, the flags of all images, and the subcommands that every image has.

use std::ffi::OsString;
use std::fmt::Debug;
use std::path::Path;

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches as _, Subcommand as _};
use operator_tools::pod::memory;
use operator_tools::{ctl, healthcheck, replicate};
use settings::{
    CommandLine, ConfigError, Effective, Environment, FileSettings, Image, LoadError, Location,
    Resolved, listen_address, typed_value,
};

pub mod help;
mod ignored_file;
mod shared;
#[cfg(test)]
mod tests;

pub use shared::SharedArgs;
pub(crate) use shared::bare_command;

/// The flags that only one image has.
pub trait ImageArgs: Args {
    /// The subcommands that only this image has, or `()` for none.
    type Subcommand: clap::Subcommand + Debug + Send + Sync;

    /// The examples, the common flags and the groups of the help.
    const HELP: help::Outline = help::Outline::PLAIN;

    /// The names of the subcommands that run a service. The others are one-off commands, whose failure the pod ignores.
    const SERVICES: &[&str] = &[];
}

/// The result of loading the configuration: a health check, a `ctl` command, or a run of the image.
#[derive(Debug)]
pub enum Invocation<A: ImageArgs> {
    /// The `healthcheck` subcommand, which needs only the probe address. An error is kept apart from the others,
    /// because it needs another exit code.
    Healthcheck(Result<healthcheck::Request, LoadError>),
    /// The subcommand `ctl`, which needs only the way to the admin interface.
    Ctl(Box<ctl::Request>),
    /// A normal run or any other subcommand, with the complete configuration.
    Program(Box<Loaded<A>>),
}

/// A complete, typed configuration.
#[derive(Debug)]
pub struct Loaded<A: ImageArgs> {
    /// The image's own flags.
    pub args: A,
    /// The flags all images share.
    pub shared: SharedArgs,
    /// Every value with its source, for `/mgmt/v1/config`.
    pub effective: Effective,
    /// The subcommand that was given, or [`Subcommand::Run`] if there was none.
    pub subcommand: Subcommand<A::Subcommand>,
}

/// The action that the command line selects.
#[derive(Debug)]
pub enum Subcommand<C> {
    /// Run the image.
    Run,
    /// Validate the configuration, then exit with code 0 or 2. The matches hold any arguments that the image has added
    /// to `check`.
    Check(ArgMatches),
    /// One of the image's own subcommands.
    Own(C),
}

/// Builds the clap command of an image, with its own flags and subcommands, the shared flags, `healthcheck` and `check`.
///
/// Optional flags may come before or after a subcommand, unless the subcommand has a flag of the same name.
///
/// An image can adjust the result like any clap command: `.disable_version_flag(true)` frees `-V`, and
/// `.mut_arg("config", |a| a.short('c').visible_alias("conf-file"))` gives a shared flag a short form and an alias.
/// The ID of each shared argument is its long name.
#[must_use]
pub fn command<A: ImageArgs>(image: &Image) -> Command {
    let kind = Arg::new("kind")
        .value_parser(clap::value_parser!(healthcheck::Kind))
        .default_value("ready")
        .help("Probe to query: live (liveness) or ready (readiness)");
    let command = shared::add_flags(A::augment_args(Command::new(image.name)), image)
        .version(image.version)
        .long_version(format!(
            "{}\ncommit {}",
            image.version,
            crate::commit::get()
        ))
        .mut_args(|arg| {
            let anywhere = arg.get_long().is_some() && !arg.is_required_set();
            arg.global(anywhere)
        })
        .subcommand(
            Command::new("healthcheck")
                .about("Check the health of the running process: exit code 0 if healthy, 1 if not")
                .arg(kind)
                .defer(|command| help::show_only(command, &["config", "probe-addr"])),
        )
        // `load` reads the rest of the command line with a command of its own.
        .subcommand(ctl::command().defer(|command| help::show_only(command, &[])))
        .subcommand(
            Command::new("check").about(
                "Validate the configuration without starting: exit code 0 if valid, 2 if not",
            ),
        );
    // The description comes last, because a derived type would replace it with its doc comment.
    let command = A::Subcommand::augment_subcommands(command).about(image.about);
    debug_assert!(
        A::SERVICES
            .iter()
            .all(|name| command.get_subcommands().any(|it| it.get_name() == *name)),
        "each of SERVICES must be the name of a subcommand"
    );
    command
}

/// Reads all layers into a typed configuration.
///
/// `argv` begins with the name of the binary. If a configuration file is set, `file` is called with its path and
/// returns the settings in it, each with its line. An image whose file holds more than settings reads the rest itself.
///
/// # Errors
/// Returns [`LoadError::Usage`] for anything that clap reports, including `--help`, and [`LoadError::Config`] for a
/// wrong value from the environment or the file.
pub fn load<A: ImageArgs>(
    image: &Image,
    command: Command,
    argv: impl IntoIterator<Item = OsString>,
    env: &dyn Environment,
    file: impl FnOnce(&Path) -> Result<FileSettings, ConfigError>,
) -> Result<Invocation<A>, LoadError> {
    load_with_ctl::<A, ctl::NoCommand>(image, command, argv, env, file)
}

/// Does the same as [`load`] for an image that adds its own subcommands `C` to `ctl`.
///
/// # Errors
/// See [`load`].
pub fn load_with_ctl<A: ImageArgs, C: clap::Subcommand + ctl::ImageCommand>(
    image: &Image,
    command: Command,
    argv: impl IntoIterator<Item = OsString>,
    env: &dyn Environment,
    file: impl FnOnce(&Path) -> Result<FileSettings, ConfigError>,
) -> Result<Invocation<A>, LoadError> {
    let argv: Vec<OsString> = argv.into_iter().collect();
    // clap stops at a wrong flag, and so cannot report which subcommand follows it.
    let names_healthcheck = argv
        .iter()
        .skip(1)
        .take_while(|word| *word != "--")
        .any(|word| word == "healthcheck");
    let first_subcommand = argv
        .iter()
        .skip(1)
        .take_while(|word| *word != "--")
        .find_map(|word| Some(command.find_subcommand(word)?.get_name().to_owned()));
    let mut command_line = CommandLine::new(image, command, argv, env);

    // The flags of `ctl` are read apart, because an image may have flags with the same names and other meanings, such
    // as `--url`.
    if let Some((typed, words)) = command_line.split_at_subcommand("ctl") {
        memory::run_as_command();
        let matches = ctl::full_command::<C>(image)
            .try_get_matches_from(words)
            .map_err(|error| {
                let command = ctl::full_command::<C>(image);
                help::lay_out(error, command, words, &help::Outline::PLAIN, None)
            })?;
        let settings = command_line
            .config_path(&typed)
            .and_then(|path| file(&path).ok())
            .unwrap_or_default();
        let configured = |name: &str| Some(command_line.configured_value(name, &settings)?.1);
        let request = ctl::Request::new::<C>(
            image,
            &matches,
            |name| typed_value(&typed, name),
            configured,
        )?;
        return Ok(Invocation::Ctl(Box::new(request)));
    }

    let typed = command_line.parse_typed();
    let subcommand = typed
        .as_ref()
        .map_or(first_subcommand.as_deref(), ArgMatches::subcommand_name);
    if subcommand.is_some_and(|name| !A::SERVICES.contains(&name)) {
        memory::run_as_command();
    }
    let typed = match typed {
        Ok(typed) => typed,
        Err(error) if error.use_stderr() && names_healthcheck => {
            return Ok(Invocation::Healthcheck(Err(error.into())));
        }
        Err(error) => {
            let (command, argv) = command_line.into_parts();
            return Err(help::lay_out(error, command, &argv, &A::HELP, Some(image)).into());
        }
    };
    let config = command_line.config_path(&typed);
    if let Some(("healthcheck", matches)) = typed.subcommand() {
        let settings = config.and_then(|path| file(&path).ok()).unwrap_or_default();
        let request = healthcheck_request(&command_line, &typed, matches, &settings);
        return Ok(Invocation::Healthcheck(request.map_err(LoadError::from)));
    }

    command_line.refuse_typed_secrets(&typed)?;
    let settings = match &config {
        Some(path) => file(path)?,
        None => FileSettings::default(),
    };
    let ignored_file = config.as_deref().and_then(ignored_file::warning);
    let Resolved {
        args,
        mut matches,
        mut effective,
        warnings,
    } = command_line.resolve(typed, &settings, config)?;
    let mut shared = SharedArgs::collect(&mut matches, &effective, env)?;
    if shared
        .replicate
        .as_ref()
        .is_some_and(replicate::Settings::is_secret)
    {
        effective.hide("replicate");
    }
    shared.warnings = warnings;
    shared.warnings.extend(ignored_file);
    let subcommand = match matches.subcommand() {
        None => Subcommand::Run,
        Some(("check", matches)) => Subcommand::Check(matches.clone()),
        Some(_) => Subcommand::Own(A::Subcommand::from_arg_matches_mut(&mut matches)?),
    };
    Ok(Invocation::Program(Box::new(Loaded {
        args,
        shared,
        effective,
        subcommand,
    })))
}

/// Builds the request of `healthcheck` from the probe address alone. The rest of the configuration is not validated,
/// because the container engine may run the check without it.
fn healthcheck_request(
    command_line: &CommandLine<'_>,
    typed: &ArgMatches,
    matches: &ArgMatches,
    settings: &FileSettings,
) -> Result<healthcheck::Request, ConfigError> {
    let (location, value) = command_line
        .unchecked_value("probe-addr", typed, settings)
        .unwrap_or((Location::Start, String::new()));
    let addr = listen_address::parse(&value)
        .map_err(|_| ConfigError::new(location, None, &value, listen_address::EXPECTED))?;
    Ok(healthcheck::Request {
        addr,
        typed: typed_value(typed, "probe-addr").is_some(),
        kind: matches.get_one("kind").copied().unwrap_or_default(),
    })
}
