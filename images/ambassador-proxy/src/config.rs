//! The configuration: the file of nutcracker with some more keys, and the command line.
//!
//! A [`PoolConfig`] is always valid: all values were checked, and missing ones have their defaults.
//!
//! A file that nutcracker accepts has the same meaning here. Mistakes that nutcracker does not notice, such as numbers
//! that are too large or empty names, are errors. Each error has the file, the line, the key, the value found and the
//! value expected.

mod access;
pub(crate) mod args;
mod conflicts;
#[cfg(test)]
mod generated;
mod keys;
pub(crate) mod lint;
mod origin;
mod outline;
mod pools;
mod short_form;
pub(crate) mod subcommands;
#[cfg(test)]
mod tests;
mod values;

use std::path::Path;

use management::settings::{ProcessEnvironment, yaml};
use management::{ConfigError, FileSettings, Invocation, LoadError};
use routing::config::PoolConfig;

pub(crate) use origin::Origin;
pub use pools::parse_pools;

use crate::IMAGE;

/// Reads the settings of the process from the command line, the environment and the configuration file.
///
/// # Errors
/// A setting or the configuration file is not valid.
pub(crate) fn load() -> Result<Invocation<args::Args>, LoadError> {
    management::load(
        &IMAGE,
        args::command_for_container(),
        std::env::args_os(),
        &ProcessEnvironment,
        |path| {
            if path == Path::new(args::CONFIG_FILE) && !path.exists() {
                // The default file may be missing, because commands such as `-V` need none.
                return Ok(FileSettings::default());
            }
            Ok(Config::load(path)?.settings)
        },
    )
}

/// The pools of a file in the order of nutcracker: shorter names first, and those of equal length by their bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pools(pub Vec<PoolConfig>);

/// The content of a configuration file.
#[derive(Clone, Debug)]
pub struct Config {
    /// The pools, at least one.
    pub pools: Pools,
    /// The settings of the process under the key `ambassador-proxy`, by the names of their flags. They are checked
    /// later, together with the command line.
    pub settings: FileSettings,
    /// Problems that do not keep the file from being used.
    pub warnings: Vec<ConfigError>,
}

// === impl Config ===

impl Config {
    /// Reads the configuration file, with its pools and the settings of the process.
    ///
    /// # Errors
    /// The file cannot be read or is not valid. The error has all problems with their lines.
    pub fn load(path: &Path) -> Result<Config, ConfigError> {
        parse_pools(path, &yaml::read_file(path)?)
    }
}

// === impl Pools ===

impl Pools {
    /// Finds a pool by its name.
    pub fn get(&self, name: &str) -> Option<&PoolConfig> {
        self.0.iter().find(|pool| pool.name == name)
    }
}
