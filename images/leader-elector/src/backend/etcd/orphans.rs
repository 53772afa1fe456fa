//! Deletes orphans: keys of holders and waiting candidates whose etcd lease does not exist.
//!
//! An orphan never expires, and would block its election for ever. Older releases of etcd leave
//! orphans behind when they forget a lease with a negative id; see `lease_id`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_leases::Boottime;
use tokio::time::sleep;
use tracing::{debug, warn};

use super::client::EtcdClient;
use super::gateway::Error;
use super::table::{Key, Record};

/// Pause between two searches for orphans.
const SEARCH_PAUSE: Duration = Duration::from_millis(500);
/// Pause after each checked key, which limits the load on etcd.
const KEY_PAUSE: Duration = Duration::from_millis(20);

/// When each orphan was first found, by its election, its key and the revision that wrote it.
type Orphans = BTreeMap<(Arc<str>, Key, u64), Boottime>;

impl EtcdClient {
    /// Searches for orphans and deletes them, again and again. Sends no request while all keys have
    /// positive lease ids.
    pub(super) async fn delete_orphans(&self) {
        let mut orphans = Orphans::new();
        loop {
            sleep(SEARCH_PAUSE).await;
            match self.search_orphans(&orphans).await {
                Ok(remaining_orphans) => orphans = remaining_orphans,
                Err(error) => {
                    // The holder may have renewed its lease in the meantime, so the wait begins anew.
                    orphans.clear();
                    debug!(
                        error = error.to_string(),
                        "searching etcd for keys without a lease failed; trying again"
                    );
                }
            }
        }
    }

    /// Deletes the orphans on which no application can rely, and returns the others.
    async fn search_orphans(&self, known_orphans: &Orphans) -> Result<Orphans, Error> {
        let mut remaining_orphans = Orphans::new();
        for (election, record) in self.cache.possible_orphans() {
            sleep(KEY_PAUSE).await;
            if !self.is_orphan(&record).await? {
                continue;
            }

            let now = Boottime::now();
            let orphan = (Arc::clone(&election), record.key.clone(), record.revision);
            let found_at = known_orphans.get(&orphan).copied().unwrap_or(now);
            // No renewal succeeds without the etcd lease, but the holder may rely on an earlier one.
            let ttl = Duration::from_millis(record.value.ttl_ms);
            if record.key == Key::Leader && now < found_at + ttl {
                remaining_orphans.insert(orphan, found_at);
            } else {
                self.delete_orphan(&election, &record).await?;
            }
        }
        Ok(remaining_orphans)
    }

    /// Whether etcd has forgotten the lease of a key.
    pub(super) async fn is_orphan(&self, record: &Record) -> Result<bool, Error> {
        if !record.lease_id.may_be_forgotten() {
            return Ok(false);
        }
        Ok(!self.has_lease(record.lease_id).await?)
    }

    /// Deletes a key without an etcd lease, unless it was written again.
    pub(super) async fn delete_orphan(&self, election: &str, record: &Record) -> Result<(), Error> {
        if self.change(self.keys.remove(election, record)).await? {
            warn!(
                key = self.keys.name(election, &record.key),
                holder = record.value.holder,
                lease = %record.lease_id,
                "deleted a key that had no lease in etcd and blocked its election; older releases of \
                 etcd forget leases with negative ids when they restart"
            );
        }
        Ok(())
    }
}
