//! Keeps this sidecar from leading beside a sidecar that uses another default namespace.
//!
//! Without `--election-namespace`, the Lease objects are in the namespace of the context in
//! `--kubeconfig`. The versions up to commit 2c55cfe ignore the context. During a rolling upgrade,
//! their leader is therefore in another namespace, which this module reads and never changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use management::LoggedReasons;
use parking_lot::Mutex;
use raft_leases::Boottime;
use raft_leases::election::ELECTIONS_MAX;
use tracing::warn;

use super::KubernetesConfig;
use super::error::{Error, no_effect};
use super::object::Object;
use super::server::Server;
use crate::backend::{Failure, Lease};

/// How long a Lease counts as held after its holder has resigned. Another sidecar of the old version
/// takes it within this time, if one waits.
const SUCCESSOR_TIME: Duration = Duration::from_secs(1);

/// The namespace in which earlier versions with the same settings keep their Lease objects.
pub(super) struct FormerNamespace {
    server: Server,
    /// The namespace of this sidecar's own Lease objects.
    own_namespace: String,
    observations: Mutex<BTreeMap<Arc<str>, LastObservation>>,
    logged_reasons: Mutex<LoggedReasons>,
}

/// The last known state of a Lease object in the former namespace.
#[derive(Clone, Debug)]
struct LastObservation {
    /// `None` if the object did not exist.
    object: Option<Object>,
    /// The last lease, and when it ends on the clock of this machine.
    last_lease: Option<(Lease, Boottime)>,
    /// Whether this sidecar has seen the object change. Otherwise its holder may be long gone.
    has_changed: bool,
}

// === impl FormerNamespace ===

impl FormerNamespace {
    /// Returns `None` if all versions use the same namespace with these settings.
    pub(super) fn new(config: &KubernetesConfig) -> anyhow::Result<Option<Self>> {
        let Some(namespace) = config.former_namespace.clone() else {
            return Ok(None);
        };
        let server = Server::new(&KubernetesConfig {
            namespace,
            ..config.clone()
        })?;
        Ok(Some(Self {
            server,
            own_namespace: config.namespace.clone(),
            observations: Mutex::default(),
            logged_reasons: Mutex::default(),
        }))
    }

    /// Makes sure that no candidate can still lead the election in the former namespace.
    pub(super) async fn allow_acquire(&self, election: &Arc<str>) -> Result<(), Failure> {
        let observation = self.read(election).await.map_err(no_effect)?;
        let Some((leader, retry_after)) = observation.live_lease(Boottime::now()) else {
            return Ok(());
        };
        Err(Failure::HeldInOtherNamespace {
            reason: self.explain(election, &leader),
            leader,
            retry_after,
        })
    }

    /// Ends the leadership of this sidecar if a candidate has begun to lead in the former namespace. A
    /// failed read or an abandoned Lease object does not cost a lease that exists.
    pub(super) async fn allow_renewal(&self, election: &Arc<str>) -> Result<(), Failure> {
        let Ok(observation) = self.read(election).await else {
            return Ok(());
        };
        match observation.live_lease(Boottime::now()) {
            Some((leader, _)) if observation.has_changed => {
                self.explain(election, &leader);
                Err(Failure::Lost(Some(leader)))
            }
            _ => Ok(()),
        }
    }

    async fn read(&self, election: &Arc<str>) -> Result<LastObservation, Error> {
        let object = match self.server.get(election, None).await {
            Ok(object) => Some(object),
            Err(Error::Absent) => None,
            // A sidecar with the same credentials cannot hold a Lease there either.
            Err(Error::Forbidden(_)) => None,
            Err(error) => return Err(error),
        };

        let mut observations = self.observations.lock();
        let observation =
            LastObservation::new(observations.remove(election), object, Boottime::now());
        if observations.len() >= ELECTIONS_MAX {
            observations.pop_first();
        }
        observations.insert(Arc::clone(election), observation.clone());
        Ok(observation)
    }

