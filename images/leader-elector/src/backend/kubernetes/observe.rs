//! Remembers when each Lease object has last changed.
//!
//! A lease has expired when this sidecar has seen no renewal for the whole duration of the lease.
//! The time is measured with the clock of this machine, because the times in the object come from
//! the clocks of other machines.
//!
//! A holder resigns by an update. If its Lease object is deleted instead, the holder may be cut off
//! and go on leading. So its lease is remembered until it would have expired.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_leases::election::ELECTIONS_MAX;
use raft_leases::{Boottime, FencingToken};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::TaskTracker;
use tracing::instrument::WithSubscriber;
use tracing::{Dispatch, debug, info};

use futures_util::StreamExt;
use kube::api::WatchEvent;

use super::KubernetesConfig;
use super::backoff::{RETRY, jitter, next_pause};
use super::error::Error;
use super::object::Object;
use super::server::{Events, Server};
use crate::backend::views::{Observation, Source, Views};
use crate::backend::{AcquireLog, Lease, NotReady};

/// Longest pause before a Lease is read while its watch is silent, in case that the connection hangs.
const READ_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Shortest pause before a Lease is read while its watch is silent. Applies if the holder renews the Lease
/// often.
const READ_PAUSE_MIN: Duration = Duration::from_secs(1);
/// Pause between two reads if this service account may not watch Lease objects.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// Number of polls before a watch is tried again, because the permissions of the service account may have
/// changed.
const POLLS: u32 = 60;
/// A watch that has lasted for at least this time did not fail at its start, so it is repeated without a
/// long pause.
const WATCH_MIN: Duration = Duration::from_secs(5);
/// Longest pause before a watch is started again because connections hang.
const HANG_JITTER: Duration = Duration::from_millis(200);
/// Pause after an expired Lease could not be freed.
const EXPIRE_AGAIN: Duration = Duration::from_secs(1);
/// Longest random pause before an expired Lease is freed, so that not all sidecars do so at the
/// same time.
const JITTER_MAX: Duration = Duration::from_millis(100);
/// Longest sleep until a deadline, because timers stop while the machine sleeps.
pub(super) const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Maximum number of Leases that are remembered, in addition to those with a holder.
const KEPT_MAX: usize = 2 * ELECTIONS_MAX;

/// All known Lease objects.
pub(super) struct LeaseObjects {
    pub(super) server: Server,
    pub(super) views: Views,
    pub(super) acquire_log: Arc<AcquireLog>,
    /// Lowest token that may be given.
    pub(super) token_floor: FencingToken,
    pub(super) tasks: TaskTracker,
    leases: Mutex<BTreeMap<Arc<str>, ObservedLease>>,
}

/// Result of the first read of a Lease, or `None` until then. The error says why the API server or
/// this version has refused it.
pub(super) type FirstRead = Option<Result<(), NotReady>>;

/// The last known state of a Lease object.
#[derive(Clone, Debug, Default)]
pub(super) struct ObservedLease {
    /// `None` if the object did not exist.
    pub(super) object: Option<Object>,
    /// When this sidecar has last seen a renewal.
    last_renewal: Boottime,
    /// Number of states that were stored. If it grows while a request is in progress, a newer state may be known than
    /// the response.
    count: u64,
    /// The lease that an earlier object of this name had when it was deleted.
    deleted: Option<DeletedLease>,
}

/// A lease whose object was deleted, and on which its holder may still rely.
#[derive(Clone, Debug)]
pub(super) struct DeletedLease {
    pub(super) lease: Lease,
    /// When the lease would have expired.
    pub(super) ends: Boottime,
}

/// How this sidecar has learned that a Lease object does not exist.
enum Absence {
    /// A read did not find the object. `count` is the number of known states when it was sent.
    Read { count: u64, sent_at: Boottime },
    /// The watch has reported the deletion, with the last state of the object.
    Deleted(Box<Object>),
}

// === impl ObservedLease ===

impl ObservedLease {
    /// When the lease expires, or `None` if the Lease is free.
    pub(super) fn ends(&self) -> Option<Boottime> {
        let object = self
            .object
            .as_ref()
            .filter(|object| object.holder().is_some())?;
        Some(self.last_renewal + object.duration())
    }

    /// The lease of a deleted object, until it would have expired.
    pub(super) fn deleted_lease(&self, now: Boottime) -> Option<&DeletedLease> {
        self.deleted.as_ref().filter(|deleted| now < deleted.ends)
    }

