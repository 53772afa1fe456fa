//! The command lines of metrics-adapter, `statsd_exporter` and `jmx_exporter`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction, Args as _, Command, FromArgMatches as _, ValueEnum};
use management::{bytes, duration};

use crate::IMAGE;

/// The name of the statsd command line, also as a link to the binary.
pub const STATSD: &str = "statsd_exporter";
/// The name of the JMX command line, also as a link to the binary.
pub const JMX: &str = "jmx_exporter";

/// Treatment of new series when a limit is reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverflowArg {
    /// One series `overflow="true"` per family.
    #[default]
    Fold,
    /// Nothing is kept.
    Drop,
}

/// Flags of this image; limits hold in every mode.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Address of the metrics page that Prometheus reads; without HOST, all addresses of this
    /// machine
    #[arg(long, value_name = "[HOST]:PORT", default_value = ":9102")]
    pub listen: String,
    /// Address on which statsd lines are received over UDP and TCP, unless a configuration file
    /// has inputs. Can be repeated
    #[arg(long, value_name = "[HOST]:PORT", default_value = ":9125", value_delimiter = ',',
          value_parser = listen_address)]
    pub statsd_listen: Vec<String>,
    /// Path of the metrics page. With statsd_exporter, use `--web.telemetry-path` instead
    #[arg(long, value_name = "PATH", default_value = "/metrics", value_parser = http_path)]
    pub metrics_path: String,
    /// Let clients of the metrics page reload the configuration with `POST /-/reload`, and end the
    /// process with `POST /-/quit`. With statsd_exporter, use `--web.enable-lifecycle` instead
    #[arg(long)]
    pub lifecycle: bool,
    /// Version of jmx_exporter whose metric names are used. Since 1.x, names lose endings such as
    /// `_total` and `_info`, and only counters get `_total` back
    #[arg(long, value_name = "NAMING", default_value = "jmx_1.x",
          value_parser = ["jmx_0.20", "jmx_1.x"])]
    pub naming: String,
    /// Show the metrics `jvm_*` and `process_*` of jmx_exporter's Java agent for each JVM that is
    /// read. Without such an input, this has no effect
    #[arg(long)]
    pub jvm_metrics: bool,
    /// Most series that pushed metrics (statsd, Graphite) may have together
    #[arg(long, value_name = "COUNT", default_value_t = 200_000,
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub series_max: u64,
    /// Most series that a single pushed metric (statsd, Graphite) may have
    #[arg(long, value_name = "COUNT", default_value_t = 100_000,
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub family_series_max: u64,
    /// Most memory for the series of pushed metrics (statsd, Graphite). When it is full, new
    /// series are handled as `--overflow` says, and quantiles become less exact
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20,
          value_parser = bytes::within(1 << 20..=1 << 40))]
    pub series_bytes_max: u64,
    /// Longest metric name or label value of pushed metrics (statsd, Graphite); longer ones are cut
    #[arg(long, value_name = "BYTES", default_value_t = 1024,
          value_parser = bytes::within(16..=65_536))]
    pub label_bytes_max: u64,
    /// When a limit on series is reached: `fold` collects the values of new series in one series
    /// per metric, with the label `overflow="true"`; `drop` discards them
    #[arg(long, value_name = "HOW", value_enum, default_value_t)]
    pub overflow: OverflowArg,
    /// Most open connections to the metrics page. A new client takes the place of an idle one
    #[arg(long, value_name = "COUNT", default_value_t = 64,
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub connections_max: u64,
    /// How long pulled inputs (JMX, Jolokia, JSON) may take to answer, if the scraper does not send
    /// its own timeout
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    pub scrape_timeout: Duration,
    /// Longest time that pulled inputs (JMX, Jolokia, JSON) may take to answer, even if the
    /// scraper would wait longer
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    pub scrape_timeout_max: Duration,
    /// Part of the scraper's timeout that is kept for sending the page; pulled inputs (JMX,
    /// Jolokia, JSON) must answer before it
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration::parse)]
    pub scrape_margin: Duration,
    /// When a pulled input (JMX, Jolokia, JSON) does not answer in time, show its last answer if it
    /// is not older than this
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    pub stale_max: Duration,
    /// Longest HTTP answer accepted from an input of type `json` or `jolokia`. An answer of Jolokia
    /// needs about 15 times its length in memory
    #[arg(long, value_name = "BYTES", default_value_t = 16 << 20,
          value_parser = bytes::within(1024..=1 << 30))]
    pub body_bytes_max: u64,
    /// Most series accepted from a single pulled input (JMX, Jolokia, JSON); the rest is left out
    #[arg(long, value_name = "COUNT", default_value_t = 200_000,
          value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub pulled_series_max: u64,
    /// Most targets of `/probe` whose connections stay open. A new target takes the place of the
    /// one that has been idle for longest
    #[arg(long, value_name = "COUNT", default_value_t = 32,
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub target_sessions_max: u64,
    /// Most targets of `/probe` that are scraped at the same time; further requests get status 503
    #[arg(long, value_name = "COUNT", default_value_t = 8,
          value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub target_scrapes_max: u64,
}

