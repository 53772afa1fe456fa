//! Sidecars on an etcd that an older version of leader-elector has used.
//!
//! The version of commit e882618 stores no tokens: the token of a lease is `--token-floor` plus the
//! revision of etcd that granted it. [`OldVersion`] sends the same transactions as that version.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use leader_elector::backend::{Backend, Claim, Consistency, Failure, Session};
use raft_leases::FencingToken;
use serde_json::{Value, json};

use super::Store;
use crate::conformance::{Deployment, lease_request, renew, resign, run, take, waits};
use crate::support::etcd::{Server, base64};
use crate::support::wait_until;

/// Above all tokens that are taken from the clock in this century.
const HIGH_FLOOR: u64 = 1 << 52;

/// A sidecar of the version of commit e882618.
pub(super) struct OldVersion<'s> {
    pub(super) server: &'s Server,
    pub(super) token_floor: u64,
}

// === impl OldVersion ===

impl OldVersion<'_> {
    /// Takes a free election and returns the token.
    pub(super) fn take(&self, election: &str, holder: &str, session: u64) -> FencingToken {
        self.grant_lease(session);
        let token = base64(format!("/leader-elector/{election}/token").as_bytes());
        let revision = self.change(vec![
            put(&leader_key(election), &value(holder), session),
            json!({ "request_put": { "key": token, "value": "" } }),
        ]);
        FencingToken(self.token_floor + revision)
    }

    /// Waits for an election that is held.
    pub(super) fn wait(&self, election: &str, holder: &str, session: u64) {
        self.grant_lease(session);
        let key = queue_key(election, session);
        self.change(vec![put(&key, &value(holder), session)]);
    }

    /// Ends the lease of an election.
    fn resign(&self, election: &str, session: u64) {
        self.change(vec![delete(&leader_key(election))]);
        self.server
            .request("/v3/lease/revoke", &json!({ "ID": lease_id(session) }))
            .unwrap();
    }

    fn grant_lease(&self, session: u64) {
        let request = json!({ "ID": lease_id(session), "TTL": "20" });
        self.server.request("/v3/lease/grant", &request).unwrap();
    }

    /// Returns the revision of the change.
    fn change(&self, changes: Vec<Value>) -> u64 {
        let done = self
            .server
            .request("/v3/kv/txn", &json!({ "success": changes }))
            .unwrap();
        assert_eq!(done["succeeded"], true, "{done}");
        done["header"]["revision"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    }
}

/// The old version uses the bits of a session as the id of its etcd lease, which may be negative.
fn lease_id(session: u64) -> String {
    session.cast_signed().to_string()
}

fn value(holder: &str) -> Value {
    json!({ "holder": holder, "ttl_ms": 20_000, "priority": 0 })
}

/// The JSON value of a key in etcd.
fn stored(server: &Server, key: &str) -> Value {
    let request = json!({ "key": base64(key.as_bytes()) });
    let found = server.request("/v3/kv/range", &request).unwrap();
    let bytes = BASE64_STANDARD.decode(found["kvs"][0]["value"].as_str().unwrap());
    serde_json::from_slice(&bytes.unwrap()).unwrap()
}

pub(super) fn leader_key(election: &str) -> String {
    format!("/leader-elector/{election}/leader")
}

pub(super) fn queue_key(election: &str, session: u64) -> String {
    format!("/leader-elector/{election}/queue/{session:016x}")
}

fn put(key: &str, value: &Value, session: u64) -> Value {
    let value = base64(value.to_string().as_bytes());
    json!({ "request_put": {
        "key": base64(key.as_bytes()),
        "value": value,
        "lease": lease_id(session),
    }})
}

fn delete(key: &str) -> Value {
    json!({ "request_delete_range": { "key": base64(key.as_bytes()) } })
}

fn sidecar(server: &Server, token_floor: u64) -> Arc<dyn Backend> {
    let mut config = Store::config(server);
    config.token_floor = FencingToken(token_floor);
    Store::sidecar(&config, "new")
}

// === upgrades ===

