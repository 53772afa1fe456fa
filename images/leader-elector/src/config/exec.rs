//! The configuration of the subcommand `exec`.

use std::ffi::OsString;
use std::time::Duration;

use management::{ConfigError, Effective, Environment, Location, Secret, WatchedFile};

use super::{Args, ExecArgs, Flags, TTL_MAX, TTL_MIN, files, in_units, values};

/// The configuration of `leader-elector exec`.
#[derive(Clone, Debug)]
pub(crate) struct ExecConfig {
    /// The program and its arguments.
    pub(crate) command: Vec<OsString>,
    /// The variable `PATH`, in which the program is looked up.
    pub(crate) search_path: Option<OsString>,
    /// Address of the sidecar's API as host:port.
    pub(crate) sidecar: String,
    /// Bearer token for the sidecar's API.
    pub(crate) token: Option<WatchedFile<Secret>>,
    /// Name of the election. The default is the sidecar's first one.
    pub(crate) election: Option<String>,
    /// Name of the candidate. The default is the sidecar's.
    pub(crate) holder: Option<String>,
    /// Time to live of the lease. The default is the sidecar's.
    pub(crate) ttl: Option<Duration>,
    /// Time between `SIGTERM` and `SIGKILL`. The default depends on the time to live.
    pub(crate) kill_after: Option<Duration>,
    /// Whether this process exits when the lease is lost.
    pub(crate) exit_on_loss: bool,
    pub(crate) state_file: Option<std::path::PathBuf>,
}

impl ExecConfig {
    /// Checks the flags of the image and those of the subcommand.
    pub(crate) fn load(
        args: &Args,
        effective: &Effective,
        exec_args: &ExecArgs,
        env: &dyn Environment,
    ) -> Result<Self, ConfigError> {
        let flags = Flags { args, effective };
        let (sidecar, _) = values::api_address(&flags)?;
        let token = match &args.http_token_file {
            Some(path) => Some(files::watched_secret(&flags, "http-token-file", path)?),
            None => None,
        };

        let elections = values::elections(&flags)?;
        let election = elections.first().filter(|_| flags.is_set("election"));
        let holder = match args.id {
            Some(_) => Some(values::id(&flags, env)?.to_string()),
            None => None,
        };

        let ttl = flags.is_set("ttl").then_some(args.ttl);
        if !(TTL_MIN..=TTL_MAX).contains(&args.ttl) {
            let expected = format!("from {} to {}", in_units(TTL_MIN), in_units(TTL_MAX));
            return Err(flags.invalid_value("ttl", &in_units(args.ttl), expected));
        }
        if let Some(kill_after) = exec_args.kill_after
            && let Some(ttl) = ttl
            && kill_after > ttl / 2
        {
            let location = Location::Flag("kill-after".to_owned());
            let expected = format!("at most {}, which is half of --ttl", in_units(ttl / 2));
            let found = in_units(kill_after);
            return Err(ConfigError::new(location, None, &found, expected));
        }

        Ok(Self {
            command: exec_args.command.clone(),
            search_path: env.get("PATH").map(OsString::from),
            sidecar,
            token,
            election: election.map(ToString::to_string),
            holder,
            ttl,
            kill_after: exec_args.kill_after,
            exit_on_loss: exec_args.exit_on_loss,
            state_file: exec_args.state_file.clone(),
        })
    }
}
