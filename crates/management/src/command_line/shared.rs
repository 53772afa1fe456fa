//! The flags every image has.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use anyhow::bail;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use http_server::token::{Scope, TokenFile, Tokens};
use lifecycle::Plan;
use operator_tools::replicate;
use settings::secret::redact_one;
use settings::{
    ConfigError, Effective, Environment, Image, LoadError, Location, LogFormat, Source, duration,
    listen_address,
};

/// The shared flags, typed and checked against each other.
// The ID of each flag is its long name. `add_flags` sets the default addresses, which depend on the image.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Shared by all images")]
#[group(skip)]
pub struct SharedArgs {
    /// YAML configuration file
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// How often to poll the configuration and referenced files. Changes are reloaded, or reported if they need a
    /// restart. 0s disables polling
    #[arg(id = "watch-interval", long, value_name = "DURATION", value_parser = duration::parse, default_value = "0s")]
    pub watch_interval: Duration,
    /// Listen address for health checks and metrics (read-only, unauthenticated)
    #[arg(id = "probe-addr", long, value_name = "ADDR", value_parser = listen_address::parse, required = false)]
    pub probe_addr: SocketAddr,
    /// Listen address of the admin interface, which cannot be disabled. A non-loopback address requires
    /// --admin-token-file
    #[arg(id = "admin-addr", long, value_name = "ADDR", value_parser = listen_address::parse, required = false)]
    pub admin_addr: SocketAddr,
    /// Also serve the admin interface on this Unix socket (mode 0600, no token required)
    #[arg(id = "admin-socket", long, value_name = "PATH")]
    pub admin_socket: Option<PathBuf>,
    /// File with the bearer token for full access to --admin-addr
    #[arg(id = "admin-token-file", long, value_name = "FILE")]
    pub admin_token_file: Option<PathBuf>,
    /// File with a token that may read, drain, pause, reload and shut down
    #[arg(id = "operate-token-file", long, value_name = "FILE")]
    pub operate_token_file: Option<PathBuf>,
    /// File with a read-only token
    #[arg(id = "read-token-file", long, value_name = "FILE")]
    pub read_token_file: Option<PathBuf>,
    /// Log level: off, error, warn, info, debug or trace. Accepts per-target levels, as in info,hyper=warn
    #[arg(long, value_name = "FILTER", value_parser = filter, default_value = "info")]
    pub log: String,
    /// Log format: plain or json
    #[arg(
        id = "log-format",
        long,
        value_name = "FORMAT",
        default_value = "plain"
    )]
    pub log_format: LogFormat,
    /// Grace period: maximum time from a stop request to exit. Unfinished work is then abandoned. If unset, work that
    /// would be lost continues after a stop signal, until the container is killed
    // The default stays below the 30 s that Kubernetes gives a pod to stop.
    #[arg(long, value_name = "DURATION", value_parser = grace, default_value = "25s")]
    pub grace: Duration,
    /// How long to keep accepting work after a stop request, while load balancers catch up. Part of --grace. Default
    /// in Kubernetes: 5s, elsewhere 0s
    #[arg(id = "pre-drain", long, value_name = "DURATION", value_parser = duration::parse)]
    pub pre_drain: Option<Duration>,
    /// Directory where state is saved on exit and restored from at startup, in images that support `ctl state`; one per
    /// instance
    #[arg(id = "save-dir", long, value_name = "DIR")]
    pub save_dir: Option<PathBuf>,
    /// Exit with code 1 when the container whose network this one shares is restarted, so that a restart policy
    /// reconnects it
    #[arg(id = "exit-on-network-loss", long)]
    pub exit_on_network_loss: bool,
    /// The platform that starts replicas, if `--replicate` is set.
    #[arg(skip)]
    pub replicate: Option<replicate::Settings>,
    /// Whether the user has set `--grace`.
    #[arg(skip)]
    pub is_grace_set: bool,
    /// Whether this process runs in Kubernetes, where a pod still gets traffic for some seconds after a stop request.
    #[arg(skip)]
    pub kubernetes: bool,
    /// Whether colour is unwanted (`NO_COLOR`).
    #[arg(skip)]
    pub no_color: bool,
    /// Warnings about the configuration, such as an unknown variable. They are logged once logging has started.
    #[arg(skip)]
    pub warnings: Vec<String>,
}

/// Adds the shared flags to a command. This overwrites the description of the command.
pub(super) fn add_flags(command: Command, image: &Image) -> Command {
    let command = SharedArgs::augment_args(command);
    replicate::Flags::augment_args(command)
        .next_help_heading(None)
        .mut_args(|arg| match arg.get_id().as_str() {
            "probe-addr" => arg.default_value(format!("[::]:{}", image.probe_port)),
            "admin-addr" => arg.default_value(format!("127.0.0.1:{}", image.admin_port)),
            _ => arg,
        })
}

// === impl SharedArgs ===

impl SharedArgs {
    /// How `--grace` is divided between the phases of a shutdown.
    #[must_use]
    pub fn plan(&self) -> Plan {
        let plan = Plan::new(self.grace, self.pre_drain, self.kubernetes);
        if self.is_grace_set {
            plan
        } else {
            plan.leaving_end_to_engine()
        }
    }

