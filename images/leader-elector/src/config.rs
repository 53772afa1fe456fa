//! Turns the flags of the user ([`args::Args`]) into a valid [`Config`].
//!
//! Only this module reads the environment and the files with secrets, and only here values are
//! checked against each other. Certificates may be replaced while the process runs, so their paths
//! are passed on.

pub mod args;
#[cfg(test)]
mod generated;

mod backend;
mod exec;
mod files;
mod label;
mod original;
mod outline;
mod ping;
mod raft;
mod subcommands;
#[cfg(test)]
mod tests;
mod values;

use std::time::Duration;

use clap::Command;
use management::duration::format as in_units;
use management::settings::{ProcessEnvironment, Source, yaml_settings_file};
use management::{
    ConfigError, Effective, Environment, Invocation, LoadError, Loaded, Location, Secret,
    Subcommand, UsualFile, WatchedFile,
};

use crate::IMAGE;
use crate::agent::AgentConfig;
use crate::campaign::CampaignConfig;
use crate::ctl::CtlCommand;
pub use args::{Args, BackendKind, Mode};
use args::{OnLost, Storage};
pub use backend::BackendConfig;
pub(crate) use exec::{ArbiterConfig, ExecConfig, SidecarConfig};
pub use label::LabelConfig;
pub use original::translate;
pub(crate) use ping::{PING_VARIABLE, PingConfig};
pub use raft::{DiscoveryConfig, PeerAuth, PeerConfig, RaftConfig, TlsFiles};
pub use subcommands::{ExecArgs, InstallArgs, OwnCommand, ProbeArgs};

/// Shortest time to live. With a shorter one, a pause of a busy machine would end leases.
pub const TTL_MIN: Duration = Duration::from_secs(1);
/// Longest time to live. If a holder dies, its election is blocked for this time.
pub const TTL_MAX: Duration = Duration::from_hours(1);
/// Maximum number of elections in `--election`. The application can use others.
pub const ELECTIONS_NAMED_MAX: usize = 1000;
/// Maximum number of members in `--peers`.
pub const PEERS_MAX: usize = 99;
/// Shortest secret. A shorter one could be guessed.
pub const SECRET_BYTES_MIN: usize = 16;
/// Tokens are below this number, because JSON parsers that use doubles read only such numbers
/// exactly.
pub const TOKEN_END: u64 = 1 << 53;

/// Reads the flags, the environment and the configuration file.
///
/// # Errors
/// A value is invalid.
pub fn load() -> Result<Invocation<Args>, LoadError> {
    UsualFile("/etc/leader-elector/leader-elector.yml").load(command, needs_file, |command| {
        let argv = translate(std::env::args_os(), &ProcessEnvironment);
        management::load_with_ctl::<Args, CtlCommand>(
            &IMAGE,
            command,
            argv,
            &ProcessEnvironment,
            yaml_settings_file,
        )
    })
}

/// A sidecar cannot start with the default backend unless it knows how to find the other members.
fn needs_file(loaded: &Loaded<Args>) -> bool {
    let args = &loaded.args;
    let finds_members = !args.peers.is_empty()
        || args.peers_template.is_some()
        || args.peers_dns.is_some()
        || args.peers_file.is_some();
    let is_sidecar = matches!(loaded.subcommand, Subcommand::Run | Subcommand::Check(_));
    is_sidecar && args.backend == BackendKind::Raft && !finds_members
}

/// The configuration of the process.
#[derive(Clone, Debug)]
pub struct Config {
    /// Name of this candidate, and how it holds leases.
    pub agent: AgentConfig,
    /// The HTTP API for the application.
    pub api: ApiConfig,
    /// Present in automatic mode. Otherwise the application acquires and renews leases.
    pub campaign: Option<CampaignConfig>,
    /// Where leases are stored.
    pub backend: BackendConfig,
    /// Present if the leader's pod gets a label.
    pub label: Option<LabelConfig>,
    /// Warnings about settings that probably do not work as intended.
    pub warnings: Vec<String>,
}

