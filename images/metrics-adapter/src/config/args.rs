//! The command lines of metrics-adapter, `statsd_exporter` and `jmx_exporter`.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{anyhow, bail};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Arg, ArgAction, Args as _, Command, FromArgMatches as _};
use management::{ImageArgs, bytes, docs, duration};
use statsd::registry::Overflow;

use crate::IMAGE;

/// The name of the statsd command line, also as a link to the binary.
pub const STATSD: &str = "statsd_exporter";
/// The name of the JMX command line, also as a link to the binary.
pub const JMX: &str = "jmx_exporter";

/// The adapter's own flags. Its limits apply in every mode.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Address of the metrics endpoint; all interfaces if HOST is omitted
    #[arg(long, value_name = "[HOST]:PORT", default_value = ":9102")]
    pub listen: String,
    /// UDP and TCP address for statsd, unless a configuration file lists inputs. Repeatable
    #[arg(long, value_name = "[HOST]:PORT", default_value = ":9125", value_delimiter = ',',
          value_parser = listen_address)]
    pub statsd_listen: Vec<String>,
    /// Address for OpenTelemetry metrics over gRPC and HTTP, such as :4317 or :4318. Repeatable
    #[arg(long, value_name = "[HOST]:PORT", value_delimiter = ',', value_parser = listen_address)]
    pub otlp_listen: Vec<String>,

    /// At shutdown, wait within --grace until each scraper has taken the last pushed samples, as a Job needs
    #[arg(long)]
    pub await_scrape: bool,

    /// Metrics endpoint of another program to merge into ours. NAME becomes its label `input`. Repeatable
    #[arg(long, value_name = "[NAME=]URL", value_delimiter = ',')]
    pub prometheus: Vec<String>,

    /// Whether the addresses of a pulled input's host are separate processes [default: if they are several and private]
    #[arg(long, value_name = "BOOL")]
    pub replicas: Option<bool>,

    /// Also serve the metrics of all our sidecars in the pod
    #[arg(long)]
    pub pod_metrics: bool,
    /// Images that --pod-metrics reports as down whenever they do not run, separated by commas. Repeat a name for
    /// several processes
    #[arg(long, value_name = "IMAGES", value_delimiter = ',')]
    pub pod_expect: Vec<String>,
    /// Path of the metrics endpoint. In statsd_exporter mode, use `--web.telemetry-path`
    #[arg(long, value_name = "PATH", default_value = "/metrics", value_parser = http_path)]
    pub metrics_path: String,
    /// Enable `POST /-/reload` and `POST /-/quit`. In statsd_exporter mode, use `--web.enable-lifecycle`
    #[arg(long)]
    pub lifecycle: bool,
    /// jmx_exporter version whose metric names to use; 1.x strips suffixes such as `_total` and `_info`, and adds
    /// `_total` to counters
    #[arg(long, value_name = "NAMING", default_value = "jmx_1.x",
          value_parser = ["jmx_0.20", "jmx_1.x"])]
    pub naming: String,
    /// Export the Java agent's `jvm_*` and `process_*` metrics for each JVM input
    #[arg(long)]
    pub jvm_metrics: bool,
    /// Maximum number of statsd, Graphite and OTLP series
    #[arg(long, value_name = "COUNT", default_value_t = 200_000,
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub series_max: u64,
    /// Maximum number of series per pushed metric
    #[arg(long, value_name = "COUNT", default_value_t = 100_000,
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    pub family_series_max: u64,
    /// Memory limit for pushed series. Beyond it, `--overflow` applies and quantiles lose precision
    #[arg(long, value_name = "BYTES", default_value_t = 256 << 20,
          value_parser = bytes::within(1 << 20..=1 << 40))]
    pub series_bytes_max: u64,
    /// Truncate pushed metric names and label values to this length
    #[arg(long, value_name = "BYTES", default_value_t = 1024,
          value_parser = bytes::within(16..=65_536))]
    pub label_bytes_max: u64,
    /// What to do with new series beyond a limit: `fold` them into one `overflow="true"` series per metric, or `drop`
    /// them
    #[arg(long, value_name = "HOW", default_value = "fold", value_parser = overflow())]
    pub overflow: Overflow,
    /// Maximum number of connections to the metrics endpoint; new clients evict idle ones
    #[arg(long, value_name = "COUNT", default_value_t = 64,
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub connections_max: u64,
    #[command(flatten)]
    pub pull: PullLimits,
}

