//! Finds the pools of a call: in its configuration file, or in the servers of its command line.

use std::path::{Path, PathBuf};

use management::settings::Source;
use management::{ConfigError, Loaded, Location, Subcommand, UsualFile};

use super::args::{Args, CONFIG_FILE_OF_IMAGE};
use super::short_form::equivalent_file;
use super::{Config, parse_pools};

/// Stands for the path of a file in messages.
const ARGUMENTS: &str = "(arguments)";

/// Where the pools are described.
pub(crate) enum Origin {
    File(PathBuf),
    /// The text of the equivalent file.
    Arguments(String),
}

impl Origin {
    /// # Errors
    /// The call has both a file and servers, neither of them, or an invalid server.
    pub(crate) fn of(loaded: &Loaded<Args>) -> Result<Self, ConfigError> {
        let mut urls = loaded.args.servers.clone();
        if let Subcommand::Check(matches) = &loaded.subcommand {
            urls.extend(matches.get_many("servers").into_iter().flatten().cloned());
        }
        let path = loaded.shared.config.clone().unwrap_or_default();
        let is_mounted = UsualFile(CONFIG_FILE_OF_IMAGE).may_exist();
        let exists = path.exists();

        if !urls.is_empty() {
            if exists || is_mounted {
                let message =
                    "servers are also given as arguments; remove either them or this file";
                return Err(ConfigError::message(Location::File(path, None), message));
            }
            return equivalent_file(&urls, loaded.args.listen).map(Self::Arguments);
        }

        // The image sets the variable, whatever its user mounts.
        let source = loaded.effective.get("listen").map(|it| it.source);
        if matches!(source, Some(Source::Flag | Source::File)) {
            let message = "this setting is only for servers as arguments; in a file, each pool has its own `listen`";
            return Err(ConfigError::message(
                loaded.effective.location("listen"),
                message,
            ));
        }
        if !exists {
            if is_mounted {
                // The mounted directory is unreadable, and this error explains why.
                Config::load(CONFIG_FILE_OF_IMAGE.as_ref())?;
            }
            // `config::load` has accepted a missing file at the default path, because some commands need none.
            let expected = "the configuration file does not exist; mount it at /etc/ambassador-proxy/nutcracker.yml, or set its path with --config, or name servers such as redis://HOST as arguments";
            return Err(ConfigError::message(Location::File(path, None), expected));
        }
        Ok(Self::File(path))
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::File(path) => path,
            Self::Arguments(_) => Path::new(ARGUMENTS),
        }
    }

    /// # Errors
    /// The file cannot be read or is not valid.
    pub(crate) fn read(&self) -> Result<Config, ConfigError> {
        match self {
            Self::File(path) => Config::load(path),
            Self::Arguments(text) => parse_pools(self.path(), text),
        }
    }
}
