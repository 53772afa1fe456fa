//! The flags every image has.

use std::net::{Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};
use http_server::token::{Scope, TokenFile, Tokens};
use lifecycle::Plan;
use operator_tools::replicate;
use settings::secret::redact_one;
use settings::{ConfigError, Effective, Environment, Image, Location, LogFormat, duration};

/// Tells the user what a socket address looks like.
pub(super) const ADDRESS_EXPECTED: &str =
    "an address and a port, such as 127.0.0.1:9600 or [::1]:9600";

const HEADING: &str = "Shared by all images";

/// The shared flags, typed and checked against each other.
#[derive(Clone, Debug)]
pub struct SharedArgs {
    /// The path of the configuration file in use.
    pub config: Option<PathBuf>,
    /// How often the files of the configuration are checked for changes. Zero turns the check off.
    pub watch_interval: Duration,
    /// Where the open, read-only probes are served.
    pub probe_addr: SocketAddr,
    /// Where the admin interface is served.
    pub admin_addr: SocketAddr,
    /// A Unix socket with mode 0600 on which the admin interface is served too.
    pub admin_socket: Option<PathBuf>,
    /// File with the bearer token of the admin interface.
    pub admin_token_file: Option<PathBuf>,
    /// The file with a bearer token that has the scope `operate`.
    pub operate_token_file: Option<PathBuf>,
    /// The file with a bearer token that has the scope `read`.
    pub read_token_file: Option<PathBuf>,
    /// The directory in which the image saves its state.
    pub save_dir: Option<PathBuf>,
    /// The platform that starts replicas, if the image may ask for them.
    pub replicate: Option<replicate::Settings>,
    /// Log filter: a level, or directives such as `info,hyper=warn`.
    pub log: String,
    /// The format of log lines.
    pub log_format: LogFormat,
    /// The longest time from a stop request to the end of the process.
    pub grace: Duration,
    /// How long work is still accepted after a stop request, so that load balancers can notice. With `None`, the
    /// default depends on whether the process runs in Kubernetes (see [`Plan::new`]).
    pub pre_drain: Option<Duration>,
    /// Whether the process ends when its container has lost its network.
    pub exit_on_network_loss: bool,
    /// Whether this process runs in Kubernetes, where an endpoint is still sent traffic for some
    /// seconds after the request to stop.
    pub kubernetes: bool,
    /// Whether colour is unwanted (`NO_COLOR`).
    pub no_color: bool,
    /// Warnings about the configuration, such as an unknown variable. They are logged once logging has started.
    pub warnings: Vec<String>,
}

/// The shared flags as clap arguments; their ids are their long names.
pub(super) fn arguments(image: &Image) -> Vec<Arg> {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name)
            .long(name)
            .value_name(value)
            .help(help)
            .help_heading(HEADING)
    };
    let mut arguments = vec![
        flag("config", "FILE", "YAML configuration file")
            .value_parser(clap::value_parser!(PathBuf))
            .value_hint(ValueHint::FilePath),
        flag(
            "watch-interval",
            "DURATION",
            "How often to poll the configuration and referenced files. Changes are reloaded, or reported if they need \
             a restart. 0s disables polling",
        )
        .value_parser(duration::parse)
        .default_value("0s"),
        flag(
            "probe-addr",
            "ADDR",
            "Listen address for health checks and metrics (read-only, unauthenticated)",
        )
        .value_parser(address)
        .default_value(format!("[::]:{}", image.probe_port)),
        flag(
            "admin-addr",
            "ADDR",
            "Listen address of the admin interface, which cannot be disabled. A non-loopback address requires \
             --admin-token-file",
        )
        .value_parser(address)
        .default_value(format!("127.0.0.1:{}", image.admin_port)),
        flag(
            "admin-socket",
            "PATH",
            "Also serve the admin interface on this Unix socket (mode 0600, no token required)",
        )
        .value_parser(clap::value_parser!(PathBuf)),
        flag(
            "admin-token-file",
            "FILE",
            "File with the bearer token for full access to --admin-addr",
        )
        .value_parser(clap::value_parser!(PathBuf)),
        flag(
            "operate-token-file",
            "FILE",
            "File with a token that may read, drain, pause, reload and shut down",
        )
        .value_parser(clap::value_parser!(PathBuf)),
        flag(
            "read-token-file",
            "FILE",
            "File with a read-only token",
        )
        .value_parser(clap::value_parser!(PathBuf)),
        flag(
            "log",
            "FILTER",
            "Log level: off, error, warn, info, debug or trace. Accepts per-target levels, as in info,hyper=warn",
        )
        .value_parser(filter)
        .default_value("info"),
        flag(
            "log-format",
            "FORMAT",
            "Log format: plain or json",
        )
        .value_parser(clap::value_parser!(LogFormat))
        .default_value("plain"),
        // The default stays below the 30 s that Kubernetes gives a pod to stop.
        flag(
            "grace",
            "DURATION",
            "Grace period: maximum time from a stop request to exit. Unfinished work is then abandoned",
        )
        .value_parser(grace)
        .default_value("25s"),
        flag(
            "pre-drain",
            "DURATION",
            "How long to keep accepting work after a stop request, while load balancers catch up. Part of --grace. \
             Default in Kubernetes: 5s, elsewhere 0s",
        )
        .value_parser(duration::parse),
        flag(
            "save-dir",
            "DIR",
            "Directory where state is saved on exit and restored from at startup, in images that support `ctl state`",
        )
        .value_parser(clap::value_parser!(PathBuf)),
        Arg::new("exit-on-network-loss")
            .long("exit-on-network-loss")
            .action(ArgAction::SetTrue)
            .help_heading(HEADING)
            .help(
                "Exit with code 1 when the container whose network this one shares is restarted, so that a restart \
                 policy reconnects it",
            ),
    ];
    arguments.extend(replicate::arguments(flag));
    arguments
}

