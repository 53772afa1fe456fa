//! The flags for a queue on Redis.

use std::path::PathBuf;

use anyhow::{Result, anyhow, bail};
use rustls::pki_types::ServerName;

use queue_store::redis::url::RedisUrl;
use queue_store::redis::{Contact, Durability, RedisConfig, TlsSettings};

/// Names of the flags of [`RedisArgs`].
pub(super) const REDIS_FLAGS: &[&str] = &[
    "redis-durability",
    "redis-password-file",
    "redis-prefix",
    "redis-ca-file",
    "redis-cert-file",
    "redis-key-file",
    "redis-server-name",
    "redis-sentinel-user",
    "redis-sentinel-password-file",
];

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RedisArgs {
    /// When a write to Redis is acknowledged: `async` (in the primary's memory), `wait:N` (on N replicas) or `waitaof`
    /// (on the primary's disk)
    #[arg(long, value_name = "WHEN", default_value = "async", value_parser = Durability::parse)]
    redis_durability: Durability,
    /// File with the Redis password, reread for each connection
    #[arg(long, value_name = "FILE")]
    redis_password_file: Option<PathBuf>,
    /// Prefix of all Redis keys; must be unique per queue
    #[arg(long, value_name = "PREFIX", default_value = "workqueue", value_parser = prefix)]
    redis_prefix: String,
    /// PEM file with the CA certificates or self-signed certificates of the Redis servers. Default: the system's CA
    /// bundle, or SSL_CERT_FILE
    #[arg(long, value_name = "FILE")]
    redis_ca_file: Option<PathBuf>,
    /// PEM file with the client certificate for Redis
    #[arg(long, value_name = "FILE")]
    redis_cert_file: Option<PathBuf>,
    /// PEM file with the client certificate's unencrypted private key. Default: --redis-cert-file
    #[arg(long, value_name = "FILE")]
    redis_key_file: Option<PathBuf>,
    /// Name to verify in every Redis server's certificate. Default: the server's host, or a host in --store
    #[arg(long, value_name = "NAME", value_parser = server_name)]
    redis_server_name: Option<ServerName<'static>>,
    /// Sentinel user, if it differs from the Redis user
    #[arg(long, value_name = "USER")]
    redis_sentinel_user: Option<String>,
    /// File with the Sentinel password, if it differs from the Redis password; reread for each connection
    #[arg(long, value_name = "FILE")]
    redis_sentinel_password_file: Option<PathBuf>,
}

impl RedisArgs {
    /// Selects another queue on the same server.
    pub(crate) fn extend_prefix(&mut self, suffix: &str) {
        self.redis_prefix.push_str(suffix);
    }

    pub(super) fn config(&self, url: &RedisUrl, contact: Contact) -> RedisConfig {
        RedisConfig {
            url: url.clone(),
            password_file: self.redis_password_file.clone(),
            sentinel_user: self.redis_sentinel_user.clone(),
            sentinel_password_file: self.redis_sentinel_password_file.clone(),
            tls: TlsSettings {
                ca_file: self.redis_ca_file.clone(),
                cert_file: self.redis_cert_file.clone(),
                key_file: self.redis_key_file.clone(),
                server_name: self.redis_server_name.clone(),
            },
            prefix: self.redis_prefix.clone(),
            durability: self.redis_durability,
            contact,
        }
    }
}

/// Reads `--redis-prefix`. The keys have the prefix in braces, as their hash tag.
fn prefix(text: &str) -> Result<String> {
    if text.is_empty() || text.contains(['{', '}']) {
        bail!("expected a text without braces, such as my-queue");
    }
    Ok(text.to_owned())
}

fn server_name(text: &str) -> Result<ServerName<'static>> {
    ServerName::try_from(text.to_owned())
        .map_err(|_| anyhow!("expected a host name or an IP address, without a port"))
}
