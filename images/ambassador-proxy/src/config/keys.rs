//! The keys that a pool can have, with their help.
//!
//! A new key needs a line here, and a field with a default in [`PoolConfig`].

use std::time::Duration;

use cache_protocol::Protocol;
use management::settings::values::{Bytes, Deferred, FilePath};
use management::settings::{Expected, one_of, scalar, words};
use routing::config::{Compat, EjectMode, Listen, Password, PoolConfig};
use routing::placement::{Distribution, Hash, KeyBytes};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::access::TlsKeys;
use super::values::{duration, hash_tag, listen, number};

/// Smallest value of `request_max`, in bytes. A memcached command with a key of 250 bytes must fit.
const REQUEST_MAX_MIN: u64 = 1 << 10;

/// Defines [`PoolKeys`]. A key with `=> FIELD` takes its default from that field of [`PoolConfig`], and is stored
/// there.
/// All other keys are optional, and [`PoolKeys::into_pool`] converts them.
macro_rules! pool_keys {
    (@default) => { None };
    (@default $value:expr) => { $value };
    ($($(#[$attribute:meta])* $visibility:vis $key:ident: $type:path $(=> $($field:ident).+)?,)*) => {
        /// A pool of servers, and the address on which its clients connect.
        #[derive(Deserialize, JsonSchema)]
        #[serde(default)]
        #[schemars(extend("required" = ["listen", "servers"]))]
        pub(super) struct PoolKeys {
            $($(#[$attribute])* $visibility $key: $type,)*
        }

        impl Default for PoolKeys {
            fn default() -> Self {
                let pool = PoolConfig::default();
                Self {
                    $($key: pool_keys!(@default $($type(pool.$($field).+))?),)*
                }
            }
        }

        impl PoolKeys {
            fn store_keys_with_defaults(&self, pool: &mut PoolConfig) {
                $($(pool.$($field).+ = self.$key.0;)?)*
            }
        }
    };
}

pool_keys! {
    /// Client address: `host:port`, or a Unix socket with an optional mode, as in `/run/cache.sock 0660`.
    listen: Option<ListenValue>,
    /// List of `host:port:weight [name]` or `/path:weight [name]`. The name, by default the address, determines key
    /// placement. With `sentinel` or `cluster`, `host:port` is enough.
    #[schemars(length(min = 1))]
    pub(super) servers: Option<Deferred<Vec<String>>>,
    /// Hash function: `one_at_a_time`, `md5`, `crc16`, `crc32`, `crc32a`, `fnv1_64`, `fnv1a_64`, `fnv1_32`, `fnv1a_32`,
    /// `hsieh`, `murmur` or `jenkins`.
    #[schemars(extend("enum" = Hash::NAMES, "default" = Self::default().hash.0.to_string()))]
    hash: HashName => rules.hash,
    /// Two delimiters, such as `{}`. If a key has text between them, only that text is hashed.
    hash_tag: Option<HashTag>,
    /// `ketama` (consistent hashing), `modula` (hash modulo the total weight) or `random`.
    #[schemars(extend("enum" = Distribution::NAMES, "default" = Self::default().distribution.0.to_string()))]
    distribution: DistributionName => rules.distribution,
    /// Timeout for connecting and for each reply, in milliseconds or with a unit (`2s`). Unset or 0 means none.
    timeout: Option<Millis>,
    /// Listen backlog for client connections.
    backlog: Count => backlog,
    /// Maximum number of clients; additional ones get an error. 0 means unlimited.
    client_connections: Count => client_connections,
    /// Probe a client that has been silent for 300 seconds, and disconnect it if its machine is gone.
    tcpkeepalive: Flag => tcpkeepalive,
    /// Share the port with other processes (`SO_REUSEPORT`).
    reuseport: Flag => reuseport,
    /// Connect to the servers at startup instead of on first use.
    preconnect: Flag => preconnect,
    /// `true` for Redis, `false` for memcached.
    redis: ProtocolFlag => protocol,
    /// Redis password required from clients. Also sent to the servers, unless `server_password_file` is set.
    redis_auth: Option<String>,
    /// Redis database to select on the servers.
    redis_db: Count => redis_db,
    /// Shared connections per server, at least one per worker. A client always uses the same one, so it reads its own
    /// writes.
    server_connections: PositiveCount => server_connections,
    /// Stop sending requests to a failing server until it recovers.
    auto_eject_hosts: Flag => auto_eject_hosts,
    /// Delay before retrying an ejected server, in milliseconds or with a unit.
    server_retry_timeout: Millis => server_retry_timeout,
    /// Consecutive failures after which `auto_eject_hosts` ejects a server.
    server_failure_limit: Count => server_failure_limit,
    /// How to hash bytes above 0x7f: `signed` like nutcracker on x86, or `unsigned` like nutcracker on ARM.
    #[schemars(extend("enum" = KeyBytes::NAMES, "default" = Self::default().key_bytes.0.to_string()))]
    key_bytes: KeyBytesName => rules.key_bytes,
    /// For requests that nutcracker rejects: `friendly` serves them or returns an error; `strict` closes the
    /// connection.
    compat: CompatWord => compat,
    /// For an ejected server's keys: `remap` uses the other servers, like nutcracker; `fail_fast` returns an error.
    eject_mode: EjectModeWord => eject_mode,
    /// ACL user for `redis_auth` or `client_password_file`.
    redis_user: Option<String>,
    /// Allow `HELLO 3` if all servers run Redis 6 or later.
    resp3: Flag => resp3,
    /// Allow memcached's `flush_all`, which empties all servers.
    flush_all: Flag => flush_all,
    /// Report a failed memcached read as a miss instead of an error. Meant for caches, not for sessions.
    miss_on_read_error: Flag => miss_on_read_error,
    /// Maximum request size, in bytes or with a unit (`K`, `M`, `G`). A larger request closes the connection.
    request_max: Bytes<REQUEST_MAX_MIN, { u64::MAX }> => request_max,
    /// Maximum number of dedicated server connections for `WATCH`, blocking commands, subscriptions and `passthrough`.
    own_connections: Count => own_connections,
    /// Split a multi-server transaction into one per server, which is not atomic, instead of rejecting it.
    split_transactions: Flag => split_transactions,
    /// Allow `FLUSHDB`, and allow `KEYS` and `DBSIZE` across multiple servers.
    keyspace_commands: Flag => keyspace_commands,
    /// Give each client a dedicated connection and forward all commands unchanged. Requires one Redis server or
    /// `sentinel`.
    passthrough: Flag => passthrough,
    /// If a request meets a lost server or `CLUSTERDOWN`, disconnect its client instead of returning an error, unless
    /// that client also uses another shard. Meant for the pool of a job queue.
    disconnect_on_server_loss: Flag => disconnect_on_server_loss,
    /// Drop the requests that `ctl pause` holds if their Redis client disconnects or half-closes.
    drop_abandoned_requests: Flag => drop_abandoned_requests,
    /// Treat `servers` as seed nodes of a Redis Cluster.
    cluster: Flag => cluster,
    /// Treat `servers` as Sentinels, and follow the primary with this name.
    sentinel: Option<String>,
    /// Treat `servers` as Sentinels, and shard the keys over this list of `primary[:weight] [name]`.
    #[schemars(length(min = 1))]
    pub(super) sentinel_shards: Option<Deferred<Vec<String>>>,
    /// Send read-only commands to replicas, which may return stale data. Requires a cluster or Sentinels.
    read_from_replicas: Flag => read_from_replicas,
    /// ACL user for `sentinel_password_file`.
    sentinel_user: Option<String>,
    /// File with the Sentinels' password. Defaults to the servers' password.
    sentinel_password_file: Option<FilePath>,
    /// File with the password required from clients. Unlike `redis_auth`, it is not sent to the servers. A second line
    /// has a second valid password.
    pub(super) client_password_file: Option<FilePath>,
    /// ACL user for `server_password_file`.
    server_user: Option<String>,
    /// File with the servers' password, reread for each new connection. Clients on loopback then need no password.
    server_password_file: Option<FilePath>,
    /// Let every machine that can reach `listen` use `server_password_file` without a password of its own.
    open_to_network: Flag => open_to_network,
    /// Use TLS to the servers: `true` to trust the CA bundle, or a mapping with any of `ca`, `cert`, `key` and
    /// `server_name`.
    pub(super) tls: Option<Deferred<TlsValue>>,
}

/// The forms of the key `tls`, for the schema.
#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "only the schema of this type is used")]
pub(super) enum TlsValue {
    Switch(bool),
    Files(TlsKeys),
}

scalar!(ListenValue(Listen), listen);
scalar!(HashTag([u8; 2]), hash_tag);
scalar!(Millis(Duration), duration);
scalar!(
    #[derive(Serialize)]
    Count(u32) as u32,
    |text| number(text, 0)
);
scalar!(
    #[derive(Serialize)]
    PositiveCount(u32) as std::num::NonZeroU32,
    |text| number(text, 1)
);
// The only booleans that nutcracker accepts. `yes` and `True` are errors.
words!(Flag(bool), [("true", true), ("false", false)]);
words!(
    ProtocolFlag(Protocol),
    [("true", Protocol::Redis), ("false", Protocol::Memcache)]
);
words!(
    CompatWord(Compat),
    [("strict", Compat::Strict), ("friendly", Compat::Friendly)]
);
words!(
    EjectModeWord(EjectMode),
    [
        ("remap", EjectMode::Remap),
        ("fail_fast", EjectMode::FailFast)
    ]
);

scalar!(HashName(Hash), |text| named(text, Hash::NAMES, Hash::ALL));
scalar!(DistributionName(Distribution), |text| {
    named(text, Distribution::NAMES, Distribution::ALL)
});
scalar!(KeyBytesName(KeyBytes), |text| {
    named(text, KeyBytes::NAMES, KeyBytes::ALL)
});

impl PoolKeys {
    /// The pool with these settings, still without servers and TLS. `line` is the line of its name.
    pub(super) fn into_pool(self, name: String, line: u64) -> PoolConfig {
        let mut pool = PoolConfig::default();
        self.store_keys_with_defaults(&mut pool);
        pool.rules.hash_tag = self.hash_tag.map(|tag| tag.0);

        let timeout = self.timeout.map(|timeout| timeout.0);
        PoolConfig {
            name,
            line,
            listen: self.listen.map_or(pool.listen, |listen| listen.0),
            timeout: timeout.filter(|timeout| !timeout.is_zero()),
            redis_auth: self.redis_auth.map(Password::from),
            redis_user: self.redis_user,
            sentinel: self.sentinel,
            sentinel_user: self.sentinel_user,
            sentinel_password_file: self.sentinel_password_file.map(|file| file.0),
            server_user: self.server_user,
            server_password_file: self.server_password_file.map(|file| file.0),
            ..pool
        }
    }
}

impl Serialize for Millis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(management::duration::millis(self.0))
    }
}

/// Returns the one of `values` that has the position of `text` in `names`.
fn named<T: Copy, const N: usize>(
    text: &str,
    names: [&str; N],
    values: [T; N],
) -> Result<T, Expected> {
    names
        .iter()
        .position(|name| *name == text)
        .map(|index| values[index])
        .ok_or_else(|| Expected(one_of(text, &names)))
}
