//! A Lease object with our annotations.
//!
//! The annotation `leader-elector/format` is the number of the format of all our annotations. An
//! object without it has format 1. A version that changes the meaning of an annotation writes a
//! higher number, and this version then refuses the election instead of taking the lease for that
//! of another program.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::{Lease as KubernetesLease, LeaseSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::{Timestamp, Unit};
use kube::ResourceExt;
use raft_leases::FencingToken;

use super::error::Error;
use crate::backend::{Acquire, Lease, Session};

/// The format of the annotations that this version writes, and the newest one that it reads.
const FORMAT: u64 = 1;

const FORMAT_MARK: &str = "leader-elector/format";
const SESSION: &str = "leader-elector/session";
const HOLDER: &str = "leader-elector/holder";
const TOKEN: &str = "leader-elector/token";
const TTL_MS: &str = "leader-elector/ttl-ms";
const METADATA: &str = "leader-elector/metadata";
const REQUEST_ID: &str = "leader-elector/request-id";

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Object(pub(super) KubernetesLease);

// === impl Object ===

impl Object {
    /// Reads an object that the API server has sent.
    ///
    /// # Errors
    /// A newer version has written the annotations in another format.
    pub(super) fn read(lease: KubernetesLease) -> Result<Self, Error> {
        let object = Self(lease);
        let format = object.annotation(FORMAT_MARK).unwrap_or("1");
        if format.parse().is_ok_and(|format: u64| format <= FORMAT) {
            return Ok(object);
        }
        let name = object.name();
        Err(Error::Refused(format!(
            "a newer version of leader-elector has written the Lease object {name} in format {format}, and this \
             version reads format {FORMAT}; upgrade this sidecar"
        )))
    }

    /// Creates an object without a holder.
    pub(super) fn new(name: &str) -> Self {
        let metadata = ObjectMeta {
            name: Some(name.to_owned()),
            ..ObjectMeta::default()
        };
        Self(KubernetesLease {
            metadata,
            spec: None,
        })
    }

    pub(super) fn name(&self) -> &str {
        self.0.metadata.name.as_deref().unwrap_or_default()
    }

