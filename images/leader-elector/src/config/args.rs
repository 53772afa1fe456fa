//! The command line as typed. Every flag has a variable by rule (`LEADER_ELECTOR_<FLAG>`) and a key
//! of the same name in the YAML file.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use management::duration;
use management::settings::listen_address;

/// The flags of leader-elector, which the command line, variables or a YAML file can set.
#[derive(clap::Args, Clone, Debug)]
pub struct Args {
    /// Election name; repeatable. The first is the default for requests that name none
    #[arg(
        long,
        value_name = "NAME",
        default_value = "default",
        value_delimiter = ','
    )]
    pub election: Vec<String>,

    /// Name of this candidate and Raft member. Defaults to POD_NAME, then the hostname
    #[arg(long, value_name = "NAME")]
    pub id: Option<String>,

    /// Where leases are stored: raft, etcd, kubernetes or single (forgets leases at a restart, for tests)
    #[arg(
        long,
        value_name = "BACKEND",
        default_value = "raft",
        hide_possible_values = true
    )]
    pub backend: BackendKind,

    /// Who acquires and renews leases: managed (the application) or auto (the sidecar, while the
    /// application is healthy)
    #[arg(
        long,
        value_name = "MODE",
        default_value = "managed",
        hide_possible_values = true
    )]
    pub mode: Mode,

    /// Default time to live of a lease. The kubernetes backend defaults to 30s
    #[arg(long, value_name = "DURATION", default_value = "15s", value_parser = duration::parse)]
    pub ttl: Duration,

    /// Priority of this candidate. The highest waiting one gets a free lease
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        allow_hyphen_values = true
    )]
    pub priority: i64,

    /// Listen address of the HTTP API
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:4040")]
    pub http: String,

    /// File with the API's bearer token. Required unless --http is a loopback address
    #[arg(long, value_name = "FILE")]
    pub http_token_file: Option<PathBuf>,

    /// Respond to every request with the leader's name, like the Kubernetes leader-elector.
    /// Disables the lease API
    #[arg(long)]
    pub http_names_only: bool,

    /// Fail readiness while leases cannot be acquired, so that Kubernetes sends the pod no traffic
    #[arg(long)]
    pub ready_needs_quorum: bool,

    /// Label this pod KEY=true while its application leads the first election. Works with every
    /// backend
    #[arg(long, value_name = "KEY")]
    pub leader_label: Option<String>,

    /// Namespace of the Lease objects. Defaults to that of the --kubeconfig context, then the
    /// pod's, then `default`
    #[arg(long, value_name = "NAMESPACE")]
    pub election_namespace: Option<String>,

    /// Ignored; accepted for compatibility with the Kubernetes leader-elector
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    pub use_cluster_credentials: Option<bool>,

    /// URL that returns 2xx while the application is healthy (auto mode)
    #[arg(long, value_name = "URL")]
    pub app_health_url: Option<String>,

    /// Local TCP port that accepts connections while the application is healthy (auto mode)
    #[arg(long, value_name = "PORT")]
    pub app_port: Option<u16>,

    /// File that exists while the application is healthy (auto mode)
    #[arg(long, value_name = "FILE")]
    pub app_health_file: Option<PathBuf>,

    /// Interval between health checks (auto mode)
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    pub app_health_interval: Duration,

    /// Consecutive failed health checks before leases are released (auto mode)
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub app_health_failures: u32,

    /// Action when a lease is lost: none, webhook:URL, signal:NAME (such as signal:TERM) or
    /// liveness (fail the liveness probe)
    #[arg(long, value_name = "ACTION", default_value = "none")]
    pub on_lost: OnLost,

    /// Name of the process that --on-lost signals. Requires a shared PID namespace
    #[arg(long, value_name = "NAME")]
    pub signal_process: Option<String>,

    /// How long before a lease expires --on-lost runs. With signal:NAME, SIGKILL follows at expiry
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub stop_margin: Duration,

    /// When stopping or pausing, also keep the leases of auto mode and event streams until they are resigned or expire
    #[arg(long)]
    pub await_resign: bool,

    /// Listen address for other Raft members
    #[arg(long, value_name = "ADDRESS", default_value = "[::]:4041", value_parser = listen_address::parse)]
    pub peer_listen: SocketAddr,

    /// Address that other members use if they cannot discover this one. Defaults to its source
    /// address with the --peer-listen port
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,

    /// All members, including this one, as comma-separated NAME=HOST:PORT
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub peers: Vec<String>,

    /// Member address with {i} for an index from 0, such as 'app-{i}.app.svc:4041'. Requires
    /// --expect
    #[arg(long, value_name = "TEMPLATE")]
    pub peers_template: Option<String>,

    /// DNS name that resolves to all members, such as 'app-headless:4041'. Requires --expect
    #[arg(long, value_name = "HOST:PORT")]
    pub peers_dns: Option<String>,

    /// File with one NAME=HOST:PORT per line, reloaded on change. Requires --expect
    #[arg(long, value_name = "FILE")]
    pub peers_file: Option<PathBuf>,

    /// Name of the Raft group. Members with different names reject each other; unnamed members
    /// accept all
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,

    /// Minimum number of members needed to bootstrap a group
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=99))]
    pub expect: Option<u16>,

    /// Maximum number of voting members. The rest are learners
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub max_voters: u16,

    /// Minimum number of voters that --dead-after and --follow-pods keep, even if unreachable
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub min_voters: u16,

    /// Remove a member that has been unreachable for this long. 0s disables removal
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub dead_after: Duration,

    /// Reassign votes automatically as pods start, stop or leave DNS, and delay readiness until
    /// this member has joined
    #[arg(long)]
    pub follow_pods: bool,

    /// Vote in Raft but never hold a lease, as a tiebreaker for two instances
    #[arg(long)]
    pub witness: bool,

    /// File with a shared secret of at least 16 bytes that authenticates members
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,

    /// PEM certificate of this member, for mutual TLS
    #[arg(long, value_name = "FILE")]
    pub peer_cert: Option<PathBuf>,

    /// PEM private key of --peer-cert
    #[arg(long, value_name = "FILE")]
    pub peer_key: Option<PathBuf>,

    /// PEM certificate of the CA that signs all members' certificates
    #[arg(long, value_name = "FILE")]
    pub peer_ca: Option<PathBuf>,

    /// Disable peer authentication. Anyone who reaches the peer port can join the group
    #[arg(long)]
    pub insecure_peers: bool,

    /// Where to keep the Raft state: disk (in --data-dir) or memory (lost on restart)
    #[arg(
        long,
        value_name = "STORAGE",
        default_value = "disk",
        hide_possible_values = true
    )]
    pub storage: Storage,

    /// Directory for the Raft state
    #[arg(long, value_name = "DIR", default_value = "/var/lib/leader-elector")]
    pub data_dir: PathBuf,

    /// Duration of one Raft tick
    #[arg(long, value_name = "DURATION", default_value = "25ms", value_parser = duration::parse)]
    pub tick: Duration,

    /// Raft election timeout in ticks. The default is capped at half of --ttl
    #[arg(long, value_name = "COUNT", default_value_t = 18, value_parser = clap::value_parser!(u16).range(4..=1000))]
    pub election_ticks: u16,

    /// Raft heartbeat interval in ticks. The default is capped at a third of --election-ticks
    #[arg(long, value_name = "COUNT", default_value_t = 6, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub heartbeat_ticks: u16,

    /// Lower bound for fencing tokens. When changing the backend, set it above all earlier tokens
    #[arg(long, value_name = "TOKEN", default_value_t = 0)]
    pub token_floor: u64,

    /// Comma-separated client URLs of etcd
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    pub etcd_endpoints: Vec<String>,

    /// Prefix of all keys in etcd
    #[arg(long, value_name = "PREFIX", default_value = "/leader-elector/")]
    pub etcd_prefix: String,

    /// PEM certificate of the CA that signs etcd's certificates
    #[arg(long, value_name = "FILE")]
    pub etcd_ca: Option<PathBuf>,

    /// PEM client certificate for etcd
    #[arg(long, value_name = "FILE")]
    pub etcd_cert: Option<PathBuf>,

    /// PEM private key of --etcd-cert
    #[arg(long, value_name = "FILE")]
    pub etcd_key: Option<PathBuf>,

    /// Username for etcd authentication
    #[arg(long, value_name = "NAME")]
    pub etcd_user: Option<String>,

    /// File with the password of --etcd-user
    #[arg(long, value_name = "FILE")]
    pub etcd_password_file: Option<PathBuf>,

    /// Default --ttl for the kubernetes backend, where leases should outlast an API server restart
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    pub kubernetes_default_ttl: Duration,

    /// Kubeconfig file with the API server's address and credentials
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// URL of the Kubernetes API server. Defaults to the pod's cluster
    #[arg(long, value_name = "URL")]
    pub kubernetes_url: Option<String>,

    /// File with the bearer token for the API server. Defaults to the ServiceAccount's
    #[arg(long, value_name = "FILE")]
    pub kubernetes_token_file: Option<PathBuf>,

    /// PEM certificate of the API server's CA. Defaults to the ServiceAccount's
    #[arg(long, value_name = "FILE")]
    pub kubernetes_ca: Option<PathBuf>,
}

