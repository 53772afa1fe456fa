//! The keys of `httpServer` in a rules file.

use schemars::JsonSchema;
use serde::Deserialize;
use settings::schema;
use settings::values::{Deferred, Number, Texts, Union};

use super::{KeyStoreKeys, MAX};

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HttpServerKeys {
    /// Where the metrics are served.
    pub(crate) metrics: Option<MetricsKeys>,
    /// Thread pool of `jmx_exporter`. Validated and ignored; see `--connections-max`.
    pub(crate) threads: Option<ThreadsKeys>,
    /// Request timeout of `jmx_exporter`. Validated and ignored.
    #[expect(dead_code, reason = "validated for compatibility")]
    pub(crate) maximum_request_seconds: Option<Number<1, MAX>>,
    /// TLS for the metrics endpoint.
    pub(crate) ssl: Option<ServerSslKeys>,
    /// Basic authentication for the metrics endpoint.
    pub(crate) authentication: Option<AuthenticationKeys>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct MetricsKeys {
    /// Path of the metrics endpoint, such as `/metrics`.
    #[schemars(required)]
    pub(crate) path: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ThreadsKeys {
    /// Minimum number of threads in `jmx_exporter`.
    #[schemars(required)]
    pub(crate) minimum: Option<Number<1, MAX>>,
    /// Maximum number of threads in `jmx_exporter`, from `minimum` to 256.
    #[schemars(required)]
    pub(crate) maximum: Option<Deferred<Number<1, 256>>>,
    /// Seconds for which `jmx_exporter` keeps an idle thread.
    #[schemars(required)]
    pub(crate) keep_alive_time: Option<Number<1, MAX>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerSslKeys {
    /// Server certificate and key.
    pub(crate) key_store: Option<KeyStoreKeys>,
    /// The entry of the key store that is used.
    #[schemars(required)]
    pub(crate) certificate: Option<CertificateKeys>,
    /// Require client certificates.
    #[serde(default, rename = "mutualTLS")]
    pub(crate) mutual_tls: bool,
    /// CA certificates for verifying clients, with `mutualTLS`.
    pub(crate) trust_store: Option<Deferred<KeyStoreKeys>>,
    /// Allowed TLS versions, such as `TLSv1.3`.
    #[serde(default)]
    pub(crate) protocols: Texts,
    /// Allowed cipher suites, by Java name.
    #[serde(default)]
    pub(crate) ciphers: Texts,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct CertificateKeys {
    /// Name of a key in the key store.
    #[schemars(required)]
    pub(crate) alias: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct AuthenticationKeys {
    /// A user with a password, or with a hash of it.
    #[schemars(required)]
    pub(crate) basic: Option<Deferred<AnyUser>>,
}

#[derive(Deserialize, JsonSchema)]
pub(crate) struct UserKeys {
    /// Name of the user, or `${VARIABLE}`.
    #[schemars(required)]
    pub(crate) username: Option<String>,
    /// `plaintext`, `SHA-1`, `SHA-256`, `SHA-512`, `PBKDF2WithHmacSHA1`, `PBKDF2WithHmacSHA256` or
    /// `PBKDF2WithHmacSHA512`.
    #[serde(default = "plaintext")]
    pub(crate) algorithm: String,
}

/// For the algorithm `plaintext`.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct PasswordKeys {
    /// The password, or `${VARIABLE}`.
    pub(crate) password: Option<String>,
}

/// For all other algorithms.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HashKeys {
    /// Hash of the password, in hexadecimal digits.
    pub(crate) password_hash: Option<String>,
    /// Salt of the hash.
    pub(crate) salt: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Pbkdf2Keys {
    /// Iterations of PBKDF2. The default depends on the algorithm.
    // With more iterations, every wrong password would cost minutes.
    pub(crate) iterations: Option<Number<1, 100_000_000>>,
    /// Length of the hash, in bits or in bytes.
    #[serde(default = "KeyLength::of::<128>")]
    pub(crate) key_length: KeyLength,
}

type KeyLength = Number<1, 65_536>;

/// Stands for `basic` with any algorithm in the schema.
pub(crate) enum AnyUser {}

schema!(AnyUser, |generator| {
    let user = Union::of::<UserKeys>(generator).and::<PasswordKeys>();
    user.and::<HashKeys>().and::<Pbkdf2Keys>().schema()
});

fn plaintext() -> String {
    "plaintext".to_owned()
}
