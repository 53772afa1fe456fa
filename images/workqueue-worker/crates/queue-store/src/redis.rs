//! Records on a Redis server. One process at a time owns them; if it fails, another one takes over.
//!
//! The owner has a copy of all records and reads only from there. Each transaction of the queue is one script call,
//! which checks the owner and writes all changes, or none. So a process that was cut off can never change a queue
//! that another one has taken over.
//!
//! Reading order: this file writes transactions, `ownership` takes over the queue, `history` decides which of two
//! states is the later one, `membership` compares the settings of the processes, and `server` finds the server.

mod certificates;
mod config;
mod connection;
mod description;
mod error_reply;
mod history;
mod keys;
mod membership;
mod ownership;
mod recent;
mod repair;
mod requirements;
mod script_call;
mod server;
mod settings;
pub mod url;

use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::{Duration, Instant};

use ::settings::{ConfigError, Location};
use anyhow::{Result, bail, ensure};
use external_sort::Sorter;
use queue::records::{Record, Records as _};
use redis::{Script, cmd};
use timestamps::WallMs;
use tracing::{error, info, warn};

pub use self::certificates::TlsSettings;
pub use self::config::{Contact, Durability, RedisConfig};
pub(crate) use self::description::Description;
use self::description::{FORMAT, FORMAT_WITH_PIECES, Fields};
use self::history::{History, Position};
use self::keys::HASHES;
use self::membership::Member;
pub use self::ownership::Owner;
pub(crate) use self::ownership::{CopyState, random_name};
use self::recent::RecentTransactions;
use self::requirements::{Info, UnsuitableServer};
use self::script_call::ScriptCall;
use self::server::Server;
pub use self::settings::other_pipeline;
pub use self::settings::{BlobLocation, Differences};
use crate::disk::Disk;
use crate::pieces::is_piece;
use crate::recorder::Changes;

const LOG_TARGET: &str = "workqueue_worker::store::redis";
/// Another process can take over the queue after the owner has been silent for this time.
const LEASE: Duration = Duration::from_secs(10);
/// Time between two renewals of an owner that has nothing to write.
pub const RENEW_EVERY: Duration = Duration::from_millis(500);
/// A process does not open the queue before the server has been running for this time. An owner that has outlived the
/// server notices the restart sooner, and writes again what the server has lost.
const UPTIME_MIN: Duration = Duration::from_secs(2);
/// How long a transaction may take, with all repetitions. After this time, clients get an error and try again.
const COMMIT_WITHIN: Duration = Duration::from_secs(3);
/// Time limit for the repetitions of a call that reads records.
const READ_WITHIN: Duration = Duration::from_secs(3);

static COMMIT: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("redis/commit.lua")));
/// A server whose memory is full refuses a script that has a first line without flags.
static HAS_FREE_MEMORY: LazyLock<Script> = LazyLock::new(|| Script::new("#!lua\nreturn 1"));

/// An error after which the queue can be opened later.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct TemporaryError(pub(crate) String);

/// The records of a queue on a server.
pub(crate) struct RedisRecords {
    pub(crate) config: RedisConfig,
    server: Server,
    has_append_only_file: bool,
    /// When the server has been running for [`UPTIME_MIN`].
    settled_at: Instant,
    /// Random name of this process.
    pub(crate) process: String,
    /// Name of the process that had the same state directory before. Its lease need not be waited for.
    predecessor: String,
    /// URL at which other processes reach this one.
    contact_url: String,
    member: Option<Member>,
    /// Random name, which is new each time that this process takes over. Empty while another process owns the queue.
    owner: String,
    /// Number of transactions since the queue was created.
    version: u64,
    /// If the server has one of these owners and this `version`, it has the same records as the copy of this process.
    /// There are two names while the response to a takeover is missing.
    equal_owners: Vec<String>,
    /// Name of another owner that is alive, and has the same URL as this process.
    owner_with_same_url: String,
    /// The transactions that the copy of this process has.
    history: History,
    /// The last transaction, if it has failed. The server may have received it.
    unconfirmed: Option<(Position, Changes)>,
    /// The same for a transaction that does not count in the history.
    unconfirmed_opening: Option<Changes>,
    /// Start of the last call that has renewed the lease. `None` if this process has no lease.
    renewed: Option<Instant>,
    recent: RecentTransactions,
    /// When this process has last seen that the queue has another owner.
    other_seen: Option<Instant>,
    /// End of the lease of that owner, by the clock of the server.
    pub(crate) owner_until: WallMs,
    /// Confirmed transactions that the server has lost for good.
    pub(crate) lost_transactions: u64,
}

