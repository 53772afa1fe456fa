//! Turns servers on the command line into the configuration file that means the same.
//!
//! The proxy then reads that text like any file. So a user who saves the output of `check` moves no keys.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;

use management::{ConfigError, Location};

use super::args::HostOrAddress;

const URL_FORM: &str =
    "a server such as redis://HOST or memcached://HOST:PORT, or a command; see --help";

/// A failed server keeps its keys, so no old value returns.
const REDIS_SHARDS: &str = "  hash: murmur
  keyspace_commands: true
  auto_eject_hosts: true
  eject_mode: fail_fast
  server_failure_limit: 1
  server_retry_timeout: 2s
";
/// No server is ejected, because it would miss deletions after it has recovered, and many clients never see that error.
const MEMCACHED: &str = "  hash: murmur
  flush_all: true
";
const PASSTHROUGH: &str = "  passthrough: true\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Redis,
    Memcached,
}

#[derive(Debug, PartialEq, Eq)]
struct Server {
    protocol: Protocol,
    /// A name or an address. An IPv6 address has its brackets.
    host: String,
    port: u16,
}

/// The text of the file for these URLs, of which there must be at least one.
pub(super) fn equivalent_file(
    urls: &[String],
    listen: HostOrAddress,
) -> Result<String, ConfigError> {
    let mut servers: Vec<Server> = Vec::new();
    for url in urls {
        let invalid = |expected: &str| ConfigError::new(Location::Start, None, url, expected);
        let server = Server::parse(url).map_err(invalid)?;
        if servers
            .iter()
            .any(|other| other.protocol != server.protocol)
        {
            return Err(invalid(
                "one protocol for all servers; several pools need a configuration file",
            ));
        }
        if servers.contains(&server) {
            return Err(invalid("each server only once"));
        }
        if server.is_at(listen.with_default_port(server.protocol.port())) {
            return Err(invalid(
                "another address than the proxy's own; change that with --listen",
            ));
        }
        servers.push(server);
    }

    let protocol = servers[0].protocol;
    let listen = listen.with_default_port(protocol.port());
    let settings = match (protocol, servers.len()) {
        (Protocol::Redis, 1) => PASSTHROUGH,
        (Protocol::Redis, _) => REDIS_SHARDS,
        (Protocol::Memcached, _) => MEMCACHED,
    };
    let timeout = match protocol {
        // Without the proxy, a stall of five seconds only delays a Redis client.
        Protocol::Redis => "10s",
        Protocol::Memcached => "4s",
    };
    let is_redis = protocol == Protocol::Redis;
    let mut text = format!(
        "default:\n  listen: \"{listen}\"\n  redis: {is_redis}\n  timeout: {timeout}\n{settings}  servers:\n"
    );
    for Server { host, port, .. } in &servers {
        text += &format!("    - \"{host}:{port}:1\"\n");
    }
    Ok(text)
}

// === impl Protocol ===

impl Protocol {
    fn port(self) -> u16 {
        match self {
            Self::Redis => 6379,
            Self::Memcached => 11211,
        }
    }
}

// === impl Server ===

impl Server {
    /// An error describes the expected value.
    fn parse(url: &str) -> Result<Self, &'static str> {
        let (scheme, rest) = url.split_once("://").ok_or(URL_FORM)?;
        let protocol = match scheme.to_ascii_lowercase().as_str() {
            "redis" => Protocol::Redis,
            "memcached" => Protocol::Memcached,
            "rediss" => return Err("a server without TLS; `tls` needs a configuration file"),
            _ => return Err(URL_FORM),
        };
        if rest.contains('@') {
            return Err(
                "a URL without user and password; with one Redis server, give them to the client, and \
                        otherwise set `server_password_file` in a configuration file",
            );
        }
        let authority = rest.trim_suffix('/');
        if authority.contains(['/', '?', '#']) {
            return Err(
                "a URL without path and query; with one Redis server, give the database to the client, and \
                        otherwise set `redis_db` in a configuration file",
            );
        }

        let (host, port) = match authority.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => {
                (host, port.parse::<NonZeroU16>().or(Err(URL_FORM))?.get())
            }
            _ => (authority, protocol.port()),
        };
        let is_of_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
        let is_name = !host.is_empty() && host.bytes().all(is_of_name);
        if !is_name && ipv6(host).is_none() {
            return Err(URL_FORM);
        }
        Ok(Self {
            protocol,
            host: host.to_owned(),
            port,
        })
    }

    /// Whether the proxy would send each request to itself.
    fn is_at(&self, listen: SocketAddr) -> bool {
        let ip: Option<IpAddr> = match self.host.as_str() {
            "localhost" => Some([127, 0, 0, 1].into()),
            host => host.parse().ok().or_else(|| Some(ipv6(host)?.into())),
        };
        let is_own =
            |ip: IpAddr| ip == listen.ip() || (ip.is_loopback() && listen.ip().is_unspecified());
        self.port == listen.port() && ip.is_some_and(is_own)
    }
}

fn ipv6(host: &str) -> Option<Ipv6Addr> {
    host.strip_prefix('[')?.strip_suffix(']')?.parse().ok()
}
