//! Records on a Redis server. One process at a time owns them; if it fails, another one takes over.
//!
//! The owner has a copy of all records and reads only from there. Each transaction of the queue is one script call,
//! which checks the owner and writes all changes, or none. So a process that was cut off can never change a queue
//! that another one has taken over.
//!
//! Reading order: this file writes transactions, `ownership` takes over the queue, and `server` finds the server.

mod config;
mod fitness;
mod keys;
mod mend;
mod ownership;
mod recent;
mod server;
pub mod url;

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use management::{ConfigError, Location};
use redis::{Script, cmd};
use tracing::warn;

pub use self::config::{Contact, Durability, RedisConfig};
use self::fitness::Info;
use self::keys::HASHES;
pub use self::ownership::Owner;
pub(super) use self::ownership::random_name;
use self::recent::RecentTransactions;
use self::server::Server;
use super::disk::Disk;
use super::queue_store::Changes;
use super::{Record, Records as _};

/// Another process can take over the queue after the owner has been silent for this time.
const LEASE: Duration = Duration::from_secs(10);
/// Time between two renewals of an owner that has nothing to write.
const RENEW_EVERY: Duration = Duration::from_secs(1);
/// How long a transaction may take, with all repetitions. After this time, clients get an error and try again.
const COMMIT_WITHIN: Duration = Duration::from_secs(3);
/// Time limit for the repetitions of a call that reads records.
const READ_WITHIN: Duration = Duration::from_secs(3);

static COMMIT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("redis/commit.lua")));
/// A server whose memory is full refuses a script that has a first line without flags.
static HAS_ROOM: LazyLock<Script> = LazyLock::new(|| Script::new("#!lua\nreturn 1"));

/// An error after which the queue can be opened later.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotYet(pub(super) String);

/// The records of a queue on a server.
pub(super) struct RedisRecords {
    config: RedisConfig,
    server: Server,
    has_append_only_file: bool,
    /// Random name of this process.
    process: String,
    /// Name of the process that had the same state folder before. Its lease need not be waited for.
    predecessor: String,
    /// URL at which other processes reach this one.
    contact_url: String,
    /// Random name, which is new each time that this process takes over the queue.
    owner: String,
    /// Number of the last time that this process took over, counted by the server for all processes.
    epoch: u64,
    /// Number of transactions since the queue was created. 0 while another process owns the queue.
    version: u64,
    /// Start of the last call that has renewed the lease. `None` if this process has no lease.
    renewed: Option<Instant>,
    recent: RecentTransactions,
    /// When this process has last seen that the queue has another owner.
    other_seen: Option<Instant>,
    /// Whether the server has lost the whole queue, and must get the copy of this process.
    pub(super) must_restore: bool,
    /// Confirmed transactions that the server has lost for good.
    pub(super) lost_transactions: u64,
}

/// Answer of the script that writes a transaction.
enum Written {
    Done,
    /// The server has only this version, because a replica without the latest transactions became the primary.
    Behind(u64),
}

// === impl RedisRecords ===

impl RedisRecords {
    /// Connects to the server, and checks whether it can keep a queue.
    ///
    /// # Errors
    /// The server does not answer ([`NotYet`]), or is unfit ([`ConfigError`]).
    pub(super) fn connect(
        config: &RedisConfig,
        process: String,
        predecessor: String,
    ) -> Result<Self> {
        let mut server = Server::new(config.url.clone(), config.password_file.clone());
        let key = keys::description(&config.prefix);
        let info = server.call(COMMIT_WITHIN, |connection| {
            // In a cluster, this command leads to the node that has the queue.
            cmd("EXISTS").arg(&key).exec(connection)?;
            cmd("INFO").query(connection)
        })?;

        let info = Info(info);
        if let Some(objection) = info.objection(config.durability) {
            let message = format!("the Redis server {} {objection}", config.url);
            return Err(ConfigError::message(Location::Flag("store".to_owned()), message).into());
        }
        // The search for the right server is not an interruption of a queue that this process knows.
        server.forget_interruption();
        Ok(Self {
            config: config.clone(),
            server,
            has_append_only_file: info.has_append_only_file(),
            process,
            predecessor,
            contact_url: String::new(),
            owner: String::new(),
            epoch: 0,
            version: 0,
            renewed: None,
            recent: RecentTransactions::default(),
            other_seen: None,
            must_restore: false,
            lost_transactions: 0,
        })
    }

    /// Warns if a restart of the server would lose changes.
    pub(super) fn warn_of_risks(&self) {
        if !self.has_append_only_file {
            warn!(
                server = %self.config.url,
                "the Redis server has no append-only file, so the queue is lost if the server restarts while no \
                 process serves the queue; set `appendonly yes`"
            );
        }
    }

    /// Copies all records to an empty database. Calls `still_alive` from time to time.
    pub(super) fn copy_to(&mut self, disk: &mut Disk, still_alive: &dyn Fn()) -> Result<()> {
        let connections = self.server.connections();
        for number in 0..HASHES {
            let records = self.read_hash(number)?;
            disk.write(|copy| {
                records
                    .iter()
                    .try_for_each(|(key, value)| copy.put(key, value))
            })?;
            self.renew()?;
            still_alive();
        }

        // A new primary server may have an older version, and the copy would be a mixture of both.
        if self.server.connections() != connections {
            let deadline = Instant::now() + COMMIT_WITHIN;
            let written = self.send(self.version, &Changes::new(), LEASE, deadline)?;
            if let Written::Behind(_) = written {
                let reason = "another Redis server became the primary while the queue was read";
                return Err(NotYet(reason.to_owned()).into());
            }
        }
        Ok(())
    }

