//! Flags, subcommands, and the file with the pipeline.

mod args;
mod command;
mod file;
#[cfg(test)]
mod generated;
mod redis_args;
mod scale;
mod stage;
mod store;

use management::settings::ProcessEnvironment;
use management::{Invocation, LoadError};

use crate::IMAGE;
pub(crate) use args::Args;
pub(crate) use command::command;
pub(crate) use file::{Config, read_settings};
pub(crate) use scale::ScaleArgs;

/// Reads flags, environment and file.
pub(crate) fn load() -> Result<Invocation<Args>, LoadError> {
    let argv = std::env::args_os();
    management::load(&IMAGE, command(), argv, &ProcessEnvironment, read_settings)
}
