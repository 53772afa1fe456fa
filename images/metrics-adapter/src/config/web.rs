//! Settings of the metrics page: address, TLS, users, and the targets that `/probe` may read.

use std::net::IpAddr;
use std::sync::Arc;

use keystore::{Store, TlsOptions, foreign_ciphers};
use management::settings::Field;
use management::settings::values::FilePath;
use management::{ConfigError, Environment, Secret};

use super::keys::{ClientAuthKeys, TlsKeys, UserKeys};
use crate::web::auth::{Hash, User};

/// The page.
#[derive(Clone, Debug)]
pub struct WebConfig {
    /// `[HOST]:PORT`.
    pub listen: String,
    pub metrics_path: String,
    /// `PUT` and `POST` on `/-/reload` and `/-/quit` are taken.
    pub lifecycle: bool,
    /// Content of the page `/`.
    pub landing: Landing,
    /// TLS, if asked for.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Users who may read the page. An empty list allows everyone.
    pub users: Vec<User>,
    /// Most connections at a time.
    pub connections_max: usize,
}

/// Content of the page `/`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Landing {
    /// Our own.
    #[default]
    Own,
    /// The page of `statsd_exporter`.
    Statsd,
    /// The page of `jmx_exporter`.
    Jmx,
}

/// A target that may be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedTarget {
    pub host: AllowedHost,
    pub port: u16,
}

/// Hosts that may be asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedHost {
    /// This name or address.
    Exact(String),
    /// Names that end so, with at least one label before; begins with a dot.
    Suffix(String),
    /// Addresses in a network, written as addresses.
    Network(IpAddr, u8),
}

// === impl WebConfig ===

impl Default for WebConfig {
    fn default() -> Self {
        Self {
            listen: ":9102".to_owned(),
            metrics_path: "/metrics".to_owned(),
            lifecycle: false,
            landing: Landing::Own,
            tls: None,
            users: Vec::new(),
            connections_max: 64,
        }
    }
}

// === impl AllowedTarget ===

impl AllowedTarget {
    /// Reads `host:port`, `*.suffix:port` or `network/bits:port`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let port = port.parse().ok().filter(|port| *port != 0)?;
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        let host = if let Some((network, bits)) = host.split_once('/') {
            let network: IpAddr = network.trim_matches(['[', ']']).parse().ok()?;
            let bits = bits.parse().ok()?;
            let widest = if network.is_ipv4() { 32 } else { 128 };
            (bits <= widest).then_some(AllowedHost::Network(network, bits))?
        } else if let Some(suffix) = host.strip_prefix('*') {
            let plain = suffix.starts_with('.') && suffix.len() > 1 && !suffix.contains('*');
            plain.then(|| AllowedHost::Suffix(suffix.to_owned()))?
        } else {
            (!host.is_empty() && !host.contains('*')).then_some(AllowedHost::Exact(host))?
        };
        Some(Self { host, port })
    }

    /// Whether a target may be asked. A name is never resolved for this: it would have to be
    /// resolved again to connect, and could then be another address.
    #[must_use]
    pub fn allows(&self, host: &str, port: u16) -> bool {
        let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
        self.port == port
            && match &self.host {
                AllowedHost::Exact(exact) => *exact == host,
                AllowedHost::Suffix(suffix) => {
                    host.parse::<IpAddr>().is_err()
                        && host.len() > suffix.len()
                        && host.ends_with(suffix.as_str())
                }
                AllowedHost::Network(network, bits) => {
                    host.parse().is_ok_and(|ip| within(ip, *network, *bits))
                }
            }
    }
}

fn within(ip: IpAddr, network: IpAddr, bits: u8) -> bool {
    let same = |a: u128, b: u128, width: u32| {
        // A shift by the whole width would overflow: no bits, all addresses.
        (a ^ b).checked_shr(width - u32::from(bits)).unwrap_or(0) == 0
    };
    match (ip.to_canonical(), network.to_canonical()) {
        (IpAddr::V4(a), IpAddr::V4(b)) => same(a.to_bits().into(), b.to_bits().into(), 32),
        (IpAddr::V6(a), IpAddr::V6(b)) => same(a.to_bits(), b.to_bits(), 128),
        _ => false,
    }
}