    fn read_hash(&mut self, number: usize) -> Result<Vec<Record>> {
        let key = keys::records(&self.config.prefix, number);
        let mut records: Vec<Record> = self.server.call(READ_WITHIN, |connection| {
            cmd("HGETALL").arg(&key).query(connection)
        })?;
        // A field in another hash than its own was not written by the queue, which could never change it.
        records.retain(|(key, _)| keys::hash_number(key) == number);
        Ok(records)
    }

    /// Reads one record from the server. A process can do this without being the owner.
    pub(super) fn get(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let hash = keys::records(&self.config.prefix, keys::hash_number(key));
        self.server.call(READ_WITHIN, |connection| {
            cmd("HGET").arg(&hash).arg(key).query(connection)
        })
    }

    /// Whether the server uses less memory than its `maxmemory`.
    pub(super) fn has_room(&mut self) -> Result<bool> {
        let mut script = HAS_ROOM.prepare_invoke();
        script.key(keys::description(&self.config.prefix));
        self.server.call(COMMIT_WITHIN, |connection| {
            match script.invoke(connection) {
                Err(error) if error.code() == Some("OOM") => Ok(false),
                answer => answer,
            }
        })
    }

    /// Fails if another process may have taken over the queue.
    pub(super) fn ensure_owned(&mut self) -> Result<()> {
        match self.renewed {
            Some(renewed) if renewed.elapsed() < LEASE => Ok(()),
            // This process was paused. The server knows whether the queue has another owner by now.
            Some(_) => self.renew(),
            None => bail!("this process does not serve the queue"),
        }
    }

    /// Renews the lease, unless another call has done so a moment ago.
    pub(super) fn renew(&mut self) -> Result<()> {
        if self.renewed.is_some_and(|at| at.elapsed() < RENEW_EVERY) {
            return Ok(());
        }
        self.write(&Changes::new(), LEASE, Instant::now() + COMMIT_WITHIN)
    }

    /// Ends the lease, so that another process can take over at once.
    pub(super) fn release(&mut self) {
        if self.renewed.is_some() {
            // If this fails, the lease ends by itself.
            let _ = self.write(&Changes::new(), Duration::ZERO, Instant::now());
            self.renewed = None;
        }
    }

    /// Writes the changes of a transaction, and waits until they are stored as `--redis-durability` says.
    pub(super) fn commit(&mut self, changes: Changes) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let deadline = Instant::now() + COMMIT_WITHIN;
        self.write(&changes, LEASE, deadline)?;
        self.server
            .wait_until_stored(self.config.durability, deadline)?;

        self.recent.push(self.version, changes);
        self.version += 1;
        Ok(())
    }

    /// Writes changes and sets the end of the lease. Transactions that the server lacks are written first.
    fn write(&mut self, changes: &Changes, lease: Duration, deadline: Instant) -> Result<()> {
        let call_start = Instant::now();
        while let Written::Behind(stored_version) =
            self.send(self.version, changes, lease, deadline)?
        {
            ensure!(
                self.write_again(stored_version, deadline)?,
                "the Redis server has an older state of the queue"
            );
        }
        self.renewed = Some(call_start);
        Ok(())
    }

    /// Writes the transactions again that follow this version. Returns false if they are not kept.
    fn write_again(&mut self, stored_version: u64, deadline: Instant) -> Result<bool> {
        let recent = std::mem::take(&mut self.recent);
        let result = self.send_all(&recent, stored_version, deadline);
        self.recent = recent;
        result
    }

    fn send_all(
        &mut self,
        recent: &RecentTransactions,
        stored_version: u64,
        deadline: Instant,
    ) -> Result<bool> {
        let Some(transactions) = recent.since(stored_version) else {
            return Ok(false);
        };
        warn!(
            missing = self.version - stored_version,
            "the Redis server lacks the latest transactions after a restart or failover; writing them again"
        );
        for (version, changes) in transactions {
            if let Written::Behind(_) = self.send(*version, changes, LEASE, deadline)? {
                let reason = "the Redis server has lost transactions again";
                return Err(NotYet(reason.to_owned()).into());
            }
        }
        Ok(true)
    }

    /// Calls the script that writes the transaction after this version. Without changes, the version stays.
    fn send(
        &mut self,
        version: u64,
        changes: &Changes,
        lease: Duration,
        deadline: Instant,
    ) -> Result<Written> {
        let mut by_hash = vec![(Vec::new(), Vec::new()); HASHES];
        for (key, value) in changes {
            let (values, removed) = &mut by_hash[keys::hash_number(key)];
            match value {
                Some(value) => values.extend([key, value]),
                None => removed.push(key),
            }
        }

        let mut script = COMMIT.prepare_invoke();
        script
            .key(keys::description(&self.config.prefix))
            .arg(&self.owner)
            .arg(version)
            .arg(version + u64::from(!changes.is_empty()))
            .arg(lease.as_millis() as u64);
        for (number, (values, removed)) in by_hash.into_iter().enumerate() {
            if values.is_empty() && removed.is_empty() {
                continue;
            }
            script.key(keys::records(&self.config.prefix, number));
            for arguments in [values, removed] {
                script.arg(arguments.len());
                for argument in arguments {
                    script.arg(argument.as_slice());
                }
            }
        }

        let within = deadline.saturating_duration_since(Instant::now());
        let (result, stored_version): (String, u64) = self
            .server
            .call(within, |connection| script.invoke(connection))?;
        match result.as_str() {
            "ok" => Ok(Written::Done),
            "behind" => Ok(Written::Behind(stored_version)),
            _ => bail!("another process has taken over the queue, or the Redis server has lost it"),
        }
    }
}

impl Drop for RedisRecords {
    fn drop(&mut self) {
        self.release();
    }
}
