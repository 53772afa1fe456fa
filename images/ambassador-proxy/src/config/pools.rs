//! Reads the pools and the settings of the process from a configuration file, and reports all problems in it.

use std::path::Path;

use management::settings::yaml::{Key, Node, Value};
use management::settings::{Expected, Field, FileSettings, key_names};
use management::{ConfigError, Location};
use routing::config::{Listen, PoolConfig, ServerConfig};

use super::keys::PoolKeys;
use super::values::{SERVER_FORM, SHARD_FORM, seed_server, server, shard};
use super::{Config, Pools, access, conflicts};

/// The key in the configuration file under which the settings of the process stand. If it has `servers`, it is a pool
/// with this name instead, as for nutcracker.
pub(super) const SETTINGS_KEY: &str = "ambassador-proxy";

/// Reads the text of a configuration file. `path` is only used in messages.
///
/// # Errors
/// The file is not valid. The error has all problems, or only the first one if the text is not YAML.
pub fn parse_pools(path: &Path, text: &str) -> Result<Config, ConfigError> {
    let (mut root, problems) = Node::parse_lenient(path, text)?;
    quote_values_of_pools(&mut root);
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
    if reader.problems.is_empty() && reader.pools.is_empty() {
        let problem = top.unexpected("no pool", "at least one pool");
        reader.problems.push(problem);
    }
    if let Some(error) = ConfigError::all(reader.problems) {
        return Err(error);
    }

    let mut pools = reader.pools;
    pools.sort_by(|a, b| nutcracker_order(&a.name, &b.name));
    reader.warnings.sort_by_key(ConfigError::line);
    Ok(Config {
        pools: Pools(pools),
        settings: reader.settings,
        warnings: reader.warnings,
    })
}

