//! The ids of etcd leases are positive, and leases with negative ids of earlier versions do no harm.

use std::sync::Arc;
use std::time::Duration;

use leader_elector::backend::{Claim, Consistency, Failure, Session};
use raft_leases::{Boottime, FencingToken};
use serde_json::json;

use super::Store;
use super::upgrade::{OldVersion, leader_key, queue_key};
use crate::conformance::{
    Deployment, lease_request, renew, resign, run, take, until_waiting, waits,
};
use crate::support::etcd::{Server, base64};

/// The bit of a session that makes an id negative.
const SIGN: u64 = 1 << 63;

/// The ids of all leases in etcd.
fn lease_ids(server: &Server) -> Vec<i64> {
    let response = server.request("/v3/lease/leases", &json!({})).unwrap();
    response["leases"]
        .as_array()
        .unwrap()
        .iter()
        .map(|lease| lease["ID"].as_str().unwrap().parse().unwrap())
        .collect()
}

/// Writes the key of a holder or of a waiting candidate that no etcd lease will ever delete.
fn put_orphan(server: &Server, key: &str, holder: &str, ttl_ms: u64) {
    let value = json!({ "holder": holder, "ttl_ms": ttl_ms }).to_string();
    let request = json!({ "key": base64(key.as_bytes()), "value": base64(value.as_bytes()) });
    server.request("/v3/kv/put", &request).unwrap();
}

#[test]
fn every_session_gets_a_positive_id_of_its_own() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let sessions = [1, SIGN | 1, SIGN, u64::MAX >> 1, u64::MAX];
        let mut grants = Vec::new();
        for session in sessions {
            let election = format!("e{session}");
            let grant = take(&a, lease_request(&election, "a", session))
                .await
                .unwrap();
            assert_eq!(grant.lease.session, Session(session));
            grants.push((election, grant));
        }
        let ids = lease_ids(&place.server);
        assert_eq!(ids.len(), sessions.len(), "{ids:?}");
        assert!(ids.iter().all(|id| *id > 0), "{ids:?}");

        for (election, grant) in grants {
            assert_eq!(
                renew(&b, &election, &grant).await.unwrap().lease,
                grant.lease
            );
            resign(&b, &election, &grant).await.unwrap();
        }
    });
}

#[test]
fn leases_with_negative_ids_go_on() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let election: Arc<str> = "e".into();
        let old = OldVersion {
            server: &place.server,
            token_floor: 1 << 52,
        };
        old.take("e", "a", SIGN | 1);
        old.wait("e", "b", SIGN | 2);
        let chosen_session = SIGN | 3;
        let third = waits(&b, lease_request("e", "c", chosen_session));
        until_waiting(place, "e", 2).await;

        let claim = |session| Claim {
            election: &election,
            session: Session(session),
            token: FencingToken::UNSET,
        };
        a.renew(claim(SIGN | 1)).await.unwrap();
        a.resign(claim(SIGN | 1), None).await.unwrap();
        let second = a.renew(claim(SIGN | 2)).await.unwrap();
        a.resign(claim(SIGN | 2), None).await.unwrap();
        let third = third.end().await.unwrap();
        assert_eq!(third.lease.session, Session(chosen_session));
        assert!(third.lease.token > second.lease.token);
        let view = a.read(&election, Consistency::Linearizable).await.unwrap();
        assert_eq!(view.lease.as_ref(), Some(&third.lease));
        renew(&a, "e", &third).await.unwrap();
    });
}

#[test]
fn keys_without_a_lease_are_deleted_when_their_holder_has_stopped_leading() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let old = OldVersion {
            server: &place.server,
            token_floor: 0,
        };
        old.take("alive", "old", SIGN | 1);
        let written_at = Boottime::now();
        put_orphan(&place.server, &leader_key("e"), "gone", 1500);
        put_orphan(&place.server, &queue_key("e", SIGN | 2), "gone-too", 1500);

        let grant = waits(&a, lease_request("e", "a", 3)).end().await.unwrap();
        let earliest = written_at + Duration::from_millis(1500);
        assert!(grant.since >= earliest, "two leaders at once");
        let result = take(&b, lease_request("alive", "b", 4)).await;
        assert!(matches!(result, Err(Failure::Held { .. })), "{result:?}");

        // A place in the queue without a lease neither counts as waiting nor gets the lease.
        put_orphan(&place.server, &queue_key("e", SIGN | 5), "ghost", 1500);
        assert_eq!(a.is_waiting(&"e".into(), &"ghost".into()).await, Ok(false));
        resign(&a, "e", &grant).await.unwrap();
        take(&b, lease_request("e", "b", 6)).await.unwrap();
    });
}