/// Users of the page. `web` is the mapping that has the list.
pub(super) fn users(
    list: Vec<UserKeys>,
    web: &Field<'_>,
    env: &dyn Environment,
) -> Result<Vec<User>, ConfigError> {
    let items = web.at("users").items().unwrap_or_default();
    let users = list.into_iter().zip(&items);
    users.map(|(keys, item)| user(keys, item, env)).collect()
}

fn user(keys: UserKeys, at: &Field<'_>, env: &dyn Environment) -> Result<User, ConfigError> {
    let file = keys.password_file.map(|path| path.0);
    let password = at.secret("password", keys.password, file, env)?;
    let iterations = keys.iterations.map(|count| count.to_u32());
    let hash = match (password, keys.password_hash, keys.algorithm) {
        (Some(password), None, None) => Hash::Plain(password),
        (None, Some(hash), Some(algorithm)) => {
            let message = "password-hash must be an even number of hexadecimal digits";
            Hash::salted(algorithm.0, &hash, &keys.salt, iterations)
                .ok_or_else(|| at.error(message))?
        }
        _ => return Err(at.error("expected password, or password-hash with algorithm and salt")),
    };
    Ok(User {
        name: keys.name,
        hash,
    })
}

/// TLS of the page.
pub(super) fn tls(
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<Arc<rustls::ServerConfig>, ConfigError> {
    let mut options = tls_options(at, env)?;
    let mutual = at.deserialize::<ClientAuthKeys>()?.client_auth;
    options.mutual = mutual.unwrap_or(options.trust_store.is_some());
    options
        .server()
        .map(Arc::new)
        .map_err(|error| at.error(error))
}

/// Certificates, keys and whom to trust: PEM files or key stores.
pub(super) fn tls_options(
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<TlsOptions, ConfigError> {
    let keys: TlsKeys = at.deserialize()?;
    let file = keys.key_store_password_file.map(|path| path.0);
    let password = at.secret("key-store-password", keys.key_store_password, file, env)?;
    let own = store(
        at,
        keys.cert_file,
        keys.key_store,
        keys.key_store_type,
        password,
    )?;
    let key_path = keys.key_file.map(|path| path.0);

    let file = keys.trust_store_password_file.map(|path| path.0);
    let password = at.secret("trust-store-password", keys.trust_store_password, file, env)?;
    let trust_store = store(
        at,
        keys.ca_file,
        keys.trust_store,
        keys.trust_store_type,
        password,
    )?;

    if let Some(name) = foreign_ciphers(&keys.ciphers.0).next() {
        let expected = "Java names of cipher suites of TLS 1.3, or of TLS 1.2 with forward secrecy";
        return Err(at.at("ciphers").unexpected(format!("`{name}`"), expected));
    }
    Ok(TlsOptions {
        key_store: own.map(|store| Store { key_path, ..store }),
        alias: keys.key_alias,
        trust_store,
        protocols: keys.protocols.0,
        ciphers: keys.ciphers.0,
        mutual: false,
    })
}

/// Either a PEM file, or a key store with its type and its password.
fn store(
    at: &Field<'_>,
    pem_path: Option<FilePath>,
    store_path: Option<FilePath>,
    type_name: Option<String>,
    password: Option<Secret>,
) -> Result<Option<Store>, ConfigError> {
    match (pem_path, store_path) {
        (Some(_), Some(_)) => {
            Err(at.error("found both a PEM file and a key store: use only one of them"))
        }
        (Some(FilePath(path)), None) => Ok(Some(Store {
            path,
            type_name: Some("PEM".to_owned()),
            ..Store::default()
        })),
        (None, path) => Ok(path.map(|FilePath(path)| Store {
            path,
            key_path: None,
            type_name,
            password,
        })),
    }
}
