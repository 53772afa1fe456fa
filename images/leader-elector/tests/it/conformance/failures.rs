//! Tests of sidecars that are cut off from their backend.

use std::sync::Arc;

use leader_elector::backend::{Consistency, Failure};

use super::{Deployment, lease_request, renew, take, wait_until};

/// Whether a failure is a true statement if no response was received.
fn is_outage_failure(failure: &Failure) -> bool {
    matches!(failure, Failure::NoQuorum(_) | Failure::Unknown(_))
}

pub(crate) async fn an_outage_is_reported_and_survived<P: Deployment>(place: &mut P) {
    if !P::HAS_OUTAGES {
        return;
    }
    let [a, b] = place.sidecars();
    let name: Arc<str> = "e".into();
    let grant = take(&a, lease_request("e", "a", 1)).await.unwrap();
    wait_until("it is ready", async || {
        a.ready().is_ok() && b.ready().is_ok()
    })
    .await;
    a.watch(&name).await.unwrap();
    place.cut(true).await;
    let failure = take(&b, lease_request("free", "b", 2)).await.unwrap_err();
    assert!(is_outage_failure(&failure), "{failure:?}");
    let renewed = renew(&a, "e", &grant).await.unwrap_err();
    assert!(is_outage_failure(&renewed), "{renewed:?}");
    let read = a.read(&name, Consistency::Linearizable).await.unwrap_err();
    assert!(
        matches!(read, Failure::NoQuorum(_)),
        "a read changes nothing: {read:?}"
    );
    wait_until("it is not ready", async || a.ready().is_err()).await;
    let local = a.read(&name, Consistency::Local).await.unwrap();
    assert!(
        local.observed >= grant.since,
        "a local read returns the last known state, with its age"
    );
    place.cut(false).await;
    wait_until("it is ready again", async || {
        a.ready().is_ok() && b.ready().is_ok()
    })
    .await;
    wait_until("elections can be taken", async || {
        take(&b, lease_request("after", "b", 3)).await.is_ok()
    })
    .await;
    let mut watch = a.watch(&"after".into()).await.unwrap();
    watch.wait_for(|view| view.lease.is_some()).await.unwrap();
}

pub(crate) async fn a_lease_survives_a_short_outage<P: Deployment>(place: &mut P) {
    if !P::HAS_OUTAGES {
        return;
    }
    let [a, b] = place.sidecars();
    let grant = take(&a, lease_request("e", "a", 1)).await.unwrap();
    place.cut(true).await;
    assert!(is_outage_failure(
        &renew(&b, "e", &grant).await.unwrap_err()
    ));
    place.cut(false).await;
    let mut again = None;
    wait_until("it is renewed", async || {
        match renew(&a, "e", &grant).await {
            Ok(grant) => again = Some(grant),
            Err(failure) => assert!(is_outage_failure(&failure), "{failure:?}"),
        }
        again.is_some()
    })
    .await;
    assert_eq!(again.unwrap().lease, grant.lease);
}