    /// Remembers the lease of a deleted object, which was not renewed after `last_renewal`.
    fn note_deletion(&mut self, object: &Object, last_renewal: Boottime) {
        let Some(lease) = object.lease() else { return };
        let ends = last_renewal + object.duration();
        if self.deleted.as_ref().is_none_or(|other| other.ends < ends) {
            self.deleted = Some(DeletedLease { lease, ends });
        }
    }

    /// The lease that the object shows, even if it has expired.
    pub(super) fn lease(&self) -> Option<Lease> {
        self.object.as_ref()?.lease()
    }

    /// When the lease of `object` was last renewed: `now`, unless this sidecar has seen the same renewal before.
    fn renewal_time(&self, object: &Object, now: Boottime) -> Boottime {
        match &self.object {
            Some(last) if last.renewal_marks() == object.renewal_marks() => self.last_renewal,
            _ => now,
        }
    }

    /// Version of the object, if there is one.
    fn version(&self) -> Option<u64> {
        self.object.as_ref().map(Object::version)
    }

    /// Whether the Lease is free or has expired.
    pub(super) fn is_free(&self, now: Boottime) -> bool {
        self.ends().is_none_or(|end| now >= end)
    }
}

// === impl LeaseObjects ===

impl LeaseObjects {
    pub(super) fn new(config: &KubernetesConfig) -> anyhow::Result<Self> {
        Ok(Self {
            server: Server::new(config)?,
            views: Views::default(),
            acquire_log: Arc::default(),
            token_floor: config.token_floor,
            tasks: TaskTracker::new(),
            leases: Mutex::default(),
        })
    }

    /// The last known state of a Lease object.
    pub(super) fn last_seen(&self, election: &str) -> ObservedLease {
        self.leases
            .lock()
            .get(election)
            .cloned()
            .unwrap_or_default()
    }

    /// Stores an object that the API server has sent, as a response or as an event. `sent_at` is the time of the
    /// request, if this is a response.
    pub(super) fn store_object(
        &self,
        election: &Arc<str>,
        object: Object,
        sent_at: Option<Boottime>,
    ) -> ObservedLease {
        let now = Boottime::now();
        let mut leases = self.leases.lock();
        evict_if_full(&mut leases, election);
        let last_seen = leases.entry(Arc::clone(election)).or_default();
        last_seen.count += 1;

        let replaced_object = last_seen
            .object
            .as_ref()
            .filter(|last| last.uid() != object.uid());
        let mut next = ObservedLease {
            last_renewal: last_seen.renewal_time(&object, now),
            count: last_seen.count,
            object: Some(object),
            deleted: last_seen.deleted.clone(),
        };
        if let Some(replaced_object) = replaced_object {
            // The object was deleted and created again since this sidecar has last seen it.
            next.note_deletion(replaced_object, now);
        }
        if self.publish(election, &next, now, sent_at) {
            *last_seen = next;
        }
        last_seen.clone()
    }

    /// Publishes the state of a Lease. Returns false if a newer one is known. An expired Lease of
    /// another program is shown as free, but not changed.
    fn publish(
        &self,
        election: &Arc<str>,
        last_seen: &ObservedLease,
        now: Boottime,
        sent_at: Option<Boottime>,
    ) -> bool {
        let Some(object) = &last_seen.object else {
            return false;
        };
        let has_expired = object.is_foreign() && last_seen.is_free(now);
        let lease = if has_expired { None } else { object.lease() };
        let version = object.version();
        self.views.update(
            election,
            Observation {
                revision: version,
                version,
                lease,
                observed: sent_at.unwrap_or(now),
                source: if sent_at.is_some() {
                    Source::Response
                } else {
                    Source::Event
                },
            },
        )
    }

    /// Stores that an object does not exist.
    fn store_absence(&self, election: &Arc<str>, absence: &Absence) -> ObservedLease {
        let now = Boottime::now();
        let mut leases = self.leases.lock();
        evict_if_full(&mut leases, election);
        let last_seen = leases.entry(Arc::clone(election)).or_default();
        let (version, observed) = match absence {
            Absence::Read { count, .. } if *count != last_seen.count => return last_seen.clone(),
            Absence::Read { sent_at, .. } => {
                // The holder may have renewed the lease since this sidecar has last seen it.
                if let Some(object) = last_seen.object.clone() {
                    last_seen.note_deletion(&object, now);
                }
                (0, *sent_at)
            }
            Absence::Deleted(object) => {
                let last_renewal = last_seen.renewal_time(object, now);
                last_seen.note_deletion(object, last_renewal);
                (object.version(), now)
            }
        };
        last_seen.count += 1;
        let last_version = last_seen.object.take().map_or(0, |object| object.version());
        // A 404 response has no resource version. Without the highest known version, the store would seem to have gone
        // back to an older state.
        let revision = version.max(last_version).max(self.views.revision(election));
        let observation = Observation {
            revision,
            version: revision,
            lease: None,
            observed,
            source: if matches!(absence, Absence::Read { .. }) {
                Source::Response
            } else {
                Source::Event
            },
        };
        self.views.update(election, observation);
        last_seen.clone()
    }