/// Configuration of the HTTP API.
#[derive(Clone, Debug)]
pub struct ApiConfig {
    /// Address as host:port. With port 0, the system chooses one.
    pub listen: String,
    /// Bearer token of the clients. Required if other machines can reach the API, unless `names_only` is set.
    pub token: Option<WatchedFile<Secret>>,
    /// Whether every request gets the leader's name as its response.
    pub names_only: bool,
    /// Whether the process is ready only with a quorum.
    pub ready_needs_quorum: bool,
}

/// The command line, with `exec`, `install`, and `docs` for the tables of the reference page.
#[must_use]
pub fn command() -> Command {
    management::command::<Args>(&IMAGE)
}

// === impl Config ===

impl Config {
    /// Checks the values and groups them. `effective` knows where each value was set.
    ///
    /// # Errors
    /// The first invalid value, with the flag, the variable or the line of the file that has set it.
    pub fn load(
        args: &Args,
        effective: &Effective,
        env: &dyn Environment,
    ) -> Result<Self, ConfigError> {
        let flags = Flags { args, effective };
        let mut warnings = Vec::new();
        let id = values::id(&flags, env)?;
        let elections = values::elections(&flags)?;
        if args.token_floor >= TOKEN_END {
            let found = args.token_floor.to_string();
            return Err(flags.invalid_value("token-floor", &found, "a number below 2^53"));
        }
        let backend = backend::config(&flags, &id, &elections, env, &mut warnings)?;
        let ttl_min = backend.ttl_min();
        let (ttl_flag, ttl) = flags.ttl();
        if ttl > TTL_MAX {
            let found = in_units(ttl);
            let max = in_units(TTL_MAX);
            warnings.push(format!(
                "--{ttl_flag} is {found}, but leases last for {max} at most; using {max}"
            ));
        }
        let ttl = ttl.min(TTL_MAX);
        if ttl < ttl_min {
            let from = in_units(ttl_min);
            let to = in_units(TTL_MAX);
            let expected =
                format!("from {from} (twice --tick times --election-ticks, at least 1s) to {to}");
            return Err(flags.invalid_value(ttl_flag, &in_units(ttl), expected));
        }
        let agent = AgentConfig {
            id,
            elections,
            ttl,
            ttl_min,
            priority: args.priority,
            on_lost: values::on_lost(&flags, &mut warnings)?,
            stop_margin: args.stop_margin,
            witness: args.witness,
            await_resign: args.await_resign,
        };
        Ok(Self {
            agent,
            api: values::api(&flags)?,
            campaign: values::campaign(&flags, &mut warnings)?,
            label: label::config(&flags, &backend, env, &mut warnings)?,
            backend,
            warnings,
        })
    }
}

// === Flags ===

/// The flags of the user, and where each one was set.
struct Flags<'a> {
    args: &'a Args,
    effective: &'a Effective,
}

impl Flags<'_> {
    /// Whether the user has set a flag.
    fn is_set(&self, flag: &str) -> bool {
        let value = self.effective.get(flag);
        value.is_some_and(|value| value.source != Source::Default)
    }

    /// The flag that sets the time to live of leases, and its value.
    fn ttl(&self) -> (&'static str, Duration) {
        if self.args.backend == BackendKind::Kubernetes && !self.is_set("ttl") {
            ("kubernetes-default-ttl", self.args.kubernetes_default_ttl)
        } else {
            ("ttl", self.args.ttl)
        }
    }

    /// An error about the value `found` of `flag`.
    fn invalid_value(&self, flag: &str, found: &str, expected: impl Into<String>) -> ConfigError {
        let location = self.effective.location(flag);
        let key = matches!(location, Location::File(..)).then_some(flag);
        ConfigError::new(location, key, found, expected)
    }

    /// An error about `flag` with this message.
    fn error(&self, flag: &str, message: impl Into<String>) -> ConfigError {
        let location = self.effective.location(flag);
        let mut message = message.into();
        // Flags and variables name the setting, but the line of a file does not.
        if matches!(location, Location::File(..)) {
            message = format!("{flag}: {message}");
        }
        ConfigError::message(location, message)
    }
}
