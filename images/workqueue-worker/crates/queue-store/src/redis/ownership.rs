//! Decides whether a process may take over a queue on Redis, and what happens to its copy of the records.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use anyhow::Result;
use redis::Script;
use serde::{Deserialize, Serialize};
use tracing::error;

use super::description::{ATTEMPT_WITHIN, Description, FORMAT, FORMAT_WITH_PIECES, Fields};
use super::history::History;
use super::recent::RecentTransactions;
use super::{LEASE, RedisRecords, TemporaryError, keys};
use crate::recorder::Changes;

const LOG_TARGET: &str = "workqueue_worker::store::redis::ownership";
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

/// How this process's local copy of the queue's records compares with the records in Redis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    /// The copy has every change that Redis has, so writing the copy to Redis loses nothing.
    Complete,
    /// Redis has every change of the copy, and later changes by another process.
    Outdated,
    /// Each has changes that the other lacks.
    Diverged,
    /// Another process is reading the queue, or writing its own copy to the server. The comparison has to wait.
    Undecided,
}

/// Describes a copy of the records for the next process in the same state directory.
#[derive(Deserialize, Serialize)]
struct CopyLabel {
    prefix: String,
    history: History,
}

impl RedisRecords {
    /// Refuses all transactions until this process has taken over again.
    pub(crate) fn forget_lease(&mut self) {
        self.renewed = None;
    }

    /// Returns the changes of the transaction that has failed last, if the server has received it after all. The
    /// caller must add them to its copy.
    pub(crate) fn take_arrived_changes(&mut self, stored: &Description) -> Option<Changes> {
        let changes = if let Some(changes) = self.unconfirmed_opening.take() {
            if stored.owner != self.owner || stored.version != self.version + 1 {
                return None;
            }
            changes
        } else {
            let (position, changes) = self.unconfirmed.take()?;
            if stored.history.latest() != Some(&position) {
                return None;
            }
            self.history.advance(position);
            changes
        };
        self.version += 1;
        self.equal_owners.retain(|owner| *owner == self.owner);
        Some(changes)
    }

    pub(crate) fn compare_copy(&self, stored: &Description) -> CopyState {
        let has_other_owner = self.has_other_owner(stored);
        if has_other_owner && stored.is_being_restored {
            return CopyState::Undecided;
        }
        // Only this process has written since it took over, so the server can only have lost changes.
        if stored.process == self.process {
            return CopyState::Complete;
        }

        let copy_has_all = self.history.contains(&stored.history);
        let server_has_all = stored.history.contains(&self.history);
        if copy_has_all && !(server_has_all && has_other_owner) {
            return CopyState::Complete;
        }
        if !server_has_all {
            return CopyState::Diverged;
        }
        // The server may lose the queue again before the new owner has its own copy.
        if has_other_owner && stored.is_being_read {
            return CopyState::Undecided;
        }
        CopyState::Outdated
    }

    /// Accepts the state of the server, and reports transactions of this process that are missing in it.
    pub(crate) fn continue_from(&mut self, stored: &Description) {
        let history = std::mem::take(&mut self.history);
        if stored.history.contains(&history) {
            return;
        }
        let lost = history.missing_in(&stored.history);
        self.lost_transactions += lost;
        error!(
            target: LOG_TARGET,
            transactions = lost,
            "the Redis server has lost transactions that were confirmed, so items may be missing or run again; \
             submit the latest files again. --redis-durability says when a change is confirmed"
        );
    }

    /// Whether another process has a valid lease. The last process in the same state directory has ended.
    pub(super) fn has_other_owner(&self, stored: &Description) -> bool {
        stored.until > stored.now && !self.was_owned_from_here(stored)
    }

    /// Whether the last owner has used the state directory of this process.
    pub(super) fn was_owned_from_here(&self, stored: &Description) -> bool {
        !stored.process.is_empty() && [&self.process, &self.predecessor].contains(&&stored.process)
    }

    /// Whether this process, which has no copy, may take over.
    pub(crate) fn is_free(&self, stored: &Description) -> bool {
        // If another process has owned the queue since, the server has gone back to an older state.
        if self.was_owned_from_here(stored) && self.other_seen.is_none() {
            return true;
        }
        let is_long_ago =
            |time: Option<Instant>| time.is_none_or(|time| time.elapsed() > OWNER_FIRST);
        let was_owner = !self.owner.is_empty();
        let may_replace_others = was_owner || is_long_ago(self.server.last_interruption());
        if stored.process.is_empty() {
            return may_replace_others && is_long_ago(self.other_seen);
        }
        may_replace_others && !self.has_other_owner(stored)
    }

