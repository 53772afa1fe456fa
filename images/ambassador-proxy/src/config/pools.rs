//! Reads the pools and the settings of the process from a configuration file, and reports all problems in it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use management::settings::yaml::{Key, Node, Value};
use management::settings::{Field, FileSettings, one_of};
use management::{ConfigError, Location, Secret};

use super::keys::POOL_KEYS;
use super::values::{SERVER_FORM, duration, hash_tag, listen, number, server};
use super::{Compat, Config, EjectMode, Listen, PoolConfig, Pools, Protocol};
use crate::placement::{Distribution, Hash, KeyBytes, Rules};

/// The key in the configuration file under which the settings of the process stand. If it has `servers`, it is a pool
/// with this name instead, as for nutcracker.
pub const SETTINGS_KEY: &str = "ambassador-proxy";
/// Smallest value of `request_max`, in bytes. A memcached command with a key of 250 bytes must fit.
const REQUEST_MAX_MIN: u64 = 1 << 10;

/// Reads the text of a configuration file. `path` is only used in messages.
///
/// # Errors
/// The file is not valid. The error has all problems, or only the first one if the text is not YAML.
pub fn parse_pools(path: &Path, text: &str) -> Result<Config, ConfigError> {
    let (root, problems) = Node::parse_lenient(path, text)?;
    let settings = FileSettings {
        path: path.to_owned(),
        ..FileSettings::default()
    };
    let mut reader = Reader {
        settings,
        problems,
        pools: Vec::new(),
        warnings: Vec::new(),
    };
    let top = Field::top(path, &root);
    reader.file(&top);
    let Reader {
        mut pools,
        settings,
        mut problems,
        mut warnings,
    } = reader;
    if problems.is_empty() && pools.is_empty() {
        problems.push(top.odd("no pool", "at least one pool"));
    }
    if let Some(error) = ConfigError::all(problems) {
        return Err(error);
    }
    pools.sort_by(|a, b| nutcracker_order(&a.name, &b.name));
    warnings.sort_by_key(ConfigError::line);
    Ok(Config {
        pools: Pools(pools),
        settings,
        warnings,
    })
}

/// Compares names as nutcracker does: by length, and then by bytes.
fn nutcracker_order(a: &str, b: &str) -> std::cmp::Ordering {
    (a.len(), a.as_bytes()).cmp(&(b.len(), b.as_bytes()))
}

/// Collects the pools and the problems while a file is read.
struct Reader {
    pools: Vec<PoolConfig>,
    settings: FileSettings,
    problems: Vec<ConfigError>,
    warnings: Vec<ConfigError>,
}

impl Reader {
    fn file(&mut self, top: &Field<'_>) {
        let Value::Map(_) = top.node().value else {
            return self
                .problems
                .push(top.wrong("a mapping of pool names to pools"));
        };
        let is_pool_key = |name: &Key| POOL_KEYS.iter().any(|known| known.name == name.text);
        let mut has_unindented_keys = false;
        for (name, body) in top.entries().into_iter().flatten() {
            if is_pool_key(name) && has_unindented_keys {
                // The error for the pool above says that its settings must be indented.
                continue;
            }
            has_unindented_keys = false;
            match body.node().value {
                Value::Map(_) if name.text == SETTINGS_KEY && body.member("servers").is_none() => {
                    self.settings(&body);
                }
                Value::Map(_) => self.pool(name, &body),
                _ if body.node().is_null() && !is_pool_key(name) => {
                    has_unindented_keys = true;
                    let expected = "the settings of a pool, such as listen and servers, on the next lines and \
                                    indented by two spaces";
                    self.problems.push(body.wrong(expected));
                }
                _ => self
                    .problems
                    .push(body.wrong("the settings of a pool, such as listen and servers")),
            }
        }
        self.check_addresses();
    }

    /// Reads the settings of the process.
    fn settings(&mut self, body: &Field<'_>) {
        for (key, value) in body.entries().into_iter().flatten() {
            let taken = match value.written() {
                Some(text) if !text.is_empty() => self.settings.insert(&key.text, &value),
                _ => Err(value.wrong("one value")),
            };
            self.problems.extend(taken.err());
        }
    }

    /// Reads a pool.
    fn pool(&mut self, name: &Key, body: &Field<'_>) {
        let problems_before = self.problems.len();
        if name.text.is_empty() {
            self.wrong(name.line, "", "an empty name", "the name of a pool");
        }
        let mut pool = defaults(name);
        for (key, value) in body.entries().into_iter().flatten() {
            if key.text == "servers" {
                self.servers(&mut pool, &value);
            } else if !POOL_KEYS.iter().any(|known| known.name == key.text) {
                let names: Vec<&str> = POOL_KEYS.iter().map(|known| known.name).collect();
                self.problems.push(body.unknown(key, &names));
            } else if value.written().is_none_or(str::is_empty) {
                self.problems.push(value.wrong("one value"));
            } else {
                self.problems
                    .extend(set(&mut pool, &key.text, &value).err());
            }
        }
        self.check(&pool, body, self.problems.len() == problems_before);
        if self.problems.len() == problems_before {
            self.pools.push(pool);
        }
    }

