//! The command line as typed. Every flag has a variable by rule (`LEADER_ELECTOR_<FLAG>`) and a key
//! of the same name in the YAML file.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use management::duration;

/// The flags of leader-elector, which the command line, variables or a YAML file can set.
#[derive(clap::Args, Clone, Debug)]
pub struct Args {
    /// Name of an election. Requests that name no election mean the first one. Repeat the flag for
    /// more
    #[arg(
        long,
        value_name = "NAME",
        default_value = "default",
        value_delimiter = ','
    )]
    pub election: Vec<String>,

    /// Name of this candidate and of this sidecar in its group. The default is the variable
    /// POD_NAME, and then the host name
    #[arg(long, value_name = "NAME")]
    pub id: Option<String>,

    /// Where leases are stored: raft (the group of sidecars itself), etcd, kubernetes or single (in
    /// this process, to try it)
    #[arg(long, value_name = "BACKEND", default_value = "raft")]
    pub backend: BackendKind,

    /// managed: the application acquires and renews leases over HTTP. auto: the sidecar does this
    /// while the application passes its health check
    #[arg(long, value_name = "MODE", default_value = "managed")]
    pub mode: Mode,

    /// How long a lease lasts without a renewal, unless the application asks for another time
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub ttl: Duration,

    /// Priority of this candidate. When a lease becomes free, the waiting candidate with the
    /// highest number gets it
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 0,
        allow_hyphen_values = true
    )]
    pub priority: i64,

    /// Address of the HTTP API that the application uses
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:4040")]
    pub http: String,

    /// File with the bearer token that clients of the HTTP API must send. Required if other
    /// machines can reach --http
    #[arg(long, value_name = "FILE")]
    pub http_token_file: Option<PathBuf>,

    /// Answer every request with the leader's name, as the Kubernetes leader-elector does.
    /// Applications can then neither acquire nor renew leases
    #[arg(long)]
    pub http_names_only: bool,

    /// Fail the readiness check while leases cannot be acquired, for example because most members
    /// are down. Kubernetes then sends the pod no traffic
    #[arg(long)]
    pub ready_needs_quorum: bool,

    /// Keep the label KEY=true on this Kubernetes pod while its application leads the first
    /// election, so that a Service can select the leader. Works with every backend
    #[arg(long, value_name = "KEY")]
    pub leader_label: Option<String>,

    /// Kubernetes namespace of the Lease objects (backend kubernetes). The default is the namespace
    /// of the current context in --kubeconfig, then that of the pod, and then `default`
    #[arg(long, value_name = "NAMESPACE")]
    pub election_namespace: Option<String>,

    /// Has no effect. Accepted because the Kubernetes leader-elector has this flag
    #[arg(long, num_args = 0..=1, default_missing_value = "true", require_equals = true)]
    pub use_cluster_credentials: Option<bool>,

    /// URL that answers with a status of 2xx while the application is healthy (mode auto)
    #[arg(long, value_name = "URL")]
    pub app_health_url: Option<String>,

    /// TCP port on localhost that accepts connections while the application is healthy (mode auto)
    #[arg(long, value_name = "PORT")]
    pub app_port: Option<u16>,

    /// File that exists while the application is healthy (mode auto)
    #[arg(long, value_name = "FILE")]
    pub app_health_file: Option<PathBuf>,

    /// Pause between two health checks of the application (mode auto)
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    pub app_health_interval: Duration,

    /// Failed health checks in a row after which the application gives up its leases (mode auto)
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    pub app_health_failures: u32,

    /// Action when the application loses a lease: none, webhook:URL (send a POST request),
    /// signal:NAME (send a signal, such as signal:TERM) or liveness (fail the liveness check, so
    /// that the pod is restarted)
    #[arg(long, value_name = "ACTION", default_value = "none")]
    pub on_lost: OnLost,

    /// Name of the application's process, which gets the signal of --on-lost. The sidecar must
    /// share its process namespace
    #[arg(long, value_name = "NAME")]
    pub signal_process: Option<String>,

    /// How long before a lease expires the action of --on-lost starts, so that the application can
    /// stop in time. With signal:NAME, the application is killed when the lease expires
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub stop_margin: Duration,

    /// Address of the peer port, where the other members connect
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:4041")]
    pub peer_listen: SocketAddr,

    /// Address at which the other members reach this one, for members that cannot find it by
    /// themselves. The default is the address from which it connects, with the port of
    /// --peer-listen
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise: Option<String>,

    /// All members of the group as NAME=HOST:PORT, separated by commas, with this one
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub peers: Vec<String>,

    /// Address of the members with {i} for their numbers from 0, such as 'app-{i}.app.svc:4041'.
    /// Needs --expect
    #[arg(long, value_name = "TEMPLATE")]
    pub peers_template: Option<String>,

    /// DNS name that has the addresses of all members, such as 'app-headless:4041'. Needs --expect
    #[arg(long, value_name = "HOST:PORT")]
    pub peers_dns: Option<String>,

    /// File with a member as NAME=HOST:PORT on each line, which is read again when it changes.
    /// Needs --expect
    #[arg(long, value_name = "FILE")]
    pub peers_file: Option<PathBuf>,

    /// Name of the Raft group. Members with different names refuse each other, and a member without a name accepts all
    #[arg(long, value_name = "NAME")]
    pub group: Option<String>,

    /// Minimum number of members that a new group starts with. The group is bootstrapped when all members in the peer
    /// list have found each other and none has data
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..=99))]
    pub expect: Option<u16>,

    /// Maximum number of members that vote. Further members keep a copy of the leases and pass
    /// requests on
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub max_voters: u16,

    /// Number of voting members that --dead-after and --follow-pods leave in the group, even if they do not answer
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub min_voters: u16,

    /// Remove a member from the group when it has not answered for this time. --min-voters of them
    /// always stay. 0s never removes a member
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = duration::parse)]
    pub dead_after: Duration,

    /// Let the group follow its pods through rollouts and scaling: a member that stops, or has left DNS and is
    /// silent, gives up its vote. A new member is ready when it has the vote that the group needs
    #[arg(long)]
    pub follow_pods: bool,

    /// Take part in votes without an application. A witness never holds a lease. Useful as the
    /// third member of two instances
    #[arg(long)]
    pub witness: bool,

    /// File with a secret of at least 16 bytes that all members share, to authenticate each other
    #[arg(long, value_name = "FILE")]
    pub peer_secret_file: Option<PathBuf>,

    /// Certificate of this member in PEM format, for TLS between members
    #[arg(long, value_name = "FILE")]
    pub peer_cert: Option<PathBuf>,

    /// Private key of --peer-cert in PEM format
    #[arg(long, value_name = "FILE")]
    pub peer_key: Option<PathBuf>,

    /// Certificate of the authority that signs the certificates of all members, in PEM format
    #[arg(long, value_name = "FILE")]
    pub peer_ca: Option<PathBuf>,

    /// Do not authenticate members. Every process that reaches the peer port can then join the
    /// group
    #[arg(long)]
    pub insecure_peers: bool,

    /// Where this member keeps the state of the group: disk (in --data-dir) or memory (lost at a
    /// restart)
    #[arg(long, value_name = "STORAGE", default_value = "disk")]
    pub storage: Storage,

    /// Folder in which this member keeps the state of the group
    #[arg(long, value_name = "FOLDER", default_value = "/var/lib/leader-elector")]
    pub data_dir: PathBuf,

    /// Unit of time for --election-ticks and --heartbeat-ticks
    #[arg(long, value_name = "DURATION", default_value = "25ms", value_parser = duration::parse)]
    pub tick: Duration,

    /// Ticks without a heartbeat after which members elect a new Raft leader for their group. The default is lower if
    /// half of --ttl is shorter
    #[arg(long, value_name = "COUNT", default_value_t = 18, value_parser = clap::value_parser!(u16).range(4..=1000))]
    pub election_ticks: u16,

    /// Ticks between two heartbeats of the group's Raft leader. The default is at most a third of --election-ticks
    #[arg(long, value_name = "COUNT", default_value_t = 6, value_parser = clap::value_parser!(u16).range(1..=100))]
    pub heartbeat_ticks: u16,

    /// Lowest fencing token that may be given. After a change of the backend, set it above all
    /// earlier tokens
    #[arg(long, value_name = "TOKEN", default_value_t = 0)]
    pub token_floor: u64,

    /// Client URLs of etcd, separated by commas (backend etcd)
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    pub etcd_endpoints: Vec<String>,

    /// Prefix of all keys that this program writes to etcd (backend etcd)
    #[arg(long, value_name = "PREFIX", default_value = "/leader-elector/")]
    pub etcd_prefix: String,

    /// Certificate of the authority that signs etcd's certificates, in PEM format (backend etcd)
    #[arg(long, value_name = "FILE")]
    pub etcd_ca: Option<PathBuf>,

    /// Client certificate for etcd in PEM format (backend etcd)
    #[arg(long, value_name = "FILE")]
    pub etcd_cert: Option<PathBuf>,

    /// Private key of --etcd-cert in PEM format (backend etcd)
    #[arg(long, value_name = "FILE")]
    pub etcd_key: Option<PathBuf>,

    /// User of etcd, if its authentication is on (backend etcd)
    #[arg(long, value_name = "NAME")]
    pub etcd_user: Option<String>,

    /// File with the password of --etcd-user (backend etcd)
    #[arg(long, value_name = "FILE")]
    pub etcd_password_file: Option<PathBuf>,

    /// Default of --ttl with the backend kubernetes, where a lease should outlast a restart of the API server. Other
    /// backends ignore it
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    pub kubernetes_default_ttl: Option<Duration>,

    /// Kubeconfig file with the address and the credentials of the Kubernetes API server (backend
    /// kubernetes)
    #[arg(long, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,

    /// URL of the Kubernetes API server (backend kubernetes). The default is the server of the
    /// pod's cluster
    #[arg(long, value_name = "URL")]
    pub kubernetes_url: Option<String>,

    /// File with the bearer token for the Kubernetes API server (backend kubernetes). The default
    /// is the token of the pod's service account
    #[arg(long, value_name = "FILE")]
    pub kubernetes_token_file: Option<PathBuf>,

    /// Certificate of the authority that signs the API server's certificate, in PEM format (backend
    /// kubernetes). The default is the one in the pod's service account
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
    /// In the folder of `--data-dir`.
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
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.split_once(':') {
            None if text == "none" => Ok(Self::None),
            None if text == "liveness" => Ok(Self::Liveness),
            Some(("webhook", url)) if url.starts_with("http") => Ok(Self::Webhook(url.to_owned())),
            Some(("signal", name)) if !name.is_empty() => Ok(Self::Signal(name.to_owned())),
            _ => Err("expected none, webhook:URL, signal:NAME or liveness"),
        }
    }
}