/// Marks the values of pools as quoted, because nutcracker has no null: `redis_auth: ~` is a password.
fn quote_values_of_pools(root: &mut Node) {
    let Value::Map(top) = &mut root.value else {
        return;
    };
    for (name, body) in &mut top.pairs {
        let Value::Map(body) = &mut body.value else {
            continue;
        };
        let has_servers = body.pairs.iter().any(|(key, _)| key.text == "servers");
        if name.text == SETTINGS_KEY && !has_servers {
            continue;
        }
        for (_, node) in &mut body.pairs {
            if let Value::Scalar { plain, .. } = &mut node.value {
                *plain = false;
            }
        }
    }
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
            let expected = "a mapping of pool names to pools";
            return self.problems.push(top.invalid_value(expected));
        };
        let is_pool_key = |name: &Key| key_names::<PoolKeys>().contains(&name.text.as_str());
        let mut has_unindented_keys = false;
        for (name, body) in top.entries().into_iter().flatten() {
            if is_pool_key(name) && has_unindented_keys {
                // The error for the pool above already explains that its settings must be indented.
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
                    self.problems.push(body.invalid_value(expected));
                }
                _ => self
                    .problems
                    .push(body.invalid_value("the settings of a pool, such as listen and servers")),
            }
        }
        self.check_addresses();
    }

    /// Reads the settings of the process.
    fn settings(&mut self, body: &Field<'_>) {
        for (key, value) in body.entries().into_iter().flatten() {
            let taken = match value.written() {
                Some(text) if !text.is_empty() => self.settings.insert(&key.text, &value),
                _ => Err(value.invalid_value("one value")),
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

        // Each key is first read alone, so that the problems of all keys are found.
        let known = key_names::<PoolKeys>();
        let mut valid = Vec::new();
        for (key, value) in body.entries().into_iter().flatten() {
            let key_name = key.text.as_str();
            if !known.contains(&key_name) {
                self.problems.push(body.unknown(key, known));
            } else if !["servers", "sentinel_shards", "tls"].contains(&key_name)
                && value.written().is_none_or(str::is_empty)
            {
                self.problems.push(value.invalid_value("one value"));
            } else if let Err(problem) = body.deserialize_keys::<PoolKeys>(&[key_name]) {
                self.problems.push(problem);
            } else {
                valid.push(key_name);
            }
        }
        let keys: PoolKeys = match body.deserialize_keys(&valid) {
            Ok(keys) => keys,
            Err(problem) => return self.problems.push(problem),
        };

        let servers = keys.servers.as_ref().map(|servers| servers.field(body));
        let shards = keys
            .sentinel_shards
            .as_ref()
            .map(|shards| shards.field(body));
        let tls = keys.tls.as_ref().map(|tls| tls.field(body));
        let client_password_file = keys
            .client_password_file
            .as_ref()
            .map(|file| file.0.clone());
        let mut pool = keys.into_pool(name.text.clone(), name.line);
        if let Some(shards) = &shards {
            pool.sentinel_shards = self.servers(shards, shard, SHARD_FORM).into();
        }
        if let Some(servers) = servers {
            let parse = if pool.has_discovery() || shards.is_some() {
                seed_server
            } else {
                server
            };
            pool.servers = self.servers(&servers, parse, SERVER_FORM).into();
        }
        match tls.as_ref().map(access::tls) {
            Some(Ok(settings)) => pool.tls = settings,
            Some(Err(problem)) => self.problems.push(problem),
            None => {}
        }
        if let Some(path) = client_password_file {
            match access::client_passwords(&body.at("client_password_file"), &path) {
                Ok(passwords) => pool.client_passwords = passwords,
                Err(problem) => self.problems.push(problem),
            }
        }
        self.check(&pool, body, self.problems.len() == problems_before);
        self.check_password_files(&pool, body);
        if self.problems.len() == problems_before {
            self.pools.push(pool);
        }
    }

    /// Checks that a pool has all keys that it needs, and that its keys do not contradict each other.
    ///
    /// Contradictions are only reported if the keys are valid (`has_valid_keys`). Otherwise a misspelt `redis`, for
    /// example, would cause further errors that confuse the user.
    fn check(&mut self, pool: &PoolConfig, body: &Field<'_>, has_valid_keys: bool) {
        let required = [
            ("listen", "the address on which clients connect"),
            ("servers", "a list of servers"),
        ];
        for (key, expected) in required {
            if body.member(key).is_none() {
                self.wrong(pool.line, &pool.name, format!("no {key:?}"), expected);
            }
        }
        if has_valid_keys {
            self.problems.extend(conflicts::errors(pool, body));
            self.warnings.extend(conflicts::warnings(pool, body));
        }
    }

    fn check_password_files(&mut self, pool: &PoolConfig, body: &Field<'_>) {
        let files = [
            ("server_password_file", &pool.server_password_file),
            ("sentinel_password_file", &pool.sentinel_password_file),
        ];
        for (key, path) in files {
            if let Some(path) = path {
                let result = access::read_password_file(&body.at(key), path);
                self.problems.extend(result.err());
            }
        }
    }

    /// Reads the servers or shards of a pool. `form` describes what `parse` accepts.
    fn servers(
        &mut self,
        value: &Field<'_>,
        parse: fn(&str, u64) -> Result<ServerConfig, Expected>,
        form: &str,
    ) -> Vec<ServerConfig> {
        let mut servers = Vec::new();
        let Ok(items) = value.items() else {
            self.problems.push(value.invalid_value("a list of servers"));
            return servers;
        };
        if items.is_empty() {
            self.problems
                .push(value.unexpected("an empty list", "at least one server"));
        }
        for item in items {
            let read = match item.written() {
                Some(_) => item.parse(|text| parse(text, item.node().line)),
                None => Err(item.invalid_value(form)),
            };
            match read {
                Ok(server) => servers.push(server),
                Err(error) => self.problems.push(error),
            }
        }
        servers.sort_by(|a, b| nutcracker_order(&a.label, &b.label));
        for pair in servers.windows(2) {
            if pair[0].label == pair[1].label {
                let found = format!(
                    "the server name {:?}, which line {} has already",
                    pair[0].label, pair[0].line
                );
                self.wrong(pair[1].line, value.key(), found, "a different name");
            }
        }
        let sum: u64 = servers.iter().map(|server| u64::from(server.weight)).sum();
        if sum > u64::from(u32::MAX) {
            let found = format!("weights that add up to {sum}");
            self.problems
                .push(value.unexpected(found, format!("at most {}", u32::MAX)));
        }
        servers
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
