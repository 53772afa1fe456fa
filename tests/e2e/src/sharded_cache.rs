//! The recipe `sharded-cache`: starts it, lets the application write and read keys, and counts the
//! keys of each server.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;
use testing::http;

use crate::compose::Compose;
use crate::docker::docker;
use crate::response::json;

/// One of the two pools of servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// The memcached servers. When one is dead, the others get its keys.
    Cache,
    /// The Redis servers. Each key stays with its server.
    Db,
}

/// The running recipe.
pub struct ShardedCache {
    /// The containers. They are removed when the value is dropped.
    pub compose: Compose,
    app: SocketAddr,
    /// Address of the statistics in nutcracker's format.
    stats: SocketAddr,
    /// Address of the probes and metrics of ambassador-proxy.
    probe: SocketAddr,
}

/// The application's counts after it has written keys.
#[derive(Debug, Deserialize, PartialEq, Eq)]
pub struct Filled {
    /// Number of keys that were stored.
    pub stored: u64,
    /// Number of keys that could not be stored.
    pub errors: u64,
    /// The messages of these errors, and how often each occurred.
    pub error_texts: BTreeMap<String, u64>,
}

/// The application's counts after it has read keys.
#[derive(Debug, Deserialize, PartialEq, Eq)]
pub struct Read {
    /// Number of keys with the value that was written.
    pub hits: u64,
    /// Number of keys that do not exist.
    pub misses: u64,
    /// Number of keys with another value than the one that was written. There must be none.
    pub wrong: u64,
    /// Number of keys that could not be read.
    pub errors: u64,
    /// The messages of these errors, and how often each occurred.
    pub error_texts: BTreeMap<String, u64>,
}

// === impl Store ===

impl Store {
    /// Name of the pool. The application uses it as a path.
    #[must_use]
    pub fn pool(self) -> &'static str {
        match self {
            Self::Cache => "cache",
            Self::Db => "db",
        }
    }

    /// Names of the services of the pool's servers.
    #[must_use]
    pub fn servers(self) -> [&'static str; 3] {
        match self {
            Self::Cache => ["memcached-0", "memcached-1", "memcached-2"],
            Self::Db => ["redis-0", "redis-1", "redis-2"],
        }
    }
}

// === impl ShardedCache ===

impl ShardedCache {
    /// Starts the recipe and waits until all containers are healthy.
    ///
    /// # Errors
    /// See [`Compose::start`].
    pub fn start() -> Result<Self> {
        let compose = Compose::start("sharded-cache")?;
        let app = compose.address("app", 8000)?;
        let probe = compose.address("app", 9621)?;
        let stats = compose.address("app", 22222)?;
        Ok(Self {
            compose,
            app,
            stats,
            probe,
        })
    }

    /// Address of the application on the host.
    #[must_use]
    pub fn app(&self) -> SocketAddr {
        self.app
    }

    /// Address on the host of the probes and metrics of ambassador-proxy.
    #[must_use]
    pub fn probe(&self) -> SocketAddr {
        self.probe
    }

    /// Address on the host of the statistics of ambassador-proxy.
    #[must_use]
    pub fn stats_address(&self) -> SocketAddr {
        self.stats
    }

    /// Lets the application write `count` keys.
    ///
    /// # Errors
    /// The application does not respond.
    pub fn fill(&self, store: Store, count: u32) -> Result<Filled> {
        let path = format!("/fill/{}?count={count}", store.pool());
        json(&http::post(self.app, &path, "")?)
    }

    /// Lets the application read the first `count` keys that [`ShardedCache::fill`] writes.
    ///
    /// # Errors
    /// The application does not respond.
    pub fn read(&self, store: Store, count: u32) -> Result<Read> {
        let path = format!("/read/{}?count={count}", store.pool());
        json(&http::get(self.app, &path)?)
    }

    /// Number of keys on a server. Queries the server directly, not through ambassador-proxy.
    ///
    /// # Errors
    /// The server is not running.
    pub fn items(&self, server: &str) -> Result<u64> {
        let container = self.compose.container(server)?;
        let count = if server.starts_with("redis") {
            docker(&["exec", &container, "redis-cli", "dbsize"])?
        } else {
            const STATS: &str = "exec 3<>/dev/tcp/127.0.0.1/11211 && \
                printf 'stats\\r\\nquit\\r\\n' >&3 && cat <&3";
            let stats = docker(&["exec", &container, "bash", "-c", STATS])?;
            stats
                .lines()
                .find_map(|line| line.strip_prefix("STAT curr_items "))
                .context("no curr_items in the statistics of memcached")?
                .to_owned()
        };
        count.trim().parse().with_context(|| {
            format!("the server {server} reported {count:?} instead of its number of keys")
        })
    }

    /// The statistics of a pool, as ambassador-proxy reports them.
    ///
    /// # Errors
    /// ambassador-proxy does not respond, or does not know the pool.
    pub fn pool_stats(&self, store: Store) -> Result<Value> {
        let mut pools: Value = json(&http::get(self.stats, "/stats")?)?;
        Ok(pools
            .get_mut(store.pool())
            .with_context(|| format!("the proxy's /stats has no pool {}", store.pool()))?
            .take())
    }

    /// How often ambassador-proxy has stopped using a dead server of a pool.
    ///
    /// # Errors
    /// See [`ShardedCache::pool_stats`].
    pub fn ejections(&self, store: Store) -> Result<u64> {
        let stats = self.pool_stats(store)?;
        stats["server_ejects"].as_u64().with_context(|| {
            format!(
                "the proxy's /stats has no server_ejects for {}",
                store.pool()
            )
        })
    }
}