/// Limits of pull inputs.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PullLimits {
    /// Timeout for JMX, Jolokia, JSON and Prometheus inputs if the scraper sends none
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    pub scrape_timeout: Duration,
    /// Upper limit on the timeout that a scraper sends
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = duration::parse)]
    pub scrape_timeout_max: Duration,
    /// Part of the scraper's timeout that is reserved for sending the response
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = duration::parse)]
    pub scrape_margin: Duration,
    /// When a JMX, Jolokia or JSON input times out, repeat its last result up to this age; the input is still down
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub stale_max: Duration,
    /// Maximum size of a JSON, Jolokia or Prometheus response, and of a decompressed OTLP request. Parsing a Jolokia response takes about 15 times its size in memory
    #[arg(long, value_name = "BYTES", default_value_t = 16 << 20,
          value_parser = bytes::within(1024..=1 << 30))]
    pub body_bytes_max: u64,
    /// Maximum number of series per JMX, Jolokia, JSON or Prometheus input; a scrape with more fails
    #[arg(long, value_name = "COUNT", default_value_t = 200_000,
          value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    pub pulled_series_max: u64,
    /// Maximum number of `/probe` targets with open connections; the longest-idle one is evicted
    #[arg(long, value_name = "COUNT", default_value_t = 32,
          value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub target_sessions_max: u64,
    /// Maximum number of concurrent `/probe` scrapes; further requests get status 503
    #[arg(long, value_name = "COUNT", default_value_t = 8,
          value_parser = clap::value_parser!(u64).range(1..=1_000))]
    pub target_scrapes_max: u64,
}

/// The subcommands that only this image has.
#[derive(Debug, clap::Subcommand)]
pub enum OwnSubcommand {
    /// Replace statsd_exporter: take its flags and its mapping file
    #[command(name = STATSD, version = IMAGE.version)]
    Statsd(Box<StatsdArgs>),
    /// Replace the standalone jmx_exporter: take its arguments and its rules file
    #[command(name = JMX, version = IMAGE.version)]
    Jmx(JmxArgs),
    /// Write the generated tables of a reference page
    #[command(hide = true)]
    Docs(docs::DocsArgs),
}

/// Flags of `statsd_exporter`.
#[derive(Clone, Debug, clap::Args)]
pub struct StatsdArgs {
    /// Address of the metrics endpoint
    #[arg(
        long = "web.listen-address",
        value_name = "ADDR",
        default_value = ":9102"
    )]
    pub listen: String,
    /// Path of the metrics endpoint
    #[arg(long = "web.telemetry-path", value_name = "PATH", default_value = "/metrics",
          value_parser = http_path)]
    pub telemetry_path: String,
    /// UDP address for statsd; empty to disable
    #[arg(
        long = "statsd.listen-udp",
        value_name = "ADDR",
        default_value = ":9125"
    )]
    pub listen_udp: String,
    /// TCP address for statsd; empty to disable
    #[arg(
        long = "statsd.listen-tcp",
        value_name = "ADDR",
        default_value = ":9125"
    )]
    pub listen_tcp: String,
    /// Unix datagram socket to create for statsd
    #[arg(
        long = "statsd.listen-unixgram",
        value_name = "PATH",
        default_value = ""
    )]
    pub listen_unixgram: String,
    /// Permissions of the Unix socket, in octal
    #[arg(long = "statsd.unixsocket-mode", value_name = "MODE", default_value = "755",
          value_parser = octal)]
    pub unixsocket_mode: u32,
    /// Mapping file that turns statsd names into metric names and labels
    #[arg(
        long = "statsd.mapping-config",
        value_name = "FILE",
        default_value = ""
    )]
    pub mapping_config: String,
    /// Receive buffer of UDP and Unix sockets; 0 means 4 MiB. Capped by the host's net.core.rmem_max
    #[arg(long = "statsd.read-buffer", value_name = "BYTES", default_value_t = 0)]
    pub read_buffer: usize,
    /// Size of the line cache. It holds 64 lines per COUNT, because one name occurs with many tags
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
    /// UDP address to relay all statsd lines to; empty to disable
    #[arg(long = "statsd.relay.address", value_name = "ADDR", default_value = "")]
    pub relay_address: String,
    /// Maximum size of a relayed packet
    #[arg(
        long = "statsd.relay.packet-length",
        value_name = "BYTES",
        default_value_t = 1400
    )]
    pub relay_packet_length: usize,
    /// Accepted for compatibility and ignored; `check --explain` shows which rule a line matches
    #[arg(long = "debug.dump-fsm", value_name = "FILE", default_value = "")]
    pub dump_fsm: String,
    /// Minimum log level
    #[arg(long = "log.level", value_name = "LEVEL",
          value_parser = ["debug", "info", "warn", "error"])]
    pub log_level: Option<String>,
    /// Log format; `logfmt` equals `--log-format plain`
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
    /// Address of the metrics endpoint; all interfaces if HOST is omitted
    #[arg(value_name = "[HOST:]PORT")]
    pub listen: String,
    /// jmx_exporter rules file, with the JVM's address in `hostPort` or `jmxUrl`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Whether `hostPort` and `jmxUrl` may both be missing, as in a rules file for jmx_exporter's Java agent.
    #[arg(skip)]
    pub agent: bool,
}

