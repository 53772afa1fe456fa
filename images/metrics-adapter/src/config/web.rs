//! Settings of the metrics endpoint: address, TLS and users.

use std::sync::Arc;

use jmx_rules::config::{Password, User};
use keystore::{Store, TlsOptions, foreign_ciphers};
use management::settings::Field;
use management::settings::values::FilePath;
use management::{ConfigError, Environment, Secret};

use super::keys::{ClientAuthKeys, TlsKeys, UserKeys};

/// Settings of the metrics endpoint.
#[derive(Clone, Debug)]
pub struct WebConfig {
    /// `[HOST]:PORT`.
    pub listen: String,
    pub metrics_path: String,
    /// `PUT` and `POST` on `/-/reload` and `/-/quit` are taken.
    pub lifecycle: bool,
    /// TLS settings, if TLS is enabled.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// Users for basic authentication. An empty list allows everyone.
    pub users: Vec<User>,
    /// Maximum number of connections at a time.
    pub connections_max: usize,
}

/// Reads `web.users`. `web` is the mapping that has the list.
pub(super) fn users(
    list: Vec<UserKeys>,
    web: &Field<'_>,
    env: &dyn Environment,
) -> Result<Vec<User>, ConfigError> {
    let items = web.at("users").items().unwrap_or_default();
    list.into_iter()
        .zip(&items)
        .map(|(keys, item)| user(keys, item, env))
        .collect()
}

fn user(keys: UserKeys, at: &Field<'_>, env: &dyn Environment) -> Result<User, ConfigError> {
    let file = keys.password_file.map(|path| path.0);
    let password = at.secret("password", keys.password, file, env)?;
    let iterations = keys.iterations.map(|count| count.to_u32());
    let password = match (password, keys.password_hash, keys.algorithm) {
        (Some(password), None, None) => Password::Plain(password),
        (None, Some(hash), Some(algorithm)) => {
            let message = "password-hash must be an even number of hexadecimal digits";
            Password::hashed(algorithm.0, &hash, &keys.salt, iterations)
                .ok_or_else(|| at.error(message))?
        }
        _ => return Err(at.error("expected password, or password-hash with algorithm and salt")),
    };
    Ok(User {
        name: keys.name,
        password,
    })
}

/// Reads `web.tls`.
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

/// Certificates, keys and trusted CAs: PEM files or key stores.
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
