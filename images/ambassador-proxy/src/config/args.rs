//! The command line: all flags of nutcracker, and those that only this proxy has.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use clap::{Arg, ArgAction, Command};
use management::{bytes, duration};

use crate::{IMAGE, NUTCRACKER_VERSION};

/// Default path of the configuration file, as for nutcracker in Debian.
pub(crate) const CONFIG_FILE: &str = "/etc/nutcracker/nutcracker.yml";
/// The place of the configuration file that the manual names for a container. If the file exists, it is the default.
const CONFIG_FILE_OF_IMAGE: &str = "/etc/ambassador-proxy/nutcracker.yml";
/// Most worker threads if `--workers` is not set. A sidecar should need few resources.
const WORKERS_DEFAULT_MAX: usize = 4;
/// Largest value of `--workers`.
const WORKERS_MAX: usize = 64;
const MIB: u64 = 1 << 20;
/// Default of `--memory-max` if the container has enough memory.
const MEMORY_DEFAULT_MAX: u64 = 512 * MIB;
/// By default, requests and replies get one of so many parts of the container's memory. The other parts are for the
/// program, its connections, unused room in buffers, and the buffers of the kernel.
const MEMORY_PARTS: u64 = 4;

/// The flags of this image. Their comments are the texts of `--help`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of worker threads. 0 means one for each CPU that the container may use, but at most 4
    #[arg(long, value_name = "N", default_value = "0", value_parser = workers)]
    pub workers: usize,

    /// Most memory for the requests and replies of all connections, in bytes or with a unit (K, M,
    /// G). When it is used up, large requests get an error, and clients that do not read their replies
    /// are disconnected. With less than 2 GiB for the container, the default is a quarter of its memory
    #[arg(long, value_name = "BYTES", default_value = "512M", value_parser = bytes::within(1 << 20..=u64::MAX))]
    pub memory_max: u64,

    /// Refuse a changed configuration file if it would move more than this share of a pool's keys to
    /// other servers. From 0 (none) to 1 (all)
    #[arg(long, value_name = "SHARE", default_value = "0.5", value_parser = share)]
    pub reload_moved_max: f64,

    /// How often to look up the host names of the servers again. A value below 1s means 1s
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    pub dns_interval: Duration,

    /// Check the configuration file and exit with 0 if it is valid, or 1 if not. Prints what nutcracker
    /// prints
    #[arg(short = 't', long)]
    pub test_conf: bool,

    /// Start the proxy in the background, and return when it accepts connections
    #[arg(short = 'd', long)]
    pub daemonize: bool,

    /// Print the meaning of each value that the statistics port serves, and exit
    #[arg(short = 'D', long)]
    pub describe_stats: bool,

    /// Print the version and exit
    #[arg(short = 'V', long)]
    pub version: bool,

    /// Log level as a number, as in nutcracker: 0 to 3 for errors, 4 for warnings, 5 for info, 6 to
    /// 10 for debug, 11 for trace. --log has priority
    #[arg(short = 'v', long, value_name = "N", default_value = "5",
          value_parser = clap::value_parser!(u8).range(0..=11))]
    pub verbose: u8,

    /// Write the log to this file instead of standard error. SIGHUP opens the file again, which log
    /// rotation needs
    #[arg(short = 'o', long, value_name = "FILE")]
    pub output: Option<PathBuf>,

    /// Port that serves statistics in nutcracker's JSON format. 0 turns it off
    #[arg(short = 's', long, value_name = "PORT", default_value = "22222")]
    pub stats_port: u16,

    /// IP address on which the statistics port listens
    #[arg(short = 'a', long, value_name = "ADDR", default_value = "0.0.0.0")]
    pub stats_addr: IpAddr,

    /// Has no effect: statistics are always up to date. Accepted because nutcracker has this flag
    #[arg(short = 'i', long, value_name = "MS", default_value = "30000")]
    pub stats_interval: u64,

    /// Write the process ID to this file, which is deleted when the process ends
    #[arg(short = 'p', long, value_name = "FILE")]
    pub pid_file: Option<PathBuf>,

    /// Has no effect: buffers grow as needed. Accepted because nutcracker has this flag
    #[arg(short = 'm', long, value_name = "BYTES", default_value = "16384",
          value_parser = clap::value_parser!(u32).range(512..=16_777_216))]
    pub mbuf_size: u32,

    /// Set by --daemonize for the process that it starts in the background
    #[arg(long, hide = true)]
    pub background: bool,
}

/// The command line, with the flags and subcommands that all images have.
pub(crate) fn command() -> Command {
    let key = Arg::new("key")
        .required(true)
        .num_args(1..)
        .help("Keys whose server you want to know");
    let pool = Arg::new("pool")
        .long("pool")
        .required(true)
        .help("Name of the pool in the configuration file");
    let json = Arg::new("json")
        .long("json")
        .action(ArgAction::SetTrue)
        .help("Print one JSON object for each key");
    let locate = Command::new("locate")
        .about("Print which server of a pool has a key, and how the key was placed there")
        .args([pool, json, key]);
    management::command::<Args>(&IMAGE)
        .disable_version_flag(true)
        .infer_long_args(true)
        .mut_arg("config", |arg| {
            arg.short('c')
                .visible_alias("conf-file")
                .default_value(CONFIG_FILE)
        })
        .mut_arg("watch-interval", |arg| arg.default_value("1s"))
        .subcommand(locate.defer(|locate| management::help::show_only(locate, &["config"])))
        .subcommand(management::docs::subcommand())
        .after_help(format!(
            "All flags of nutcracker {NUTCRACKER_VERSION} (twemproxy) work here too, with the same meaning."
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

/// The default of `--memory-max` in a container with so many bytes of memory.
pub(super) fn default_memory_max(container_bytes: u64) -> String {
    let bytes = (container_bytes / MEMORY_PARTS).clamp(MIB, MEMORY_DEFAULT_MAX);
    format!("{}M", bytes / MIB)
}

/// Whether the command line has the flag `-t`. This also works if the rest of the command line is not valid.
pub(crate) fn tests_conf() -> bool {
    let matches = command()
        .ignore_errors(true)
        .try_get_matches_from(std::env::args_os());
    matches.is_ok_and(|matches| matches.get_flag("test_conf"))
}

impl Args {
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

fn workers(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(workers) if workers <= WORKERS_MAX => Ok(workers),
        _ => Err(format!("expected a number from 0 to {WORKERS_MAX}")),
    }
}

fn share(text: &str) -> Result<f64, &'static str> {
    match text.parse() {
        Ok(share) if (0.0..=1.0).contains(&share) => Ok(share),
        _ => Err("expected a number from 0 to 1"),
    }
}
