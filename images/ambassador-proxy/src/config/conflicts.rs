//! Finds keys of a pool that contradict each other, or that have no effect in this kind of pool.

use cache_protocol::Protocol;
use management::ConfigError;
use management::settings::Field;
use routing::config::{Address, Compat, PoolConfig};

/// The keys that decide which server gets a key, unless Sentinel or a cluster does.
const PLACEMENT_KEYS: [&str; 4] = ["hash", "hash_tag", "distribution", "key_bytes"];
/// The keys for requests that the proxy interprets, and for connections that clients share.
const ROUTING_KEYS: [&str; 6] = [
    "keyspace_commands",
    "preconnect",
    "request_max",
    "resp3",
    "server_connections",
    "split_transactions",
];

/// The keys that contradict others. `body` is the pool in the file.
pub(super) fn errors(pool: &PoolConfig, body: &Field<'_>) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    let mut refuse = |key: &str, found: &str, expected: &str| {
        if let Some(value) = body.member(key) {
            errors.push(value.unexpected(found, expected));
        }
    };

    let is_redis = pool.protocol == Protocol::Redis;
    let in_this_pool = |key: &str| format!("{key:?} in a {} pool", pool.protocol);
    let redis_keys = [
        ("redis_auth", pool.redis_auth.is_some()),
        ("redis_user", pool.redis_user.is_some()),
        ("resp3", pool.resp3),
        ("cluster", pool.cluster),
        ("passthrough", pool.passthrough),
        ("drop_abandoned_requests", pool.drop_abandoned_requests),
        ("sentinel", pool.sentinel.is_some()),
        ("sentinel_shards", true),
        ("client_password_file", true),
        ("server_password_file", pool.server_password_file.is_some()),
    ];
    for (key, is_set) in redis_keys {
        if is_set && !is_redis {
            let expected = "this key only in pools with \"redis: true\"";
            refuse(key, &in_this_pool(key), expected);
        }
    }
    let memcached_keys = [
        ("flush_all", pool.flush_all),
        ("miss_on_read_error", pool.miss_on_read_error),
    ];
    for (key, is_set) in memcached_keys {
        if is_set && is_redis {
            let expected = "this key only in memcached pools";
            refuse(key, &in_this_pool(key), expected);
        }
    }

    if pool.redis_auth.is_some() {
        let found = "both \"redis_auth\" and \"client_password_file\"";
        let expected = "only one of them; put the servers' password into \"server_password_file\"";
        refuse("client_password_file", found, expected);
    }
    if is_redis && !pool.requires_password() {
        let expected = "\"redis_auth\" as well, because a user needs a password";
        refuse("redis_user", &in_this_pool("redis_user"), expected);
    }
    let is_guarded = pool.listen.is_local() || pool.requires_password() || pool.open_to_network;
    if is_redis && !is_guarded {
        let found = format!(
            "a password that the proxy would use for every machine that can reach {}",
            pool.listen
        );
        let expected = "\"client_password_file\" as well, a \"listen\" on 127.0.0.1, or \"open_to_network: true\" if \
                        all of them may read and change the data";
        refuse("server_password_file", &found, expected);
    }
    if pool.server_user.is_some() && pool.server_password_file.is_none() {
        let expected = "\"server_password_file\" as well";
        refuse("server_user", "a user without a password", expected);
    }
    if pool.sentinel_user.is_some() && pool.sentinel_password_file.is_none() {
        let expected = "\"sentinel_password_file\" as well";
        refuse("sentinel_user", "a user without a password", expected);
    }
    if !pool.has_sentinels() {
        let found = "a password for Sentinels in a pool without them";
        let expected = "\"sentinel: NAME\" as well";
        refuse("sentinel_password_file", found, expected);
    }

    if pool.cluster || pool.sentinel.is_some() || pool.passthrough {
        let found = "shards together with \"sentinel\", \"cluster\" or \"passthrough\"";
        refuse("sentinel_shards", found, "only one of these keys");
    }
    if pool.cluster {
        let found = "both \"sentinel\" and \"cluster: true\"";
        let expected = "only one of them, because a cluster does its failovers without Sentinels";
        refuse("sentinel", found, expected);
    }
    if pool.cluster && pool.redis_db > 0 {
        let found = "a database number with \"cluster: true\"";
        let expected = "0, because a Redis Cluster has only this database";
        refuse("redis_db", found, expected);
    }
    if pool.has_discovery() {
        let key = if pool.cluster {
            "cluster"
        } else if pool.sentinel.is_some() {
            "sentinel"
        } else {
            "sentinel_shards"
        };
        if pool.compat == Compat::Strict {
            let found = format!("\"compat: strict\" with {key:?}");
            let expected = "\"compat: friendly\", because nutcracker has no such pools";
            refuse("compat", &found, expected);
        }
        if pool.auto_eject_hosts {
            let found = format!("\"auto_eject_hosts: true\" with {key:?}");
            let expected = "false, because Redis itself replaces a primary that has failed";
            refuse("auto_eject_hosts", &found, expected);
        }
    }

    if pool.passthrough && (pool.cluster || (pool.servers.len() > 1 && !pool.has_sentinels())) {
        let found = "\"passthrough: true\" with several servers or a cluster";
        let expected = "one server or \"sentinel: NAME\", because each client gets one connection";
        refuse("passthrough", found, expected);
    }
    if pool.read_from_replicas && !pool.has_discovery() {
        let expected =
            "\"cluster\", \"sentinel\" or \"sentinel_shards\" as well, which find the replicas";
        refuse(
            "read_from_replicas",
            "a pool that knows no replicas",
            expected,
        );
    }
    if pool.read_from_replicas && pool.passthrough {
        let expected = "only one of them, because passthrough gives each client one connection";
        refuse(
            "read_from_replicas",
            "both this key and \"passthrough\"",
            expected,
        );
    }
    if pool.passthrough && pool.compat == Compat::Strict {
        let found = "\"compat: strict\" with \"passthrough\"";
        let expected = "\"compat: friendly\", because nutcracker has no such pools";
        refuse("compat", found, expected);
    }

    let has_unix_socket = pool
        .servers
        .iter()
        .map(|server| &server.address)
        .any(|address| matches!(address, Address::Unix(_)));
    let lacks_name = matches!(&pool.tls, Some(tls) if tls.server_name.is_none());
    if has_unix_socket && lacks_name {
        let expected = "\"server_name\" under \"tls\", because a socket has no host name";
        refuse("tls", "TLS to a Unix socket", expected);
    }
    errors
}

/// The keys that have no effect in this kind of pool.
pub(super) fn warnings(pool: &PoolConfig, body: &Field<'_>) -> Vec<ConfigError> {
    let mut warnings = Vec::new();
    let mut warn = |keys: &[&str], reason: &str| {
        for key in keys {
            let found = format!("{key:?}, which has no effect in this pool");
            let expected = format!("no such key, because {reason}");
            if let Some(value) = body.member(key) {
                warnings.push(value.unexpected(found, expected));
            }
        }
    };

    if pool.cluster {
        let reason = "a cluster places keys by their slots, with the hash tag {}";
        warn(&PLACEMENT_KEYS, reason);
    } else if pool.sentinel.is_some() {
        warn(&PLACEMENT_KEYS, "the primary has all keys");
    }
    if pool.passthrough {
        let reason =
            "passthrough sends every command unchanged on the client's dedicated connection";
        warn(&ROUTING_KEYS, reason);
    }
    if let Some(value) = body.member("redis_db")
        && pool.protocol != Protocol::Redis
        && pool.redis_db > 0
    {
        let found = "a database number in a memcached pool, where it has no effect";
        warnings.push(value.unexpected(found, "\"redis: true\" as well"));
    }
    warnings
}
