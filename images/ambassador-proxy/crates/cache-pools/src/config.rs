//! The settings of a pool, with their defaults.
//!
//! The caller reads them from a file and checks them. The names of the fields are the keys of nutcracker's file.

use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use cache_protocol::Protocol;

use crate::index::{PerServer, ServerIndex, TableIndex};
use crate::placement::{self, Member, Placement, Rules};

/// How to handle requests that nutcracker refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compat {
    /// Close the connection without a reply, as nutcracker does.
    Strict,
    /// Serve the request, or reply with an error. The connection stays open.
    Friendly,
}

/// How to handle requests for the keys of an ejected server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EjectMode {
    /// Send them to the other servers, as nutcracker does.
    Remap,
    /// Reply with an error until the server works again.
    FailFast,
}

/// The address on which clients connect to a pool.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Listen {
    /// A TCP port.
    Tcp {
        /// Host name or IP address, without brackets.
        host: String,
        /// From 1 to 65535.
        port: u16,
    },
    /// A socket in the file system.
    Unix {
        /// Absolute path, shorter than 108 bytes.
        path: PathBuf,
        /// Permissions of the socket. `None` leaves those that the kernel sets.
        mode: Option<u32>,
    },
}

/// The address of a server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Address {
    /// A TCP port.
    Tcp {
        /// Host name or IP address, without brackets.
        host: String,
        /// From 1 to 65535.
        port: u16,
    },
    /// A Unix socket, with its absolute path of at most 107 bytes.
    Unix(PathBuf),
}

/// The password of a pool. It prints as `***`, so that it cannot be logged by accident.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

/// One server of a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    /// The name of the server in the file. Without a name: `host:port`, `host` if the port is 11211, or `/path:`.
    ///
    /// The label decides which keys the server has, and is its name in the statistics. No other server of the pool has
    /// the same label.
    pub label: String,
    /// Whether the server has a name in the file.
    pub name_given: bool,
    /// Where the proxy connects to the server.
    pub address: Address,
    /// Relative weight, from 1 to 2^31 - 1.
    pub weight: u32,
    /// Line in the file, from 1.
    pub line: u64,
}

/// Slots of a Redis Cluster that one server has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotRange {
    /// The slots, from 0 to 16383.
    pub slots: RangeInclusive<u16>,
    /// Index in [`PoolConfig::servers`].
    pub server: ServerIndex,
}

/// How the caller of the core encrypts connections to servers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsConfig {
    /// File with the trusted CA certificates. `None` means the system's CA bundle.
    pub ca: Option<PathBuf>,
    /// File with the certificate that the proxy presents to servers. Set together with `key`.
    pub cert: Option<PathBuf>,
    /// File with the private key of `cert`.
    pub key: Option<PathBuf>,
    /// The name that the certificates of servers must have. `None` means the host of each server.
    pub server_name: Option<String>,
}