/// Flags of `statsd_exporter`.
#[derive(Clone, Debug, clap::Args)]
pub struct StatsdArgs {
    /// Address of the metrics page that Prometheus reads
    #[arg(
        long = "web.listen-address",
        value_name = "ADDR",
        default_value = ":9102"
    )]
    pub listen: String,
    /// Path of the metrics page
    #[arg(long = "web.telemetry-path", value_name = "PATH", default_value = "/metrics",
          value_parser = http_path)]
    pub telemetry_path: String,
    /// UDP address on which statsd lines are received; an empty value turns this off
    #[arg(
        long = "statsd.listen-udp",
        value_name = "ADDR",
        default_value = ":9125"
    )]
    pub listen_udp: String,
    /// TCP address on which statsd lines are received; an empty value turns this off
    #[arg(
        long = "statsd.listen-tcp",
        value_name = "ADDR",
        default_value = ":9125"
    )]
    pub listen_tcp: String,
    /// Path of a unix datagram socket to create, on which statsd lines are received
    #[arg(
        long = "statsd.listen-unixgram",
        value_name = "PATH",
        default_value = ""
    )]
    pub listen_unixgram: String,
    /// File permissions of the unix datagram socket, in octal
    #[arg(long = "statsd.unixsocket-mode", value_name = "MODE", default_value = "755",
          value_parser = octal)]
    pub unixsocket_mode: u32,
    /// Mapping file with rules that turn statsd names into metric names and labels
    #[arg(
        long = "statsd.mapping-config",
        value_name = "FILE",
        default_value = ""
    )]
    pub mapping_config: String,
    /// Size of the receive buffer of UDP and unix sockets, in bytes; 0 means 4 MiB. The sysctl
    /// net.core.rmem_max of the host may limit it
    #[arg(long = "statsd.read-buffer", value_name = "BYTES", default_value_t = 0)]
    pub read_buffer: usize,
    /// Size of the cache that speeds up repeated lines; it holds 64 lines for each COUNT, because a
    /// name occurs with many tags
    #[arg(
        long = "statsd.cache-size",
        value_name = "COUNT",
        default_value_t = 1000
    )]
    pub cache_size: usize,
    /// Accepted for compatibility and ignored: there is only one type of cache
    #[arg(long = "statsd.cache-type", value_name = "TYPE", default_value = "lru",
          value_parser = ["lru", "random"])]
    pub cache_type: String,
    /// Accepted for compatibility and ignored: lines are processed without a queue
    #[arg(
        long = "statsd.event-queue-size",
        value_name = "COUNT",
        default_value_t = 10_000
    )]
    pub event_queue_size: u64,
    /// Accepted for compatibility and ignored: lines are processed without a queue
    #[arg(
        long = "statsd.event-flush-threshold",
        value_name = "COUNT",
        default_value_t = 1000
    )]
    pub event_flush_threshold: u64,
    /// Accepted for compatibility and ignored: lines are processed without a queue
    #[arg(
        long = "statsd.event-flush-interval",
        value_name = "DURATION",
        default_value = "200ms"
    )]
    pub event_flush_interval: String,
    /// Accepted for compatibility and ignored: --statsd.read-buffer sets how many packets can wait
    #[arg(
        long = "statsd.udp-packet-queue-size",
        value_name = "COUNT",
        default_value_t = 10_000
    )]
    pub udp_packet_queue_size: u64,
    /// UDP address to which all received statsd lines are also sent; an empty value turns this off
    #[arg(long = "statsd.relay.address", value_name = "ADDR", default_value = "")]
    pub relay_address: String,
    /// Longest packet that is sent to --statsd.relay.address
    #[arg(
        long = "statsd.relay.packet-length",
        value_name = "BYTES",
        default_value_t = 1400
    )]
    pub relay_packet_length: usize,
    /// Accepted for compatibility and ignored; `check --explain` shows which rule a line matches
    #[arg(long = "debug.dump-fsm", value_name = "FILE", default_value = "")]
    pub dump_fsm: String,
    /// Write log lines of this level and above
    #[arg(long = "log.level", value_name = "LEVEL",
          value_parser = ["debug", "info", "warn", "error"])]
    pub log_level: Option<String>,
    /// Format of log lines; `logfmt` is the same as `--log-format plain`
    #[arg(long = "log.format", value_name = "FORMAT", value_parser = ["logfmt", "json"])]
    pub log_format: Option<String>,
    /// Flags that are turned on and off.
    #[command(flatten)]
    pub switches: Switches,
}

