//! Finds settings of a pool that are valid, but may not do what the user wants.
//!
//! To find out how evenly the keys are spread, sample keys are placed by the same code as the keys of requests. The
//! messages have the measured figures.

mod sample;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};

use cache_protocol::Protocol;
use routing::config::{Address, EjectMode, Listen, PoolConfig, ServerConfig};
use routing::placement::{Distribution, Hash};
use sample::{Load, SAMPLE_KEYS, sample};

/// There is a warning if the busiest server gets more than this many times its share of the keys.
const LOAD_RATIO_MAX: f64 = 1.4;
/// There is a note if more keys than this share are on the same server as the key with the next number. Keys for which
/// that happens by chance do not count.
const NEIGHBOUR_SHARE_MAX: f64 = 0.5;
/// There is a note if a pool may have more connections to its servers than this.
const CONNECTIONS_MAX: u64 = 256;

/// How important a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// The setting may be intended, but has an effect that is easy to overlook.
    Note,
    /// The setting is probably a mistake.
    Warning,
}

/// A setting of a pool that may not do what the user wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Name of the pool.
    pub pool: String,
    /// Line of the pool or the server in the file, from 1.
    pub line: u64,
    pub severity: Severity,
    /// The text for the user.
    pub message: String,
}

// === impl Finding ===

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let severity = match self.severity {
            Severity::Note => "note",
            Severity::Warning => "warning",
        };
        let message = &self.message;
        write!(f, "{}: {}: {severity}: {message}", self.line, self.pool)
    }
}

/// Finds all such settings of a pool. Warnings come first, and findings of the same severity are sorted by line.
pub(crate) fn lint(pool: &PoolConfig) -> Vec<Finding> {
    let sharded = pool.with_shards_as_servers();
    let mut linter = Linter {
        pool: sharded.as_ref().unwrap_or(pool),
        findings: Vec::new(),
    };
    if sharded.is_some() || !pool.has_discovery() {
        linter.check_weights();
        linter.check_hash();
        linter.check_distribution();
    }
    linter.check_failures();
    linter.check_connections();
    linter.pool = pool;
    linter.check_servers();
    let mut findings = linter.findings;
    findings.sort_by_key(|finding| (Reverse(finding.severity), finding.line));
    findings
}

struct Linter<'p> {
    pool: &'p PoolConfig,
    findings: Vec<Finding>,
}

