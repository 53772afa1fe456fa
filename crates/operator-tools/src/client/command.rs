//! Lets an image add its own subcommands to `ctl`.

use std::fmt::Debug;
use std::pin::Pin;

use super::{Ctl, Failure};

/// The subcommands that an image adds to `ctl`: an enum that also derives [`clap::Subcommand`].
pub trait ImageCommand: Debug + Send + Sync + 'static {
    /// Runs the subcommand.
    fn run<'a>(&'a self, ctl: &'a Ctl<'a>) -> CommandFuture<'a>;
}

/// A running [`ImageCommand`].
pub type CommandFuture<'a> = Pin<Box<dyn Future<Output = Result<(), Failure>> + 'a>>;

/// The [`ImageCommand`] of an image that adds nothing to `ctl`.
#[derive(Clone, Copy, Debug, clap::Subcommand)]
pub enum NoCommand {}

impl ImageCommand for NoCommand {
    fn run<'a>(&'a self, _: &'a Ctl<'a>) -> CommandFuture<'a> {
        match *self {}
    }
}