/// Switches of `statsd_exporter`: `--flag`, `--no-flag`.
#[derive(Clone, Copy, Debug)]
pub struct Switches {
    /// `web.enable-lifecycle`.
    pub lifecycle: bool,
    /// `statsd.parse-dogstatsd-tags`.
    pub dogstatsd: bool,
    /// `statsd.parse-influxdb-tags`.
    pub influxdb: bool,
    /// `statsd.parse-librato-tags`.
    pub librato: bool,
    /// `statsd.parse-signalfx-tags`.
    pub signalfx: bool,
    /// `check-config`.
    pub check_config: bool,
}

/// Arguments of `jmx_exporter`.
#[derive(Clone, Debug, clap::Args)]
pub struct JmxArgs {
    /// Address of the metrics page that Prometheus reads; without HOST, all addresses
    #[arg(value_name = "[HOST:]PORT")]
    pub listen: String,
    /// Rules file of jmx_exporter. It names the JVM (`hostPort` or `jmxUrl`) and the metrics
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Whether the file may be one of the Java agent, which names no JVM.
    #[arg(skip)]
    pub agent: bool,
}

/// Arguments of `check`.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckArgs {
    /// Show which rule each statsd line or each JMX attribute matches, and the resulting metric
    #[arg(long)]
    pub explain: bool,
    /// Name of the JMX input to explain. Without this flag, statsd lines are explained if the
    /// configuration receives them
    #[arg(long, value_name = "NAME", requires = "explain")]
    pub input: Option<String>,
    /// File with the statsd lines to explain; without this flag they are read from standard input
    #[arg(long, value_name = "FILE", requires = "explain")]
    pub lines: Option<PathBuf>,
    /// Check only this mapping file of statsd_exporter
    #[arg(long, value_name = "FILE", conflicts_with = "rules")]
    pub mapping: Option<PathBuf>,
    /// Check only this rules file of jmx_exporter
    #[arg(long, value_name = "FILE")]
    pub rules: Option<PathBuf>,
}

/// Name, default and help of each switch.
const SWITCHES: [(&str, bool, &str); 6] = [
    (
        "web.enable-lifecycle",
        false,
        "Let clients reload the configuration with POST /-/reload, and end the process \
         with POST /-/quit",
    ),
    (
        "statsd.parse-dogstatsd-tags",
        true,
        "Accept tags in the format of DogStatsD: `name:1|c|#tag:value`",
    ),
    (
        "statsd.parse-influxdb-tags",
        true,
        "Accept tags in the format of InfluxDB: `name,tag=value:1|c`",
    ),
    (
        "statsd.parse-librato-tags",
        true,
        "Accept tags in the format of Librato: `name#tag=value:1|c`",
    ),
    (
        "statsd.parse-signalfx-tags",
        true,
        "Accept tags in the format of SignalFX: `name[tag=value]:1|c`",
    ),
    (
        "check-config",
        false,
        "Check the configuration and exit without starting",
    ),
];

