//! The settings of a queue on Redis.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, bail};

use super::certificates::TlsSettings;
use super::url::RedisUrl;

/// Where the server is, and when a transaction counts as stored.
#[derive(Clone, Debug)]
pub struct RedisConfig {
    /// Addresses and login.
    pub url: RedisUrl,
    /// File with the password. The file is read for each new connection.
    pub password_file: Option<PathBuf>,
    /// The user for Sentinel, and the file with its password, if they are not those of the servers.
    pub sentinel_user: Option<String>,
    /// File with the password for the Sentinels.
    pub sentinel_password_file: Option<PathBuf>,
    /// Certificates for a `rediss://` URL.
    pub tls: TlsSettings,
    /// Beginning of all keys of the queue.
    pub prefix: String,
    /// When a transaction counts as stored.
    pub durability: Durability,
    /// Where other processes reach this one while it owns the queue.
    pub contact: Contact,
}

/// When a transaction counts as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The primary server has the transaction in memory.
    Async,
    /// This number of replicas has the transaction as well.
    Replicas(u32),
    /// The primary server has the transaction on its disk.
    AppendOnlyFile,
}

/// Where the other processes of a queue reach this one.
#[derive(Clone, Debug)]
pub enum Contact {
    /// This process has no API, as in `export`.
    Unreachable,
    /// The API listens on this address, which may be `0.0.0.0` or `[::]`.
    Listener(SocketAddr),
    /// The user has set this URL.
    Url(String),
}

// === impl Durability ===

impl Durability {
    /// Reads the value of `--redis-durability`.
    ///
    /// # Errors
    /// The value is neither `async` nor `wait:N` nor `waitaof`.
    pub fn parse(text: &str) -> Result<Self> {
        let text = text.trim().to_ascii_lowercase();
        let replicas = text
            .strip_prefix("wait:")
            .and_then(|number| number.trim().parse().ok())
            .filter(|number| *number > 0);
        if let Some(replicas) = replicas {
            return Ok(Self::Replicas(replicas));
        }
        match text.as_str() {
            "async" => Ok(Self::Async),
            "waitaof" => Ok(Self::AppendOnlyFile),
            _ => bail!("expected async, wait:N with a number of replicas, or waitaof"),
        }
    }
}

impl fmt::Display for Durability {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Async => formatter.write_str("async"),
            Self::Replicas(replicas) => write!(formatter, "wait:{replicas}"),
            Self::AppendOnlyFile => formatter.write_str("waitaof"),
        }
    }
}

// === impl RedisConfig ===

impl RedisConfig {
    /// The URL of this process for the others. Empty if it has no API, or its address is unknown.
    pub(super) fn contact_url(&self) -> String {
        match &self.contact {
            Contact::Unreachable => String::new(),
            Contact::Url(url) => url.clone(),
            Contact::Listener(address) if address.ip().is_unspecified() => {
                // Processes that reach the same Redis server are usually in the same network.
                let ip = self.url.local_ip(address.is_ipv4());
                ip.map_or_default(|ip| format!("http://{}", SocketAddr::new(ip, address.port())))
            }
            Contact::Listener(address) => format!("http://{address}"),
        }
    }
}
