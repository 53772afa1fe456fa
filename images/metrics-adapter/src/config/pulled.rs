//! Settings of pulled inputs and of modules for `/probe`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use exposition::source::{INPUT, REPLICA};
use jmx::attach::Selector;
use jmx::session::Target;
use jmx_rules::JmxConfig;
use statsd::mapping::Mapping;

use super::remote::{Addressing, Remote};
use super::{Fingerprint, Mode};

/// A pulled input.
#[derive(Clone, Debug)]
pub struct PulledConfig {
    /// Name of the input. If there are several inputs, it is also the value of their label `input`.
    pub name: String,
    /// Labels of all its series.
    pub labels: Vec<(String, String)>,
    /// Type and address of the input.
    pub kind: PulledKind,
    /// Scrape timeout. A scraper can only shorten it.
    pub timeout: Option<Duration>,
    /// Delay between process start and the first scrape.
    pub start_delay: Duration,
    /// Changes with the configuration of the input.
    pub fingerprint: Fingerprint,
}

/// Type and address of a pulled input.
#[derive(Clone, Debug)]
pub enum PulledKind {
    /// A JVM over RMI.
    Jmx {
        /// The JVM's address and credentials.
        target: Target,
        /// Whether the addresses of the target's host are separate JVMs.
        addressing: Addressing,
        /// Rules file, which selects beans and names metrics.
        rules: Arc<JmxConfig>,
    },
    /// A JVM in the same PID namespace.
    Attach {
        process: Selector,
        /// Rules file, which selects beans and names metrics.
        rules: Arc<JmxConfig>,
    },
    /// A JVM with a Jolokia agent.
    Jolokia {
        /// The agent's URL and credentials.
        remote: Remote,
        /// Rules file, which selects beans and names metrics.
        rules: Arc<JmxConfig>,
    },
    /// A document.
    Json(JsonConfig),
    /// A page in Prometheus' text format or OpenMetrics.
    Prometheus {
        /// The page's URL and credentials.
        remote: Remote,
        /// Whether `--pod-metrics` has found the page.
        is_sidecar: bool,
    },
}

/// A document whose numbers are wanted.
#[derive(Clone, Debug)]
pub struct JsonConfig {
    /// The document's URL and credentials.
    pub remote: Remote,
    /// Mapping of paths in the document to metrics.
    pub mapping: Arc<Mapping>,
    /// Put before every path.
    pub prefix: String,
    /// Leave out what no rule matches.
    pub strict: bool,
}

/// A module of `/probe`.
#[derive(Clone, Debug)]
pub struct ModuleConfig {
    pub name: String,
    /// Type of the targets. Host and port are replaced by those of the target.
    pub kind: PulledKind,
    /// Changes with the configuration of the module.
    pub fingerprint: Fingerprint,
}

// === impl PulledConfig ===

impl PulledConfig {
    /// The input for one of our processes in the pod. A process that has never run has no address.
    pub(crate) fn sidecar(name: String, admin: Option<SocketAddr>) -> Self {
        let remote = Remote {
            url: admin.map_or_default(|admin| format!("http://{admin}/metrics")),
            credentials: None,
            headers: Vec::new(),
            tls: None,
            addressing: Addressing::OneServer,
        };
        Self {
            labels: vec![(INPUT.to_owned(), name.clone())],
            name,
            kind: PulledKind::Prometheus {
                remote,
                is_sidecar: true,
            },
            timeout: None,
            start_delay: Duration::ZERO,
            fingerprint: Fingerprint::default(),
        }
    }

    /// The input for one address of this input's host.
    pub(crate) fn replica_at(&self, address: SocketAddr) -> Self {
        let mut replica = self.clone();
        for (name, _) in replica
            .labels
            .iter_mut()
            .filter(|(name, _)| name == REPLICA)
        {
            name.insert_str(0, "exported_");
        }
        replica
            .labels
            .push((REPLICA.to_owned(), address.ip().to_string()));
        match &mut replica.kind {
            PulledKind::Jmx {
                target, addressing, ..
            } => {
                *addressing = Addressing::Replica(address);
                target.host = address.ip().to_string();
                // Replicas often advertise the name of their service, which leads to any of them.
                target.advertised_host = false;
            }
            PulledKind::Jolokia { remote, .. }
            | PulledKind::Prometheus { remote, .. }
            | PulledKind::Json(JsonConfig { remote, .. }) => {
                remote.addressing = Addressing::Replica(address);
            }
            PulledKind::Attach { .. } => {}
        }
        replica
    }

    /// The value of the label `replica`, for the result of [`Self::replica_at`].
    pub(crate) fn replica(&self) -> Option<String> {
        match self.kind.addressing() {
            Addressing::Replica(address) => Some(address.ip().to_string()),
            _ => None,
        }
    }

    /// The input's name for messages, followed by the replica's address if the input has replicas.
    pub(crate) fn title(&self) -> String {
        match self.replica() {
            Some(replica) => format!("{} at {replica}", self.name),
            None => self.name.clone(),
        }
    }

