//! `httpServer`: the page's path, threads, TLS and authentication.

use std::time::Duration;

use settings::Field;
use settings::{ConfigError, Environment, Secret};

use super::connection::{StoreFile, resolved, secret, store, words};
use super::keys::http::{
    HashKeys, HttpServerKeys, PasswordKeys, Pbkdf2Keys, ServerSslKeys, ThreadsKeys, UserKeys,
};

/// Most threads that may be asked for.
const THREADS_MAX: usize = 256;

/// The HTTP server as the file asks for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpServerConfig {
    /// `metrics.path`, `/metrics` by default.
    pub metrics_path: String,
    /// `threads`; a server that needs none may take `maximum` for a limit on requests at a time.
    pub threads: HttpThreads,
    /// `maximumRequestSeconds`.
    pub request_max: Option<Duration>,
    /// `ssl`.
    pub tls: Option<HttpTls>,
    pub basic: Option<BasicAuthentication>,
}

/// `httpServer.threads`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HttpThreads {
    /// Kept when idle, at least 1.
    pub minimum: u32,
    /// At most 256, at least `minimum`.
    pub maximum: u32,
    /// How long an idle thread beyond the minimum lives.
    pub keep_alive: Duration,
}

/// `httpServer.ssl`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTls {
    /// Certificate and key.
    pub key_store: StoreFile,
    /// `certificate.alias`: which entry of the key store. The original asks for it and then takes
    /// whichever key there is.
    pub alias: String,
    /// Authorities of client certificates; there when `mutual` is.
    pub trust_store: Option<StoreFile>,
    /// `mutualTLS`: clients must show a certificate.
    pub mutual: bool,
    /// Protocols by their Java names; empty for the default.
    pub protocols: Vec<String>,
    /// Cipher suites by their Java names; empty for the default.
    pub ciphers: Vec<String>,
}

/// `httpServer.authentication.basic`; the realm is `/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicAuthentication {
    /// The one user.
    pub username: String,
    /// How a password is checked.
    pub check: PasswordCheck,
}