    /// Reads a Lease object, and stores the response.
    pub(super) async fn read(&self, election: &Arc<str>) -> Result<ObservedLease, Error> {
        let lease = self.last_seen(election).lease();
        self.read_for(election, lease.map(|lease| lease.ttl)).await
    }

    /// Reads a Lease object with the timeout for this time to live.
    pub(super) async fn read_for(
        &self,
        election: &Arc<str>,
        ttl: Option<Duration>,
    ) -> Result<ObservedLease, Error> {
        let sent_at = Boottime::now();
        let count = self.last_seen(election).count;
        match self.server.get(election, ttl).await {
            Ok(object) => Ok(self.store_object(election, object, Some(sent_at))),
            Err(Error::Absent) => {
                Ok(self.store_absence(election, &Absence::Read { count, sent_at }))
            }
            Err(error) => Err(error),
        }
    }

    /// Frees an expired Lease, unless it was renewed in the meantime.
    pub(super) async fn expire(&self, election: &Arc<str>) -> Result<ObservedLease, Error> {
        let last_seen = self.last_seen(election);
        let has_expired = last_seen.ends().is_some_and(|end| Boottime::now() >= end);
        let Some(object) = last_seen.object.as_ref().filter(|_| has_expired) else {
            return Ok(last_seen);
        };

        let sent_at = Boottime::now();
        if object.is_foreign() {
            self.publish(election, &last_seen, sent_at, None);
            return Ok(last_seen);
        }
        match self.server.replace(&object.freed()).await {
            Ok(object) => Ok(self.store_object(election, object, Some(sent_at))),
            Err(Error::Conflict | Error::Absent) => self.read(election).await,
            Err(error) => Err(error),
        }
    }

    // === following ===

    /// Watches a Lease object, again and again. `first_read` gets the result of the first read.
    pub(super) async fn follow(&self, election: &Arc<str>, first_read: &watch::Sender<FirstRead>) {
        // Creates the entry, so that changes can be published.
        self.leases.lock().entry(Arc::clone(election)).or_default();
        let mut version = None;
        let mut backoff = RETRY.backoff();
        loop {
            let start = Instant::now();
            let result = self.follow_once(election, first_read, &mut version).await;
            if start.elapsed() >= WATCH_MIN {
                backoff.reset();
            }
            match result {
                Ok(()) => {
                    if start.elapsed() < WATCH_MIN {
                        sleep(next_pause(&mut backoff)).await;
                    }
                }
                Err(Error::Gone) => {
                    info!(
                        election = %election,
                        "the watch of a Lease object has expired; starting a new one"
                    );
                    version = None;
                }
                Err(error) => {
                    debug!(
                        election = %election,
                        error = error.to_string(),
                        "watching a Lease object in Kubernetes failed; trying again"
                    );
                    version = None;
                    if let Error::Refused(reason) = error {
                        first_read.send_replace(Some(Err(NotReady(reason))));
                    }
                    sleep(next_pause(&mut backoff)).await;
                    self.expire_if_due(election).await;
                }
            }
        }
    }

    /// Reads a Lease object repeatedly for a while, before a watch is tried again.
    async fn poll(&self, election: &Arc<str>) {
        for _ in 0..POLLS {
            sleep(POLL_EVERY).await;
            // The health of the server shows whether this read has failed.
            let _ = self.read(election).await;
            self.expire_if_due(election).await;
        }
    }

    async fn follow_once(
        &self,
        election: &Arc<str>,
        first_read: &watch::Sender<FirstRead>,
        version: &mut Option<String>,
    ) -> Result<(), Error> {
        if version.is_none() {
            self.read(election).await?;
            first_read.send_replace(Some(Ok(())));
        }
        let mut hangs = self.server.hangs();
        let mut events = match self.server.watch(election, version.as_deref()).await {
            Err(Error::Forbidden(reason)) => {
                debug!(
                    election = %election,
                    reason,
                    "Kubernetes does not allow this service account to watch Lease objects; \
                     reading the Lease twice a second instead"
                );
                *version = None;
                self.poll(election).await;
                return Ok(());
            }
            events => events?,
        };
        let mut last_event = None;
        let mut next_read = Instant::now() + READ_PAUSE_MAX;
        loop {
            tokio::select! {
                is_open = self.read_event(election, &mut events, version) => {
                    if !is_open? {
                        return Ok(());
                    }
                    let now = Instant::now();
                    let between_events = last_event.replace(now).map(|last| now - last);
                    next_read = now + self.silence_max(election, between_events);
                }
                () = sleep_until(next_read) => {
                    let known_version = self.last_seen(election).version();
                    if self.read(election).await?.version() != known_version {
                        // The watch has not reported this change, so its connection may hang.
                        return Ok(());
                    }
                    next_read = Instant::now() + READ_PAUSE_MAX;
                }
                _ = hangs.changed() => {
                    sleep(jitter(HANG_JITTER)).await;
                    return Ok(());
                }
                () = sleep(self.until_due(election)) => self.expire_if_due(election).await,
            }
        }
    }