impl Linter<'_> {
    /// Finds servers that get no keys because of their weight.
    fn check_weights(&mut self) {
        if self.pool.servers.len() < 2 || self.pool.rules.distribution != Distribution::Ketama {
            return;
        }
        let placement = self.pool.placement();
        let all: u32 = placement.ring().shares().iter().sum();
        for (server, share) in self.pool.servers.iter().zip(placement.ring().shares()) {
            if *share == 0 {
                let label = &server.label;
                let weight = server.weight;
                let message = format!(
                    "server {label:?} gets no keys: its weight {weight} is too small compared with \
                     those of the other servers (it has 0 of {all} points on the ketama ring)"
                );
                self.report(server.line, Severity::Warning, message);
            }
        }
    }

    /// Measures how evenly the hash function spreads keys.
    fn check_hash(&mut self) {
        if self.pool.servers.len() < 2 || self.pool.rules.distribution == Distribution::Random {
            return;
        }
        let loads = sample(self.pool);
        let worst = loads.iter().max_by(|a, b| a.ratio.total_cmp(&b.ratio));
        let Some(worst) = worst.filter(|load| load.ratio > LOAD_RATIO_MAX) else {
            return self.check_neighbours(&loads);
        };
        let Load {
            form, ratio, idle, ..
        } = *worst;
        let count = self.pool.servers.len();
        let hash = self.pool.rules.hash;
        let distribution = self.pool.rules.distribution;
        let mut message = format!(
            "the hash {hash} spreads keys unevenly: the busiest of {count} servers gets {ratio:.1} \
             times its share with the distribution {distribution}, measured with {SAMPLE_KEYS} keys \
             such as {form:?}"
        );
        match idle {
            0 => {}
            _ if idle + 1 == count => message.push_str("; the other servers get none"),
            1 => message.push_str("; 1 server gets no keys"),
            _ => message.push_str(&format!("; {idle} servers get no keys")),
        }
        message.push_str(advice(hash));
        self.warn(message);
        self.check_neighbours(&loads);
    }

    /// Measures how often a key is on the same server as the key with the next number.
    fn check_neighbours(&mut self, loads: &[Load]) {
        let weights = self.pool.total_weight() as f64;
        let servers = &self.pool.servers;
        let chance: f64 = servers
            .iter()
            .map(|server| f64::from(server.weight) / weights)
            .map(|share| share * share)
            .sum();
        let limit = chance + (1.0 - chance) * NEIGHBOUR_SHARE_MAX;
        let worst = loads
            .iter()
            .max_by(|a, b| a.neighbour_share.total_cmp(&b.neighbour_share));
        let Some(worst) = worst.filter(|load| load.neighbour_share > limit) else {
            return;
        };
        if worst.idle + 1 == servers.len() {
            // One server gets all keys. `check_hash` warns of that.
            return;
        }
        let hash = self.pool.rules.hash;
        let form = worst.form;
        let message = format!(
            "the hash {hash} puts {:.0} % of the keys on the same server as the key with the next \
             number (by chance {:.0} %), measured with {SAMPLE_KEYS} keys such as {form:?}, so requests \
             for a range of numbers load one server{}",
            worst.neighbour_share * 100.0,
            chance * 100.0,
            advice(hash),
        );
        self.note(message);
    }

    fn check_distribution(&mut self) {
        let pool = self.pool;
        if pool.servers.len() < 2 {
            return;
        }
        match pool.rules.distribution {
            Distribution::Modula if remaps(pool) => {
                let moved = moved_by_loss(pool) * 100.0;
                self.warn(format!(
                    "`distribution: modula` with `auto_eject_hosts: true` moves {moved:.0} % of all keys \
                     to other servers when one server is ejected, and back when it works again; use \
                     `distribution: ketama` or `eject_mode: fail_fast`"
                ));
            }
            Distribution::Random => self.warn(
                "`distribution: random` sends each request to any server, so a value that was \
                 written may not be found again; use it only if all servers hold the same data, for example \
                 if they are proxies"
                    .into(),
            ),
            _ => {}
        }
    }

    /// Checks the settings for servers that fail.
    fn check_failures(&mut self) {
        let pool = self.pool;
        if pool.timeout.is_none() {
            let effect = if pool.auto_eject_hosts {
                "a server that hangs is never ejected, and requests to it wait forever"
            } else {
                "requests to a server that hangs wait forever"
            };
            self.warn(format!(
                "the pool has no timeout: {effect}; set one, such as `timeout: 400` (milliseconds)"
            ));
        }
        if remaps(pool) && pool.protocol == Protocol::Redis && pool.servers.len() > 1 {
            self.warn(
                "`auto_eject_hosts: true` in a Redis pool can lose writes: while a server is ejected, \
                 its keys are written to other servers, and they are not copied back when it works \
                 again; set `eject_mode: fail_fast` unless the pool is only a cache"
                    .into(),
            );
        }
        if pool.eject_mode == EjectMode::FailFast && !pool.auto_eject_hosts {
            self.note("`eject_mode` has no effect without `auto_eject_hosts: true`".into());
        }
        if pool.auto_eject_hosts && pool.servers.len() == 1 {
            self.note(
                "`auto_eject_hosts: true` does not help a pool with a single server: when it is \
                 ejected, all requests fail for server_retry_timeout"
                    .into(),
            );
        }
        if pool.auto_eject_hosts && pool.server_failure_limit == 0 {
            self.note("`server_failure_limit: 0` means the same as 1: a server is ejected after one failure".into());
        }
        if pool.auto_eject_hosts && pool.server_retry_timeout.is_zero() {
            self.warn("`server_retry_timeout: 0` tries an ejected server again at once, so ejecting it has \
                 hardly any effect".into());
        }
    }

    fn check_connections(&mut self) {
        let pool = self.pool;
        let connections = u64::from(pool.server_connections) * pool.servers.len() as u64;
        if connections > CONNECTIONS_MAX {
            self.note(format!(
                "`server_connections: {}` allows {connections} connections to the {} servers of the pool",
                pool.server_connections,
                pool.servers.len()
            ));
        }
        if pool.client_connections > 0 {
            self.note(format!(
                "`client_connections: {}` limits the number of clients; nutcracker ignores this key",
                pool.client_connections
            ));
        }
    }

    fn check_servers(&mut self) {
        let mut seen: HashMap<_, u64> = HashMap::new();
        for server in &self.pool.servers {
            if let Some(line) = seen.insert(&server.address, server.line) {
                let message = format!(
                    "server {:?} has the same address as the server on line {line}: {}",
                    server.label, server.address
                );
                self.report(server.line, Severity::Note, message);
            }
        }
        self.check_hosts();

        // The label of such a server has no port, see `ServerConfig::label`.
        let lacks_port = |server: &&ServerConfig| {
            !server.name_given && matches!(server.address, Address::Tcp { port: 11211, .. })
        };
        let without_port: Vec<_> = self.pool.servers.iter().filter(lacks_port).collect();
        let Some(first) = without_port.first() else {
            return;
        };
        if self.pool.rules.distribution == Distribution::Ketama && self.pool.servers.len() > 1 {
            let label = &first.label;
            let message = format!(
                "{} on port 11211 without a name, such as {label:?}: if the port changes, keys move \
                 to other servers; to prevent that, add a name: \"{}:{} {label}\"",
                server_count(without_port.len()),
                first.address,
                first.weight,
            );
            self.report(first.line, Severity::Note, message);
        }
    }

    /// Finds misspelt IP addresses, and pools that every machine can use.
    fn check_hosts(&mut self) {
        let pool = self.pool;
        let servers = pool
            .servers
            .iter()
            .filter_map(|server| match &server.address {
                Address::Tcp { host, .. } => Some((server.line, host)),
                Address::Unix(_) => None,
            });
        let listen = match &pool.listen {
            Listen::Tcp { host, .. } => Some((pool.line, host)),
            Listen::Unix { .. } => None,
        };
        for (line, host) in servers.chain(listen) {
            if let Some(kind) = misspelt_address(host) {
                let message =
                    format!("host {host:?} looks like an {kind} address, but is not a valid one");
                self.report(line, Severity::Warning, message);
            }
        }
        let is_open = listen.is_some_and(|(_, host)| host == "0.0.0.0" || host == "::");
        if is_open && !pool.requires_password() {
            let message = format!(
                "the pool listens on {} without a password: every machine that can reach the port can \
                 read and change the data",
                pool.listen
            );
            self.note(message);
        }
    }

    fn warn(&mut self, message: String) {
        self.report(self.pool.line, Severity::Warning, message);
    }

    fn note(&mut self, message: String) {
        self.report(self.pool.line, Severity::Note, message);
    }

    fn report(&mut self, line: u64, severity: Severity, message: String) {
        self.findings.push(Finding {
            pool: self.pool.name.clone(),
            line,
            severity,
            message,
        });
    }
}