// === impl SharedArgs ===

impl SharedArgs {
    /// How `--grace` is divided between the phases of a shutdown.
    #[must_use]
    pub fn plan(&self) -> Plan {
        Plan::new(self.grace, self.pre_drain, self.kubernetes)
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
            kubernetes: false,
            no_color: false,
            warnings: Vec::new(),
        }
    }

    pub(super) fn collect(
        image: &Image,
        matches: &ArgMatches,
        effective: &Effective,
        env: &dyn Environment,
    ) -> Result<Self, ConfigError> {
        let path = |name: &str| matches.get_one::<PathBuf>(name).cloned();
        let addr = |name: &str| matches.get_one::<SocketAddr>(name).copied();
        let defaults = Self::defaults(image);
        let shared = Self {
            config: effective.file.clone(),
            watch_interval: matches
                .get_one("watch-interval")
                .copied()
                .unwrap_or_default(),
            probe_addr: addr("probe-addr").unwrap_or(defaults.probe_addr),
            admin_addr: addr("admin-addr").unwrap_or(defaults.admin_addr),
            admin_socket: path("admin-socket"),
            admin_token_file: path("admin-token-file"),
            operate_token_file: path("operate-token-file"),
            read_token_file: path("read-token-file"),
            save_dir: path("save-dir"),
            replicate: replicate::Settings::collect(matches, effective, env)?,
            log: matches
                .get_one::<String>("log")
                .cloned()
                .unwrap_or(defaults.log),
            log_format: matches.get_one("log-format").copied().unwrap_or_default(),
            grace: matches
                .get_one::<Duration>("grace")
                .copied()
                .unwrap_or(defaults.grace),
            pre_drain: matches.get_one("pre-drain").copied(),
            exit_on_network_loss: matches.get_flag("exit-on-network-loss"),
            kubernetes: env.get("KUBERNETES_SERVICE_HOST").is_some(),
            no_color: env.get("NO_COLOR").is_some_and(|value| !value.is_empty()),
            warnings: Vec::new(),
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

fn address(text: &str) -> Result<SocketAddr, String> {
    text.parse()
        .map_err(|_| format!("expected {ADDRESS_EXPECTED}"))
}

fn filter(text: &str) -> Result<String, String> {
    telemetry::logging::parse_filter(text).map(|_| text.to_owned())
}

/// Parses `--grace`. Less than 100 ms is too short to drain anything, and more than an hour is longer than anyone
/// waits.
fn grace(text: &str) -> Result<Duration, String> {
    let grace = duration::parse(text).map_err(|error| error.to_string())?;
    if grace < Duration::from_millis(100) || grace > Duration::from_hours(1) {
        return Err("expected a duration from 100ms to 1h".to_owned());
    }
    Ok(grace)
}

/// Builds a command with only the shared flags, from which their table in the docs is rendered.
pub(crate) fn bare_command(image: &Image) -> Command {
    Command::new(image.name).args(arguments(image))
}
