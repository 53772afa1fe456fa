//! Counts the failures of servers and ejects those that fail too often: they get no requests for a while.
//!
//! All workers share these counts, so it does not matter which connection has failed. They are atomics that are
//! written only when a server fails or works again. A request needs only a relaxed load.

use std::any::Any;
use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

use cache_protocol::failure::Failure;
use timestamps::MonotonicMs;

use crate::config::{Address, Compat, PoolConfig, ServerConfig};
use crate::cursors::Cursors;
use crate::databases::DatabaseUse;
use crate::index::{PerServer, ServerIndex};
use crate::rejections::Rejections;

/// The version of a Redis or memcached server, such as 7.2.4.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u64);

/// The tasks for one server that need a clock, a name server or another thread. The caller of the core does them.
///
/// The methods are called when a connection is opened or fails, never for a request that succeeds.
pub trait ServerHooks: Any + Debug + Send + Sync {
    /// Notes that a connection has failed or was closed, so the server may have another address.
    fn connection_lost(&self) {}

    /// Requests another round of discovery, because keys of this server may be on another one.
    fn request_discovery(&self) {}

    /// Notes why a connection to the server, or a request on it, has failed.
    fn failed(&self, _failure: Failure) {}

    /// Notes an error reply with which the server shows that it cannot serve requests, such as `-LOADING`.
    fn rejected(&self, _reply: &[u8]) {}

    /// Notes that a client gets an error that is the fault of the server, such as `-OOM`. The connection stays.
    fn could_not_serve(&self, _reply: &[u8]) {}

    /// Notes that the server was ejected.
    fn ejected(&self);

    /// Notes that the server has refused a login with this reply. Returns whether that should be logged.
    fn login_refused(&self, reply: &str) -> bool;

    /// Notes that the server has accepted a login.
    fn login_accepted(&self);
}

/// The state of a server that all workers share.
#[derive(Debug)]
pub struct Server {
    /// Name of the server in statistics and logs. It also decides which keys the server has.
    pub label: String,
    /// The address as the configuration has it.
    pub address: Address,
    /// Tasks that the caller of the core does for this server.
    pub hooks: Arc<dyn ServerHooks>,
    /// Failures since the last reply.
    failures: AtomicU32,
    /// When the ejection may end, in ms of the clock of the process. 0 if the server is not ejected.
    ejected_until_ms: AtomicU64,
    /// Whether the server has refused the password, user or database of the pool when the proxy last connected.
    refuses_login: AtomicBool,
    /// Whether this is a replica that has failed, and has not passed a health check since.
    is_bypassed: AtomicBool,
    /// The [`Version`] of the server. 0 if it is not known yet.
    version: AtomicU64,
}

/// The state of a pool that all workers share.
#[derive(Debug)]
pub struct PoolHealth {
    /// In the order of the pool's configuration.
    pub servers: PerServer<Arc<Server>>,
    /// Grows when a server is ejected or restored, so that workers notice that keys have moved.
    epoch: AtomicU64,
    /// When the next server is restored without a health check, in ms of the clock of the process. 0 if none is to
    /// be.
    next_return_ms: AtomicU64,
    /// How often a server was ejected.
    pub ejections: AtomicU64,
    /// Rejected requests that a setting would allow. Stays the same when the pool gets another configuration.
    pub rejections: Arc<Rejections>,
    /// Number of connected clients. Stays the same when the pool gets another configuration.
    pub clients: Arc<AtomicU32>,
    /// Number of dedicated server connections. Stays the same when the pool gets another
    /// configuration.
    pub own_connections: Arc<AtomicU32>,
    /// The database numbers that clients have used.
    pub databases: DatabaseUse,
    /// The cursors of `SCAN`. Stays the same when the pool gets another configuration.
    pub cursors: Arc<Cursors>,
    auto_eject: bool,
    failure_limit: u32,
    retry_timeout: Duration,
    /// Whether an ejected server must pass a health check before it gets requests. nutcracker has no such checks.
    has_health_checks: bool,
}

// === impl Version ===

impl Version {
    /// The version that is assumed if a server does not report one.
    pub const UNKNOWN: Version = Version::new(7, 0, 0);
    /// The first memcached whose meta commands have their present form.
    pub const META: Version = Version::new(1, 6, 0);
    /// The first memcached in which `ms` has the length of the value before the flags.
    pub const META_SET: Version = Version::new(1, 6, 10);

    /// The version `major.minor.patch`.
    pub const fn new(major: u16, minor: u16, patch: u16) -> Version {
        Version((major as u64) << 32 | (minor as u64) << 16 | patch as u64)
    }
}

impl std::str::FromStr for Version {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Version, Self::Err> {
        // Packages of distributions add to the numbers, as in `1.4.5_4_gaa7839e`.
        let text_end = text.find(|character: char| !character.is_ascii_digit() && character != '.');
        let mut numbers = text[..text_end.unwrap_or(text.len())].split('.');
        let major = numbers.next().unwrap_or_default().parse()?;
        let mut next = || numbers.next().and_then(|number| number.parse().ok());
        Ok(Version::new(
            major,
            next().unwrap_or(0),
            next().unwrap_or(0),
        ))
    }
}

