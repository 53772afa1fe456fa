//! A sidecar whose namespace comes from `--kubeconfig`, beside sidecars of a version that ignores it.

use std::sync::Arc;

use leader_elector::backend::kubernetes::KubernetesConfig;
use leader_elector::backend::{Backend, Failure};
use raft_leases::Boottime;

use super::Cluster;
use crate::conformance::{SHORT, lease_request, renew, resign, run, short_request, take, waits};
use crate::support::Sidecar;
use crate::support::apiserver::OTHER_NAMESPACE;

/// A sidecar in the other namespace, and one in `ns` whose earlier versions use the other one.
fn old_and_new(place: &Cluster) -> [Arc<dyn Backend>; 2] {
    let old = KubernetesConfig {
        namespace: OTHER_NAMESPACE.to_owned(),
        ..Cluster::config(&place.server)
    };
    let new = KubernetesConfig {
        former_namespace: Some(OTHER_NAMESPACE.to_owned()),
        ..Cluster::config(&place.server)
    };
    [Cluster::sidecar(&old, "old"), Cluster::sidecar(&new, "new")]
}

#[test]
fn the_sidecar_does_not_lead_beside_the_old_version_and_says_why() {
    run::<Cluster>(async |place| {
        let [old, new] = old_and_new(place);
        let old_grant = take(&old, lease_request("jobs", "old", 1)).await.unwrap();

        let sidecar = Sidecar::start(Arc::clone(&new), "new").await;
        let reply = sidecar.post("/v1/elections/jobs/acquire", "").await;
        assert_eq!((reply.status, reply.error().as_str()), (409, "held"));
        assert_eq!(reply.json()["leader"]["holder"], "old");
        assert!(reply.body.contains("--election-namespace default"));
        assert_eq!(place.server.lease("jobs"), None);
        take(&new, lease_request("mail", "new", 2)).await.unwrap();

        let waiting = waits(&new, lease_request("jobs", "new", 3));
        resign(&old, "jobs", &old_grant).await.unwrap();
        waiting.end().await.unwrap();
    });
}

#[test]
fn an_abandoned_lease_of_the_old_version_expires() {
    run::<Cluster>(async |place| {
        let [old, new] = old_and_new(place);
        let old_grant = take(&old, short_request("e", "old", 1)).await.unwrap();
        let grant = waits(&new, lease_request("e", "new", 2))
            .end()
            .await
            .unwrap();
        assert!(Boottime::now() >= old_grant.since + SHORT);
        renew(&new, "e", &grant).await.unwrap();
    });
}

#[test]
fn the_sidecar_steps_down_when_the_old_version_begins_to_lead() {
    run::<Cluster>(async |place| {
        let [old, new] = old_and_new(place);
        let grant = take(&new, lease_request("e", "new", 1)).await.unwrap();
        let old_grant = take(&old, lease_request("e", "old", 2)).await.unwrap();
        let result = renew(&new, "e", &grant).await;
        assert_eq!(result, Err(Failure::Lost(Some(old_grant.lease))));
    });
}

#[test]
fn the_sidecar_needs_no_rights_in_the_former_namespace() {
    run::<Cluster>(async |place| {
        let config = KubernetesConfig {
            former_namespace: Some("closed".to_owned()),
            ..Cluster::config(&place.server)
        };
        let new = Cluster::sidecar(&config, "new");
        let grant = take(&new, lease_request("e", "new", 1)).await.unwrap();
        renew(&new, "e", &grant).await.unwrap();
        assert_eq!(new.ready(), Ok(()));
    });
}