    /// Leaves the queue to its owner, and returns how to reach that process.
    ///
    /// # Errors
    /// The owner is alive, and has the same URL as this process.
    pub(crate) fn follow(&mut self, stored: &Description) -> Result<Owner> {
        self.owner.clear();
        let has_renewed = self.other_seen.is_some() && stored.until > self.owner_until;
        if !stored.process.is_empty() {
            self.other_seen = Some(Instant::now());
        }
        self.owner_until = stored.until;

        if !self.has_other_owner(stored) || stored.url.is_empty() {
            return Ok(Owner::Unreachable);
        }
        if stored.url != self.contact_url() {
            return Ok(Owner::Other(stored.url.clone()));
        }

        // Requests to this URL would come back here. An owner that does not renew its lease has crashed on this machine.
        if has_renewed {
            self.owner_with_same_url.clone_from(&stored.owner);
        }
        if self.owner_with_same_url != stored.owner {
            return Ok(Owner::Unreachable);
        }
        let reason = format!(
            "another process serves the queue, but has the same address {} as this one, so requests cannot be \
             forwarded; start all processes with `--listen :8650` and a --token-file, or give each its own \
             --advertise-url",
            stored.url
        );
        Err(TemporaryError(reason).into())
    }

    /// Becomes the owner in order to read the records. Returns false if the description is out of date.
    pub(crate) fn take_over_to_read(&mut self, stored: &Description) -> Result<bool> {
        let owner = random_name()?;
        self.equal_owners.clear();
        let mut fields = vec![("read_by", owner.clone())];
        if stored.settings.is_none() {
            fields.push(("settings", String::new()));
        }
        self.take_over(stored, owner, stored.version, fields)
    }

    /// Becomes the owner in order to write the copy of this process to the server, also if another process has a valid
    /// lease. Returns false if the description is out of date.
    pub(crate) fn take_over_to_restore(&mut self, stored: &Description) -> Result<bool> {
        let owner = random_name()?;
        let is_equal = self.equal_owners.contains(&stored.owner) && stored.version == self.version;
        self.equal_owners.clear();
        if is_equal {
            self.equal_owners = vec![stored.owner.clone(), owner.clone()];
        }

        let mut fields = Fields::new();
        if stored.settings.is_none() || !self.was_owned_from_here(stored) {
            fields.extend([("settings", String::new()), ("pipeline", String::new())]);
        }
        fields.extend(self.settings_fields()?);
        fields.push(("restored_by", owner.clone()));
        let copy_version = self.history.version();
        self.take_over(stored, owner, stored.version.max(copy_version), fields)
    }

    /// With a new name as the `owner`, the server refuses all earlier calls that are still on their way.
    fn take_over(
        &mut self,
        stored: &Description,
        owner: String,
        version: u64,
        mut fields: Fields,
    ) -> Result<bool> {
        fields.extend(stored.history.fields()?);
        if stored.records.is_none() {
            fields.push(("records", String::new()));
        }
        let format = if stored.has_pieces {
            FORMAT_WITH_PIECES
        } else {
            FORMAT
        };
        fields.extend([
            ("format", format.to_owned()),
            ("process", self.process.clone()),
            ("described_by", owner.clone()),
            ("url", self.contact_url()),
            ("version", version.to_string()),
        ]);
        let mut script = TAKE_OVER.prepare_invoke();
        script
            .key(keys::description(&self.config.prefix))
            .arg(&stored.owner)
            .arg(stored.version)
            .arg(stored.until.ticks())
            .arg(&owner)
            .arg(LEASE.as_millis() as u64)
            .arg(&fields);

        let call_start = Instant::now();
        let is_taken: bool = self
            .server
            .call(ATTEMPT_WITHIN, |connection| script.invoke(connection))?;
        if !is_taken {
            return Ok(false);
        }
        self.owner = owner;
        self.version = version;
        self.recent = RecentTransactions::default();
        self.other_seen = None;

        // A transaction that has failed may be on the primary server alone. Clients must not see it before it is safe.
        self.server
            .wait_until_stored(call_start + ATTEMPT_WITHIN * 5)?;
        self.renewed = Some(call_start);
        Ok(true)
    }

    fn contact_url(&mut self) -> String {
        if self.contact_url.is_empty() {
            self.contact_url = self.config.contact_url();
        }
        self.contact_url.clone()
    }

    /// Describes the copy of this process for [`RedisRecords::adopt_copy`].
    pub(crate) fn copy_label(&self) -> Result<Vec<u8>> {
        let label = CopyLabel {
            prefix: self.config.prefix.clone(),
            history: self.history.clone(),
        };
        Ok(serde_json::to_vec(&label)?)
    }

    /// Takes the history of a copy that an earlier process has left. Returns false if it is a copy of another queue.
    pub(crate) fn adopt_copy(&mut self, label: &[u8]) -> Result<bool> {
        let label: CopyLabel = serde_json::from_slice(label)?;
        let is_same_queue = label.prefix == self.config.prefix;
        if is_same_queue {
            self.history = label.history;
        }
        Ok(is_same_queue)
    }
}

/// A name that no other process has.
pub(crate) fn random_name() -> Result<String> {
    Ok(format!("{:016x}", getrandom::u64()?))
}