impl Display for Version {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}.{}.{}",
            self.0 >> 32,
            self.0 >> 16 & 0xffff,
            self.0 & 0xffff
        )
    }
}

// === impl Server ===

impl Server {
    fn new(config: &ServerConfig, hooks: Arc<dyn ServerHooks>) -> Server {
        Server {
            label: config.label.clone(),
            address: config.address.clone(),
            hooks,
            failures: AtomicU32::new(0),
            ejected_until_ms: AtomicU64::new(0),
            refuses_login: AtomicBool::new(false),
            is_bypassed: AtomicBool::new(false),
            version: AtomicU64::new(0),
        }
    }

    /// The version of the server. `None` if it is not known yet.
    pub fn version(&self) -> Option<Version> {
        match self.version.load(Relaxed) {
            0 => None,
            version => Some(Version(version)),
        }
    }

    /// Notes the version that the server has reported.
    pub fn set_version(&self, version: Version) {
        self.version.store(version.0, Relaxed);
    }

    /// Whether the server refuses the login of the pool, so that all requests to it fail.
    pub fn refuses_login(&self) -> bool {
        self.refuses_login.load(Relaxed)
    }

    /// Notes that the server has refused a login with this reply. Returns whether that should be logged.
    pub fn login_refused(&self, reply: &str) -> bool {
        self.refuses_login.store(true, Relaxed);
        self.hooks.login_refused(reply)
    }

    /// Notes that the server has accepted a login.
    pub fn login_accepted(&self) {
        self.refuses_login.store(false, Relaxed);
        self.hooks.login_accepted();
    }

    /// Whether the reads of this replica go to other servers.
    #[inline]
    pub fn is_bypassed(&self) -> bool {
        self.is_bypassed.load(Relaxed)
    }

    /// Takes a replica out of use, or back into use.
    pub fn set_bypassed(&self, is_bypassed: bool) {
        self.is_bypassed.store(is_bypassed, Relaxed);
    }

    /// Whether the server gets requests, because it is not ejected.
    #[inline]
    pub fn is_live(&self) -> bool {
        self.ejected_until_ms.load(Relaxed) == 0
    }

    /// When the ejection may end, on the clock of the process. `None` if the server is not ejected.
    pub fn ejected_until(&self) -> Option<MonotonicMs> {
        match self.ejected_until_ms.load(Relaxed) {
            0 => None,
            until_ms => Some(MonotonicMs::new(until_ms)),
        }
    }

    /// How often the server has failed since its last reply or ejection.
    pub fn failures_in_a_row(&self) -> u32 {
        self.failures.load(Relaxed)
    }

    /// Notes that the server has replied, which resets its count of consecutive failures.
    #[inline]
    pub fn note_reply(&self) {
        if self.failures.load(Relaxed) != 0 {
            self.failures.store(0, Relaxed);
        }
    }
}

// === impl PoolHealth ===

impl PoolHealth {
    /// The state for a new configuration of a pool. Servers that the pool had before, with the same name and address,
    /// keep their state. Each other server gets the hooks that `hooks` returns for its index.
    pub fn new(
        pool: &PoolConfig,
        previous: Option<&PoolHealth>,
        hooks: impl Fn(ServerIndex) -> Arc<dyn ServerHooks>,
    ) -> PoolHealth {
        let mut servers = PerServer::with_capacity(pool.servers.len());
        for (index, server) in pool.servers.iter_enumerated() {
            let old_server = previous.and_then(|old| Some(&old.servers[old.position(server)?]));
            servers.push(match old_server {
                Some(old) => Arc::clone(old),
                None => Arc::new(Server::new(server, hooks(index))),
            });
        }
        if !pool.has_password() && pool.redis_db == 0 {
            // Connections need no login any more, so none would end an earlier refusal.
            for server in &servers {
                server.refuses_login.store(false, Relaxed);
            }
        }
        let has_health_checks = pool.compat == Compat::Friendly;
        // Some of these servers may be ejected. Without health checks, they have to be restored later.
        let next_return = servers
            .iter()
            .filter(|_| !has_health_checks)
            .filter_map(|server| server.ejected_until())
            .min();
        PoolHealth {
            servers,
            epoch: AtomicU64::new(1),
            next_return_ms: AtomicU64::new(next_return.map_or(0, MonotonicMs::ticks)),
            rejections: previous.map_or_else(Arc::default, |old| Arc::clone(&old.rejections)),
            ejections: AtomicU64::new(previous.map_or(0, |old| old.ejections.load(Relaxed))),
            clients: previous.map_or_else(Arc::default, |old| Arc::clone(&old.clients)),
            own_connections: previous
                .map_or_else(Arc::default, |old| Arc::clone(&old.own_connections)),
            databases: DatabaseUse::new(pool, previous.map(|old| &old.databases)),
            cursors: previous.map_or_else(Arc::default, |old| Arc::clone(&old.cursors)),
            auto_eject: pool.auto_eject_hosts,
            failure_limit: pool.server_failure_limit.max(1),
            retry_timeout: pool.server_retry_timeout,
            has_health_checks,
        }
    }