/// A pool, with valid values and all defaults.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolConfig {
    /// Name of the pool. No other pool has the same name.
    pub name: String,
    /// Line of the name in the file, from 1.
    pub line: u64,
    /// The address on which clients connect. No other pool has the same one.
    pub listen: Listen,
    /// The protocol of clients and servers.
    pub protocol: Protocol,
    /// How the server of a key is found.
    pub rules: Rules,
    /// Longest time to connect to a server, and to wait for each reply. `None` means no limit.
    pub timeout: Option<Duration>,
    /// How many new clients the kernel queues until the proxy accepts them.
    pub backlog: u32,
    /// Maximum number of clients. 0 means no limit.
    pub client_connections: u32,
    /// Whether TCP keep-alive probes are sent to clients.
    pub tcpkeepalive: bool,
    /// Whether other processes may listen on the same port (`SO_REUSEPORT`).
    pub reuseport: bool,
    /// Whether the proxy connects to all servers when it starts.
    pub preconnect: bool,
    /// Password that clients must send, and that the proxy sends to servers.
    pub redis_auth: Option<Password>,
    /// The passwords in `client_password_file`. A client needs one of them, and servers get none.
    pub client_passwords: Vec<Password>,
    /// Redis user that belongs to `redis_auth`, for clients and for servers.
    pub redis_user: Option<String>,
    /// Number of the database that is used on the servers.
    pub redis_db: u32,
    /// Number of connections to each server, at least 1.
    pub server_connections: u32,
    /// Whether servers that fail too often are ejected, so that they get no requests for a while.
    pub auto_eject_hosts: bool,
    /// How long an ejected server gets no requests before it is tried again.
    pub server_retry_timeout: Duration,
    /// How many failures in a row eject a server. 0 means the same as 1.
    pub server_failure_limit: u32,
    /// The servers in the order of nutcracker: shorter labels first, and those of equal length by their bytes.
    pub servers: PerServer<ServerConfig>,
    /// How to handle requests that nutcracker refuses.
    pub compat: Compat,
    /// How to handle requests for the keys of an ejected server.
    pub eject_mode: EjectMode,
    /// Whether clients may change to RESP3 with `HELLO 3`.
    pub resp3: bool,
    /// Whether memcached's command `flush_all` is sent to all servers. Otherwise it is refused.
    pub flush_all: bool,
    /// Whether a memcached read that fails gets the reply for a miss instead of an error.
    pub miss_on_read_error: bool,
    /// Longest request of a client, in bytes.
    pub request_max: u64,
    /// Maximum number of dedicated server connections, across all workers.
    pub own_connections: u32,
    /// Whether a transaction with keys on several servers runs as one transaction on each. Otherwise it is refused.
    pub split_transactions: bool,
    /// Whether `KEYS`, `DBSIZE` and `FLUSHDB` are sent to all servers.
    pub keyspace_commands: bool,
    /// Whether each client has a dedicated connection to the only server, and all commands pass unchanged.
    pub passthrough: bool,
    /// Whether a request that meets a lost server or `CLUSTERDOWN` closes its client's connection.
    pub disconnect_on_server_loss: bool,
    /// Whether the requests that a pause holds are dropped if their Redis client closes its sending side.
    pub drop_abandoned_requests: bool,
    /// Whether the servers are nodes of a Redis Cluster. The caller queries the cluster for its primaries, and then
    /// gives the core a configuration with these as `servers`.
    pub cluster: bool,
    /// Which server of a cluster has which slots. Empty until a node has responded.
    pub slots: Vec<SlotRange>,
    /// The name under which Sentinels know the primary. The caller queries the Sentinels, and then gives the core a
    /// configuration with the primary as its only server.
    pub sentinel: Option<String>,
    /// Shards whose primaries the Sentinels know, each with an [`Address::unknown_primary`]. The caller gives the core
    /// a configuration with these as `servers`, at the addresses that it has found.
    pub sentinel_shards: PerServer<ServerConfig>,
    /// Whether read-only commands go to replicas. The caller finds these, and appends them to `servers`.
    pub read_from_replicas: bool,
    /// For each replica at the end of `servers`: the index of its primary.
    pub replica_of: Vec<ServerIndex>,
    /// Redis user that belongs to `sentinel_password_file`.
    pub sentinel_user: Option<String>,
    /// File with the password of the Sentinels.
    pub sentinel_password_file: Option<PathBuf>,
    /// `None` if connections to the servers are not encrypted.
    pub tls: Option<TlsConfig>,
    /// Redis user that belongs to `server_password_file`.
    pub server_user: Option<String>,
    /// File with the password of the servers, which replaces `redis_auth` for them. The caller authenticates with it
    /// before it reports a connection as up, so the core must not send `RESET`, which logs out.
    pub server_password_file: Option<PathBuf>,
    /// Whether a pool with `server_password_file` may serve other machines without a password.
    pub open_to_network: bool,
}

// === impl Address, Listen ===

impl Address {
    /// Stands for the primary that Sentinels know under this name, until one of them has responded.
    pub fn unknown_primary(name: &str) -> Address {
        Address::Tcp {
            host: name.to_owned(),
            port: 0,
        }
    }

    /// The name that was given to [`Address::unknown_primary`].
    pub fn primary_name(&self) -> Option<&str> {
        match self {
            Address::Tcp { host, port: 0 } => Some(host),
            _ => None,
        }
    }

    /// Whether this address stands for a primary that no Sentinel has named yet.
    pub fn is_unknown_primary(&self) -> bool {
        self.primary_name().is_some()
    }
}

impl Listen {
    /// Whether only programs on this machine or in this pod can connect.
    pub fn is_local(&self) -> bool {
        match self {
            Listen::Tcp { host, .. } => match host.parse::<IpAddr>() {
                Ok(address) => address.to_canonical().is_loopback(),
                Err(_) => host.eq_ignore_ascii_case("localhost"),
            },
            Listen::Unix { .. } => true,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Tcp { host, port } => write_host(f, host, *port),
            Address::Unix(path) => write!(f, "{}", path.display()),
        }
    }
}

impl fmt::Display for Listen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Listen::Tcp { host, port } => write_host(f, host, *port),
            Listen::Unix { path, .. } => write!(f, "{}", path.display()),
        }
    }
}

fn write_host(f: &mut fmt::Formatter<'_>, host: &str, port: u16) -> fmt::Result {
    if host.contains(':') {
        write!(f, "[{host}]:{port}")
    } else {
        write!(f, "{host}:{port}")
    }
}

// === impl Password ===

impl Password {
    /// Compares all bytes, so that the duration does not reveal how many of them were right.
    pub fn matches(&self, given: &[u8]) -> bool {
        subtle::ConstantTimeEq::ct_eq(self.0.as_bytes(), given).into()
    }

