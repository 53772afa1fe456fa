//! Turns flags and files into a valid [`Config`].
//!
//! A [`Request`] remembers the command line; [`Config::load`] reads all files that it names, so
//! that a reload is the same call once more. This is the one place that reads the environment.

pub mod args;
#[cfg(test)]
mod generated;

mod allowlist;
mod fingerprint;
mod inputs;
mod jmx;
mod keys;
mod native;
mod outline;
mod prometheus;
mod pulled;
mod pushed;
mod remote;
mod statsd;
#[cfg(test)]
mod tests;
mod web;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use ::statsd::mapping::Mapping;
use ::statsd::registry::Limits;
use management::settings::ProcessEnvironment;
use management::settings::yaml::read_file;
use management::{
    ConfigError, Environment, Invocation, LoadError, Loaded, Location, Subcommand, UsualFile,
};

use crate::IMAGE;
use crate::ingest::IngestConfig;
pub use allowlist::AllowedTarget;
pub use args::{
    Args, CheckArgs, JmxArgs, OwnSubcommand, PullLimits, StatsdArgs, command, unlinked,
};
pub use fingerprint::Fingerprint;
pub use keys::INPUTS_MAX;
pub use native::read_settings;
pub use pulled::{JsonConfig, ModuleConfig, PulledConfig, PulledKind};
pub use remote::{Addressing, Remote};
pub use web::WebConfig;

const USUAL_FILE: UsualFile = UsualFile("/etc/metrics-adapter/metrics-adapter.yml");

/// The flags of this process as they stand now: typed, in the environment, in the file.
///
/// # Errors
/// A flag is invalid.
pub fn load() -> Result<Invocation<Args>, LoadError> {
    let needs_file =
        |loaded: &Loaded<Args>| matches!(loaded.subcommand, Subcommand::Run | Subcommand::Check(_));
    USUAL_FILE.load(command, needs_file, |command| {
        let argv = unlinked(std::env::args_os());
        management::load(&IMAGE, command, argv, &ProcessEnvironment, read_settings)
    })
}

/// The parsed command line.
#[derive(Clone, Debug)]
pub enum Request {
    /// `--config FILE`, or flags alone.
    Own {
        /// The flags.
        args: Args,
        /// The configuration file.
        file: Option<PathBuf>,
    },
    /// The command line of `statsd_exporter`.
    Statsd {
        /// The adapter's own flags.
        args: Args,
        /// Flags of `statsd_exporter`.
        statsd: Box<StatsdArgs>,
    },
    /// The command line of `jmx_exporter`.
    Jmx {
        /// The adapter's own flags.
        args: Args,
        /// Arguments of `jmx_exporter`.
        jmx: JmxArgs,
    },
}

/// Which exporter the adapter imitates, if any.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The adapter's own metrics are only on the probe port.
    Own,
    /// `/metrics` includes the self-metrics of `statsd_exporter`.
    Statsd,
    /// `/metrics` includes the self-metrics of `jmx_exporter`.
    Jmx,
}

/// The complete, validated configuration.
#[derive(Debug)]
pub struct Config {
    pub mode: Mode,
    /// The metrics endpoint.
    pub web: WebConfig,
    /// Sockets of pushed inputs, if there are any.
    pub ingest: Option<IngestConfig>,
    /// Whether the file lists a statsd or Graphite input. The default statsd ports may be unused on purpose.
    pub expects_pushes: bool,
    /// Pulled inputs in their order; names differ.
    pub pulled: Vec<PulledConfig>,
    /// Whether our processes in the pod are inputs.
    pub pod_metrics: bool,
    /// The images that must run in the pod.
    pub pod_expect: Vec<String>,
    /// `/probe`: modules by name, and which targets they may be used on.
    pub modules: Vec<ModuleConfig>,
    /// Allowlist of `/probe`. An empty list allows nothing.
    pub targets: Vec<AllowedTarget>,
    /// Limits of pull inputs.
    pub pull: PullLimits,
    /// File that is read again at a scrape if it has changed, as `jmx_exporter` does.
    pub watched: Option<PathBuf>,
    /// Settings that are valid but probably a mistake, or that have no effect.
    pub warnings: Vec<String>,
    /// Settings without effect that need no warning.
    pub notes: Vec<String>,
}