/// Arguments of `check`.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckArgs {
    /// Show which rule each statsd line or each JMX attribute matches, and the resulting metric
    #[arg(long)]
    pub explain: bool,
    /// JMX input to explain [default: statsd lines, if the configuration has a statsd input]
    #[arg(long, value_name = "NAME", requires = "explain")]
    pub input: Option<String>,
    /// File with the statsd lines to explain [default: standard input]
    #[arg(long, value_name = "FILE", requires = "explain")]
    pub lines: Option<PathBuf>,
    /// Validate only this statsd_exporter mapping file
    #[arg(long, value_name = "FILE", conflicts_with = "rules")]
    pub mapping: Option<PathBuf>,
    /// Validate only this jmx_exporter rules file
    #[arg(long, value_name = "FILE")]
    pub rules: Option<PathBuf>,
}

/// A flag of `statsd_exporter` that has a `--no-` form.
struct Switch {
    on: &'static str,
    off: &'static str,
    default: bool,
    help: &'static str,
}

/// All switches, in the order of the fields of [`Switches`].
const SWITCHES: [Switch; 6] = [
    Switch {
        on: "web.enable-lifecycle",
        off: "no-web.enable-lifecycle",
        default: false,
        help: "Enable POST /-/reload and POST /-/quit",
    },
    Switch {
        on: "statsd.parse-dogstatsd-tags",
        off: "no-statsd.parse-dogstatsd-tags",
        default: true,
        help: "Accept DogStatsD tags: `name:1|c|#tag:value`",
    },
    Switch {
        on: "statsd.parse-influxdb-tags",
        off: "no-statsd.parse-influxdb-tags",
        default: true,
        help: "Accept InfluxDB tags: `name,tag=value:1|c`",
    },
    Switch {
        on: "statsd.parse-librato-tags",
        off: "no-statsd.parse-librato-tags",
        default: true,
        help: "Accept Librato tags: `name#tag=value:1|c`",
    },
    Switch {
        on: "statsd.parse-signalfx-tags",
        off: "no-statsd.parse-signalfx-tags",
        default: true,
        help: "Accept SignalFX tags: `name[tag=value]:1|c`",
    },
    Switch {
        on: "check-config",
        off: "no-check-config",
        default: false,
        help: "Validate the configuration and exit",
    },
];

/// The command line with all its modes.
#[must_use]
pub fn command() -> Command {
    let own = management::command::<Args>(&IMAGE);
    let extend_check = |command: Command| {
        if command.get_name() != "check" {
            return command;
        }
        // A derived command is described by the comment on its type.
        let about = command.get_about().cloned().unwrap_or_default();
        CheckArgs::augment_args(command).about(about)
    };
    // `mut_subcommand` would move `check` to the end.
    own.mut_subcommands(extend_check)
        .mut_args(|arg| match arg.get_help_heading() {
            Some(_) => arg.global(true),
            None => arg,
        })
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

fn listen_address(text: &str) -> anyhow::Result<String> {
    if !super::is_listen(text) {
        bail!("expected [HOST]:PORT, such as :8125");
    }
    Ok(text.to_owned())
}

fn http_path(text: &str) -> anyhow::Result<String> {
    let plain = |c: char| c.is_ascii_graphic() && !matches!(c, '?' | '#');
    if text.starts_with('/') && text.chars().all(plain) {
        Ok(text.to_owned())
    } else {
        Err(anyhow!(
            "expected a path that begins with / and has no spaces, `?` or `#`"
        ))
    }
}

fn overflow() -> impl TypedValueParser<Value = Overflow> {
    PossibleValuesParser::new(["fold", "drop"]).map(|word| match word.as_str() {
        "drop" => Overflow::Drop,
        _ => Overflow::Fold,
    })
}

fn octal(text: &str) -> anyhow::Result<u32> {
    match u32::from_str_radix(text, 8) {
        Ok(mode) if mode <= 0o777 => Ok(mode),
        _ => Err(anyhow!("expected an octal mode such as 755")),
    }
}

// === impl Args ===

impl ImageArgs for Args {
    type Subcommand = OwnSubcommand;

    const HELP: management::help::Outline = super::outline::HELP;
    const SERVICES: &[&str] = &["statsd_exporter", "jmx_exporter"];
}

// === impl StatsdArgs ===

impl StatsdArgs {
    /// The flags of a command line without arguments.
    #[must_use]
    pub fn defaults() -> Self {
        let command = Self::augment_args(Command::new(STATSD));
        let matches = command.try_get_matches_from([STATSD]);
        matches
            .and_then(|matches| Self::from_arg_matches(&matches))
            .expect("every flag has a default or is optional")
    }
}

// === impl Switches ===

impl clap::Args for Switches {
    fn augment_args(mut command: Command) -> Command {
        for switch in SWITCHES {
            let help = if switch.default {
                format!(
                    "{} [on by default; --{} turns it off]",
                    switch.help, switch.off
                )
            } else {
                switch.help.to_owned()
            };
            let flag = |name| {
                Arg::new(name)
                    .long(name)
                    .overrides_with_all([switch.on, switch.off])
                    .action(ArgAction::SetTrue)
            };
            command = command.arg(flag(switch.on).help(help));
            command = command.arg(flag(switch.off).hide(true));
        }
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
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
        ] = SWITCHES.map(|switch| {
            if switch.default {
                !matches.get_flag(switch.off)
            } else {
                matches.get_flag(switch.on)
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
