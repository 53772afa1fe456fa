//! The command line: all flags of nutcracker, and those that only this proxy has.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::bail;
use clap::{Arg, ArgAction, Command};
use management::{bytes, duration};

use crate::{IMAGE, NUTCRACKER_VERSION};

/// Default path of the configuration file, as for nutcracker in Debian.
pub(crate) const CONFIG_FILE: &str = "/etc/nutcracker/nutcracker.yml";
/// The place of the configuration file that the manual names for a container. If the file exists, it is the default.
pub(crate) const CONFIG_FILE_OF_IMAGE: &str = "/etc/ambassador-proxy/nutcracker.yml";
/// Maximum number of worker threads if `--workers` is not set. A sidecar should need few resources.
const WORKERS_DEFAULT_MAX: usize = 4;
/// Largest value of `--workers`.
const WORKERS_MAX: usize = 64;
const MIB: u64 = 1 << 20;
/// Default of `--memory-max` if the container has enough memory.
const MEMORY_DEFAULT_MAX: u64 = 512 * MIB;
/// By default, requests and replies get the container's memory divided by this number. The rest is for the
/// binary, its connections, spare buffer capacity and kernel buffers.
const MEMORY_PARTS: u64 = 4;

/// The flags of this image. Their comments are the texts of `--help`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// Servers in place of a file: redis://HOST[:PORT] or memcached://HOST[:PORT]
    #[arg(value_name = "SERVER")]
    pub servers: Vec<String>,

    /// IP address for the clients of SERVER arguments, optionally with a port. :: is all addresses, as in the image
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1", value_parser = HostOrAddress::parse)]
    pub listen: HostOrAddress,

    /// Worker threads. 0 means one per available CPU, up to 4
    #[arg(long, value_name = "N", default_value = "0", value_parser = workers)]
    pub workers: usize,

    /// Memory limit for buffered requests and replies, in bytes or with a unit (K, M, G). Above it, large requests fail
    /// and slow clients are disconnected. Defaults to a quarter of the container's memory, up to 512M
    #[arg(long, value_name = "BYTES", default_value = "512M", value_parser = bytes::within(1 << 20..=u64::MAX))]
    pub memory_max: u64,

    /// Reject a reload that would remap more than this fraction (0 to 1) of a pool's keys
    #[arg(long, value_name = "SHARE", default_value = "0.5", value_parser = share)]
    pub reload_moved_max: f64,

    /// How often to re-resolve server host names; at least 1s
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    pub dns_interval: Duration,

    /// At shutdown, disconnect clients between two requests; with `false`, wait until they leave or are idle
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, action = clap::ArgAction::Set)]
    #[arg(default_value = "true", default_missing_value = "true")]
    pub close_busy_clients: bool,

    /// Validate the configuration like nutcracker: exit with 0 if valid, otherwise 1
    #[arg(short = 't', long)]
    pub test_conf: bool,

    /// Run in the background; return once the proxy accepts connections
    #[arg(short = 'd', long, hide_short_help = true)]
    pub daemonize: bool,

    /// Describe the values on the statistics port and exit
    #[arg(short = 'D', long)]
    pub describe_stats: bool,

    /// Print the version and exit
    #[arg(short = 'V', long)]
    pub version: bool,

    /// Numeric log level: 0-3 error, 4 warn, 5 info, 6-10 debug, 11 trace. --log takes precedence
    #[arg(short = 'v', long, value_name = "N", default_value = "5",
          value_parser = clap::value_parser!(u8).range(0..=11))]
    pub verbose: u8,

    /// Log to this file instead of standard error. SIGHUP reopens it
    #[arg(short = 'o', long, value_name = "FILE")]
    pub output: Option<PathBuf>,

    /// Port for nutcracker's JSON statistics. 0 disables it
    #[arg(short = 's', long, value_name = "PORT", default_value = "22222")]
    pub stats_port: u16,

    /// IP address of the statistics port. :: serves both IPv4 and IPv6, and so does :PORT, which replaces --stats-port
    #[arg(short = 'a', long, value_name = "ADDR", default_value = "::", value_parser = HostOrAddress::parse)]
    stats_addr: HostOrAddress,

    /// Ignored; accepted for nutcracker compatibility
    #[arg(
        short = 'i',
        long,
        value_name = "MS",
        default_value = "30000",
        hide_short_help = true
    )]
    pub stats_interval: u64,

    /// Write the PID to this file, and delete it on exit
    #[arg(short = 'p', long, value_name = "FILE", hide_short_help = true)]
    pub pid_file: Option<PathBuf>,

    /// Ignored; accepted for nutcracker compatibility
    #[arg(short = 'm', long, value_name = "BYTES", default_value = "16384", hide_short_help = true,
          value_parser = clap::value_parser!(u32).range(512..=16_777_216))]
    pub mbuf_size: u32,

    /// Set by --daemonize for the process that it starts in the background
    #[arg(long, hide = true)]
    pub background: bool,
}