    /// The index of the server that has the same name and address as `server`.
    pub fn position(&self, server: &ServerConfig) -> Option<ServerIndex> {
        self.servers
            .position(|own| own.label == server.label && own.address == server.address)
    }

    /// A number that grows when a server is ejected or restored.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Relaxed)
    }

    /// The lowest version of all servers whose version is known.
    pub fn version(&self) -> Version {
        self.servers
            .iter()
            .filter_map(|server| server.version())
            .min()
            .unwrap_or(Version::UNKNOWN)
    }

    /// Whether an ejected server must pass a health check before it gets requests.
    pub fn has_health_checks(&self) -> bool {
        self.has_health_checks
    }

    /// For each server whether it gets requests, in the order of the configuration.
    pub fn live(&self) -> PerServer<bool> {
        self.servers.iter().map(|server| server.is_live()).collect()
    }

    /// Counts a failure of server `index`, and ejects the server if that is one too many. Returns whether the server
    /// was ejected.
    pub fn count_failure(&self, index: ServerIndex, now: MonotonicMs) -> bool {
        let server = &self.servers[index];
        if !server.is_live() {
            return false;
        }
        // A pool that never ejects counts too, because the status shows the number.
        let failures = server.failures.fetch_add(1, SeqCst).saturating_add(1);
        if !self.auto_eject || failures < self.failure_limit {
            return false;
        }

        let until_ms = self.retry_at_ms(now);
        let ejected = server
            .ejected_until_ms
            .compare_exchange(0, until_ms, SeqCst, SeqCst);
        if ejected.is_err() {
            // Another worker has ejected the server at the same moment.
            return false;
        }
        server.failures.store(0, SeqCst);
        server.hooks.ejected();
        self.ejections.fetch_add(1, Relaxed);
        if !self.has_health_checks {
            let _ = self
                .next_return_ms
                .try_update(SeqCst, SeqCst, |next_ms| Some(earlier(next_ms, until_ms)));
        }
        self.epoch.fetch_add(1, SeqCst);
        true
    }

    /// When a server that fails now gets its next chance, in ms of the clock of the process. Never 0, which means that
    /// a server is not ejected.
    fn retry_at_ms(&self, now: MonotonicMs) -> u64 {
        (now + self.retry_timeout).ticks().max(1)
    }

    /// Ends the ejection of server `index`, which gets requests again.
    pub fn restore(&self, index: ServerIndex) {
        let server = &self.servers[index];
        server.failures.store(0, SeqCst);
        // The server may have been replaced by one of another version.
        server.version.store(0, Relaxed);
        if server.ejected_until_ms.swap(0, SeqCst) != 0 {
            self.epoch.fetch_add(1, SeqCst);
        }
    }

    /// Ejects server `index` for another `server_retry_timeout`, because it has not passed a health check.
    pub fn health_check_failed(&self, index: ServerIndex, now: MonotonicMs) {
        let until_ms = self.retry_at_ms(now);
        self.servers[index].ejected_until_ms.store(until_ms, SeqCst);
    }

    /// Restores servers whose ejection is over, if the pool has no health checks. As with nutcracker, the next
    /// request does this.
    #[inline]
    pub fn restore_due(&self, now: MonotonicMs) {
        let next_ms = self.next_return_ms.load(Relaxed);
        if next_ms != 0 && now > MonotonicMs::new(next_ms) {
            self.restore_all_due(now);
        }
    }

    #[cold]
    fn restore_all_due(&self, now: MonotonicMs) {
        let mut next_ms = 0;
        for (index, server) in self.servers.iter_enumerated() {
            match server.ejected_until() {
                Some(until) if until < now => self.restore(index),
                Some(until) => next_ms = earlier(next_ms, until.ticks()),
                None => {}
            }
        }
        self.next_return_ms.store(next_ms, SeqCst);
    }
}

/// The earlier of two times. `next_ms` is 0 if there was none.
fn earlier(next_ms: u64, until_ms: u64) -> u64 {
    if next_ms == 0 {
        until_ms
    } else {
        next_ms.min(until_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::Version;

    #[test]
    fn versions_of_packages_are_understood() {
        for (text, expected) in [
            ("1.6.18", Version::new(1, 6, 18)),
            ("7.0.15", Version::new(7, 0, 15)),
            ("1.4.5_4_gaa7839e", Version::new(1, 4, 5)),
            ("1.6.40-1build2", Version::new(1, 6, 40)),
            ("1.6.0-beta1", Version::new(1, 6, 0)),
            ("8", Version::new(8, 0, 0)),
        ] {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
        assert!("unknown".parse::<Version>().is_err());
    }
}
