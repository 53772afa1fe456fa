//! The configuration: the file of nutcracker with some more keys, and the command line.
//!
//! A [`PoolConfig`] is always valid: all values were checked, and missing ones have their defaults.
//!
//! A file that nutcracker accepts has the same meaning here. Mistakes that nutcracker does not notice, such as numbers
//! that are too large or empty names, are errors. Each error has the file, the line, the key, the value found and the
//! value expected.

pub mod args;
mod keys;
pub mod lint;
mod pools;
#[cfg(test)]
mod tests;
mod values;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use management::settings::{ProcessEnvironment, yaml};
use management::{ConfigError, FileSettings, Invocation, LoadError, Secret};

pub use keys::{POOL_KEYS, PoolKey};
pub use pools::{SETTINGS_KEY, parse_pools};

use crate::IMAGE;
use crate::placement::{self, Member, Placement, Rules};

/// Reads the settings of the process from the command line, the environment and the configuration file.
///
/// # Errors
/// A setting or the configuration file is not valid.
pub fn load() -> Result<Invocation<args::Args>, LoadError> {
    management::load(
        &IMAGE,
        args::command(),
        std::env::args_os(),
        &ProcessEnvironment,
        |path| {
            if path == Path::new(args::CONFIG_FILE) && !path.exists() {
                // The default file may be missing, because commands such as `-V` need none.
                return Ok(FileSettings::default());
            }
            Ok(Config::load(path)?.settings)
        },
    )
}

/// The protocol of a pool, for clients and servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Protocol {
    /// RESP, with the setting `redis: true`.
    Redis,
    /// The text protocol of memcached.
    Memcache,
}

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
    pub address: Address,
    /// Relative weight, from 1 to 2^31 - 1.
    pub weight: u32,
    /// Line in the file, from 1.
    pub line: u64,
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
    pub protocol: Protocol,
    /// How the server of a key is found.
    pub rules: Rules,
    /// Longest time to connect to a server, and to wait for each reply. `None` means no limit.
    pub timeout: Option<Duration>,
    /// How many new clients the kernel queues until the proxy accepts them.
    pub backlog: u32,
    /// Most clients at the same time. 0 means no limit.
    pub client_connections: u32,
    /// Whether TCP keep-alive probes are sent to clients.
    pub tcpkeepalive: bool,
    /// Whether other processes may listen on the same port (`SO_REUSEPORT`).
    pub reuseport: bool,
    /// Whether the proxy connects to all servers when it starts.
    pub preconnect: bool,
    /// Password that clients must send, and that the proxy sends to servers.
    pub redis_auth: Option<Secret>,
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
    pub servers: Vec<ServerConfig>,
    /// How to handle requests that nutcracker refuses.
    pub compat: Compat,
    /// How to handle requests for the keys of an ejected server.
    pub eject_mode: EjectMode,
    /// Whether clients may change to RESP3 with `HELLO 3`.
    pub resp3: bool,
    /// Whether memcached's command `flush_all` is sent to all servers. Otherwise it is refused.
    pub flush_all: bool,
    /// Longest request of a client, in bytes.
    pub request_max: u64,
}

/// The pools of a file in the order of nutcracker: shorter names first, and those of equal length by their bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pools(pub Vec<PoolConfig>);

/// The content of a configuration file.
#[derive(Clone, Debug)]
pub struct Config {
    /// The pools, at least one.
    pub pools: Pools,
    /// The settings of the process under the key [`SETTINGS_KEY`], by the names of their flags. They are checked later,
    /// together with the command line.
    pub settings: FileSettings,
    /// Problems that do not keep the file from being used.
    pub warnings: Vec<ConfigError>,
}

// === impl Config ===

impl Config {
    /// Reads the configuration file, with its pools and the settings of the process.
    ///
    /// # Errors
    /// The file cannot be read or is not valid. The error has all problems with their lines.
    pub fn load(path: &Path) -> Result<Config, ConfigError> {
        parse_pools(path, &yaml::read_file(path)?)
    }
}

// === impl Address, Listen, Protocol ===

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

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protocol::Redis => "redis",
            Protocol::Memcache => "memcache",
        })
    }
}

// === impl PoolConfig ===

impl PoolConfig {
    /// The labels and weights of all servers, which decide where keys are.
    pub fn members(&self) -> Vec<Member> {
        self.servers
            .iter()
            .map(|server| Member {
                label: server.label.clone(),
                weight: server.weight,
            })
            .collect()
    }

    /// Where keys are while no server is ejected.
    pub fn placement(&self) -> Placement {
        Placement::new(self.rules, self.members())
    }

    /// The share of keys, from 0 to 1, that have another server with the configuration `new`. A server with another
    /// label or address counts as another one.
    pub fn moved_share(&self, new: &PoolConfig) -> f64 {
        placement::moved_share_by(&self.placement(), &new.placement(), |before, after| {
            let old_server = &self.servers[before as usize];
            let new_server = &new.servers[after as usize];
            old_server.label == new_server.label && old_server.address == new_server.address
        })
    }
}

// === impl Pools ===

impl Pools {
    /// Finds a pool by its name.
    pub fn get(&self, name: &str) -> Option<&PoolConfig> {
        self.0.iter().find(|pool| pool.name == name)
    }
}