    /// Stores an event of the watch. Returns false at the end of the watch.
    async fn read_event(
        &self,
        election: &Arc<str>,
        events: &mut Events,
        version: &mut Option<String>,
    ) -> Result<bool, Error> {
        // The library logs a broken connection once for each watch.
        let next_event = events.next().with_subscriber(Dispatch::none());
        let Some(event) = next_event.await else {
            return Ok(false);
        };
        let event = event?;
        self.server.record_contact();
        match event {
            WatchEvent::Added(lease) | WatchEvent::Modified(lease) => {
                version.clone_from(&lease.metadata.resource_version);
                self.store_object(election, Object::read(lease)?, None);
            }
            WatchEvent::Deleted(lease) => {
                version.clone_from(&lease.metadata.resource_version);
                self.store_absence(election, &Absence::Deleted(Box::new(Object(lease))));
            }
            WatchEvent::Bookmark(mark) => *version = Some(mark.metadata.resource_version),
            WatchEvent::Error(status) => return Err(kube::Error::Api(status).into()),
        }
        Ok(true)
    }

    /// How long a watch may be silent before the Lease is read. A holder renews its lease about as
    /// often as before, so a longer silence can mean that the connection hangs.
    fn silence_max(&self, election: &str, between_events: Option<Duration>) -> Duration {
        let last_seen = self.last_seen(election);
        let lease_duration = last_seen
            .object
            .filter(|object| object.holder().is_some())
            .map(|object| object.duration());
        longest_silence(lease_duration, between_events)
    }

    /// Time until the lease may have expired.
    fn until_due(&self, election: &str) -> Duration {
        let end = self.last_seen(election).ends();
        let remaining = end.map_or(SLEEP_MAX, |end| end.since(Boottime::now()));
        remaining.min(SLEEP_MAX).max(Duration::from_millis(1))
    }

    /// Frees the Lease if it has expired.
    async fn expire_if_due(&self, election: &Arc<str>) {
        let end = self.last_seen(election).ends();
        if end.is_none_or(|end| Boottime::now() < end) {
            return;
        }
        sleep(jitter(JITTER_MAX)).await;
        if let Err(error) = self.expire(election).await {
            debug!(
                election = %election,
                error = error.to_string(),
                "removing an expired holder from a Lease object in Kubernetes failed; trying again"
            );
            sleep(EXPIRE_AGAIN).await;
        }
    }
}

/// Makes room for one more Lease. If the map is full, all Leases without a holder are removed.
fn evict_if_full(leases: &mut BTreeMap<Arc<str>, ObservedLease>, election: &str) {
    if leases.len() >= KEPT_MAX && !leases.contains_key(election) {
        let now = Boottime::now();
        leases.retain(|_, last_seen| {
            last_seen.ends().is_some() || last_seen.deleted_lease(now).is_some()
        });
    }
}

/// How long a watch may be silent, for a lease of this duration if it is held, and with this time between the last two
/// events if there were two.
fn longest_silence(lease_duration: Option<Duration>, between_events: Option<Duration>) -> Duration {
    let silence = match (lease_duration, between_events) {
        (None, _) => READ_PAUSE_MAX,
        (Some(_), Some(between_events)) => between_events * 3 / 2,
        (Some(lease_duration), None) => lease_duration / 2,
    };
    silence.clamp(READ_PAUSE_MIN, READ_PAUSE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_watch_is_checked_when_a_renewal_is_overdue() {
        for (lease_ms, between_events_ms, expected_ms) in [
            (Some(20_000), Some(1_000), 1_500),
            (Some(20_000), Some(100), 1_000),
            (Some(5_000), None, 2_500),
            (Some(3_600_000), None, 10_000),
            (None, Some(1_000), 10_000),
        ] {
            let lease = lease_ms.map(Duration::from_millis);
            let between_events = between_events_ms.map(Duration::from_millis);
            assert_eq!(
                longest_silence(lease, between_events).as_millis(),
                expected_ms
            );
        }
    }
}