// === impl Request ===

impl Request {
    /// A request that reads this mapping file as `statsd_exporter` does.
    #[must_use]
    pub fn mapping(args: Args, path: &Path) -> Self {
        let mut statsd = StatsdArgs::defaults();
        statsd.mapping_config = path.display().to_string();
        Self::Statsd {
            args,
            statsd: Box::new(statsd),
        }
    }

    /// A request that reads this rules file as `jmx_exporter` does, standalone or as a Java agent.
    #[must_use]
    pub fn rules(args: Args, path: &Path) -> Self {
        let jmx = JmxArgs {
            listen: "9404".to_owned(),
            file: path.to_owned(),
            agent: true,
        };
        Self::Jmx { args, jmx }
    }

    /// Whether `--check-config` was given, so that the process exits after the check.
    #[must_use]
    pub fn check_only(&self) -> bool {
        matches!(self, Self::Statsd { statsd, .. } if statsd.switches.check_config)
    }
}

// === impl Config ===

impl Config {
    /// Reads all files that the command line names, and checks everything.
    ///
    /// # Errors
    /// The first error, with its location.
    pub fn load(request: &Request, env: &dyn Environment) -> Result<Self, ConfigError> {
        let mut config = match request {
            Request::Own { args, file } => native::load(args, file.as_deref(), env),
            Request::Statsd { args, statsd } => statsd::load(args, statsd),
            Request::Jmx { args, jmx } => jmx::load(args, jmx, env),
        }?;
        let (Request::Own { args, .. } | Request::Statsd { args, .. } | Request::Jmx { args, .. }) =
            request;
        prometheus::add_flags(&mut config, args, env)?;
        for input in &mut config.pulled {
            input.kind.complete_addressing(args.replicas, config.mode);
        }
        pushed::add_otlp_flags(&mut config.ingest, args);
        config.check_addresses()?;
        config.check_expected_images()?;
        config.warnings.extend(config.file_warnings());
        Ok(config)
    }

    /// A configuration without inputs, whose metrics endpoint has no TLS, users or lifecycle requests.
    fn new(mode: Mode, args: &Args, listen: &str, metrics_path: &str) -> Self {
        let web = WebConfig {
            listen: listen.to_owned(),
            metrics_path: metrics_path.to_owned(),
            lifecycle: false,
            tls: None,
            users: Vec::new(),
            connections_max: size(args.connections_max),
        };
        Self {
            mode,
            web,
            ingest: None,
            expects_pushes: false,
            pulled: Vec::new(),
            pod_metrics: args.pod_metrics,
            pod_expect: args.pod_expect.clone(),
            modules: Vec::new(),
            targets: Vec::new(),
            pull: args.pull,
            watched: None,
            warnings: Vec::new(),
            notes: Vec::new(),
        }
    }