    /// Checks that a pool has all keys that it needs, and that its keys do not contradict each other.
    ///
    /// Contradictions are only reported if the keys are valid (`has_valid_keys`). Otherwise a misspelt `redis`, for
    /// example, would cause further errors that confuse the user.
    fn check(&mut self, pool: &PoolConfig, body: &Field<'_>, has_valid_keys: bool) {
        let redis = pool.protocol == Protocol::Redis;
        let required = [
            ("listen", "the address on which clients connect"),
            ("servers", "a list of servers"),
        ];
        for (key, expected) in required {
            if body.member(key).is_none() {
                self.wrong(pool.line, &pool.name, format!("no {key:?}"), expected);
            }
        }
        let rules: [(&str, bool, &str); 5] = [
            (
                "redis_auth",
                !redis,
                "this key only in pools with \"redis: true\"",
            ),
            (
                "redis_user",
                !redis,
                "this key only in pools with \"redis: true\"",
            ),
            (
                "redis_user",
                redis && pool.redis_auth.is_none(),
                "\"redis_auth\" as well, because a user needs a password",
            ),
            (
                "resp3",
                pool.resp3 && !redis,
                "this key only in pools with \"redis: true\"",
            ),
            (
                "flush_all",
                pool.flush_all && redis,
                "this key only in memcached pools",
            ),
        ];
        for (key, is_broken, expected) in rules {
            if let Some(value) = body.member(key)
                && has_valid_keys
                && is_broken
            {
                let found = format!("{key:?} in a {} pool", pool.protocol);
                self.problems.push(value.odd(found, expected));
            }
        }
        if let Some(value) = body.member("redis_db")
            && !redis
            && pool.redis_db > 0
        {
            let found = "a database number in a memcached pool, where it has no effect";
            self.warnings
                .push(value.odd(found, "\"redis: true\" as well"));
        }
    }

    /// Reads the servers of a pool.
    fn servers(&mut self, pool: &mut PoolConfig, value: &Field<'_>) {
        let Ok(items) = value.items() else {
            return self.problems.push(value.wrong("a list of servers"));
        };
        if items.is_empty() {
            return self
                .problems
                .push(value.odd("an empty list", "at least one server"));
        }
        for item in items {
            let read = match item.written() {
                Some(_) => item.parse(|text| server(text, item.node().line)),
                None => Err(item.wrong(SERVER_FORM)),
            };
            match read {
                Ok(server) => pool.servers.push(server),
                Err(error) => self.problems.push(error),
            }
        }
        pool.servers
            .sort_by(|a, b| nutcracker_order(&a.label, &b.label));
        for pair in pool.servers.windows(2) {
            if pair[0].label == pair[1].label {
                let found = format!(
                    "the server name {:?}, which line {} has already",
                    pair[0].label, pair[0].line
                );
                self.wrong(pair[1].line, value.key(), found, "a different name");
            }
        }
        let sum: u64 = pool
            .servers
            .iter()
            .map(|server| u64::from(server.weight))
            .sum();
        if sum > u64::from(u32::MAX) {
            let found = format!("weights that add up to {sum}");
            self.problems
                .push(value.odd(found, format!("at most {}", u32::MAX)));
        }
    }

    /// Checks that each pool listens on another address.
    fn check_addresses(&mut self) {
        for (index, pool) in self.pools.iter().enumerate() {
            for other in &self.pools[..index] {
                let location = Location::File(self.settings.path.clone(), Some(pool.line));
                let key = format!("{}.listen", pool.name);
                let found = format!(
                    "{:?}, on which pool {:?} listens already",
                    pool.listen.to_string(),
                    other.name
                );
                let expected = "a different address or port for each pool";
                let clash = ConfigError::described(location, Some(&key), found, expected);
                match overlap(&pool.listen, &other.listen) {
                    Overlap::Same => self.problems.push(clash),
                    Overlap::Wildcard => self.warnings.push(clash),
                    Overlap::None => {}
                }
            }
        }
    }

    /// Adds a problem in a line of the file.
    fn wrong(&mut self, line: u64, key: &str, found: impl Into<String>, expected: &str) {
        let location = Location::File(self.settings.path.clone(), Some(line));
        let key = Some(key).filter(|key| !key.is_empty());
        self.problems
            .push(ConfigError::described(location, key, found, expected));
    }
}