    /// The value of the label `input`, where the series have it.
    pub(crate) fn input_label(&self) -> &str {
        self.labels
            .iter()
            .find(|(name, _)| name == INPUT)
            .map_or(&self.name, |(_, value)| value)
    }

    /// Whether an input made of the other would be the same.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        // Labels may come from there being other inputs.
        self.name == other.name
            && self.labels == other.labels
            && self.fingerprint == other.fingerprint
    }
}

// === impl PulledKind ===

impl PulledKind {
    pub(crate) fn is_prometheus(&self) -> bool {
        matches!(self, Self::Prometheus { .. })
    }

    pub(crate) fn is_sidecar(&self) -> bool {
        matches!(
            self,
            Self::Prometheus {
                is_sidecar: true,
                ..
            }
        )
    }

    /// The `host:port` that the input connects to. `None` if it names one process in another way.
    pub(crate) fn authority(&self) -> Option<String> {
        match self {
            Self::Jolokia { remote, .. } | Self::Prometheus { remote, .. } => remote.authority(),
            Self::Json(json) => json.remote.authority(),
            Self::Attach { .. } => None,
            Self::Jmx { target, .. } if target.stub.is_some() || target.host.is_empty() => None,
            Self::Jmx { target, .. } if target.host.contains(':') => {
                Some(format!("[{}]:{}", target.host, target.port))
            }
            Self::Jmx { target, .. } => Some(format!("{}:{}", target.host, target.port)),
        }
    }

    pub(crate) fn addressing(&self) -> Addressing {
        match self {
            Self::Jolokia { remote, .. } | Self::Prometheus { remote, .. } => remote.addressing,
            Self::Json(json) => json.remote.addressing,
            Self::Jmx { addressing, .. } => *addressing,
            Self::Attach { .. } => Addressing::OneServer,
        }
    }

    /// Decides the addressing of an input without the key `replicas`, unless only DNS can.
    pub(super) fn complete_addressing(&mut self, flag: Option<bool>, mode: Mode) {
        let host = self.authority().unwrap_or_default().to_ascii_lowercase();
        let (addressing, is_https) = match self {
            Self::Jolokia { remote, .. }
            | Self::Prometheus { remote, .. }
            | Self::Json(JsonConfig { remote, .. }) => {
                (&mut remote.addressing, remote.tls.is_some())
            }
            Self::Jmx { addressing, .. } => (addressing, false),
            Self::Attach { .. } => return,
        };
        let is_one_server = mode != Mode::Own || is_https || host.starts_with("localhost:");
        if *addressing == Addressing::Unstated {
            *addressing = match flag {
                Some(true) => Addressing::Replicas,
                None if !is_one_server => Addressing::Unstated,
                _ => Addressing::OneServer,
            };
        }
    }

    /// The remedy that the status shows for a failed scrape.
    #[must_use]
    pub fn remedy(&self) -> &'static str {
        match self {
            _ if self.is_sidecar() => "run `ctl pod`, and read the log of the sidecar's container",
            Self::Prometheus { .. } => {
                "check that the source runs, that its URL returns metrics in time, and the input's credentials"
            }
            Self::Json(..) => {
                "check that the application runs, that the URL returns JSON, and the input's credentials"
            }
            _ => "check that the application runs, and the input's address and credentials",
        }
    }

    /// The rules of a kind that has beans.
    #[must_use]
    pub fn rules(&self) -> Option<&JmxConfig> {
        match self {
            Self::Jmx { rules, .. } | Self::Attach { rules, .. } | Self::Jolokia { rules, .. } => {
                Some(rules)
            }
            Self::Json(_) | Self::Prometheus { .. } => None,
        }
    }

    /// Warnings of the rules file or mapping.
    pub(super) fn warnings(&self) -> &[String] {
        match self {
            Self::Json(json) => &json.mapping.warnings,
            _ => self.rules().map_or(&[], |rules| &rules.warnings),
        }
    }

    /// The source of the metrics, as it is shown to people.
    #[must_use]
    pub fn address(&self) -> String {
        match self {
            Self::Jmx { target, .. } if target.host.is_empty() => "no address".to_owned(),
            Self::Jmx { target, .. } => format!("{}:{}", target.host, target.port),
            Self::Attach { process, .. } => match process {
                Selector::Pid(pid) => format!("process {pid}"),
                Selector::Pattern(part) => format!("process {part}"),
            },
            Self::Jolokia { remote, .. } | Self::Prometheus { remote, .. } => remote.origin(),
            Self::Json(json) => json.remote.origin(),
        }
    }

    /// Returns the same input with another host and port.
    #[must_use]
    pub fn at(&self, host: &str, port: u16) -> Self {
        let mut other = self.clone();
        match &mut other {
            Self::Jmx { target, .. } => {
                target.host = host.to_owned();
                target.port = port;
                target.stub = None;
            }
            Self::Attach { .. } => {}
            Self::Jolokia { remote, .. } | Self::Prometheus { remote, .. } => {
                remote.place(host, port)
            }
            Self::Json(json) => json.remote.place(host, port),
        }
        other
    }
}
