//! Reads the address of a Redis server: one server, a cluster, or a primary that Sentinel knows.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs, UdpSocket};

use anyhow::{Context, Result, anyhow, bail};

const PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;

/// Addresses of Redis servers, and the login.
#[derive(Clone, PartialEq, Eq)]
pub struct RedisUrl {
    pub(super) kind: Kind,
    pub(super) has_tls: bool,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
    /// Names and ports. With Sentinel, these are its own.
    pub(super) hosts: Vec<(String, u16)>,
    pub(super) database: i64,
}

/// How the server for the queue is found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Single,
    Cluster,
    Sentinel {
        /// Name of the group of servers.
        group: String,
    },
}

// === impl RedisUrl ===

impl RedisUrl {
    /// Reads a URL such as `redis://:secret@localhost:6379/0`.
    ///
    /// # Errors
    /// The URL is wrong. The error says what was expected instead.
    pub fn parse(url: &str) -> Result<Self> {
        let (scheme, rest) = url.split_once("://").context("expected a URL")?;
        let scheme = scheme.to_ascii_lowercase();
        let (protocol, kind) = scheme.split_once('+').unwrap_or((&scheme, ""));
        let has_tls = match protocol {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => bail!("expected a URL that begins with redis:// or rediss://"),
        };

        // Generated passwords often contain `/` or `?`, so the login is taken off first.
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        if rest.contains('?') {
            bail!("expected a URL without options after `?`");
        }
        let (hosts, path) = rest.split_once('/').unwrap_or((rest, ""));
        let path = path.trim_end_matches('/');
        let (user, password) = login.split_once(':').unwrap_or((login, ""));

        let default_port = if kind == "sentinel" {
            SENTINEL_PORT
        } else {
            PORT
        };
        let hosts = hosts
            .split(',')
            .map(|host| address(host, default_port))
            .collect::<Result<Vec<_>, _>>()?;
        let kind = match kind {
            "" if hosts.len() == 1 => Kind::Single,
            "" => {
                bail!("expected one server; several need redis+cluster:// or redis+sentinel://");
            }
            "cluster" => Kind::Cluster,
            "sentinel" => Kind::Sentinel {
                group: path.split('/').next().unwrap_or_default().to_owned(),
            },
            _ => bail!("expected redis://, redis+cluster:// or redis+sentinel://"),
        };
        let database = match &kind {
            Kind::Single => path,
            Kind::Cluster if path.is_empty() || path == "0" => "",
            Kind::Cluster => {
                bail!("expected no database, because a cluster has only one");
            }
            Kind::Sentinel { group } if group.is_empty() => {
                bail!("expected the name of the group at the end, as in /mymaster");
            }
            Kind::Sentinel { .. } => path.split_once('/').map_or("", |(_, database)| database),
        };
        let database = match database {
            "" => 0,
            number => number
                .parse()
                .map_err(|_| anyhow!("expected the number of a database, and found {number}"))?,
        };

        Ok(Self {
            kind,
            has_tls,
            user: decoded(user)?,
            password: decoded(password)?,
            hosts,
            database,
        })
    }

    /// The address with which this machine reaches the servers. `None` if their names cannot be resolved.
    pub(super) fn local_ip(&self, only_ipv4: bool) -> Option<IpAddr> {
        let server = self
            .hosts
            .iter()
            .filter_map(|host| host.to_socket_addrs().ok())
            .flatten()
            .find(|server| server.is_ipv4() || !only_ipv4)?;
        let any: IpAddr = if server.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        // Connecting a UDP socket chooses the route, and sends nothing.
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(server).ok()?;
        Some(socket.local_addr().ok()?.ip())
    }
}

/// Reads `host`, `host:port` or `[::1]:port`.
fn address(text: &str, default_port: u16) -> Result<(String, u16)> {
    let after_bracket = text.rfind(']').map_or(0, |bracket| bracket + 1);
    let (host, port) = match text[after_bracket..].rfind(':') {
        Some(colon) => {
            let (host, port) = text.split_at(after_bracket + colon);
            let port = port[1..]
                .parse()
                .map_err(|_| anyhow!("expected a port number in {text}"))?;
            (host, port)
        }
        None => (text, default_port),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    if host.is_empty() {
        bail!("expected the name of a server");
    }
    Ok((host.to_owned(), port))
}

/// Reads a user name or a password. An empty one counts as missing.
fn decoded(text: &str) -> Result<Option<String>> {
    let decoded = String::from_utf8(queue::name::decoded(text))
        .map_err(|_| anyhow!("expected a user name and password in UTF-8"))?;
    Ok((!decoded.is_empty()).then_some(decoded))
}

impl fmt::Display for RedisUrl {
    /// Writes the URL without its login.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = if self.has_tls { "rediss" } else { "redis" };
        let kind = match self.kind {
            Kind::Single => "",
            Kind::Cluster => "+cluster",
            Kind::Sentinel { .. } => "+sentinel",
        };
        let address = |(host, port): &(String, u16)| format!("{host}:{port}");
        let hosts: Vec<String> = self.hosts.iter().map(address).collect();
        write!(f, "{protocol}{kind}://{}", hosts.join(","))
    }
}

impl fmt::Debug for RedisUrl {
    /// Leaves out the password, which must not get into logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(url: &str) -> Vec<(String, u16)> {
        RedisUrl::parse(url).unwrap().hosts
    }

    #[test]
    fn urls_are_parsed_as_by_other_redis_clients() {
        let url = RedisUrl::parse("redis://:p%40ss@cache/2").unwrap();
        assert_eq!(url.hosts, [("cache".to_owned(), 6379)]);
        assert_eq!((url.user, url.password), (None, Some("p@ss".to_owned())));
        assert_eq!((url.database, url.has_tls), (2, false));

        let url = RedisUrl::parse("redis://:a/b?c@d=@cache/2/").unwrap();
        assert_eq!(url.password.as_deref(), Some("a/b?c@d="));
        assert_eq!(url.database, 2);

        assert!(
            RedisUrl::parse("rediss://me:secret@cache:1")
                .unwrap()
                .has_tls
        );
        assert_eq!(hosts("redis://[::1]:7000"), [("::1".to_owned(), 7000)]);
        assert_eq!(hosts("redis+cluster://a:1,b").len(), 2);

        let sentinel = RedisUrl::parse("redis+sentinel://a,b:1/mymaster/3").unwrap();
        let group = "mymaster".to_owned();
        assert_eq!(sentinel.kind, Kind::Sentinel { group });
        assert_eq!(sentinel.hosts[0].1, 26379);
        assert_eq!(sentinel.database, 3);
    }

    #[test]
    fn wrong_urls_are_refused_with_what_is_expected() {
        for (url, expected) in [
            ("localhost:6379", "a URL"),
            ("http://localhost", "redis://"),
            ("redis://", "the name of a server"),
            ("redis://a:x", "a port number"),
            ("redis://a,b", "one server"),
            ("redis://a/x", "the number of a database"),
            ("redis://a?db=1", "without options"),
            ("redis+cluster://a/1", "no database"),
            ("redis+sentinel://a", "the name of the group"),
            ("redis+other://a", "redis+cluster://"),
        ] {
            let error = RedisUrl::parse(url).unwrap_err().to_string();
            assert!(error.contains(expected), "{url}: {error}");
        }
    }

    #[test]
    fn a_password_is_never_shown() {
        let url = RedisUrl::parse("redis://me:secret@cache/0").unwrap();
        assert_eq!(
            format!("{url} {url:?}"),
            "redis://cache:6379 redis://cache:6379"
        );
    }
}
