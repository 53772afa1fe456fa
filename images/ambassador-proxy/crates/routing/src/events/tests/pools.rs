//! Reads the pool of a scenario from a line such as `redis: true, timeout: 400, servers: [a, b]`.

use std::time::Duration;

use cache_protocol::Protocol;

use crate::config::{Address, Compat, EjectMode, Password, PoolConfig, ServerConfig, SlotRange};
use crate::placement::Distribution;
use crate::table::{ServerIndex, TableIndex};

/// A pool with these keys, of which `servers` is the last one. The distribution is `modula`.
pub(super) fn pool_config(line: &str) -> PoolConfig {
    let (keys, servers) = line.split_once("servers: [").unwrap();
    let names = servers.strip_suffix(']').unwrap().split(", ");
    let mut pool = PoolConfig {
        name: "p".to_owned(),
        servers: names.map(server_config).collect(),
        ..PoolConfig::default()
    };
    pool.rules.distribution = Distribution::Modula;

    for setting in keys.split_terminator(", ") {
        let (key, value) = setting.split_once(": ").unwrap();
        set(&mut pool, key, value);
    }
    pool
}

pub(super) fn server_config(name: &str) -> ServerConfig {
    ServerConfig {
        label: name.to_owned(),
        name_given: true,
        address: Address::Tcp {
            host: name.to_owned(),
            port: 1,
        },
        weight: 1,
        line: 1,
    }
}

fn set(pool: &mut PoolConfig, key: &str, value: &str) {
    let milliseconds = || Duration::from_millis(value.parse().unwrap());
    match (key, value) {
        ("auto_eject_hosts", _) => pool.auto_eject_hosts = value.parse().unwrap(),
        ("cluster", "true") => {
            // The first server has the key `bar`, and the second one has `foo`.
            let half = |slots, server| SlotRange {
                slots,
                server: ServerIndex::new(server),
            };
            pool.cluster = true;
            pool.slots = vec![half(0..=8191, 0), half(8192..=16383, 1)];
        }
        ("compat", "strict") => pool.compat = Compat::Strict,
        ("disconnect_on_server_loss", "true") => pool.disconnect_on_server_loss = true,
        ("drop_abandoned_requests", "false") => pool.drop_abandoned_requests = false,
        ("eject_mode", "fail_fast") => pool.eject_mode = EjectMode::FailFast,
        ("keyspace_commands", _) => pool.keyspace_commands = value.parse().unwrap(),
        ("miss_on_read_error", "true") => pool.miss_on_read_error = true,
        ("own_connections", _) => pool.own_connections = value.parse().unwrap(),
        ("passthrough", _) => pool.passthrough = value.parse().unwrap(),
        ("sentinel", _) => pool.sentinel = Some(value.to_owned()),
        ("sentinel_shards", "all") => pool.sentinel_shards = pool.servers.clone(),
        ("replica_of", _) => {
            pool.replica_of = value
                .split(' ')
                .map(|it| ServerIndex::new(it.parse().unwrap()))
                .collect()
        }
        ("redis", "true") => pool.protocol = Protocol::Redis,
        ("redis_auth", _) => pool.redis_auth = Some(Password::from(value.to_owned())),
        ("redis_db", _) => pool.redis_db = value.parse().unwrap(),
        ("request_max", _) => {
            let kibibytes: u64 = value.strip_suffix("KiB").unwrap().parse().unwrap();
            pool.request_max = kibibytes * 1024;
        }
        ("resp3", _) => pool.resp3 = value.parse().unwrap(),
        ("server_connections", _) => pool.server_connections = value.parse().unwrap(),
        ("server_failure_limit", _) => pool.server_failure_limit = value.parse().unwrap(),
        ("server_retry_timeout", _) => pool.server_retry_timeout = milliseconds(),
        ("split_transactions", _) => pool.split_transactions = value.parse().unwrap(),
        ("timeout", _) => pool.timeout = Some(milliseconds()),
        _ => panic!("scenarios do not support `{key}: {value}`; add the key to this function"),
    }
}
