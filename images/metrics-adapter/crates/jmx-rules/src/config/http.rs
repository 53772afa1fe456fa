//! Reads `httpServer`: the path, TLS and authentication of the metrics endpoint.

use settings::Field;
use settings::{ConfigError, Environment};

use super::connection::{StoreFile, resolved, secret, store, words};
use super::keys::http::{
    HashKeys, HttpServerKeys, PasswordKeys, Pbkdf2Keys, ServerSslKeys, ThreadsKeys, UserKeys,
};
use super::user::{Algorithm, Password, User, hex};

/// Maximum number of threads that a file may configure.
const THREADS_MAX: usize = 256;

/// The HTTP server as the file configures it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpServerConfig {
    /// `metrics.path`, `/metrics` by default.
    pub metrics_path: String,
    /// `ssl`.
    pub tls: Option<HttpTls>,
    pub basic: Option<User>,
}

/// `httpServer.ssl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTls {
    /// Certificate and key.
    pub key_store: StoreFile,
    /// `certificate.alias`: which entry of the key store. `jmx_exporter` requires this key, but then uses any key of
    /// the store.
    pub alias: String,
    /// CAs of client certificates; present if `mutual` is set.
    pub trust_store: Option<StoreFile>,
    /// `mutualTLS`: clients must show a certificate.
    pub mutual: bool,
    /// Protocols by their Java names; empty for the default.
    pub protocols: Vec<String>,
    /// Cipher suites by their Java names; empty for the default.
    pub ciphers: Vec<String>,
}

// === impl HttpServerConfig ===

impl Default for HttpServerConfig {
    fn default() -> Self {
        Self {
            metrics_path: "/metrics".to_owned(),
            tls: None,
            basic: None,
        }
    }
}

/// Reads `httpServer`.
pub(super) fn http(
    keys: HttpServerKeys,
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<HttpServerConfig, ConfigError> {
    let mut config = HttpServerConfig::default();
    if let Some(metrics) = keys.metrics {
        config.metrics_path = required(metrics.path, &at.at("metrics"), "path")?;
    }
    if let Some(threads) = keys.threads {
        check_threads(threads, &at.at("threads"))?;
    }
    if let Some(ssl) = keys.ssl {
        config.tls = Some(tls(ssl, &at.at("ssl"), env)?);
    }
    if let Some(keys) = keys.authentication {
        let authentication = at.at("authentication");
        if let Some(plugin) = authentication.get("plugin") {
            let what = "a Java plugin cannot run here: use `authentication.basic` instead";
            return Err(plugin.error(what));
        }
        let basic = keys
            .basic
            .ok_or_else(|| authentication.invalid_value("a mapping with the key `basic`"))?;
        config.basic = Some(self::basic(&basic.field(&authentication), env)?);
    }
    Ok(config)
}

/// Validates `threads` as `jmx_exporter` does. The values have no effect, because the adapter has no thread pool.
fn check_threads(keys: ThreadsKeys, at: &Field<'_>) -> Result<(), ConfigError> {
    let missing = |name| at.error(format!("{name} is missing: expected a whole number"));
    let minimum = keys.minimum.ok_or_else(|| missing("minimum"))?;
    let maximum = keys.maximum.ok_or_else(|| missing("maximum"))?.field(at);
    let maximum = maximum.number(minimum.0..=THREADS_MAX.max(minimum.0))?;
    if maximum > THREADS_MAX {
        return Err(at.error(format!(
            "maximum is {maximum}: expected at most {THREADS_MAX} threads"
        )));
    }
    keys.keep_alive_time
        .ok_or_else(|| missing("keepAliveTime"))?;
    Ok(())
}

fn tls(keys: ServerSslKeys, at: &Field<'_>, env: &dyn Environment) -> Result<HttpTls, ConfigError> {
    let key_store = store(keys.key_store, at, "keyStore", env)?.ok_or_else(|| {
        at.error("keyStore is missing: expected a mapping with filename and password")
    })?;
    let certificate = keys.certificate.ok_or_else(|| {
        at.error("certificate.alias is missing: expected the name of a key in the key store")
    })?;
    let alias = required(certificate.alias, &at.at("certificate"), "alias")?;
    let mutual = keys.mutual_tls;
    // A trust store that is not needed is not read.
    let trust_store = if mutual {
        let trust_store = keys.trust_store.map(|value| value.read(at)).transpose()?;
        store(trust_store, at, "trustStore", env)?
    } else {
        at.forget("trustStore");
        None
    };
    if mutual && trust_store.is_none() {
        return Err(at.error(
            "trustStore is missing: mutualTLS needs it to check the certificates of clients",
        ));
    }
    Ok(HttpTls {
        key_store,
        alias,
        trust_store,
        mutual,
        protocols: words(&keys.protocols),
        ciphers: words(&keys.ciphers),
    })
}

fn basic(at: &Field<'_>, env: &dyn Environment) -> Result<User, ConfigError> {
    let user: UserKeys = at.deserialize()?;
    let username = required(user.username, at, "username")?;
    let name = resolved(Some(username), &at.at("username"), env)?.unwrap_or_default();
    if user.algorithm.eq_ignore_ascii_case("plaintext") {
        let PasswordKeys { password } = at.deserialize()?;
        let password = required(password, at, "password")?;
        let password = secret(Some(password), at, env)?.unwrap_or_default();
        return Ok(User {
            name,
            password: Password::Plain(password),
        });
    }

    let algorithm = Algorithm::parse(&user.algorithm).ok_or_else(|| {
        let expected = "plaintext, SHA-1, SHA-256, SHA-512 or PBKDF2WithHmacSHA…";
        at.at("algorithm").invalid_value(expected)
    })?;
    let keys: HashKeys = at.deserialize()?;
    let text = required(keys.password_hash, at, "passwordHash")?;
    let hash = hex(&text).ok_or_else(|| {
        let found = text.len();
        at.error(format!(
            "passwordHash: found {found} bytes, expected an even number of hexadecimal digits"
        ))
    })?;
    let salt = required(keys.salt, at, "salt")?;
    let iterations = if algorithm.is_pbkdf2() {
        pbkdf2_iterations(at, hash.len())?
    } else {
        None
    };
    let password = Password::Hashed {
        algorithm,
        hash,
        salt,
        iterations: iterations.unwrap_or(algorithm.iterations()),
    };
    Ok(User { name, password })
}

/// Reads `iterations`, and checks that `keyLength` matches the length of the hash.
fn pbkdf2_iterations(at: &Field<'_>, hash_bytes: usize) -> Result<Option<u32>, ConfigError> {
    let keys: Pbkdf2Keys = at.deserialize()?;
    // Versions of jmx_exporter differ in whether keyLength counts bytes or bits.
    let length = keys.key_length.0;
    let bits = hash_bytes * 8;
    if length != hash_bytes && length != bits {
        return Err(at.error(format!(
            "keyLength is {length}, but it must be the length of passwordHash, which has {bits} bits"
        )));
    }
    Ok(keys.iterations.map(|count| count.to_u32()))
}

/// Returns the text of the key `name`, which must not be missing or blank.
fn required(text: Option<String>, at: &Field<'_>, name: &str) -> Result<String, ConfigError> {
    text.filter(|text| !text.trim().is_empty())
        .ok_or_else(|| at.error(format!("{name} is missing")))
}