    /// The version of the object. Kubernetes does not promise that versions are numbers, but they are,
    /// and they grow.
    pub(super) fn version(&self) -> u64 {
        let text = self.0.metadata.resource_version.as_deref();
        text.and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    /// The id that Kubernetes gives an object when it is created.
    pub(super) fn uid(&self) -> Option<&str> {
        self.0.metadata.uid.as_deref()
    }

    /// Name of the holder, or `None` if the Lease is free.
    pub(super) fn holder(&self) -> Option<&str> {
        let holder = self.0.spec.as_ref()?.holder_identity.as_deref();
        holder.filter(|holder| !holder.is_empty())
    }

    /// How long other candidates wait after the last change before they take the Lease.
    pub(super) fn duration(&self) -> Duration {
        self.seconds().max(self.ttl())
    }

    /// The duration that other programs can read, in whole seconds.
    fn seconds(&self) -> Duration {
        let spec = self.0.spec.as_ref();
        let seconds = spec
            .and_then(|spec| spec.lease_duration_seconds)
            .and_then(|seconds| u64::try_from(seconds).ok());
        Duration::from_secs(seconds.unwrap_or(1))
    }

    fn ttl(&self) -> Duration {
        if self.is_foreign() {
            return self.seconds();
        }
        self.annotation(TTL_MS)
            .and_then(|text| text.parse().ok())
            .map_or_else(|| self.seconds(), Duration::from_millis)
    }

    /// Whether another program holds the Lease. Other programs do not change our annotations.
    pub(super) fn is_foreign(&self) -> bool {
        self.holder() != self.annotation(HOLDER)
    }

    /// The last token, or `None` before the first one.
    pub(super) fn token(&self) -> Option<FencingToken> {
        self.annotation(TOKEN)?.parse().ok()
    }

    fn session(&self) -> Option<Session> {
        if self.is_foreign() {
            return None;
        }
        u64::from_str_radix(self.annotation(SESSION)?, 16)
            .ok()
            .map(Session)
    }

    /// The current lease. If another program holds it, session and token are 0.
    pub(super) fn lease(&self) -> Option<Lease> {
        let holder = self.holder()?.into();
        let session = self.session();
        Some(Lease {
            holder,
            session: session.unwrap_or_default(),
            token: session.and(self.token()).unwrap_or(FencingToken::UNSET),
            ttl: self.ttl(),
            metadata: session.and(self.annotation(METADATA)).map(Into::into),
        })
    }

    /// Whether a session holds the lease. Token 0 stands for any token.
    pub(super) fn is_held_by(&self, session: Session, token: FencingToken) -> bool {
        self.session() == Some(session)
            && (token == FencingToken::UNSET || self.token() == Some(token))
    }

    /// Whether this candidacy holds the lease, or an earlier copy of the same request.
    pub(super) fn is_of(&self, acquire: &Acquire) -> bool {
        if self.session() == Some(acquire.session) {
            return true;
        }
        let request_id = self.annotation(REQUEST_ID);
        self.session().is_some()
            && request_id.is_some()
            && request_id == acquire.request_id.as_deref()
            && self.holder() == Some(&acquire.holder)
    }

    /// The parts of the object that change with every renewal, and with nothing else.
    pub(super) fn renewal_marks(&self) -> (&Option<LeaseSpec>, Option<&str>, Option<&str>) {
        (
            &self.0.spec,
            self.annotation(SESSION),
            self.annotation(TOKEN),
        )
    }

    // === changes ===

    /// Grants the lease with this token to a candidate.
    pub(super) fn grant(&self, acquire: &Acquire, token: FencingToken) -> Self {
        let mut object = self.renewed();
        let previous_spec = self.0.spec.as_ref();
        // Counts transitions like client-go: neither the first holder nor the same holder again is one.
        let is_same_holder =
            previous_spec.and_then(|it| it.holder_identity.as_deref()) == Some(&acquire.holder);
        let transitions = previous_spec.and_then(|spec| spec.lease_transitions);
        let spec = object.0.spec.get_or_insert_default();
        spec.lease_transitions =
            Some(transitions.map_or(0, |count| count + i32::from(!is_same_holder)));
        spec.holder_identity = Some(acquire.holder.to_string());
        let seconds = acquire.ttl.as_millis().div_ceil(1000).max(1);
        spec.lease_duration_seconds = Some(i32::try_from(seconds).unwrap_or(i32::MAX));
        spec.acquire_time.clone_from(&spec.renew_time);
        object.annotate(FORMAT_MARK, Some(&FORMAT.to_string()));
        object.annotate(HOLDER, Some(&acquire.holder));
        object.annotate(SESSION, Some(&format!("{:016x}", acquire.session.0)));
        object.annotate(TOKEN, Some(&token.to_string()));
        object.annotate(TTL_MS, Some(&acquire.ttl.as_millis().to_string()));
        object.annotate(METADATA, acquire.metadata.as_deref());
        object.annotate(REQUEST_ID, acquire.request_id.as_deref());
        object
    }

    /// Renews the lease. The new time always differs from the last one, even if the wall clock stands
    /// still, because other candidates only notice that it has changed.
    pub(super) fn renewed(&self) -> Self {
        let mut object = self.clone();
        let spec = object.0.spec.get_or_insert_default();
        let mut now = Timestamp::now();
        if let Ok(micros) = now.round(Unit::Microsecond) {
            now = micros;
        }
        if spec.renew_time.as_ref().is_some_and(|last| last.0 == now) {
            now += Duration::from_micros(1);
        }
        spec.renew_time = Some(MicroTime(now));
        object
    }

    /// Frees the Lease as client-go does. The last token stays.
    pub(super) fn freed(&self) -> Self {
        let mut object = self.renewed();
        let spec = object.0.spec.get_or_insert_default();
        spec.holder_identity = Some(String::new());
        spec.lease_duration_seconds = Some(1);
        for name in [HOLDER, SESSION, TTL_MS, METADATA, REQUEST_ID] {
            object.annotate(name, None);
        }
        object
    }

    fn annotation(&self, name: &str) -> Option<&str> {
        self.0.annotations().get(name).map(String::as_str)
    }

    fn annotate(&mut self, name: &str, value: Option<&str>) {
        let annotations = self.0.metadata.annotations.get_or_insert_default();
        match value {
            Some(value) => annotations.insert(name.to_owned(), value.to_owned()),
            None => annotations.remove(name),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acquire(holder: &str, session: u64) -> Acquire {
        Acquire {
            election: "e".into(),
            holder: holder.into(),
            session: Session(session),
            ttl: Duration::from_millis(1500),
            priority: 0,
            wait: false,
            metadata: Some("{}".into()),
            request_id: None,
        }
    }

    #[test]
    fn fields_of_other_programs_stay() {
        let foreign_object = r#"{
            "metadata": { "name": "e", "labels": { "a": "b" }, "annotations": { "c": "d" } },
            "spec": { "strategy": "OldestEmulationVersion", "leaseTransitions": 4 }
        }"#;
        let object = Object(serde_json::from_str(foreign_object).unwrap())
            .grant(&acquire("a", 1), FencingToken(7));
        let json = serde_json::to_value(&object.0).unwrap();
        assert_eq!(json["metadata"]["labels"]["a"], "b");
        assert_eq!(json["metadata"]["annotations"]["c"], "d");
        assert_eq!(json["spec"]["strategy"], "OldestEmulationVersion");
        assert_eq!(json["spec"]["leaseTransitions"], 5);
        assert_eq!(json["spec"]["leaseDurationSeconds"], 2);
        let lease = object.lease().unwrap();
        assert_eq!((lease.token.0, lease.ttl), (7, Duration::from_millis(1500)));
        let free_object = object.freed();
        assert_eq!(
            (free_object.lease(), free_object.token()),
            (None, Some(FencingToken(7)))
        );
    }

    #[test]
    fn a_lease_of_another_program_has_no_session() {
        let mut object = Object::new("e").grant(&acquire("a", 1), FencingToken(7));
        assert!(object.is_held_by(Session(1), FencingToken(7)));
        object.0.spec.as_mut().unwrap().holder_identity = Some("client-go".to_owned());
        let lease = object.lease().unwrap();
        assert_eq!(
            (&*lease.holder, lease.session, lease.token.0),
            ("client-go", Session(0), 0)
        );
        assert!(!object.is_held_by(Session(1), FencingToken(7)));
        assert_eq!(
            object.token(),
            Some(FencingToken(7)),
            "the next token is above this one"
        );
    }

    #[test]
    fn every_renewal_changes_the_object() {
        let object = Object::new("e").grant(&acquire("a", 1), FencingToken(7));
        assert_ne!(object.renewal_marks(), object.renewed().renewal_marks());
    }
}
