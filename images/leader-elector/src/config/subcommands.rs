//! The subcommands of this image and their arguments. The comments of variants and fields are the texts of `--help`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use management::{ImageArgs, docs, duration, help};
use reqwest::header::{HeaderName, HeaderValue};

use super::Args;

/// The flags of the image that have an effect on `exec`.
const IMAGE_FLAGS: [&str; 10] = [
    "config",
    "election",
    "exit-on-network-loss",
    "grace",
    "http",
    "http-token-file",
    "id",
    "log",
    "log-format",
    "ttl",
];

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub enum OwnCommand {
    /// Run a command, or a scheduled job, only while this instance holds the sidecar's lease or a --lock
    #[command(after_help = "Without --election, --id or --ttl, the settings of the sidecar apply.")]
    #[command(defer(describe_image_flags))]
    Exec(ExecArgs),

    /// Pass while `exec` waits for the lease, and check its program while it leads
    #[command(defer(|probe| help::show_only(probe, &[])))]
    Probe(ProbeArgs),

    /// Copy this binary into a directory, so that the application's container can run `exec`
    #[command(defer(|install| help::show_only(install, &[])))]
    Install(InstallArgs),

    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// Selects the image's flags for the help of `exec`, which connects to `--http` instead of listening on it.
fn describe_image_flags(exec: clap::Command) -> clap::Command {
    help::show_only(exec, &IMAGE_FLAGS).mut_args(|arg| match arg.get_long() {
        Some("http") => arg.help("Address of the sidecar's HTTP API"),
        Some("grace") => arg
            .help("With --schedule: end a running job, with SIGTERM and then SIGKILL, within this time after a stop request [default: no limit]")
            .hide_default_value(true),
        _ => arg,
    })
}

/// The arguments of `exec`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ExecArgs {
    /// Run the command at these times, such as "0 3 * * *" or @daily, in the time zone of TZ
    #[arg(id = "schedule", long, value_name = "CRON")]
    pub schedule: Option<String>,

    /// Lock this existing directory instead of using a sidecar. Only for the instances of one host
    #[arg(id = "lock", long, value_name = "DIR")]
    pub lock: Option<PathBuf>,

    /// Report the start and the result of each scheduled run to this URL, as Healthchecks.io expects [default: LEADER_PING_URL]
    #[arg(id = "ping", long, value_name = "URL", requires = "schedule")]
    pub ping: Option<String>,

    /// File with the URL of --ping, which other users can see in the list of processes
    #[arg(
        id = "ping-file",
        long,
        value_name = "FILE",
        requires = "schedule",
        conflicts_with = "ping"
    )]
    pub ping_file: Option<PathBuf>,

    /// Ping only after a successful run, for a service that counts every request as a success
    #[arg(id = "ping-only-success", long, num_args = 0, requires = "schedule")]
    pub ping_only_success: bool,

    /// Time between SIGTERM and SIGKILL when the lease is lost; at most half of --ttl [default: a quarter of --ttl, or 5s with --lock]
    #[arg(id = "kill-after", long, value_name = "DURATION", value_parser = duration::parse)]
    pub kill_after: Option<Duration>,

    /// Exit with code 75 when the lease is lost, instead of waiting to lead again
    #[arg(id = "exit-on-loss", long, num_args = 0)]
    pub exit_on_loss: bool,

    /// File in which `probe` finds the state of this process [default: /dev/shm/leader-exec]
    #[arg(id = "state-file", long, value_name = "FILE")]
    pub state_file: Option<PathBuf>,

    /// The program and its arguments.
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    #[arg(
        help = "The program and its arguments. Without --lock, it gets the fencing token in LEADER_TOKEN"
    )]
    pub command: Vec<OsString>,
}

/// The arguments of `probe`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct ProbeArgs {
    /// Check that a GET request for this URL returns a status from 200 to 399, after redirects on the same host
    #[arg(long, value_name = "URL", conflicts_with_all = ["tcp", "command"])]
    pub url: Option<reqwest::Url>,

    /// Header for --url, as NAME:VALUE. May be repeated
    #[arg(id = "header", long, value_name = "HEADER", requires = "url", value_parser = header)]
    pub headers: Vec<(HeaderName, HeaderValue)>,

    /// Check that this address accepts a connection
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "command")]
    pub tcp: Option<String>,

    /// Timeout of --url and --tcp
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    pub timeout: Duration,

    /// For liveness: pass without a check for this long after each takeover
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub startup: Duration,

    /// For readiness: also fail until a living leader was seen, in the first 3 seconds of waiting, and for 2 minutes after a crash
    #[arg(long, num_args = 0)]
    pub ready: bool,

    /// Also fail while the last run of --schedule has failed, outlasts the next due time, or could not start because another job leads
    #[arg(id = "last-run", long, num_args = 0)]
    pub last_run: bool,

    /// The --state-file of `exec` [default: /dev/shm/leader-exec]
    #[arg(id = "state-file", long, value_name = "FILE")]
    pub state_file: Option<PathBuf>,

    /// Check that this command succeeds
    #[arg(value_name = "COMMAND", trailing_var_arg = true, required_unless_present_any = ["url", "tcp", "ready", "last-run"])]
    pub command: Vec<OsString>,
}

fn header(text: &str) -> Result<(HeaderName, HeaderValue), &'static str> {
    text.split_once(':')
        .and_then(|(name, value)| Some((name.parse().ok()?, value.trim().parse().ok()?)))
        .ok_or("expected NAME:VALUE, such as Host:shop.example")
}

/// The arguments of `install`.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct InstallArgs {
    /// Target directory, such as a volume that the application's container mounts
    // The id of this argument is part of the released interface.
    #[arg(id = "folder", value_name = "DIR")]
    pub directory: PathBuf,
}

impl ImageArgs for Args {
    type Subcommand = OwnCommand;

    const HELP: help::Outline = super::outline::HELP;
}