/// The command line, with the flags and subcommands that all images have.
pub(crate) fn command() -> Command {
    management::command::<Args>(&IMAGE)
        .disable_version_flag(true)
        .infer_long_args(true)
        .subcommand_precedence_over_arg(true)
        // `mut_subcommand` would move `check` to the end of the list.
        .mut_subcommands(|subcommand| match subcommand.get_name() {
            "check" => subcommand.arg(
                Arg::new("servers")
                    .value_name("SERVER")
                    .action(ArgAction::Append)
                    .help("Servers for which to print the equivalent configuration file"),
            ),
            _ => subcommand,
        })
        .mut_arg("config", |arg| {
            arg.short('c')
                .visible_alias("conf-file")
                .default_value(CONFIG_FILE)
                .hide_default_value(true)
                .help(format!(
                    "YAML configuration file. Defaults to {CONFIG_FILE_OF_IMAGE} if that exists, and otherwise to {CONFIG_FILE}"
                ))
        })
        .mut_arg("watch-interval", |arg| arg.default_value("1s"))
        .after_help(format!(
            "All flags of nutcracker {NUTCRACKER_VERSION} (twemproxy) are accepted."
        ))
}

/// Like [`command`], with the defaults of `--memory-max` and `--config` that fit this container.
pub(crate) fn command_for_container() -> Command {
    static MEMORY_MAX: LazyLock<String> =
        LazyLock::new(|| default_memory_max(management::memory_bytes()));
    command().mut_args(|arg| match arg.get_long() {
        Some("memory-max") => arg.default_value(MEMORY_MAX.as_str()),
        Some("config") if Path::new(CONFIG_FILE_OF_IMAGE).exists() => {
            arg.default_value(CONFIG_FILE_OF_IMAGE)
        }
        _ => arg,
    })
}

/// The default of `--memory-max` in a container with `container_bytes` bytes of memory.
pub(super) fn default_memory_max(container_bytes: u64) -> String {
    let bytes = (container_bytes / MEMORY_PARTS).clamp(MIB, MEMORY_DEFAULT_MAX);
    format!("{}M", bytes / MIB)
}

/// Whether the command line has the flag `-t`. This also works if the rest of the command line is not valid.
pub(crate) fn tests_conf() -> bool {
    let matches = command()
        .ignore_errors(true)
        .try_get_matches_from(std::env::args_os());
    // After an invalid value, clap may not have filled in the default of the flag.
    matches.is_ok_and(|matches| matches.get_one("test_conf") == Some(&true))
}

/// Whether the command line has `--version` under our own name. `-V` and a link named `nutcracker` print no commit.
pub(crate) fn asks_for_commit() -> bool {
    let mut words = std::env::args_os();
    let is_nutcracker = words
        .next()
        .is_some_and(|name| PathBuf::from(name).ends_with("nutcracker"));
    !is_nutcracker && words.any(|word| word == "--version")
}

/// An address to listen on, whose port may come from elsewhere.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HostOrAddress {
    Ip(IpAddr),
    WithPort(SocketAddr),
}

impl HostOrAddress {
    fn parse(text: &str) -> Result<Self, &'static str> {
        if let Ok(ip) = text.parse() {
            return Ok(Self::Ip(ip));
        }
        management::settings::listen_address::parse(text)
            .map(Self::WithPort)
            .map_err(|_| "expected an IP address such as 127.0.0.1 or ::, or :PORT")
    }

    pub(super) fn with_default_port(self, port: u16) -> SocketAddr {
        match self {
            Self::Ip(ip) => SocketAddr::new(ip, port),
            Self::WithPort(address) => address,
        }
    }
}

impl Args {
    /// Where the statistics are served. `None` if they are disabled.
    pub(crate) fn stats_listen(&self) -> Option<SocketAddr> {
        let address = self.stats_addr.with_default_port(self.stats_port);
        (self.stats_port != 0 && address.port() != 0).then_some(address)
    }

    /// Number of worker threads.
    pub(crate) fn worker_count(&self) -> usize {
        match self.workers {
            0 => {
                let cores = std::thread::available_parallelism().map_or(1, usize::from);
                cores.min(WORKERS_DEFAULT_MAX)
            }
            workers => workers,
        }
    }

    /// The log level for the number in `--verbose`.
    pub(crate) fn log_filter(&self) -> &'static str {
        match self.verbose {
            0..=3 => "error",
            4 => "warn",
            5 => "info",
            6..=10 => "debug",
            _ => "trace",
        }
    }
}

fn workers(text: &str) -> anyhow::Result<usize> {
    match text.parse() {
        Ok(workers) if workers <= WORKERS_MAX => Ok(workers),
        _ => bail!("expected a number from 0 to {WORKERS_MAX}"),
    }
}

fn share(text: &str) -> anyhow::Result<f64> {
    match text.parse() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => bail!("expected a number from 0 to 1"),
    }
}