/// Where leases are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum BackendKind {
    /// In the group of sidecars, which replicates them with Raft.
    Raft,
    /// In etcd.
    Etcd,
    /// In Lease objects of Kubernetes.
    Kubernetes,
    /// In the memory of this process, to try the API.
    Single,
}

/// Whether the application or the sidecar acquires and renews leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// The application, over HTTP.
    Managed,
    /// The sidecar, while the application passes its health check.
    Auto,
}

/// Where a member keeps the state of its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Storage {
    /// In the directory of `--data-dir`.
    Disk,
    /// In memory. After a restart, the process joins the group as a new member.
    Memory,
}

/// The action when the application loses a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OnLost {
    /// Nothing happens.
    None,
    /// A POST request is sent to this URL.
    Webhook(String),
    /// The application's process gets this signal.
    Signal(String),
    /// The liveness check fails, so that the orchestrator restarts the container.
    Liveness,
}

// === impl OnLost ===

impl std::str::FromStr for OnLost {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(':') {
            None if text == "none" => Ok(Self::None),
            None if text == "liveness" => Ok(Self::Liveness),
            Some(("webhook", url)) if url.starts_with("http") => Ok(Self::Webhook(url.to_owned())),
            Some(("signal", name)) if !name.is_empty() => Ok(Self::Signal(name.to_owned())),
            _ => anyhow::bail!("expected none, webhook:URL, signal:NAME or liveness"),
        }
    }
}