#[test]
fn leases_of_the_old_version_go_on() {
    run::<Store>(async |place| {
        for (election, token_floor) in [("low", 0), ("high", HIGH_FLOOR)] {
            let old = OldVersion {
                server: &place.server,
                token_floor,
            };
            let session = 1 + token_floor;
            let token = old.take(election, "a", session);

            let sidecar = sidecar(&place.server, token_floor);
            let name: Arc<str> = election.into();
            let view = sidecar
                .read(&name, Consistency::Linearizable)
                .await
                .unwrap();
            let lease = view.lease.expect("the lease is known");
            assert_eq!((&*lease.holder, lease.token), ("a", token));
            assert_eq!(sidecar.token_highest(&name).await, Ok(token));
            let held = take(&sidecar, lease_request(election, "b", session + 1)).await;
            assert!(matches!(held, Err(Failure::Held { .. })), "{held:?}");

            let claim = Claim {
                election: &name,
                session: Session(session),
                token,
            };
            let renewed_grant = sidecar.renew(claim).await.unwrap();
            assert_eq!(renewed_grant.lease, lease);
            sidecar.resign(claim, None).await.unwrap();
            let next = take(&sidecar, lease_request(election, "b", session + 1))
                .await
                .unwrap();
            assert!(next.lease.token > token, "{next:?} after {token}");
        }
    });
}

#[test]
fn candidates_of_the_old_version_are_served_in_turn() {
    run::<Store>(async |place| {
        let old = OldVersion {
            server: &place.server,
            token_floor: HIGH_FLOOR,
        };
        let token = old.take("e", "a", 1);
        old.wait("e", "b", 2);
        let sidecar = sidecar(&place.server, HIGH_FLOOR);
        let third = waits(&sidecar, lease_request("e", "c", 3));
        wait_until("both wait", async || place.waiting("e").await == Some(2)).await;

        let name: Arc<str> = "e".into();
        let claim = Claim {
            election: &name,
            session: Session(1),
            token,
        };
        sidecar.resign(claim, None).await.unwrap();
        let view = sidecar
            .read(&name, Consistency::Linearizable)
            .await
            .unwrap();
        let second = view.lease.expect("the first candidate leads");
        assert_eq!(&*second.holder, "b");
        assert!(second.token > token, "{second:?} after {token}");

        sidecar
            .resign(Claim::of(&name, &second), None)
            .await
            .unwrap();
        let third = third.end().await.unwrap().lease;
        assert!(third.token > second.token, "{third:?} after {second:?}");
    });
}

#[test]
fn tokens_grow_whatever_the_floor_and_the_order_of_versions() {
    run::<Store>(async |place| {
        let name = Arc::from("e");
        let mut session = 0;
        let mut highest = FencingToken::UNSET;
        for token_floor in [0, HIGH_FLOOR, 0, HIGH_FLOOR + 10] {
            let old = OldVersion {
                server: &place.server,
                token_floor,
            };
            session += 1;
            // This token may be lower: the old version does not know those of the new one.
            highest = old.take("e", "old", session).max(highest);
            old.resign("e", session);

            // A sidecar that has seen none of the earlier tokens.
            let sidecar = sidecar(&place.server, token_floor);
            for _ in 0..10 {
                session += 1;
                let grant = take(&sidecar, lease_request("e", "new", session))
                    .await
                    .unwrap();
                let token = grant.lease.token;
                assert!(token > highest, "{token} after {highest}");
                assert_eq!(sidecar.token_highest(&name).await, Ok(token));
                resign(&sidecar, "e", &grant).await.unwrap();
                highest = token;
            }
        }
    });
}

// === formats ===

