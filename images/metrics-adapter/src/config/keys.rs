//! The keys of the configuration file, with their defaults and their help. [`inputs`] has those of inputs and modules.

pub(super) mod inputs;

use jmx_rules::config::Algorithm;
use management::settings::values::{Deferred, Entries, FilePath, List, Number, Texts, Union};
use management::settings::{scalar, schema};
use schemars::JsonSchema;
use serde::Deserialize;

use self::inputs::{AnyInput, AnyModule, InputKeys};
use super::allowlist::AllowedTarget;

/// Maximum number of inputs.
pub const INPUTS_MAX: usize = 100;
const TARGET: &str = "host:port, *.suffix:port or network/bits:port, such as 10.0.0.0/8:9999";

/// The configuration file of metrics-adapter.
#[derive(Deserialize, JsonSchema)]
pub(super) struct FileKeys {
    /// Sources of metrics. Without inputs and modules, the adapter receives statsd.
    #[serde(default)]
    #[schemars(with = "List<AnyInput, INPUTS_MAX>")]
    pub(super) inputs: List<InputKeys, INPUTS_MAX>,
    /// Named scrape settings for `/probe`.
    pub(super) modules: Option<Deferred<Entries<AnyModule>>>,
    /// Allowlist for `/probe`: `host:port`, `*.suffix:port` or `network/bits:port`.
    #[serde(default)]
    pub(super) targets: List<TargetValue, 10_000>,
    /// TLS and basic authentication for the metrics endpoint.
    pub(super) web: Option<Deferred<WebKeys>>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WebKeys {
    /// Server certificate, and the CA bundle for client certificates.
    pub(super) tls: Option<Deferred<PageTls>>,
    /// Users for basic authentication. If empty, no authentication is required.
    #[serde(default)]
    pub(super) users: List<UserKeys, 1000>,
}

/// A user has a password, or a hash of it as in `jmx_exporter`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct UserKeys {
    /// Name of the user.
    pub(super) name: String,
    /// The password, or `${VARIABLE}`.
    pub(super) password: Option<String>,
    /// File with the password.
    pub(super) password_file: Option<FilePath>,
    /// Hash of the password, in hexadecimal digits.
    pub(super) password_hash: Option<String>,
    /// Salt of the hash.
    #[serde(default)]
    pub(super) salt: String,
    /// Algorithm of the hash, such as `PBKDF2WithHmacSHA256`.
    pub(super) algorithm: Option<AlgorithmName>,
    /// Iterations of PBKDF2.
    pub(super) iterations: Option<Number<1, 10_000_000>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct TlsKeys {
    /// PEM certificate.
    pub(super) cert_file: Option<FilePath>,
    /// PEM private key.
    pub(super) key_file: Option<FilePath>,
    /// Java key store, instead of `cert-file` and `key-file`.
    pub(super) key_store: Option<FilePath>,
    /// Key store type, such as `PKCS12` or `JKS`.
    pub(super) key_store_type: Option<String>,
    /// Key store password, or `${VARIABLE}`.
    pub(super) key_store_password: Option<String>,
    /// File containing the key store password.
    pub(super) key_store_password_file: Option<FilePath>,
    /// Alias of the key in the key store.
    pub(super) key_alias: Option<String>,
    /// PEM CA bundle for verifying clients, or an input's server.
    pub(super) ca_file: Option<FilePath>,
    /// Java trust store, instead of `ca-file`.
    pub(super) trust_store: Option<FilePath>,
    /// Trust store type, such as `PKCS12` or `JKS`.
    pub(super) trust_store_type: Option<String>,
    /// Trust store password, or `${VARIABLE}`.
    pub(super) trust_store_password: Option<String>,
    /// File containing the trust store password.
    pub(super) trust_store_password_file: Option<FilePath>,
    /// Allowed TLS versions, such as `TLSv1.3`.
    #[serde(default)]
    pub(super) protocols: Texts,
    /// Allowed cipher suites, by Java name.
    #[serde(default)]
    pub(super) ciphers: Texts,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ClientAuthKeys {
    /// Require client certificates. On by default if a CA is configured.
    pub(super) client_auth: Option<bool>,
}

/// Stands for `web.tls` in the schema.
pub(super) enum PageTls {}

schema!(PageTls, |generator| Union::of::<TlsKeys>(generator)
    .and::<ClientAuthKeys>()
    .schema());

scalar!(pub(super) TargetValue(AllowedTarget), TARGET, AllowedTarget::parse);
scalar!(pub(super) AlgorithmName(Algorithm), Algorithm::EXPECTED, Algorithm::parse);
