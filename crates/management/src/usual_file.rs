//! The configuration file in `/etc/IMAGE/`, which an image reads when a call names none and cannot work without one.

use std::io::ErrorKind;
use std::path::Path;

use clap::Command;
use settings::LoadError;

use crate::{ImageArgs, Invocation, Loaded};

/// The path at which users mount the configuration file of an image.
#[derive(Clone, Copy, Debug)]
pub struct UsualFile(pub &'static str);

impl UsualFile {
    /// Loads the configuration. If that names no file and `needs_file`, loads it again with this file.
    ///
    /// A call that works without a file never reads this one, so mounting the file cannot change its meaning.
    ///
    /// # Errors
    /// Returns the error of `load`.
    pub fn load<A: ImageArgs>(
        self,
        command: impl Fn() -> Command,
        needs_file: impl FnOnce(&Loaded<A>) -> bool,
        load: impl Fn(Command) -> Result<Invocation<A>, LoadError>,
    ) -> Result<Invocation<A>, LoadError> {
        match load(command())? {
            Invocation::Program(loaded)
                if loaded.shared.config.is_none() && needs_file(&loaded) && self.may_exist() =>
            {
                load(self.as_default_of(command()))
            }
            invocation => Ok(invocation),
        }
    }

    /// Makes this file the default of `--config`.
    #[must_use]
    pub fn as_default_of(self, command: Command) -> Command {
        command.mut_args(|arg| match arg.get_long() {
            Some("config") => arg.default_value(self.0),
            _ => arg,
        })
    }

    /// Whether the file exists, or its directory is unreadable. Reading the file then reports the permissions.
    #[must_use]
    pub fn may_exist(self) -> bool {
        Path::new(self.0)
            .try_exists()
            .unwrap_or_else(|error| error.kind() == ErrorKind::PermissionDenied)
    }
}