    fn check_expected_images(&self) -> Result<(), ConfigError> {
        if !self.pod_metrics && !self.pod_expect.is_empty() {
            return Err(ConfigError::message(
                Location::Flag("pod-expect".to_owned()),
                "the pod's processes are not read: also set --pod-metrics".to_owned(),
            ));
        }
        let is_name = |image: &str| {
            !image.is_empty()
                && image
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        match self.pod_expect.iter().find(|image| !is_name(image)) {
            Some(image) => Err(invalid_flag(
                "pod-expect",
                image,
                "the name of an image without a tag, such as log-sidecar",
            )),
            None => Ok(()),
        }
    }

    /// Checks that no two sockets need the same address.
    fn check_addresses(&self) -> Result<(), ConfigError> {
        let mut tcp = vec![&self.web.listen];
        let mut udp = Vec::new();
        if let Some(plan) = &self.ingest {
            tcp.extend(
                plan.tcp
                    .iter()
                    .chain(&plan.graphite_tcp)
                    .chain(&plan.otlp.listen),
            );
            udp.extend(plan.udp.iter().chain(&plan.graphite_udp));
        }
        for (protocol, mut addresses) in [("TCP", tcp), ("UDP", udp)] {
            // The kernel chooses another port for each socket with port 0.
            addresses.retain(|address| !address.ends_with(":0"));
            addresses.sort_unstable();
            if let Some(pair) = addresses.windows(2).find(|pair| pair[0] == pair[1]) {
                let address = pair[0];
                return Err(ConfigError::message(
                    Location::Start,
                    format!(
                        "the {protocol} address {address} is configured twice: use another port"
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Warnings of mapping and rules files.
    fn file_warnings(&self) -> Vec<String> {
        let pushed = self
            .ingest
            .iter()
            .flat_map(|plan| [&plan.mapping, &plan.graphite_mapping]);
        let pulled = self
            .pulled
            .iter()
            .map(|pulled| &pulled.kind)
            .chain(self.modules.iter().map(|module| &module.kind));
        pushed
            .flat_map(|mapping| &mapping.warnings)
            .chain(pulled.flat_map(PulledKind::warnings))
            .cloned()
            .collect()
    }

    /// Settings that a reload cannot change, except flags: names for the log, and texts that differ if the setting has
    /// changed.
    #[must_use]
    pub fn fixed(&self) -> BTreeMap<&'static str, String> {
        let Some(plan) = &self.ingest else {
            return BTreeMap::new();
        };
        let plan: [(&str, &dyn std::fmt::Debug); 12] = [
            ("udp", &plan.udp),
            ("tcp", &plan.tcp),
            ("unixgram", &plan.unixgram),
            ("unixgram-mode", &plan.unixgram_mode),
            ("graphite udp", &plan.graphite_udp),
            ("graphite tcp", &plan.graphite_tcp),
            ("otlp", &plan.otlp),
            ("read-buffer", &plan.read_buffer),
            ("dialects", &plan.dialects),
            ("cache-size", &plan.cache_size),
            ("relay", &plan.relay),
            ("relay-packet-length", &plan.relay_packet_bytes_max),
        ];
        plan.map(|(name, value)| (name, format!("{value:?}")))
            .into()
    }
}

impl Args {
    fn limits(&self) -> Limits {
        Limits {
            family_series_max: size(self.family_series_max),
            series_max: size(self.series_max),
            bytes_max: size(self.series_bytes_max),
            label_bytes_max: size(self.label_bytes_max),
            overflow: self.overflow,
        }
    }
}

fn invalid_flag(flag: &str, found: &str, expected: &str) -> ConfigError {
    ConfigError::new(Location::Flag(flag.to_owned()), None, found, expected)
}

/// A number of a flag whose range is far below the largest `usize`.
pub(crate) fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// Reads and compiles a mapping file.
///
/// # Errors
/// With the file's name, line and key.
pub(crate) fn mapping(path: &Path) -> Result<Mapping, ConfigError> {
    read_mapping(path, Mapping::parse)
}

fn read_mapping(
    path: &Path,
    parse: fn(&Path, &str) -> Result<Mapping, ConfigError>,
) -> Result<Mapping, ConfigError> {
    let mut mapping = parse(path, &read_file(path)?)?;
    place(path, &mut mapping.warnings);
    Ok(mapping)
}

/// Puts the name of their file before warnings that begin with a line.
fn place(path: &Path, warnings: &mut [String]) {
    for warning in warnings {
        warning.insert_str(0, &format!("{}:", path.display()));
    }
}

/// Whether this is `[HOST]:PORT`; the host is validated only when the address is bound.
pub(crate) fn is_listen(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let bracketed = host.starts_with('[') && host.ends_with(']');
        port.parse::<u16>().is_ok() && (bracketed || !host.contains(':'))
    })
}