    /// The shared flags of an image at their defaults, outside Kubernetes.
    #[must_use]
    pub fn defaults(image: &Image) -> Self {
        Self {
            config: None,
            watch_interval: Duration::ZERO,
            probe_addr: SocketAddr::from((Ipv6Addr::UNSPECIFIED, image.probe_port)),
            admin_addr: SocketAddr::from(([127, 0, 0, 1], image.admin_port)),
            admin_socket: None,
            admin_token_file: None,
            operate_token_file: None,
            read_token_file: None,
            save_dir: None,
            replicate: None,
            log: "info".to_owned(),
            log_format: LogFormat::Plain,
            grace: Duration::from_secs(25),
            pre_drain: None,
            exit_on_network_loss: false,
            is_grace_set: false,
            kubernetes: false,
            no_color: false,
            warnings: Vec::new(),
        }
    }

    /// Takes the values of the shared flags out of `matches`, and checks them against each other.
    pub(super) fn collect(
        matches: &mut ArgMatches,
        effective: &Effective,
        env: &dyn Environment,
    ) -> Result<Self, LoadError> {
        let shared = Self {
            config: effective.file.clone(),
            replicate: replicate::Flags::from_arg_matches_mut(matches)?
                .into_settings(effective, env)?,
            is_grace_set: effective
                .get("grace")
                .is_some_and(|grace| grace.source != Source::Default),
            kubernetes: env
                .get("KUBERNETES_SERVICE_HOST")
                .is_some_and(|host| !host.is_empty()),
            no_color: env.get("NO_COLOR").is_some_and(|value| !value.is_empty()),
            ..Self::from_arg_matches_mut(matches)?
        };
        shared.check(effective.location("admin-addr"))?;
        Ok(shared)
    }

    /// The token files that are set, with their flags and scopes. The token with the most permissions is the first.
    pub(crate) fn token_files(&self) -> impl Iterator<Item = (&'static str, Scope, &PathBuf)> {
        let all = [
            ("admin-token-file", Scope::Admin, &self.admin_token_file),
            (
                "operate-token-file",
                Scope::Operate,
                &self.operate_token_file,
            ),
            ("read-token-file", Scope::Read, &self.read_token_file),
        ];
        all.into_iter()
            .filter_map(|(flag, scope, path)| Some((flag, scope, path.as_ref()?)))
    }

    /// Checks the token files, for an image that must know of a wrong one before it starts the interface.
    ///
    /// # Errors
    /// A file cannot be used, or two files have the same token.
    pub fn check_tokens(&self, effective: &Effective) -> Result<(), ConfigError> {
        self.admin_tokens(effective).map(drop)
    }

    /// Opens the token files of the admin interface; `None` if it needs no token.
    ///
    /// # Errors
    /// A file cannot be used, or two files have the same token.
    pub(crate) fn admin_tokens(
        &self,
        effective: &Effective,
    ) -> Result<Option<Tokens>, ConfigError> {
        let mut tokens = Tokens::default();
        for (flag, scope, path) in self.token_files() {
            // Users mix up flags, and the value may be a URL with a password.
            let shown_path = redact_one(&path.display().to_string());
            let error = |message| ConfigError::message(effective.location(flag), message);
            let file =
                TokenFile::open(path).map_err(|it| error(format!("reading {shown_path}: {it}")))?;
            tokens.add(scope, file).map_err(|other| {
                error(format!(
                    "{shown_path} has the same token as the file for the scope {other}; give each scope its own token"
                ))
            })?;
        }
        Ok(self.token_files().next().map(|_| tokens))
    }

    /// Refuses values that do not fit together.
    ///
    /// # Errors
    /// Fails if the admin address is not a loopback address and no token file is configured.
    pub(crate) fn check(&self, admin_addr: Location) -> Result<(), ConfigError> {
        if self.admin_addr.ip().is_loopback() || self.token_files().next().is_some() {
            return Ok(());
        }
        let key = matches!(admin_addr, Location::File(..)).then_some("admin-addr");
        let expected = "a loopback address such as 127.0.0.1:9602, or --admin-token-file, which \
                        protects an address that other machines reach";
        Err(ConfigError::new(
            admin_addr,
            key,
            &self.admin_addr.to_string(),
            expected,
        ))
    }
}

fn filter(text: &str) -> anyhow::Result<String> {
    telemetry::logging::parse_filter(text)?;
    Ok(text.to_owned())
}

/// Parses `--grace`. Less than 100 ms is too short to drain anything, and more than an hour is longer than anyone
/// waits.
fn grace(text: &str) -> anyhow::Result<Duration> {
    let grace = duration::parse(text)?;
    if grace < Duration::from_millis(100) || grace > Duration::from_hours(1) {
        bail!("expected a duration from 100ms to 1h");
    }
    Ok(grace)
}

/// Builds a command with only the shared flags, from which their table in the docs is rendered.
pub(crate) fn bare_command(image: &Image) -> Command {
    add_flags(Command::new(image.name), image)
}