/// Advice for the hash functions that spread some keys unevenly. Empty for the others.
fn advice(hash: Hash) -> &'static str {
    match hash {
        Hash::Crc16 | Hash::Crc32 | Hash::Fnv1_64 | Hash::Fnv1a64 | Hash::Fnv1_32 => {
            "; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other \
             servers"
        }
        _ => "",
    }
}

fn server_count(count: usize) -> String {
    if count == 1 {
        "1 server".to_owned()
    } else {
        format!("{count} servers")
    }
}

/// Returns `IPv4` or `IPv6` if `host` looks like such an address, but is not a valid one.
fn misspelt_address(host: &str) -> Option<&'static str> {
    let numeric = host
        .bytes()
        .all(|byte| byte.is_ascii_digit() || byte == b'.');
    if numeric && host.parse::<Ipv4Addr>().is_err() {
        return Some("IPv4");
    }
    // The resolver checks the zone of an address, as in `fe80::1%eth0`.
    let address = host.split('%').next().unwrap_or(host);
    (host.contains(':') && address.parse::<Ipv6Addr>().is_err()).then_some("IPv6")
}

/// Whether the keys of a server move to other servers when it is ejected.
fn remaps(pool: &PoolConfig) -> bool {
    pool.auto_eject_hosts && pool.eject_mode == EjectMode::Remap
}

/// The share of keys, from 0 to 1, that move to another server when the first server is ejected.
fn moved_by_loss(pool: &PoolConfig) -> f64 {
    let before = pool.placement();
    let live: Vec<bool> = (0..pool.servers.len()).map(|index| index != 0).collect();
    routing::placement::moved_share(&before, &before.with_live(&live))
}