    /// Explains why this sidecar does not lead, and logs that once.
    fn explain(&self, election: &str, leader: &Lease) -> String {
        let holder = &leader.holder;
        let former = self.server.namespace().unwrap_or_default();
        let own = &self.own_namespace;
        let reason = format!(
            "{holder} holds the Lease {election} in the namespace {former}, which earlier versions \
             of leader-elector use instead of the namespace {own} of --kubeconfig; set \
             --election-namespace {former} to take part in that election, or --election-namespace \
             {own} if the two are unrelated"
        );
        if self.logged_reasons.lock().is_new(&reason) {
            warn!(
                election,
                reason, "the application does not lead while another namespace has a leader"
            );
        }
        reason
    }
}

// === impl LastObservation ===

impl LastObservation {
    /// Combines the response to a read with the previous observation. The times in the object come from another clock,
    /// so a lease counts from the moment at which this sidecar saw it change.
    fn new(previous: Option<Self>, object: Option<Object>, now: Boottime) -> Self {
        let current_lease = object
            .as_ref()
            .and_then(|object| Some((object.lease()?, now + object.duration())));
        let Some(previous) = previous else {
            return Self {
                object,
                last_lease: current_lease,
                has_changed: false,
            };
        };

        let previous_marks = previous.object.as_ref().map(Object::renewal_marks);
        if previous_marks == object.as_ref().map(Object::renewal_marks) {
            return previous;
        }
        let resigned_lease = previous
            .last_lease
            .map(|(lease, end)| (lease, end.min(now + SUCCESSOR_TIME)));
        Self {
            object,
            last_lease: current_lease.or(resigned_lease),
            has_changed: true,
        }
    }

    /// The lease that has not ended yet, with its remaining time.
    fn live_lease(&self, now: Boottime) -> Option<(Lease, Duration)> {
        let (lease, end) = self.last_lease.as_ref()?;
        (now < *end).then(|| (lease.clone(), end.since(now)))
    }
}

#[cfg(test)]
mod tests {
    use raft_leases::FencingToken;

    use super::*;
    use crate::backend::{Acquire, Session};

    fn at(ms: u64) -> Boottime {
        Boottime(Duration::from_millis(ms))
    }

    fn held_for_ten_seconds() -> Object {
        let acquire = Acquire {
            election: "e".into(),
            holder: "old".into(),
            session: Session(1),
            ttl: Duration::from_secs(10),
            priority: 0,
            wait: false,
            metadata: None,
            request_id: None,
        };
        Object::new("e").grant(&acquire, FencingToken(7))
    }

    #[test]
    fn a_lease_is_live_until_it_was_not_renewed_for_its_duration() {
        let object = held_for_ten_seconds();
        let first = LastObservation::new(None, Some(object.clone()), at(0));
        let unchanged = LastObservation::new(Some(first), Some(object.clone()), at(9_000));
        assert!(unchanged.live_lease(at(9_999)).is_some());
        assert_eq!(unchanged.live_lease(at(10_000)), None);

        let renewed = LastObservation::new(Some(unchanged), Some(object.renewed()), at(11_000));
        assert!(renewed.live_lease(at(20_999)).is_some());
        assert_eq!(renewed.live_lease(at(21_000)), None);
    }

    #[test]
    fn after_a_resignation_candidates_of_the_old_version_go_first() {
        let object = held_for_ten_seconds();
        let held = LastObservation::new(None, Some(object.clone()), at(0));
        let freed = LastObservation::new(Some(held), Some(object.freed()), at(2_000));
        assert!(freed.live_lease(at(2_999)).is_some());
        assert_eq!(freed.live_lease(at(3_000)), None);

        let always_free = LastObservation::new(None, Some(object.freed()), at(0));
        assert_eq!(always_free.live_lease(at(0)), None);
    }
}
