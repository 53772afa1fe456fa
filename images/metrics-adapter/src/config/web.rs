//! Settings of the metrics page: address, TLS, users, and the targets that `/probe` may read.

use std::net::IpAddr;
use std::sync::Arc;

use jmx::keystore::{Store, TlsOptions, foreign_ciphers};
use management::settings::Field;
use management::{ConfigError, Environment};

use crate::web::auth::{Algorithm, Hash, User};

/// Most users of the page.
const USERS_MAX: usize = 1000;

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

/// Users of the superset file.
pub(super) fn users(web: &Field<'_>, env: &dyn Environment) -> Result<Vec<User>, ConfigError> {
    web.list("users", USERS_MAX)?
        .iter()
        .map(|item| user(&item.map()?, env))
        .collect()
}

fn user(at: &Field<'_>, env: &dyn Environment) -> Result<User, ConfigError> {
    let name = at.required("name", "a text", Field::text)?;
    let password = at.secret("password", env)?;
    let hash = at.read("password-hash", Field::text)?;
    let salt = at.read("salt", Field::text)?.unwrap_or_default();
    let algorithm = at.read("algorithm", |it| {
        it.value(Algorithm::EXPECTED, Algorithm::parse)
    })?;
    let iterations = at.read("iterations", |it| it.number(1..=10_000_000))?;
    let hash = match (password, hash, algorithm) {
        (Some(password), None, None) => Hash::Plain(password),
        (None, Some(hash), Some(algorithm)) => {
            let message = "password-hash must be an even number of hexadecimal digits";
            Hash::salted(algorithm, &hash, &salt, iterations).ok_or_else(|| at.error(message))?
        }
        _ => return Err(at.error("expected password, or password-hash with algorithm and salt")),
    };
    Ok(User { name, hash })
}

/// TLS of the page.
pub(super) fn tls(
    web: &Field<'_>,
    env: &dyn Environment,
) -> Result<Option<Arc<rustls::ServerConfig>>, ConfigError> {
    let Some(at) = web.read("tls", Field::map)? else {
        return Ok(None);
    };
    let mut options = tls_options(&at, env)?;
    let mutual = at.read("client-auth", Field::boolean)?;
    options.mutual = mutual.unwrap_or(options.trust_store.is_some());
    options
        .server()
        .map(|server| Some(Arc::new(server)))
        .map_err(|error| at.error(error))
}

/// Certificates, keys and whom to trust: PEM files or key stores.
pub(super) fn tls_options(
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<TlsOptions, ConfigError> {
    let own = store(at, env, "cert-file", "key-store")?;
    let key_path = at.read("key-file", Field::path)?;
    let ciphers = |it: &Field<'_>| {
        let ciphers = it.texts()?;
        let expected = "Java names of cipher suites of TLS 1.3, or of TLS 1.2 with forward secrecy";
        let foreign = foreign_ciphers(&ciphers)
            .next()
            .map(|name| format!("`{name}`"));
        foreign.map_or(Ok(()), |name| Err(it.odd(name, expected)))?;
        Ok(ciphers)
    };
    Ok(TlsOptions {
        key_store: own.map(|store| Store { key_path, ..store }),
        alias: at.read("key-alias", Field::text)?,
        trust_store: store(at, env, "ca-file", "trust-store")?,
        protocols: at.read("protocols", Field::texts)?.unwrap_or_default(),
        ciphers: at.read("ciphers", ciphers)?.unwrap_or_default(),
        mutual: false,
    })
}

/// The PEM file `pem`, or the key store `store` with `store-type` and `store-password`.
fn store(
    at: &Field<'_>,
    env: &dyn Environment,
    pem: &str,
    store: &str,
) -> Result<Option<Store>, ConfigError> {
    let pem_path = at.read(pem, Field::path)?;
    let store_path = at.read(store, Field::path)?;
    let type_name = at.read(&format!("{store}-type"), Field::text)?;
    let password = at.secret(&format!("{store}-password"), env)?;
    match (pem_path, store_path) {
        (Some(_), Some(_)) => {
            Err(at.error("found both a PEM file and a key store: use only one of them"))
        }
        (Some(path), None) => Ok(Some(Store {
            path,
            type_name: Some("PEM".to_owned()),
            ..Store::default()
        })),
        (None, path) => Ok(path.map(|path| Store {
            path,
            key_path: None,
            type_name,
            password,
        })),
    }
}