#[test]
fn an_election_of_a_newer_version_is_refused_by_name() {
    run::<Store>(async |place| {
        let [sidecar, _] = place.sidecars();
        let names = ["leader", "token", "highest-token", "queue/0000000000000007"];
        for (number, name) in (1..).zip(names) {
            let election = Arc::from(format!("e{number}"));
            let key = format!("/leader-elector/{election}/{name}");
            let value = json!({ "format": 2, "holder": "a", "ttl_ms": 20_000 }).to_string();
            let written =
                json!({ "key": base64(key.as_bytes()), "value": base64(value.as_bytes()) });
            place.server.request("/v3/kv/put", &written).unwrap();

            let refused = |result: Result<(), Failure>, call: &str| {
                let text = result.expect_err(call).to_string();
                let parts = [&*key, "in format 2", "reads format 1", "upgrade"];
                let is_complete = parts.iter().all(|part| text.contains(part));
                assert!(is_complete, "{call}: {text}");
            };
            let acquired = take(&sidecar, lease_request(&election, "b", number)).await;
            refused(acquired.map(drop), "acquire");
            let claim = Claim {
                election: &election,
                session: Session(number),
                token: FencingToken(1),
            };
            refused(sidecar.resign(claim, None).await, "resign");
            refused(sidecar.token_highest(&election).await.map(drop), "highest");
            // The watch tells of the key a moment later.
            wait_until("local reads are refused", async || {
                sidecar.read(&election, Consistency::Local).await.is_err()
            })
            .await;
            let read = sidecar.read(&election, Consistency::Local).await;
            refused(read.map(drop), "read");
            refused(sidecar.watch(&election).await.map(drop), "watch");
            let elections = sidecar.list().await.unwrap();
            assert!(elections.iter().all(|(name, _)| *name != election));

            // The key is still there, so nothing has replaced or removed it.
            place
                .server
                .request("/v3/kv/txn", &json!({ "success": [delete(&key)] }));
            take(&sidecar, lease_request(&election, "b", number))
                .await
                .unwrap();
        }
    });
}

#[test]
fn a_leader_of_a_newer_version_is_not_taken_for_a_free_election() {
    run::<Store>(async |place| {
        let [sidecar, _] = place.sidecars();
        let grant = take(&sidecar, lease_request("e", "a", 1)).await.unwrap();
        assert_eq!(stored(&place.server, &leader_key("e"))["format"], 1);

        let newer = put(&leader_key("e"), &json!({ "format": 2 }), 1);
        place
            .server
            .request("/v3/kv/txn", &json!({ "success": [newer] }))
            .unwrap();
        let failure = renew(&sidecar, "e", &grant).await.unwrap_err();
        assert!(failure.to_string().contains("in format 2"), "{failure}");
        let read = sidecar.read(&"e".into(), Consistency::Linearizable).await;
        let failure = read.unwrap_err();
        assert!(failure.to_string().contains("in format 2"), "{failure}");
        assert_eq!(stored(&place.server, &leader_key("e"))["format"], 2);
    });
}

// === keys that other programs removed or wrote ===

#[test]
fn an_election_whose_token_was_deleted_is_granted_again() {
    run::<Store>(async |place| {
        let sidecar = sidecar(&place.server, 0);
        let first = take(&sidecar, lease_request("e", "a", 1)).await.unwrap();
        let waiting = waits(&sidecar, lease_request("e", "b", 2));
        wait_until("it waits", async || place.waiting("e").await == Some(1)).await;

        let leader = delete(&leader_key("e"));
        let token = delete("/leader-elector/e/token");
        let request = json!({ "success": [token, leader] });
        place.server.request("/v3/kv/txn", &request).unwrap();
        let second = waiting.end().await.unwrap();
        assert!(
            second.lease.token > first.lease.token,
            "{second:?} after {first:?}"
        );
    });
}

#[test]
fn a_non_numeric_token_is_ignored() {
    run::<Store>(async |place| {
        for (session, value) in ["x", "-1", "1.5", "18446744073709551616"]
            .into_iter()
            .enumerate()
        {
            let key = base64(format!("/leader-elector/e{session}/token").as_bytes());
            let request = json!({ "key": key, "value": base64(value.as_bytes()) });
            place.server.request("/v3/kv/put", &request).unwrap();
            let sidecar = sidecar(&place.server, HIGH_FLOOR);
            let election = format!("e{session}");
            let session = u64::try_from(session).unwrap() + 1;
            let grant = take(&sidecar, lease_request(&election, "a", session))
                .await
                .unwrap();
            assert!(
                grant.lease.token > FencingToken(HIGH_FLOOR),
                "{value:?}: {grant:?}"
            );
        }
    });
}
