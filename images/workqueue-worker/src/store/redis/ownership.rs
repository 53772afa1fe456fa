//! Takes over a queue on Redis, and notices transactions that the server has lost meanwhile.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use redis::{Script, cmd};
use tracing::error;

use super::recent::RecentTransactions;
use super::{COMMIT_WITHIN, LEASE, RedisRecords, keys};

/// Version of the keys and values. It changes when earlier versions could not read them.
const FORMAT: &str = "1";
/// Time limit for an attempt to take over. Requests are not answered meanwhile, and the next attempt follows soon.
const ATTEMPT_WITHIN: Duration = Duration::from_millis(300);
/// After a failover, a restart or a loss of all keys, other processes leave the queue to its last owner for this time.
/// Only that process can write again what the server lacks.
const OWNER_FIRST: Duration = Duration::from_secs(4);

static TAKE_OVER: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("take_over.lua")));

/// The process that owns a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// This process.
    This,
    /// Another process, whose API has this URL.
    Other(String),
    /// A process without an API, such as `export`, or one whose lease has just ended.
    Unreachable,
}

/// The state of the queue on the server before an attempt to take over.
struct Stored {
    /// Number of transactions.
    version: u64,
    /// Number of times that a process has taken over.
    epoch: u64,
    /// The version at which the last owner took over.
    first_version: u64,
}

impl RedisRecords {
    /// Becomes the owner of the queue, unless another process is. Afterwards the records must be copied again: to
    /// this process, or to the server if that is empty and this process `has_copy`.
    ///
    /// # Errors
    /// The server cannot be used, or a later version has written the queue.
    pub(in crate::store) fn take_over(&mut self, has_copy: bool) -> Result<Owner> {
        self.renewed = None;
        // With a new name, the server refuses all earlier calls that are still on their way.
        let owner = random_name()?;
        let call_start = Instant::now();
        let (result, text, stored) = self.ask_for_queue(&owner)?;
        let is_empty = stored.epoch == 0;

        match result.as_str() {
            "format" => bail!(
                "the queue on {} has format {text}, and this version can only read format {FORMAT}; \
                 use the version that wrote it",
                self.config.url
            ),
            "busy" => {
                if !is_empty {
                    self.other_seen = Some(Instant::now());
                }
                self.continue_from(&stored);
                self.version = 0;
                self.must_restore = false;
                return Ok(if text.is_empty() {
                    Owner::Unreachable
                } else {
                    Owner::Other(text)
                });
            }
            _ => {}
        }

        self.owner = owner;
        let deadline = call_start + COMMIT_WITHIN;
        let is_kept = result == "kept";
        self.must_restore = has_copy && (is_empty || is_kept && self.must_restore);
        if self.must_restore {
            self.version = stored.version;
            self.recent = RecentTransactions::default();
        } else {
            let has_continued = is_kept
                && (stored.version == self.version
                    || self.write_again(stored.version, deadline)?);
            if !has_continued {
                self.continue_from(&stored);
            }
        }
        self.other_seen = None;
        self.epoch = stored.epoch + 1;
        // A transaction that has failed may be on the primary server alone. Clients must not see it before it is safe.
        self.server
            .wait_until_stored(self.config.durability, call_start + ATTEMPT_WITHIN * 5)?;
        self.renewed = Some(call_start);
        Ok(Owner::This)
    }

    /// Calls the script. Returns its result, the URL of the owner or the format, and the state before the call.
    fn ask_for_queue(&mut self, owner: &str) -> Result<(String, String, Stored)> {
        if self.contact_url.is_empty() {
            self.contact_url = self.config.contact_url();
        }
        let is_long_ago =
            |time: Option<Instant>| time.is_none_or(|time| time.elapsed() > OWNER_FIRST);
        let key = keys::description(&self.config.prefix);
        // The first call may find that the connection leads to another server by now.
        self.server.call(ATTEMPT_WITHIN, |connection| {
            cmd("EXISTS").arg(&key).exec(connection)
        })?;
        let was_owner = self.version > 0;
        let may_replace_others = was_owner || is_long_ago(self.server.last_interruption());
        let may_create = may_replace_others && is_long_ago(self.other_seen);

        let mut script = TAKE_OVER.prepare_invoke();
        script
            .key(&key)
            .arg(FORMAT)
            .arg(&self.process)
            .arg(&self.predecessor)
            .arg(owner)
            .arg(&self.contact_url)
            .arg(LEASE.as_millis() as u64)
            .arg(may_replace_others)
            .arg(may_create);
        let (result, mut text, version, epoch, first_version): (String, String, u64, u64, u64) =
            self.server
                .call(ATTEMPT_WITHIN, |connection| script.invoke(connection))?;

        // A process that had this address has crashed. Requests for it would come back to this process.
        if result == "busy" && text == self.contact_url {
            text.clear();
        }
        let stored = Stored {
            version,
            epoch,
            first_version,
        };
        Ok((result, text, stored))
    }

    /// Accepts the state of the server, and reports transactions of this process that are missing in it.
    fn continue_from(&mut self, stored: &Stored) {
        let has_later_owner = stored.epoch > self.epoch;
        let kept = if has_later_owner {
            stored.first_version
        } else {
            stored.version
        };
        let lost = self.version.saturating_sub(kept);
        if lost > 0 {
            self.lost_transactions += lost;
            error!(
                transactions = lost,
                "the Redis server has lost transactions that were confirmed, so items may be missing or run again; \
                 submit the latest files again. --redis-durability says when a change is confirmed"
            );
        }
        self.version = stored.version;
        self.recent = RecentTransactions::default();
    }
}

/// A name that no other process has.
pub(in crate::store) fn random_name() -> Result<String> {
    Ok(format!("{:016x}", getrandom::u64()?))
}
