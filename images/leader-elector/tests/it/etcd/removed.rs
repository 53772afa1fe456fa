//! An operator revokes an etcd lease or deletes keys, and the holder still relies on its deadline.

use std::sync::Arc;
use std::time::Duration;

use leader_elector::backend::{Acquire, Backend, Failure, Grant};
use raft_leases::Boottime;
use serde_json::json;

use super::Store;
use crate::conformance::{Deployment, lease_request, resign, run, take, until_waiting, waits};
use crate::support::etcd::base64;
use crate::support::wait_until;

const HOUR: Duration = Duration::from_hours(1);

/// Lets the first sidecar lead with this session, and waits until the second one has seen that.
async fn lead(store: &Store, election: &str, session: u64, ttl: Duration) -> Grant {
    let [a, b] = store.sidecars();
    let mut watch = b.watch(&election.into()).await.unwrap();
    let grant = take(
        &a,
        Acquire {
            ttl,
            ..lease_request(election, "a", session)
        },
    )
    .await
    .unwrap();
    watch.wait_for(|view| view.lease.is_some()).await.unwrap();
    grant
}

fn revoke(store: &Store, session: u64) {
    let lease = json!({ "ID": session.to_string() });
    store.server.request("/v3/lease/revoke", &lease).unwrap();
}

fn delete(store: &Store, from: &str, to: &str) {
    let [from, to] = [from, to].map(|key| base64(format!("/leader-elector/{key}").as_bytes()));
    let range = json!({ "key": from, "range_end": to });
    store.server.request("/v3/kv/deleterange", &range).unwrap();
}

async fn assert_held(sidecar: &Arc<dyn Backend>, election: &str) {
    let result = take(sidecar, lease_request(election, "c", 99)).await;
    assert!(matches!(result, Err(Failure::Held { .. })), "{result:?}");
}

#[test]
fn a_waiting_candidate_gets_a_revoked_lease_when_it_would_have_expired() {
    run::<Store>(async |store| {
        let [_, b] = store.sidecars();
        let ttl = Duration::from_secs(8);
        let first = lead(store, "e", 1, ttl).await;
        let waiting = waits(&b, lease_request("e", "b", 2));
        until_waiting(store, "e", 1).await;

        revoke(store, 1);
        waiting.end().await.unwrap();
        assert!(
            Boottime::now() >= first.since + ttl * 9 / 10,
            "two leaders at once"
        );
    });
}

#[test]
fn without_a_queue_a_removed_lease_is_held_until_its_holder_resigns() {
    run::<Store>(async |store| {
        let [a, b] = store.sidecars();
        for (election, session) in [("revoked", 1), ("deleted", 2)] {
            let grant = lead(store, election, session, HOUR).await;
            match election {
                "revoked" => revoke(store, session),
                _ => delete(store, "deleted/leader", "deleted/leader0"),
            }
            assert_held(&b, election).await;

            let mut watch = a.watch(&election.into()).await.unwrap();
            watch.wait_for(|view| view.lease.is_none()).await.unwrap();
            assert!(matches!(
                resign(&a, election, &grant).await,
                Err(Failure::Lost(_))
            ));
            waits(&b, lease_request(election, "b", session + 10))
                .end()
                .await
                .unwrap();
        }
    });
}

#[test]
fn a_lease_is_held_after_all_keys_were_deleted() {
    run::<Store>(async |store| {
        let [_, b] = store.sidecars();
        lead(store, "e", 1, HOUR).await;
        let mut watch = b.watch(&"e".into()).await.unwrap();
        delete(store, "e/", "e0");
        watch.wait_for(|view| view.lease.is_none()).await.unwrap();
        assert_held(&b, "e").await;
    });
}

#[test]
fn a_candidate_whose_key_was_deleted_enters_the_queue_again() {
    run::<Store>(async |store| {
        let [_, b] = store.sidecars();
        lead(store, "e", 1, HOUR).await;
        let ttl = Duration::from_secs(6);
        let _waiting = waits(
            &b,
            Acquire {
                ttl,
                ..lease_request("e", "b", 2)
            },
        );
        until_waiting(store, "e", 1).await;

        delete(store, "e/queue/", "e/queue0");
        until_waiting(store, "e", 1).await;
    });
}

#[test]
fn a_resigned_or_expired_lease_is_free_at_the_first_request() {
    run::<Store>(async |store| {
        let [a, b] = store.sidecars();
        let grant = lead(store, "resigned", 1, HOUR).await;
        resign(&a, "resigned", &grant).await.unwrap();
        take(&b, lease_request("resigned", "b", 2)).await.unwrap();

        lead(store, "expired", 3, Duration::from_secs(4)).await;
        wait_until("etcd has ended the lease", async || {
            store.server.count("/leader-elector/expired/leader") == 0
        })
        .await;
        take(&b, lease_request("expired", "b", 4)).await.unwrap();
    });
}
