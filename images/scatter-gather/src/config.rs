//! Reads the configuration: the flags, and the routes from a file or from URLs as arguments.

mod args;
#[cfg(test)]
mod defaults;
#[cfg(test)]
mod generated;
mod header_files;
mod leaf;
pub(crate) mod leaves_file;
mod merge;
mod outline;
mod route;
mod short_form;
mod subcommands;
#[cfg(test)]
mod tests;
mod url;

use std::path::Path;

use clap::{Arg, ArgAction, Command};
use management::settings::values::Deferred;
use management::settings::yaml::{Node, read_file};
use management::settings::{Field, ProcessEnvironment, key_names, yaml_settings_beside};
use management::{
    ConfigError, FileSettings, Invocation, LoadError, Loaded, Location, Subcommand, UsualFile,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::IMAGE;
pub(crate) use args::Args;
pub(crate) use leaf::Leaf;
pub(crate) use merge::{Format, MergeConfig};
pub(crate) use route::{ANY_ORIGIN, Route};
pub(crate) use short_form::equivalent_file;
pub(crate) use subcommands::{AdviseArgs, OwnCommand};
pub(crate) use url::{Protocol, Target};

/// The configuration file of scatter-gather.
#[derive(Deserialize, JsonSchema)]
struct FileKeys {
    /// The routes. Each handles the requests for one path.
    #[schemars(length(min = 1))]
    routes: Deferred<Vec<route::RouteKeys>>,
}

/// All commands and flags.
pub(crate) fn command() -> Command {
    let urls = Arg::new("urls")
        .value_name("URL")
        .action(ArgAction::Append)
        .help("Shards for which to print the equivalent configuration file");
    management::command::<Args>(&IMAGE)
        .subcommand_precedence_over_arg(true)
        // `mut_subcommand` would move `check` to the end of the list.
        .mut_subcommands(|subcommand| match subcommand.get_name() {
            "check" => subcommand.arg(urls.clone()),
            _ => subcommand,
        })
}

/// Reads the flags, the environment variables and the flags in the configuration file.
pub(crate) fn load() -> Result<Invocation<Args>, LoadError> {
    let mut invocation =
        UsualFile("/etc/scatter-gather/routes.yml").load(command, needs_file, |command| {
            let argv = std::env::args_os();
            management::load(&IMAGE, command, argv, &ProcessEnvironment, read_settings)
        })?;
    if let Invocation::Program(loaded) = &mut invocation {
        short_form::complete(loaded);
    }
    Ok(invocation)
}

/// A call with URLs looks for the file too, so that a mounted file is refused instead of ignored.
fn needs_file(loaded: &Loaded<Args>) -> bool {
    match &loaded.subcommand {
        Subcommand::Run | Subcommand::Check(_) | Subcommand::Own(OwnCommand::Run { .. }) => true,
        Subcommand::Own(OwnCommand::Advise(_) | OwnCommand::Docs(_)) => false,
    }
}

fn read_settings(path: &Path) -> Result<FileSettings, ConfigError> {
    yaml_settings_beside(path, key_names::<FileKeys>())
}

/// The routes of a configuration file.
#[derive(Debug, Default)]
pub(crate) struct Config {
    pub(crate) routes: Vec<Route>,
    /// Warnings about settings that are valid but have no effect. Each warning names the
    /// file and the line.
    pub(crate) warnings: Vec<String>,
}

impl Config {
    /// Reads the routes from the URLs of a call, or from its configuration file.
    ///
    /// # Errors
    /// The call has both or neither, or a route is invalid. The error names the line or the flag.
    pub(crate) fn load(loaded: &Loaded<Args>) -> Result<Self, ConfigError> {
        if let Some(text) = equivalent_file(loaded)? {
            return read(Path::new(short_form::ARGUMENTS), &text);
        }
        let Some(path) = &loaded.shared.config else {
            let message = "no routes are configured; name the URLs of the shards as arguments, pass a file with routes as --config FILE, or mount it at /etc/scatter-gather/routes.yml";
            return Err(ConfigError::message(Location::Start, message));
        };
        read(path, &read_file(path)?)
    }
}

fn read(path: &Path, text: &str) -> Result<Config, ConfigError> {
    let root = Node::parse(path, text)?;
    let top = Field::top(path, &root);
    top.require("routes", "a list of routes")?;
    let keys: FileKeys = top.deserialize()?;
    let fields = keys.routes.field(&top).items()?;
    if fields.is_empty() {
        return Err(top.unexpected("an empty list of routes", "at least one route"));
    }

    let mut routes = Vec::with_capacity(fields.len());
    let mut warnings = Vec::new();
    for field in &fields {
        let route = Route::read(field, &mut warnings)?;
        let is_same_path = |other: &Route| other.escaped_path == route.escaped_path;
        if routes.iter().any(is_same_path) {
            let found = format!("a second route for the path {}", route.path);
            return Err(field.unexpected(found, "one route for each path"));
        }
        routes.push(route);
    }
    Ok(Config { routes, warnings })
}