/// Why records are changed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The changes are confirmed to clients, and must never be overwritten.
    Requests,
    /// Any process makes such changes when it opens the queue. They do not count in its history.
    Opening,
}

/// Changes of records, and of the description of the queue. The server makes all of them or none.
#[derive(Default)]
struct Transaction {
    changes: Changes,
    fields: Fields,
}

impl Transaction {
    /// Size of all keys and values.
    fn bytes(&self) -> usize {
        let record_bytes = self
            .changes
            .iter()
            .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
        let field_bytes = self.fields.iter().map(|(_, value)| value.len());
        record_bytes.chain(field_bytes).sum()
    }
}

/// Result of the script that writes a transaction.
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
    /// The server does not respond ([`TemporaryError`]), or is unfit ([`ConfigError`]).
    pub(crate) fn connect(
        config: &RedisConfig,
        process: String,
        predecessor: String,
    ) -> Result<Self> {
        let mut server = Server::new(config)?;
        let key = keys::description(&config.prefix);
        let info = server.call(COMMIT_WITHIN, |connection| {
            // In a cluster, this command leads to the node that has the queue.
            cmd("EXISTS").arg(&key).exec(connection)?;
            cmd("INFO").query(connection)
        });
        let info = Info(info.map_err(|error| match error.downcast() {
            Ok(UnsuitableServer(reason)) => store_flag_error(reason).into(),
            Err(error) => error,
        })?);
        let uptime = info.uptime().unwrap_or(UPTIME_MIN);

        // The search for the right server is not an interruption of a queue that this process knows.
        server.forget_interruption();
        Ok(Self {
            config: config.clone(),
            server,
            has_append_only_file: info.has_append_only_file(),
            settled_at: Instant::now() + UPTIME_MIN.saturating_sub(uptime),
            process,
            predecessor,
            contact_url: String::new(),
            member: None,
            owner: String::new(),
            version: 0,
            equal_owners: Vec::new(),
            owner_with_same_url: String::new(),
            history: History::default(),
            unconfirmed: None,
            unconfirmed_opening: None,
            renewed: None,
            recent: RecentTransactions::default(),
            other_seen: None,
            owner_until: WallMs::ZERO,
            lost_transactions: 0,
        })
    }

    /// Waits for a moment if the server has just started, so that a running owner comes first.
    pub(crate) fn wait_after_start_of_server(&self) {
        if Instant::now() < self.settled_at {
            info!(
                target: LOG_TARGET,
                "the Redis server has just started; waiting a moment, in case another process has to restore the queue"
            );
        }
        while let Some(left) = self.settled_at.checked_duration_since(Instant::now()) {
            #[expect(clippy::disallowed_methods, reason = "the condition is a time")]
            thread::sleep(left);
        }
    }

    /// A flag with which another thread ends the repetition of calls.
    pub(crate) fn ending_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.server.is_ending)
    }

    /// Warns if a restart of the server would lose changes.
    pub(crate) fn warn_of_risks(&self) {
        if !self.has_append_only_file {
            warn!(
                target: LOG_TARGET,
                server = %self.config.url,
                "the Redis server has no append-only file, so the queue is lost if the server restarts while no \
                 process serves the queue; set `appendonly yes`"
            );
        }
    }

    /// Copies all records to an empty database. Calls `still_alive` from time to time.
    ///
    /// The records are sorted first, in the directory `state`. A database that gets its records in the order of their
    /// keys writes each page once. In another order, it writes most of its pages again for each commit.
    pub(crate) fn copy_to(
        &mut self,
        disk: &mut Disk,
        state: &Path,
        still_alive: &dyn Fn(),
    ) -> Result<()> {
        const SORTING_BYTES: usize = 8 * 1024 * 1024;
        const BATCH_BYTES: usize = 1024 * 1024;

        let mut sorter = Sorter::new(state.to_owned(), SORTING_BYTES);
        let mut count = 0;
        for number in 0..HASHES {
            let records = self.read_hash(number)?;
            count += records.len() as u64;
            for (key, value) in &records {
                sorter.push(key, value)?;
            }
            self.renew()?;
            still_alive();
        }

        let mut write = |records: Vec<Record>| {
            disk.write(|copy| {
                records
                    .iter()
                    .try_for_each(|(key, value)| copy.put(key, value))
            })?;
            still_alive();
            self.renew()
        };
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        sorter.finish(|key, value| {
            batch.push((key.to_vec(), value.to_vec()));
            batch_bytes += key.len() + value.len();
            if batch_bytes < BATCH_BYTES {
                return Ok(());
            }
            batch_bytes = 0;
            write(std::mem::take(&mut batch))
        })?;
        write(batch)?;

        // If the server has gone back to an older state meanwhile, the copy is a mixture of both.
        let stored = self.describe()?;
        if stored.owner != self.owner || stored.version != self.version {
            let reason = "the state on the Redis server changed while the queue was being read";
            return Err(TemporaryError(reason.to_owned()).into());
        }
        self.history = stored.history;

        let missing = stored.records.unwrap_or(0).saturating_sub(count);
        if missing > 0 {
            error!(
                target: LOG_TARGET,
                records = missing,
                "the Redis server has evicted records of the queue, or another program has deleted them; start the \
                 last owner again with its --state, which may have a copy, or let `fsck` list the damage"
            );
            self.lost_transactions += missing;
            self.history.mark_as_damaged();
        }
        let mut fields = self.history.fields()?;
        fields.extend([("records", count.to_string()), ("read_by", String::new())]);
        let changes = Changes::new();
        self.commit_transaction(Transaction { changes, fields })?;
        self.equal_owners = vec![self.owner.clone()];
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
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let hash = keys::records(&self.config.prefix, keys::hash_number(key));
        self.server.call(READ_WITHIN, |connection| {
            cmd("HGET").arg(&hash).arg(key).query(connection)
        })
    }

    /// Whether the server uses less memory than its `maxmemory`.
    pub(crate) fn has_free_memory(&mut self) -> Result<bool> {
        let mut script = HAS_FREE_MEMORY.prepare_invoke();
        script.key(keys::description(&self.config.prefix));
        self.server.call(COMMIT_WITHIN, |connection| {
            match script.invoke(connection) {
                Err(error) if error.code() == Some("OOM") => Ok(false),
                response => response,
            }
        })
    }

    /// Fails if another process may have taken over the queue.
    pub(crate) fn ensure_owned(&mut self) -> Result<()> {
        match self.renewed {
            Some(renewed) if renewed.elapsed() < LEASE => Ok(()),
            // This process was paused. The server knows whether the queue has another owner by now.
            Some(_) => self.renew(),
            None => {
                bail!(
                    "this process cannot change the queue on Redis: only the process that holds the queue's lease may write"
                )
            }
        }
    }

    /// Renews the lease, unless another call has done so a moment ago.
    pub(crate) fn renew(&mut self) -> Result<()> {
        if self.renewed.is_some_and(|at| at.elapsed() < RENEW_EVERY) {
            return Ok(());
        }
        let deadline = Instant::now() + COMMIT_WITHIN;
        self.write(&Transaction::default(), LEASE, deadline)
    }

    /// Ends the lease, so that another process can take over at once. Returns whether the server has confirmed this,
    /// and therefore has all transactions. Otherwise the lease ends by itself.
    pub(crate) fn release(&mut self) -> bool {
        if self.renewed.is_none() {
            return false;
        }
        let written = self.write(&Transaction::default(), Duration::ZERO, Instant::now());
        self.renewed = None;
        written.is_ok()
    }

    /// Writes the changes of a transaction, and waits until they are stored as `--redis-durability` requires.
    /// `removes_last_piece` means that the queue has had records in pieces, and has none afterwards.
    pub(crate) fn commit(
        &mut self,
        changes: Changes,
        purpose: Purpose,
        removes_last_piece: bool,
    ) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let mut transaction = Transaction {
            changes,
            fields: Fields::new(),
        };
        if removes_last_piece {
            transaction.fields.push(("format", FORMAT.to_owned()));
        }
        if purpose == Purpose::Opening {
            return self.commit_opening(transaction);
        }

        let position = Position::new(&self.owner, self.version + 1);
        let latest = serde_json::to_string(&position)?;
        transaction.fields.push(("latest", latest));
        if let Err(error) = self.write_durably(&transaction) {
            self.unconfirmed = Some((position, transaction.changes));
            return Err(error);
        }
        self.history.advance(position);
        self.count_as_confirmed(transaction);
        Ok(())
    }

    /// Does the same as [`RedisRecords::commit`] for a transaction that does not count in the history.
    fn commit_opening(&mut self, transaction: Transaction) -> Result<()> {
        if let Err(error) = self.write_durably(&transaction) {
            self.unconfirmed_opening = Some(transaction.changes);
            return Err(error);
        }
        self.count_as_confirmed(transaction);
        Ok(())
    }

    /// Writes a transaction that belongs to the making of a copy, or to a repair. An error leaves the copy as it is.
    fn commit_transaction(&mut self, transaction: Transaction) -> Result<()> {
        self.write_durably(&transaction)?;
        self.count_as_confirmed(transaction);
        Ok(())
    }

    fn write_durably(&mut self, transaction: &Transaction) -> Result<()> {
        let deadline = Instant::now() + COMMIT_WITHIN + connection::time_for(transaction.bytes());
        self.write(transaction, LEASE, deadline)?;
        self.server.wait_until_stored(deadline)
    }

    fn count_as_confirmed(&mut self, transaction: Transaction) {
        self.recent.push(self.version, transaction);
        self.version += 1;
        self.equal_owners.retain(|owner| *owner == self.owner);
    }

    /// Writes a transaction and sets the end of the lease. Transactions that the server lacks are written first.
    fn write(
        &mut self,
        transaction: &Transaction,
        lease: Duration,
        deadline: Instant,
    ) -> Result<()> {
        let call_start = Instant::now();
        while let Written::Behind(stored_version) =
            self.send(self.version, transaction, lease, deadline)?
        {
            ensure!(
                self.write_again(stored_version, deadline)?,
                "the Redis server {} has an older state of the queue than this process, as after \
                 a restart or failover",
                self.config.url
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
            target: LOG_TARGET,
            missing = self.version - stored_version,
            "the Redis server lacks the latest transactions after a restart or failover; writing them again"
        );
        for (version, transaction) in transactions {
            if let Written::Behind(_) = self.send(*version, transaction, LEASE, deadline)? {
                let reason = "the Redis server has lost transactions again";
                return Err(TemporaryError(reason.to_owned()).into());
            }
        }
        Ok(true)
    }

    /// Calls the script that writes the transaction after this version. Without changes, the version stays.
    fn send(
        &mut self,
        version: u64,
        transaction: &Transaction,
        lease: Duration,
        deadline: Instant,
    ) -> Result<Written> {
        let Transaction { changes, fields } = transaction;
        let is_empty = changes.is_empty() && fields.is_empty();
        let mut by_hash = vec![(Vec::new(), Vec::new()); HASHES];
        for (key, value) in changes {
            let (values, removed) = &mut by_hash[keys::hash_number(key)];
            match value {
                Some(value) => values.extend([key, value]),
                None => removed.push(key),
            }
        }

        let mut call = ScriptCall::new(&COMMIT);
        call.argument(self.owner.as_bytes().to_vec());
        call.number(version);
        call.number(version + u64::from(!is_empty));
        call.number(lease.as_millis() as u64);
        for (number, (values, removed)) in by_hash.into_iter().enumerate() {
            if values.is_empty() && removed.is_empty() {
                continue;
            }
            call.key(keys::records(&self.config.prefix, number));
            for arguments in [values, removed] {
                call.number(arguments.len() as u64);
                for argument in arguments {
                    call.argument(argument);
                }
            }
        }

        call.key(keys::description(&self.config.prefix));
        let mut fields = fields.clone();
        let adds_piece = |(key, value): (&Vec<u8>, &Option<_>)| is_piece(key) && value.is_some();
        if changes.iter().any(adds_piece) {
            fields.push(("format", FORMAT_WITH_PIECES.to_owned()));
        }
        call.number(fields.len() as u64 * 2);
        for (name, value) in fields {
            call.argument(name.as_bytes());
            call.argument(value.into_bytes());
        }

        let within = deadline.saturating_duration_since(Instant::now());
        let (result, stored_version): (String, u64) = self
            .server
            .call(within, |connection| call.invoke(connection))?;
        match result.as_str() {
            "ok" => Ok(Written::Done),
            "behind" => Ok(Written::Behind(stored_version)),
            _ => bail!(
                "another process has taken over the queue, or the Redis server {} has lost it",
                self.config.url
            ),
        }
    }
}

impl Drop for RedisRecords {
    fn drop(&mut self) {
        self.release();
    }
}

/// An error in the configuration that names the flag `--store`.
fn store_flag_error(message: impl Into<String>) -> ConfigError {
    ConfigError::message(Location::Flag("store".to_owned()), message)
}
