//! The command line of `ctl`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

use crate::{Image, LoadError, duration, logging};

/// The word that `level` takes instead of a filter, to return to the configured one.
pub(super) const RESET: &str = "reset";

const ABOUT: &str =
    "Operate the running process: status, logs, threads, profile, drain, pause and more";
const EXIT_CODES: &str = "Exit codes: 0 done; 1 refused; 2 wrong command line; 69 the process cannot be reached; \
                          77 the token is missing, wrong or has too few rights.";

/// What `ctl` is asked to do, and how it may reach the process.
#[derive(Debug)]
pub struct Request {
    pub(super) args: CtlArgs,
    /// The admin address from the variable, the configuration file or the default. It is used if no single running
    /// process is found.
    pub(super) configured_address: String,
    /// Whether the command line names a configuration file, and so the process with `configured_address`.
    pub(super) names_process: bool,
    /// The token file from the variable or the configuration file.
    pub(super) configured_token_file: Option<PathBuf>,
}

#[derive(Args, Debug)]
pub(super) struct CtlArgs {
    /// Address of the admin interface, such as 127.0.0.1:9612 or a URL. Default: that of the running process
    #[arg(long, global = true, alias = "admin-addr", value_name = "URL")]
    pub(super) url: Option<String>,
    /// Unix socket of the admin interface, instead of --url
    #[arg(long, global = true, alias = "admin-socket", value_name = "PATH")]
    pub(super) socket: Option<PathBuf>,
    /// File with the token. Default: the file that the running process uses
    #[arg(long, global = true, alias = "admin-token-file", value_name = "FILE")]
    pub(super) token_file: Option<PathBuf>,
    /// Print the answer of the endpoint as JSON
    #[arg(long, global = true)]
    pub(super) json: bool,
    #[command(subcommand)]
    pub(super) action: Action,
}

#[derive(Debug, Subcommand)]
pub(super) enum Action {
    /// Show the state and the health of the process
    Status,
    /// Show every setting and where it was set. Secrets are hidden
    Config,
    /// Show the last lines of the log
    Logs {
        /// Keep showing new lines
        #[arg(short, long)]
        follow: bool,
        /// How many old lines to show
        #[arg(long, value_name = "COUNT", default_value_t = 200)]
        tail: usize,
    },
    /// Show or change the log level. The word reset returns to the configured level
    Level {
        /// A level such as debug, or a filter such as info,hyper=warn
        #[arg(value_name = "FILTER", value_parser = filter)]
        filter: Option<String>,
        /// Return to the configured level after this time, such as 10m
        #[arg(long = "for", value_name = "DURATION", value_parser = duration::parse, requires = "filter")]
        time: Option<Duration>,
    },
    /// Show each thread with its CPU time and its stack
    Threads {
        /// In container-init: also read the stacks of the program's machine code
        #[arg(long)]
        native: bool,
        /// In container-init: send --dump-signal to the program, and show what it prints
        #[arg(long, conflicts_with = "native")]
        dump: bool,
    },
    /// Record where the process spends its CPU time, and show the busiest functions
    Profile {
        /// How long to record, at most 60
        #[arg(long, value_name = "N", default_value = "10", value_parser = seconds)]
        seconds: f64,
        /// Write the whole profile: as a flame graph if the name ends with .html, otherwise for `go tool pprof`. The
        /// name - is the standard output
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Show how often and how long threads have waited for each lock
    Locks,
    /// Show connections, traffic, round-trip times and retransmissions
    Network,
    /// Report not ready, take no new work, and finish the work under way. The process keeps running
    Drain,
    /// Accept work again after a drain
    Undrain,
    /// Start no new work for some time. The ports stay open
    Pause {
        /// Resume after this time, at most 10m
        #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
        time: Duration,
    },
    /// End a pause early
    Resume,
    /// Make the process finish its work and exit, as after SIGTERM
    Shutdown,
    /// Read the configuration again, in images that can do that
    Reload,
    /// Make the process save its state, finish its work and exit before a deadline
    Preempt {
        /// Time from now within which the process ends, such as 20s
        #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
        deadline: Duration,
        /// Why the process must end, for its log
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Show, save or restore the state
    State {
        #[command(subcommand)]
        action: Option<StateAction>,
    },
    /// Ask the platform of --replicate for this number of containers
    Replicate {
        /// Number of containers, including this one
        #[arg(value_name = "COUNT")]
        count: u64,
        /// Only check the request, and change nothing
        #[arg(long)]
        dry_run: bool,
    },
    /// Collect status, configuration, metrics, log, threads and a short profile in one archive, for a bug report
    SupportBundle {
        /// The archive to write. The name - is the standard output. Default: IMAGE-support-TIME.tar.gz
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum StateAction {
    /// Save the state in the folder --save-dir of the process, or in a file
    Save {
        /// The file to write. The name - is the standard output
        file: Option<PathBuf>,
    },
    /// Restore the state from a file. The process is paused meanwhile
    Restore {
        /// A file from `state save`, or from --save-dir. The name - is the standard input
        file: PathBuf,
    },
}

/// The entry of `ctl` among the subcommands of an image. [`full_command`] reads what follows it.
pub(crate) fn command() -> Command {
    Command::new("ctl")
        .about(ABOUT)
        .after_help("Run `ctl --help` for its commands.")
}

/// The command with all its flags and subcommands.
pub(crate) fn full_command(image: &Image) -> Command {
    CtlArgs::augment_args(Command::new("ctl"))
        .bin_name(format!("{} ctl", image.name))
        .about(ABOUT)
        .after_help(EXIT_CODES)
        .subcommand_required(true)
        .arg_required_else_help(true)
}

impl Request {
    /// `typed` gives a flag of the image that stands before the word `ctl`, and `configured` gives the value of a flag
    /// from the environment or the configuration file.
    pub(crate) fn new(
        image: &Image,
        matches: &ArgMatches,
        typed: impl Fn(&str) -> Option<String>,
        configured: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, LoadError> {
        let mut args = CtlArgs::from_arg_matches(matches)?;
        if args.url.is_none() && args.socket.is_none() {
            args.url = typed("admin-addr");
            args.socket = typed("admin-socket")
                .filter(|_| args.url.is_none())
                .map(PathBuf::from);
        }
        let token_flags = ["admin-token-file", "operate-token-file", "read-token-file"];
        if args.token_file.is_none() {
            args.token_file = token_flags.into_iter().find_map(&typed).map(PathBuf::from);
        }
        let default_address = || format!("127.0.0.1:{}", image.admin_port);
        let address = configured("admin-addr");
        let has_fixed_port = address
            .as_ref()
            .is_some_and(|address| !address.ends_with(":0"));
        Ok(Self {
            args,
            names_process: typed("config").is_some() && has_fixed_port,
            configured_address: address.unwrap_or_else(default_address),
            configured_token_file: token_flags
                .into_iter()
                .find_map(configured)
                .map(PathBuf::from),
        })
    }
}

fn filter(text: &str) -> Result<String, String> {
    let parts: Vec<&str> = text.split(',').map(str::trim).collect();
    let text = parts.join(",");
    if text != RESET {
        logging::parse_filter(&text)?;
    }
    Ok(text)
}

fn seconds(text: &str) -> Result<f64, String> {
    let seconds = text.strip_suffix('s').unwrap_or(text).parse().ok();
    let seconds = seconds.filter(|seconds| (0.001..=60.0).contains(seconds));
    seconds.ok_or_else(|| "expected a number of seconds, above 0 and at most 60".to_owned())
}