/// The command line with all its modes.
#[must_use]
pub fn command() -> Command {
    let own = management::command::<Args>(&IMAGE);
    // A derived command is described by the comment on its type.
    let check = |command: Command| {
        let about = command.get_about().cloned().unwrap_or_default();
        CheckArgs::augment_args(command).about(about)
    };
    let statsd = StatsdArgs::augment_args(Command::new(STATSD))
        .about("Replace statsd_exporter: take its flags and its mapping file");
    let jmx = JmxArgs::augment_args(Command::new(JMX))
        .about("Replace the standalone jmx_exporter: take its arguments and its rules file");
    own.mut_subcommand("check", check)
        .mut_args(|arg| match arg.get_help_heading() {
            Some(_) => arg.global(true),
            None => arg,
        })
        .subcommand(statsd.version(IMAGE.version))
        .subcommand(jmx.version(IMAGE.version))
        .subcommand(management::docs::subcommand())
}

/// The command line of this process, as if a link's name had been typed as the subcommand.
#[must_use]
pub fn unlinked(argv: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut argv: Vec<OsString> = argv.into_iter().collect();
    let name = argv
        .first()
        .and_then(|name| Path::new(name).file_name())
        .and_then(OsStr::to_str);
    if let Some(name @ (STATSD | JMX)) = name {
        let name = OsString::from(name);
        argv.insert(1, name);
    }
    argv
}

fn listen_address(text: &str) -> Result<String, String> {
    if !super::is_listen(text) {
        return Err("expected [HOST]:PORT, such as :8125".to_owned());
    }
    Ok(text.to_owned())
}

fn http_path(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_graphic() && !matches!(c, '?' | '#');
    if text.starts_with('/') && text.chars().all(plain) {
        Ok(text.to_owned())
    } else {
        Err("expected a path that begins with / and has no spaces, `?` or `#`".to_owned())
    }
}

fn octal(text: &str) -> Result<u32, String> {
    match u32::from_str_radix(text, 8) {
        Ok(mode) if mode <= 0o777 => Ok(mode),
        _ => Err("expected an octal mode such as 755".to_owned()),
    }
}

// === impl OverflowArg ===

impl ValueEnum for OverflowArg {
    fn value_variants<'a>() -> &'a [Self] {
        &[Self::Fold, Self::Drop]
    }

    fn to_possible_value(&self) -> Option<PossibleValue> {
        Some(PossibleValue::new(match self {
            Self::Fold => "fold",
            Self::Drop => "drop",
        }))
    }
}

// === impl StatsdArgs ===

impl StatsdArgs {
    /// The flags of a command line without arguments.
    #[must_use]
    pub fn defaults() -> Self {
        let command = Self::augment_args(Command::new(STATSD));
        let matches = command.try_get_matches_from([STATSD]);
        let flags = matches.and_then(|matches| Self::from_arg_matches(&matches));
        flags.expect("every flag has a default or is optional")
    }
}

// === impl Switches ===

impl clap::Args for Switches {
    fn augment_args(mut command: Command) -> Command {
        for (name, default, help) in SWITCHES {
            let off: &'static str = SWITCHES_OFF[index(name)];
            let help = if default {
                format!("{help} [on by default; --no-{name} turns it off]")
            } else {
                help.to_owned()
            };
            let on = Arg::new(name)
                .long(name)
                .overrides_with_all([name, off])
                .action(ArgAction::SetTrue)
                .help(help);
            let off = Arg::new(off)
                .long(off)
                .overrides_with_all([name, off])
                .action(ArgAction::SetTrue)
                .hide(true);
            command = command.arg(on).arg(off);
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

const SWITCHES_OFF: [&str; 6] = [
    "no-web.enable-lifecycle",
    "no-statsd.parse-dogstatsd-tags",
    "no-statsd.parse-influxdb-tags",
    "no-statsd.parse-librato-tags",
    "no-statsd.parse-signalfx-tags",
    "no-check-config",
];

fn index(name: &str) -> usize {
    SWITCHES
        .iter()
        .position(|(known, ..)| *known == name)
        .unwrap_or_default()
}

impl clap::FromArgMatches for Switches {
    fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        let [
            lifecycle,
            dogstatsd,
            influxdb,
            librato,
            signalfx,
            check_config,
        ] = std::array::from_fn(|index| {
            let (name, default, _) = SWITCHES[index];
            if default {
                !matches.get_flag(SWITCHES_OFF[index])
            } else {
                matches.get_flag(name)
            }
        });
        Ok(Self {
            lifecycle,
            dogstatsd,
            influxdb,
            librato,
            signalfx,
            check_config,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