/// Whether two pools can listen at the same time.
enum Overlap {
    /// Both have the same address.
    Same,
    /// Both have the same port, and one of them listens on all addresses of the machine.
    Wildcard,
    None,
}

fn overlap(a: &Listen, b: &Listen) -> Overlap {
    const WILDCARDS: [&str; 2] = ["0.0.0.0", "::"];
    match (a, b) {
        (Listen::Unix { path: a, .. }, Listen::Unix { path: b, .. }) if a == b => Overlap::Same,
        (Listen::Tcp { host: a, port: at }, Listen::Tcp { host: b, port: bt }) if at == bt => {
            if a == b {
                Overlap::Same
            } else if WILDCARDS.contains(&a.as_str()) || WILDCARDS.contains(&b.as_str()) {
                Overlap::Wildcard
            } else {
                Overlap::None
            }
        }
        _ => Overlap::None,
    }
}

/// A pool of which only the name is known, with the defaults for all keys.
fn defaults(name: &Key) -> PoolConfig {
    PoolConfig {
        name: name.text.clone(),
        line: name.line,
        // Replaced when the key is read. A pool without this key is refused.
        listen: Listen::Unix {
            path: PathBuf::new(),
            mode: None,
        },
        protocol: Protocol::Memcache,
        rules: Rules::default(),
        timeout: None,
        backlog: 512,
        client_connections: 0,
        tcpkeepalive: false,
        reuseport: false,
        preconnect: false,
        redis_auth: None,
        redis_user: None,
        redis_db: 0,
        server_connections: 1,
        auto_eject_hosts: false,
        server_retry_timeout: Duration::from_secs(30),
        server_failure_limit: 2,
        servers: Vec::new(),
        compat: Compat::Friendly,
        eject_mode: EjectMode::Remap,
        resp3: true,
        flush_all: false,
        request_max: 1 << 30,
    }
}

/// Sets one key of a pool. As for nutcracker, the only booleans are `true` and `false`, not `yes` or `True`.
fn set(pool: &mut PoolConfig, key: &str, value: &Field<'_>) -> Result<(), ConfigError> {
    let written = || value.written().unwrap_or_default().to_owned();
    let boolean = || value.choice(&[("true", true), ("false", false)]);
    let number = |min| value.parse(|text| number(text, min));
    let rules = &mut pool.rules;
    match key {
        "listen" => pool.listen = value.parse(listen)?,
        "hash" => rules.hash = named(value, &Hash::NAMES)?,
        "hash_tag" => rules.hash_tag = Some(value.parse(hash_tag)?),
        "distribution" => rules.distribution = named(value, &Distribution::NAMES)?,
        "key_bytes" => rules.key_bytes = named(value, &KeyBytes::NAMES)?,
        "timeout" => pool.timeout = Some(value.parse(duration)?).filter(|limit| !limit.is_zero()),
        "backlog" => pool.backlog = number(0)?,
        "client_connections" => pool.client_connections = number(0)?,
        "tcpkeepalive" => pool.tcpkeepalive = boolean()?,
        "reuseport" => pool.reuseport = boolean()?,
        "preconnect" => pool.preconnect = boolean()?,
        "redis" => {
            let protocols = [("true", Protocol::Redis), ("false", Protocol::Memcache)];
            pool.protocol = value.choice(&protocols)?;
        }
        "redis_auth" => pool.redis_auth = Some(Secret::from(written())),
        "redis_user" => pool.redis_user = Some(written()),
        "redis_db" => pool.redis_db = number(0)?,
        "server_connections" => pool.server_connections = number(1)?,
        "auto_eject_hosts" => pool.auto_eject_hosts = boolean()?,
        "server_retry_timeout" => pool.server_retry_timeout = value.parse(duration)?,
        "server_failure_limit" => pool.server_failure_limit = number(0)?,
        "compat" => {
            let modes = [("strict", Compat::Strict), ("friendly", Compat::Friendly)];
            pool.compat = value.choice(&modes)?;
        }
        "eject_mode" => {
            let modes = [
                ("remap", EjectMode::Remap),
                ("fail_fast", EjectMode::FailFast),
            ];
            pool.eject_mode = value.choice(&modes)?;
        }
        "resp3" => pool.resp3 = boolean()?,
        "flush_all" => pool.flush_all = boolean()?,
        "request_max" => pool.request_max = value.bytes(REQUEST_MAX_MIN..=u64::MAX)?,
        // The caller has checked that the key exists.
        _ => {}
    }
    Ok(())
}

/// Reads a value that must be one of `names`.
fn named<T: std::str::FromStr>(value: &Field<'_>, names: &[&str]) -> Result<T, ConfigError> {
    value.parse(|text| text.parse().map_err(|_| one_of(text, names)))
}
