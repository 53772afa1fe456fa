//! The subcommands `exec` and `install`, and the configuration of `exec`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use management::{
    ConfigError, Effective, Environment, Location, Secret, WatchedFile, duration, help,
};

use super::{Args, Flags, TTL_MAX, TTL_MIN, files, in_units, values};

/// The flags of the image that have an effect on `exec`.
const IMAGE_FLAGS: [&str; 9] = [
    "config",
    "election",
    "exit-on-network-loss",
    "http",
    "http-token-file",
    "id",
    "log",
    "log-format",
    "ttl",
];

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
}

pub(super) fn exec_subcommand() -> Command {
    let kill_after = Arg::new("kill-after")
        .long("kill-after")
        .value_name("DURATION")
        .value_parser(duration::parse)
        .help(
            "Time between SIGTERM and SIGKILL when the lease is lost; at most \
             half of --ttl [default: a quarter of --ttl]",
        );
    let exit_on_loss = Arg::new("exit-on-loss")
        .long("exit-on-loss")
        .action(ArgAction::SetTrue)
        .help("Exit with code 75 when the lease is lost, instead of waiting to lead again");
    let command = Arg::new("command")
        .value_name("COMMAND")
        .required(true)
        .num_args(1..)
        .trailing_var_arg(true)
        .value_parser(value_parser!(OsString))
        .help("The program and its arguments. It gets the fencing token in LEADER_TOKEN");
    Command::new("exec")
        .about("Run a command only while this instance holds the lease of the sidecar at --http")
        .after_help("Without --election, --id or --ttl, the settings of the sidecar apply.")
        .args([kill_after, exit_on_loss, command])
        .defer(|exec| help::show_only(exec, &IMAGE_FLAGS))
}

pub(super) fn install_subcommand() -> Command {
    // The id of this argument is part of the released interface.
    let directory = Arg::new("folder")
        .value_name("DIR")
        .required(true)
        .value_parser(value_parser!(PathBuf))
        .help("Target directory, such as a volume that the application's container mounts");
    Command::new("install")
        .about(
            "Copy this binary into a directory, so that the application's container can run `exec`",
        )
        .arg(directory)
        .defer(|install| help::show_only(install, &[]))
}

impl ExecConfig {
    /// Checks the flags of the image and those of the subcommand, which are in `matches`.
    pub(crate) fn load(
        args: &Args,
        effective: &Effective,
        matches: &ArgMatches,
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
        let kill_after = matches.get_one::<Duration>("kill-after").copied();
        if let Some(kill_after) = kill_after
            && let Some(ttl) = ttl
            && kill_after > ttl / 2
        {
            let location = Location::Flag("kill-after".to_owned());
            let expected = format!("at most {}, which is half of --ttl", in_units(ttl / 2));
            let found = in_units(kill_after);
            return Err(ConfigError::new(location, None, &found, expected));
        }

        let command = matches.get_many::<OsString>("command");
        Ok(Self {
            command: command.into_iter().flatten().cloned().collect(),
            search_path: env.get("PATH").map(OsString::from),
            sidecar,
            token,
            election: election.map(ToString::to_string),
            holder,
            ttl,
            kill_after,
            exit_on_loss: matches.get_flag("exit-on-loss"),
        })
    }
}
