//! Describes a subcommand of `ctl`.

use std::pin::Pin;

use clap::{ArgMatches, Command};

use super::{Ctl, Failure};

/// A subcommand of `ctl` that a tool or an image adds.
#[derive(Clone, Copy, Debug)]
pub struct CtlCommand {
    /// The word after `ctl`.
    pub name: &'static str,
    /// Adds the help and the arguments to an empty command of this name.
    pub describe: fn(Command) -> Command,
    /// Runs the command with the arguments that follow its name.
    pub run: for<'a> fn(&'a Ctl<'a>, &'a ArgMatches) -> CommandFuture<'a>,
}

/// A running [`CtlCommand`].
pub type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

impl CtlCommand {
    pub(crate) fn command(&self) -> Command {
        (self.describe)(Command::new(self.name))
    }
}
