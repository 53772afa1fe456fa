//! Keys that say how the JVM is reached: `hostPort`, `jmxUrl`, `username`, `password`, `ssl`.

use std::path::PathBuf;

use ::jmx::url::Address;
use settings::Field;
use settings::values::{Deferred, Texts};
use settings::{ConfigError, Environment, Expected, Secret};

use super::keys::{KeyStoreKeys, SslValue};

/// `ssl`: TLS towards the JVM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JmxTls {
    /// Whether TLS is used.
    pub enabled: bool,
    /// Whether the registry is queried over TLS as well: true with TLS, unless the variable `RMI_REGISTRY_SSL_DISABLED`
    /// is `true`.
    pub registry: bool,
    /// Certificate and key shown to the JVM.
    pub key_store: Option<StoreFile>,
    /// CAs that are trusted besides the built-in ones.
    pub trust_store: Option<StoreFile>,
    /// Protocols by their Java names (`TLSv1.3`); empty for the default.
    pub protocols: Vec<String>,
    /// Cipher suites by their Java names; empty for the default.
    pub ciphers: Vec<String>,
}

/// A key store or trust store in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFile {
    /// Path of the file.
    pub path: PathBuf,
    /// `JKS`, `PKCS12`, …, as written; `None` lets the content decide.
    pub kind: Option<String>,
    pub password: Option<Secret>,
}

// === reading ===

/// `hostPort` or `jmxUrl`.
pub(super) fn address(
    host_port: Option<Deferred<String>>,
    url: Option<Deferred<String>>,
    top: &Field<'_>,
) -> Result<Option<Address>, ConfigError> {
    let host_port = host_port.map(|value| value.field(top));
    match (host_port, url.map(|value| value.field(top))) {
        (Some(_), Some(at)) => Err(at.error("found hostPort as well: expected only one of them")),
        (Some(at), None) => at
            .parse(|text| Address::from_host_port(text.trim()).map_err(|error| Expected(error.0)))
            .map(Some),
        // `jmx_exporter` treats an empty value as missing.
        (None, Some(at)) if at.written().is_some_and(|text| text.trim().is_empty()) => Ok(None),
        (None, Some(at)) => at
            .parse(|text| Address::from_url(text.trim()).map_err(|error| Expected(error.0)))
            .map(Some),
        (None, None) => Ok(None),
    }
}

/// `ssl`: a boolean or a map.
pub(super) fn tls(
    ssl: Option<SslValue>,
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<JmxTls, ConfigError> {
    let mut tls = JmxTls::default();
    match ssl {
        None => return Ok(tls),
        Some(SslValue::Mapping(keys)) => {
            tls.enabled = keys.enabled;
            tls.key_store = store(keys.key_store, at, "keyStore", env)?;
            tls.trust_store = store(keys.trust_store, at, "trustStore", env)?;
            tls.protocols = words(&keys.protocols);
            tls.ciphers = words(&keys.ciphers);
        }
        Some(SslValue::Text(enabled)) => {
            tls.enabled = enabled.0;
            tls.key_store = property_store("keyStore", env);
            tls.trust_store = property_store("trustStore", env);
        }
    }
    let plain = env.get("RMI_REGISTRY_SSL_DISABLED");
    tls.registry = tls.enabled && !plain.is_some_and(|value| value.eq_ignore_ascii_case("true"));
    Ok(tls)
}

/// A `keyStore` or `trustStore`; where the file has none, the one in the JVM options that `jmx_exporter` would have
/// used.
pub(super) fn store(
    keys: Option<KeyStoreKeys>,
    parent: &Field<'_>,
    name: &str,
    env: &dyn Environment,
) -> Result<Option<StoreFile>, ConfigError> {
    let Some(keys) = keys else {
        return Ok(property_store(name, env));
    };
    let at = parent.at(name);
    let path = keys.filename.filter(|path| !path.trim().is_empty());
    let path =
        path.ok_or_else(|| at.error("filename is missing: expected the path of the key store"))?;
    let password = secret(keys.password, &at, env)?;
    Ok(Some(StoreFile {
        path: path.into(),
        kind: keys.r#type,
        password,
    }))
}

/// The key store in `-Djavax.net.ssl.keyStore=FILE` and similar options. They are in the variable from which each JVM
/// takes its options.
fn property_store(name: &str, env: &dyn Environment) -> Option<StoreFile> {
    let options = env.get("JAVA_TOOL_OPTIONS")?;
    let property = |suffix: &str| {
        let start = format!("-Djavax.net.ssl.{name}{suffix}=");
        options
            .split_whitespace()
            .map(|word| word.trim_matches(['"', '\'']))
            .find_map(|word| word.strip_prefix(&start).map(str::to_owned))
    };
    let path = property("")?.into();
    let password = property("Password").map(Secret::from);
    Some(StoreFile {
        path,
        kind: property("Type"),
        password,
    })
}

/// The words of a list, or of a text with commas.
pub(super) fn words(texts: &Texts) -> Vec<String> {
    texts
        .0
        .iter()
        .flat_map(|text| text.split(','))
        .map(str::trim)
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// The key `password` of the mapping `parent`. Its text may be `${VARIABLE}`.
pub(super) fn secret(
    text: Option<String>,
    parent: &Field<'_>,
    env: &dyn Environment,
) -> Result<Option<Secret>, ConfigError> {
    Ok(resolved(text, &parent.at("password"), env)?.map(Secret::from))
}

/// A text that may be `${VARIABLE}` as a whole. `${}` is itself; a variable that is unset or blank
/// is an error; its value is trimmed.
pub(super) fn resolved(
    text: Option<String>,
    at: &Field<'_>,
    env: &dyn Environment,
) -> Result<Option<String>, ConfigError> {
    let Some(text) = text else {
        return Ok(None);
    };
    let variable = text
        .trim()
        .strip_prefix("${")
        .and_then(|rest| rest.strip_suffix('}'));
    let variable = match variable {
        None | Some("") => return Ok(Some(text)),
        Some(variable) => variable.trim(),
    };
    if variable.is_empty() {
        return Err(at.error(
            "found `${ }`: expected the name of an environment variable between the braces",
        ));
    }
    let value = env.get(variable).map(|value| value.trim().to_owned());
    match value {
        None => Err(at.error(format!("the environment variable {variable} is not set"))),
        Some(value) if value.is_empty() => {
            Err(at.error(format!("the environment variable {variable} is empty")))
        }
        value => Ok(value),
    }
}