/// How a password is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PasswordCheck {
    Plain(Secret),
    /// Digest of `salt:password` is this; SHA-1, SHA-256 or SHA-512.
    Digest {
        hash: HashFunction,
        /// Expected bytes.
        expected: Vec<u8>,
        /// The salt as text.
        salt: String,
    },
    /// PBKDF2 of the password, with HMAC of the function, is this. The derived key is as long as
    /// `expected`.
    Pbkdf2 {
        hash: HashFunction,
        /// Expected bytes.
        expected: Vec<u8>,
        /// The salt; its UTF-8 bytes are used.
        salt: String,
        /// Rounds, at least 1.
        iterations: u32,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashFunction {
    /// SHA-1.
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-512.
    Sha512,
}

// === impl HttpServerConfig ===

impl Default for HttpServerConfig {
    fn default() -> Self {
        let threads = HttpThreads {
            minimum: 1,
            maximum: 10,
            keep_alive: Duration::from_secs(120),
        };
        let metrics_path = "/metrics".to_owned();
        Self {
            metrics_path,
            threads,
            request_max: None,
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
        config.threads = self::threads(threads, &at.at("threads"))?;
    }
    if let Some(seconds) = keys.maximum_request_seconds {
        config.request_max = Some(Duration::from_secs(seconds.to_u64()));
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

fn threads(keys: ThreadsKeys, at: &Field<'_>) -> Result<HttpThreads, ConfigError> {
    let missing = |name| at.error(format!("{name} is missing: expected a whole number"));
    let minimum = keys.minimum.ok_or_else(|| missing("minimum"))?;
    let maximum = keys.maximum.ok_or_else(|| missing("maximum"))?.field(at);
    let maximum = maximum.number(minimum.0..=THREADS_MAX.max(minimum.0))?;
    if maximum > THREADS_MAX {
        return Err(at.error(format!(
            "maximum is {maximum}: expected at most {THREADS_MAX} threads"
        )));
    }
    let keep_alive = keys
        .keep_alive_time
        .ok_or_else(|| missing("keepAliveTime"))?;
    Ok(HttpThreads {
        minimum: minimum.to_u32(),
        maximum: maximum as u32,
        keep_alive: Duration::from_secs(keep_alive.to_u64()),
    })
}

fn tls(keys: ServerSslKeys, at: &Field<'_>, env: &dyn Environment) -> Result<HttpTls, ConfigError> {
    let key_store = store(keys.key_store, at, "keyStore", env)?.ok_or_else(|| {
        at.error("keyStore is missing: expected a mapping with filename and password")
    })?;
    let alias = match keys.certificate {
        Some(certificate) => required(certificate.alias, &at.at("certificate"), "alias")?,
        None => {
            return Err(at.error(
                "certificate.alias is missing: expected the name of a key in the key store",
            ));
        }
    };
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
    let protocols = words(&keys.protocols);
    let ciphers = words(&keys.ciphers);
    Ok(HttpTls {
        key_store,
        alias,
        trust_store,
        mutual,
        protocols,
        ciphers,
    })
}

fn basic(at: &Field<'_>, env: &dyn Environment) -> Result<BasicAuthentication, ConfigError> {
    let UserKeys {
        username,
        algorithm,
    } = at.deserialize()?;
    let username = required(username, at, "username")?;
    let username = resolved(Some(username), &at.at("username"), env)?.unwrap_or_default();
    if algorithm.eq_ignore_ascii_case("plaintext") {
        let PasswordKeys { password } = at.deserialize()?;
        let password = required(password, at, "password")?;
        let password = secret(Some(password), at, env)?.unwrap_or_default();
        return Ok(BasicAuthentication {
            username,
            check: PasswordCheck::Plain(password),
        });
    }
    let (derived, hash, rounds) = match algorithm.as_str() {
        "SHA-1" => (false, HashFunction::Sha1, 0),
        "SHA-256" => (false, HashFunction::Sha256, 0),
        "SHA-512" => (false, HashFunction::Sha512, 0),
        "PBKDF2WithHmacSHA1" => (true, HashFunction::Sha1, 1_300_000),
        "PBKDF2WithHmacSHA256" => (true, HashFunction::Sha256, 600_000),
        "PBKDF2WithHmacSHA512" => (true, HashFunction::Sha512, 210_000),
        _ => {
            let at = at.at("algorithm");
            return Err(
                at.invalid_value("plaintext, SHA-1, SHA-256, SHA-512 or PBKDF2WithHmacSHA…")
            );
        }
    };
    let keys: HashKeys = at.deserialize()?;
    let text = required(keys.password_hash, at, "passwordHash")?;
    let expected = hex(&text).ok_or_else(|| {
        let found = text.len();
        at.error(format!(
            "passwordHash: found {found} bytes, expected an even number of hexadecimal digits"
        ))
    })?;
    let salt = required(keys.salt, at, "salt")?;
    if !derived {
        let check = PasswordCheck::Digest {
            hash,
            expected,
            salt,
        };
        return Ok(BasicAuthentication { username, check });
    }
    let keys: Pbkdf2Keys = at.deserialize()?;
    let iterations = keys.iterations.map_or(rounds, |count| count.to_u32());
    // The unit of keyLength changed from bytes to bits; both are in use.
    let length = keys.key_length.0;
    if length != expected.len() && length != expected.len() * 8 {
        let bits = expected.len() * 8;
        return Err(at.error(format!(
            "keyLength is {length}, but it must be the length of passwordHash, which has {bits} bits"
        )));
    }
    let check = PasswordCheck::Pbkdf2 {
        hash,
        expected,
        salt,
        iterations,
    };
    Ok(BasicAuthentication { username, check })
}

/// Returns the text of the key `name`, which must not be missing or blank.
fn required(text: Option<String>, at: &Field<'_>, name: &str) -> Result<String, ConfigError> {
    let text = text.filter(|text| !text.trim().is_empty());
    text.ok_or_else(|| at.error(format!("{name} is missing")))
}

/// Bytes of hexadecimal digits; colons between them are overlooked.
fn hex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<u8>> = text
        .chars()
        .filter(|c| *c != ':')
        .map(|c| c.to_digit(16).and_then(|digit| u8::try_from(digit).ok()))
        .collect();
    let digits = digits.filter(|digits| !digits.is_empty() && digits.len() % 2 == 0)?;
    Some(
        digits
            .chunks_exact(2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect(),
    )
}