    /// Returns the password itself. This is the only way to get it, so a search for `expose` finds all uses.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl From<String> for Password {
    fn from(text: String) -> Password {
        Password(text)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

// === impl PoolConfig ===

/// The defaults of all keys of a pool. The name, the address and the servers have no default: they are empty.
impl Default for PoolConfig {
    fn default() -> PoolConfig {
        PoolConfig {
            name: String::new(),
            line: 1,
            listen: Listen::Unix {
                path: PathBuf::new(),
                mode: None,
            },
            protocol: Protocol::Memcache,
            rules: Rules::default(),
            timeout: None,
            backlog: 512,
            client_connections: 0,
            tcpkeepalive: true,
            reuseport: false,
            preconnect: false,
            redis_auth: None,
            client_passwords: Vec::new(),
            redis_user: None,
            redis_db: 0,
            server_connections: 1,
            auto_eject_hosts: false,
            server_retry_timeout: Duration::from_secs(30),
            server_failure_limit: 2,
            servers: PerServer::default(),
            compat: Compat::Friendly,
            eject_mode: EjectMode::Remap,
            resp3: true,
            flush_all: false,
            miss_on_read_error: false,
            request_max: 1 << 30,
            own_connections: 4096,
            split_transactions: false,
            keyspace_commands: false,
            passthrough: false,
            disconnect_on_server_loss: false,
            drop_abandoned_requests: true,
            cluster: false,
            slots: Vec::new(),
            sentinel: None,
            read_from_replicas: false,
            replica_of: Vec::new(),
            sentinel_shards: PerServer::default(),
            sentinel_user: None,
            sentinel_password_file: None,
            tls: None,
            server_user: None,
            server_password_file: None,
            open_to_network: false,
        }
    }
}

impl PoolConfig {
    /// Whether clients must authenticate with the proxy.
    pub fn requires_password(&self) -> bool {
        self.redis_auth.is_some() || !self.client_passwords.is_empty()
    }

    /// Whether the proxy authenticates with the servers.
    pub fn has_password(&self) -> bool {
        self.redis_auth.is_some() || self.server_password_file.is_some()
    }

    /// Whether the pool's servers are discovered from Sentinels or cluster nodes.
    pub fn has_discovery(&self) -> bool {
        self.cluster || self.has_sentinels()
    }

    /// Whether Sentinels name the primary of the pool, or those of its shards.
    pub fn has_sentinels(&self) -> bool {
        self.sentinel.is_some() || !self.sentinel_shards.is_empty()
    }

    /// The pool with its Sentinel-managed shards as servers. `None` if it has none.
    pub fn with_shards_as_servers(&self) -> Option<PoolConfig> {
        (!self.sentinel_shards.is_empty()).then(|| PoolConfig {
            servers: self.sentinel_shards.clone(),
            ..self.clone()
        })
    }

    /// The servers that own keys, which are all but the replicas.
    #[inline]
    pub fn primaries(&self) -> &[ServerConfig] {
        &self.servers.as_slice()[..self.servers.len() - self.replica_of.len()]
    }

    /// The primary that a server follows. `None` if the server is a primary itself.
    pub fn primary_of_replica(&self, server: ServerIndex) -> Option<ServerIndex> {
        let position = server.position().checked_sub(self.primaries().len())?;
        self.replica_of.get(position).copied()
    }

    /// The index of the first primary for which `predicate` is true.
    pub fn find_primary(
        &self,
        predicate: impl FnMut(&ServerConfig) -> bool,
    ) -> Option<ServerIndex> {
        self.primaries()
            .iter()
            .position(predicate)
            .map(ServerIndex::new)
    }

    /// Whether the server with this index is a replica.
    pub fn is_replica(&self, server: ServerIndex) -> bool {
        server.position() >= self.primaries().len()
    }

    /// The labels and weights of the primaries, which decide where keys are.
    pub fn members(&self) -> Vec<Member> {
        self.primaries()
            .iter()
            .map(|server| Member {
                label: server.label.clone(),
                weight: server.weight,
            })
            .collect()
    }

    /// The sum of the weights of all servers.
    pub fn total_weight(&self) -> u64 {
        self.servers
            .iter()
            .map(|server| u64::from(server.weight))
            .sum()
    }

    /// Where keys are while no server is ejected.
    pub fn placement(&self) -> Placement {
        Placement::new(self.rules, self.members())
    }

    /// The share of keys, from 0 to 1, that have another server with the configuration `new`. A server with another
    /// label or address counts as another one.
    pub fn moved_share(&self, new: &PoolConfig) -> f64 {
        placement::moved_share_by(&self.placement(), &new.placement(), |before, after| {
            let old_server = &self.servers[before];
            let new_server = &new.servers[after];
            old_server.label == new_server.label && old_server.address == new_server.address
        })
    }
}
