//! The keys of the configuration file, with their defaults and their help. [`inputs`] has those of inputs and modules.

pub(super) mod inputs;

use jmx_rules::config::Algorithm;
use management::settings::values::{Deferred, Entries, FilePath, List, Number, Texts, Union};
use management::settings::{scalar, schema};
use schemars::JsonSchema;
use serde::Deserialize;

use self::inputs::{AnyInput, AnyModule, InputKeys};
use super::allowlist::AllowedTarget;

/// Most inputs.
pub const INPUTS_MAX: usize = 100;
const TARGET: &str = "host:port, *.suffix:port or network/bits:port, such as 10.0.0.0/8:9999";

/// The configuration file of metrics-adapter.
#[derive(Deserialize, JsonSchema)]
pub(super) struct FileKeys {
    /// Sources of metrics. Without inputs and modules, statsd lines are received.
    #[serde(default)]
    #[schemars(with = "List<AnyInput, INPUTS_MAX>")]
    pub(super) inputs: List<InputKeys, INPUTS_MAX>,
    /// Ways in which `/probe` reads a target, by their names.
    pub(super) modules: Option<Deferred<Entries<AnyModule>>>,
    /// Targets that `/probe` may read, each as `host:port`, `*.suffix:port` or `network/bits:port`.
    #[serde(default)]
    pub(super) targets: List<TargetValue, 10_000>,
    /// TLS and users of the metrics page.
    pub(super) web: Option<Deferred<WebKeys>>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WebKeys {
    /// Certificate of the page, and the authorities of its clients.
    pub(super) tls: Option<Deferred<PageTls>>,
    /// Users who may read the page. Without users, every client may.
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
    /// PEM file with the certificate of the adapter.
    pub(super) cert_file: Option<FilePath>,
    /// PEM file with the key of that certificate.
    pub(super) key_file: Option<FilePath>,
    /// Key store of Java with certificate and key, instead of the PEM files.
    pub(super) key_store: Option<FilePath>,
    /// Type of the key store, such as `PKCS12` or `JKS`.
    pub(super) key_store_type: Option<String>,
    /// Password of the key store, or `${VARIABLE}`.
    pub(super) key_store_password: Option<String>,
    /// File with the password of the key store.
    pub(super) key_store_password_file: Option<FilePath>,
    /// Name of the key in the key store.
    pub(super) key_alias: Option<String>,
    /// PEM file with the authorities that sign the certificates of the other side: of clients, or of an input's server.
    pub(super) ca_file: Option<FilePath>,
    /// Trust store of Java with these authorities, instead of the PEM file.
    pub(super) trust_store: Option<FilePath>,
    /// Type of the trust store, such as `PKCS12` or `JKS`.
    pub(super) trust_store_type: Option<String>,
    /// Password of the trust store, or `${VARIABLE}`.
    pub(super) trust_store_password: Option<String>,
    /// File with the password of the trust store.
    pub(super) trust_store_password_file: Option<FilePath>,
    /// Allowed versions by their Java names, such as `TLSv1.3`.
    #[serde(default)]
    pub(super) protocols: Texts,
    /// Allowed cipher suites by their Java names.
    #[serde(default)]
    pub(super) ciphers: Texts,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct ClientAuthKeys {
    /// Whether clients must show a certificate. By default, they must if there are authorities.
    pub(super) client_auth: Option<bool>,
}

/// Stands for `web.tls` in the schema.
pub(super) enum PageTls {}

schema!(PageTls, |generator| Union::of::<TlsKeys>(generator)
    .and::<ClientAuthKeys>()
    .schema());

scalar!(pub(super) TargetValue(AllowedTarget), TARGET, AllowedTarget::parse);
scalar!(pub(super) AlgorithmName(Algorithm), Algorithm::EXPECTED, Algorithm::parse);
