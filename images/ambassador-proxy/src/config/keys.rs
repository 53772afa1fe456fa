//! The keys that a pool can have, with their help.
//!
//! The defaults are those of [`PoolConfig::default`]. A new key needs a field there and a field here.

use std::str::FromStr;
use std::time::Duration;

use cache_protocol::Protocol;
use management::settings::values::{Bytes, Deferred, FilePath};
use management::settings::{one_of, scalar, words};
use routing::config::{Compat, EjectMode, Listen, Password, PoolConfig};
use routing::placement::{Distribution, Hash, KeyBytes, Rules};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, Serializer};

use super::access::TlsKeys;
use super::values::{duration, hash_tag, listen, number};

/// Smallest value of `request_max`, in bytes. A memcached command with a key of 250 bytes must fit.
const REQUEST_MAX_MIN: u64 = 1 << 10;

/// A pool of servers, and the address on which its clients connect.
#[derive(Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(extend("required" = ["listen", "servers"]))]
pub(super) struct PoolKeys {
    /// Address on which clients connect: `host:port`, where the last colon separates the port, or `/path` for a Unix
    /// socket, optionally with its mode, as in `/run/cache.sock 0660`.
    listen: Option<ListenValue>,
    /// The servers, each as `host:port:weight` or `/path:weight`. A name may follow after a space; without one, the
    /// address is the name. Names decide which server gets a key. With `sentinel` or `cluster`, `host:port` is enough.
    #[schemars(length(min = 1))]
    pub(super) servers: Option<Deferred<Vec<String>>>,
    /// Hash function for keys: `one_at_a_time`, `md5`, `crc16`, `crc32`, `crc32a`, `fnv1_64`, `fnv1a_64`, `fnv1_32`,
    /// `fnv1a_32`, `hsieh`, `murmur` or `jenkins`.
    #[schemars(extend("enum" = Hash::NAMES, "default" = Self::default().hash.0.to_string()))]
    hash: HashName,
    /// Two characters, such as `{}`. If a key has text between them, only this text is hashed, so `{user:1}:name` and
    /// `{user:1}:mail` are on the same server.
    hash_tag: Option<HashTag>,
    /// How a hash chooses a server: `ketama` (consistent hashing, which moves few keys when a server is added),
    /// `modula` (hash modulo the sum of weights) or `random` (any server).
    #[schemars(extend("enum" = Distribution::NAMES, "default" = Self::default().distribution.0.to_string()))]
    distribution: DistributionName,
    /// Longest time to connect to a server, and to wait for each reply, in milliseconds or with a unit, as in `2s`. 0
    /// means no limit.
    timeout: Option<Millis>,
    /// How many new client connections the kernel queues until the proxy accepts them.
    backlog: Count,
    /// Most clients connected at the same time; further ones get an error. 0 means no limit. nutcracker ignores this
    /// key.
    client_connections: Count,
    /// Send TCP keep-alive probes to clients, to notice those that disappeared.
    tcpkeepalive: Flag,
    /// Let other processes listen on the same port (`SO_REUSEPORT`). The kernel then spreads clients over them.
    reuseport: Flag,
    /// Connect to all servers when the proxy starts, not with the first request.
    preconnect: Flag,
    /// Protocol of the pool: `true` for Redis, `false` for memcached's text protocol.
    redis: ProtocolFlag,
    /// Password that clients must send, and that the proxy sends to the servers unless the pool has
    /// `server_password_file`. For Redis pools.
    redis_auth: Option<String>,
    /// Number of the Redis database that is used on the servers.
    redis_db: Count,
    /// Connections to each server, shared by all clients. Each worker thread has at least one. A client always uses the
    /// same connection, so it reads what it has written.
    server_connections: PositiveCount,
    /// Eject a server after `server_failure_limit` failures in a row: it gets no requests until it works again.
    auto_eject_hosts: Flag,
    /// How long an ejected server gets no requests before it is tried again, in milliseconds or with a unit.
    server_retry_timeout: Millis,
    /// How many failures in a row eject a server, if `auto_eject_hosts` is on.
    server_failure_limit: Count,
    /// How hash functions read bytes above 0x7f, for example in UTF-8 keys: `signed` as nutcracker on x86, `unsigned`
    /// as nutcracker on ARM. Not in nutcracker.
    #[schemars(extend("enum" = KeyBytes::NAMES, "default" = Self::default().key_bytes.0.to_string()))]
    key_bytes: KeyBytesName,
    /// How to handle requests that nutcracker refuses: `friendly` serves them or replies with an error, `strict` closes
    /// the connection, as nutcracker does. Not in nutcracker.
    compat: CompatWord,
    /// How to handle requests for keys of an ejected server: `remap` sends them to the other servers, as nutcracker
    /// does; `fail_fast` replies with an error. Not in nutcracker.
    eject_mode: EjectModeWord,
    /// Redis ACL user that belongs to `redis_auth`, for clients and for servers. Not in nutcracker.
    redis_user: Option<String>,
    /// Let clients change to the protocol RESP3 with `HELLO 3`, if all servers are Redis 6 or later. Not in nutcracker.
    resp3: Flag,
    /// Send memcached's command `flush_all`, which deletes everything, to all servers. If `false`, clients get an
    /// error. Not in nutcracker.
    flush_all: Flag,
    /// Largest request of a client, in bytes or with a unit (`K`, `M`, `G`). The connection is closed after a larger
    /// one. Not in nutcracker.
    request_max: Bytes<REQUEST_MAX_MIN, { u64::MAX }>,
    /// Maximum number of dedicated connections to servers, for `WATCH`, blocking commands, subscriptions and
    /// `passthrough`. Further such commands or clients get an error. Not in nutcracker.
    own_connections: Count,
    /// Run a transaction whose keys are on several servers as one transaction on each, which is not atomic. For clients
    /// that use `MULTI` only as a pipeline. If `false`, it is refused. Not in nutcracker.
    split_transactions: Flag,
    /// Send the Redis commands `KEYS`, `DBSIZE` and `FLUSHDB` to all servers. If `false`, `FLUSHDB` gets an error, and
    /// so do the others if the pool has several servers. Not in nutcracker.
    keyspace_commands: Flag,
    /// Give each client a dedicated connection to the server, and pass all commands through unchanged. For Redis pools
    /// with one server or with `sentinel`. Not in nutcracker.
    passthrough: Flag,
    /// The `servers` are nodes of a Redis Cluster, which the proxy asks for all other nodes. Not in nutcracker.
    cluster: Flag,
    /// The `servers` are Sentinels, and the proxy follows the primary that they know under this name. Not in
    /// nutcracker.
    sentinel: Option<String>,
    /// Redis ACL user that belongs to `sentinel_password_file`. Not in nutcracker.
    sentinel_user: Option<String>,
    /// File with the password of the Sentinels. Without it, a Sentinel that wants a password gets that of the servers.
    /// Not in nutcracker.
    sentinel_password_file: Option<FilePath>,
    /// Redis ACL user that belongs to `server_password_file`. Not in nutcracker.
    server_user: Option<String>,
    /// File with the password with which the proxy logs in to the servers, so that clients need none. The file may
    /// change while the proxy runs. Not in nutcracker.
    server_password_file: Option<FilePath>,
    /// Encrypt the connections to the servers: `true` to trust the public authorities, or a mapping with `ca`, `cert`,
    /// `key` and `server_name`, which are all optional. The files may change while the proxy runs. Not in nutcracker.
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

scalar!(HashName(Hash), |text| named(text, &Hash::NAMES));
scalar!(DistributionName(Distribution), |text| named(
    text,
    &Distribution::NAMES
));
scalar!(KeyBytesName(KeyBytes), |text| named(text, &KeyBytes::NAMES));

impl Default for PoolKeys {
    fn default() -> Self {
        let pool = PoolConfig::default();
        Self {
            listen: None,
            servers: None,
            hash: HashName(pool.rules.hash),
            hash_tag: None,
            distribution: DistributionName(pool.rules.distribution),
            timeout: None,
            backlog: Count(pool.backlog),
            client_connections: Count(pool.client_connections),
            tcpkeepalive: Flag(pool.tcpkeepalive),
            reuseport: Flag(pool.reuseport),
            preconnect: Flag(pool.preconnect),
            redis: ProtocolFlag(pool.protocol),
            redis_auth: None,
            redis_db: Count(pool.redis_db),
            server_connections: PositiveCount(pool.server_connections),
            auto_eject_hosts: Flag(pool.auto_eject_hosts),
            server_retry_timeout: Millis(pool.server_retry_timeout),
            server_failure_limit: Count(pool.server_failure_limit),
            key_bytes: KeyBytesName(pool.rules.key_bytes),
            compat: CompatWord(pool.compat),
            eject_mode: EjectModeWord(pool.eject_mode),
            redis_user: None,
            resp3: Flag(pool.resp3),
            flush_all: Flag(pool.flush_all),
            request_max: Bytes(pool.request_max),
            own_connections: Count(pool.own_connections),
            split_transactions: Flag(pool.split_transactions),
            keyspace_commands: Flag(pool.keyspace_commands),
            passthrough: Flag(pool.passthrough),
            cluster: Flag(pool.cluster),
            sentinel: None,
            sentinel_user: None,
            sentinel_password_file: None,
            server_user: None,
            server_password_file: None,
            tls: None,
        }
    }
}

impl PoolKeys {
    /// The pool with these settings, still without servers and TLS. `line` is the line of its name.
    pub(super) fn into_pool(self, name: String, line: u64) -> PoolConfig {
        PoolConfig {
            name,
            line,
            listen: self
                .listen
                .map_or(PoolConfig::default().listen, |listen| listen.0),
            servers: Vec::new(),
            rules: Rules {
                hash: self.hash.0,
                key_bytes: self.key_bytes.0,
                hash_tag: self.hash_tag.map(|tag| tag.0),
                distribution: self.distribution.0,
            },
            timeout: self
                .timeout
                .map(|limit| limit.0)
                .filter(|limit| !limit.is_zero()),
            backlog: self.backlog.0,
            client_connections: self.client_connections.0,
            tcpkeepalive: self.tcpkeepalive.0,
            reuseport: self.reuseport.0,
            preconnect: self.preconnect.0,
            protocol: self.redis.0,
            redis_auth: self.redis_auth.map(Password::from),
            redis_db: self.redis_db.0,
            server_connections: self.server_connections.0,
            auto_eject_hosts: self.auto_eject_hosts.0,
            server_retry_timeout: self.server_retry_timeout.0,
            server_failure_limit: self.server_failure_limit.0,
            compat: self.compat.0,
            eject_mode: self.eject_mode.0,
            redis_user: self.redis_user,
            resp3: self.resp3.0,
            flush_all: self.flush_all.0,
            request_max: self.request_max.0,
            own_connections: self.own_connections.0,
            split_transactions: self.split_transactions.0,
            keyspace_commands: self.keyspace_commands.0,
            passthrough: self.passthrough.0,
            cluster: self.cluster.0,
            slots: Vec::new(),
            sentinel: self.sentinel,
            sentinel_user: self.sentinel_user,
            sentinel_password_file: self.sentinel_password_file.map(|file| file.0),
            server_user: self.server_user,
            server_password_file: self.server_password_file.map(|file| file.0),
            tls: None,
        }
    }
}

impl Serialize for Millis {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(management::duration::millis(self.0))
    }
}

/// Reads a value that must be one of `names`.
fn named<T: FromStr>(text: &str, names: &[&str]) -> Result<T, String> {
    text.parse().map_err(|_| one_of(text, names))
}
