//! Keeps the cache of all elections up to date, with a single watch.
//!
//! A watch can be cut off without an error. So etcd is queried every second for the number of keys and for the latest
//! change. If these match the copy, all views are true at that time. If they differ repeatedly, all elections are read
//! again.

use std::time::Duration;

use management::LoggedReasons;
use raft_leases::Boottime;
use serde_json::json;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tracing::{info, warn};

use super::client::EtcdClient;
use super::gateway::Error;
use super::lines::Lines;
use super::message::{WatchResponse, encode};
use crate::backend::NotReady;

/// Pause between two checks of the copy.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Number of checks in a row that must find a difference before everything is read again. A watch
/// is often a little late.
const DIFFERENCES_MAX: u32 = 3;
/// Pause before a failed read or watch is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of keys in one response.
const PAGE: u64 = 500;
/// Longest wait until etcd has confirmed a watch.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Shortest pause between two queries about one lease.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// Pause after each query, which limits the load on etcd.
const POLL_PAUSE: Duration = Duration::from_millis(5);

impl EtcdClient {
    // === following ===

    /// Reads all elections and then watches them, again and again.
    pub(super) async fn follow(&self) {
        let mut logged_reasons = LoggedReasons::default();
        loop {
            match self.follow_once(&mut logged_reasons).await {
                Ok(()) => info!("the watch of etcd ended; starting a new one"),
                Err(error) => {
                    let error = error.to_string();
                    if logged_reasons.is_new(&error) {
                        warn!(error, "watching the elections in etcd failed; trying again");
                    }
                    sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    async fn follow_once(&self, logged_reasons: &mut LoggedReasons) -> Result<(), Error> {
        self.list().await?;
        let (from, to) = self.keys.everything();
        let request = json!({ "create_request": {
            "key": encode(from.as_bytes()),
            "range_end": encode(to.as_bytes()),
            "start_revision": (self.cache.revision() + 1).to_string(),
            "fragment": true,
        }});
        let mut lines = self.gateway.stream("/v3/watch", &request).await?;
        let Ok(first_message) = timeout(WATCH_TIMEOUT, self.read_message(&mut lines)).await else {
            return Err(Error::Unknown(
                "etcd did not confirm the watch in time".to_owned(),
            ));
        };
        let mut is_open = first_message?;
        self.is_synced.send_replace(true);
        logged_reasons.clear();
        while is_open {
            tokio::select! {
                result = self.read_message(&mut lines) => is_open = result?,
                () = self.list_again.notified() => is_open = false,
            }
        }
        Ok(())
    }

    /// Stores one message of the watch. Returns false at the end of the watch.
    async fn read_message(&self, lines: &mut Lines) -> Result<bool, Error> {
        let Some(line) = lines.next().await? else {
            return Ok(false);
        };
        let message: WatchResponse = serde_json::from_slice(&line).map_err(|error| {
            Error::Unknown(format!(
                "a message in the watch of etcd could not be parsed: {error}"
            ))
        })?;
        if let Some(error) = message.error {
            return Err(Error::Unknown(format!(
                "etcd ended the watch with an error: {error}"
            )));
        }
        // etcd ends a watch whose start was compacted. Everything must be read again.
        if message.result.canceled {
            return Ok(false);
        }

        self.cache.apply_events(message.result.events);
        Ok(true)
    }

    /// Reads all elections, and replaces the copy.
    async fn list(&self) -> Result<(), Error> {
        let (mut from, to) = self.keys.everything();
        let sent_at = Boottime::now();
        let mut revision = 0;
        let mut kvs = Vec::new();
        loop {
            let request = json!({
                "key": encode(from.as_bytes()),
                "range_end": encode(to.as_bytes()),
                "limit": PAGE.to_string(),
                "revision": revision.to_string(),
            });
            let range = self.range(&request).await?;
            if revision == 0 {
                revision = range.header.revision;
            }
            kvs.extend_from_slice(&range.kvs);
            match range.kvs.last() {
                Some(last) if range.more => {
                    from = format!("{}\0", String::from_utf8_lossy(&last.key));
                }
                _ => break,
            }
        }

        self.cache.replace(&kvs, revision, sent_at);
        Ok(())
    }

    // === checking ===

    /// Checks every second whether the copy is complete.
    pub(super) async fn check(&self) {
        let mut ticks = interval(CHECK_EVERY);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut differences = 0;
        loop {
            ticks.tick().await;
            let sent_at = Boottime::now();
            let is_complete = self.is_complete().await;
            let health = match &is_complete {
                Ok(_) => self.gateway.check_space().await,
                Err(error) => Err(error.clone()),
            };
            match is_complete {
                Ok(true) => {
                    differences = 0;
                    self.cache.confirm_complete(sent_at);
                }
                Ok(false) => differences += 1,
                Err(_) => {}
            }
            if differences >= DIFFERENCES_MAX {
                differences = 0;
                warn!("the watch of etcd has missed changes; reading all elections again");
                self.list_again.notify_one();
            }
            *self.health.lock() = health.map_err(|error| NotReady(error.to_string()));
        }
    }

    /// Whether the copy has the same number of keys and the same latest change as etcd.
    async fn is_complete(&self) -> Result<bool, Error> {
        let (from, to) = self.keys.everything();
        let request = json!({
            "key": encode(from.as_bytes()),
            "range_end": encode(to.as_bytes()),
            "limit": "1",
            "sort_order": "DESCEND",
            "sort_target": "MOD",
            "keys_only": true,
        });
        let range = self.range(&request).await?;
        let latest = range.kvs.first().map(|kv| kv.mod_revision);
        Ok(*self.is_synced.borrow() && self.cache.matches(range.count, latest))
    }

    /// Queries etcd for the lease of each holder shortly before it could expire, again and again.
    pub(super) async fn follow_expiries(&self) {
        loop {
            sleep(ROUND_PAUSE).await;
            for (election, holder) in self.cache.holders_to_poll() {
                let sent_at = Boottime::now();
                let remaining = match self.time_to_live(holder.lease_id).await {
                    // The time is endless while etcd changes its leader, and negative for an overdue lease.
                    Ok(lease) if lease.ttl > lease.granted_ttl => continue,
                    Ok(lease) if lease.granted_ttl > 0 => Some(Duration::from_secs(lease.ttl)),
                    Ok(_) | Err(Error::NoLease) => None,
                    // The check of the copy reports that etcd does not respond.
                    Err(_) => break,
                };
                self.cache
                    .note_remaining(&election, &holder, sent_at, remaining);
                sleep(POLL_PAUSE).await;
            }
        }
    }
}
