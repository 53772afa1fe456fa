//! Tests with a real etcd.

mod lease_ids;
mod removed;
mod upgrade;

use std::sync::Arc;
use std::time::Duration;

use leader_elector::backend::etcd::{Etcd, EtcdConfig};
use leader_elector::backend::{Acquire, Backend, Consistency, Failure};
use raft_leases::{Boottime, FencingToken};
use serde_json::json;
use tempfile::TempDir;
use testing::{Child, child, free_address, free_port, http, wait};

use crate::conformance::{
    Deployment, LONG, PATIENT, conformance, lease_request, renew, resign, run, take, waits,
};
use crate::support::etcd::{Server, base64};
use crate::support::{BINARY, wait_until};

struct Store {
    server: Server,
    sidecars: [Arc<dyn Backend>; 2],
}

impl Store {
    fn config(server: &Server) -> EtcdConfig {
        EtcdConfig {
            endpoints: vec![server.url()],
            prefix: "/leader-elector/".to_owned(),
            ca: None,
            identity: None,
            login: None,
            token_floor: FencingToken::UNSET,
        }
    }

    fn sidecar(config: &EtcdConfig, name: &str) -> Arc<dyn Backend> {
        Arc::new(Etcd::start(config, name.into()).unwrap())
    }
}

impl Deployment for Store {
    async fn start() -> Self {
        let server = Server::start().await;
        let sidecars = ["a", "b"].map(|name| Self::sidecar(&Self::config(&server), name));
        Self { server, sidecars }
    }

    fn sidecars(&self) -> [Arc<dyn Backend>; 2] {
        self.sidecars.clone()
    }

    async fn waiting(&self, election: &str) -> Option<usize> {
        Some(
            self.server
                .count(&format!("/leader-elector/{election}/queue/")),
        )
    }

    async fn cut(&mut self, off: bool) {
        self.server.freeze(off);
    }
}

conformance!(Store);

// === behaviour that only etcd has ===

#[test]
fn leases_survive_a_restart_of_etcd() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        place.server.kill();
        let failure = renew(&a, "e", &first).await.unwrap_err();
        let is_possible = matches!(failure, Failure::NoQuorum(_) | Failure::Unknown(_));
        assert!(
            is_possible,
            "the request was sent on an open connection: {failure:?}"
        );
        // If the deadline of a request cuts off its last attempt, the outcome is unknown even now.
        wait_until("no endpoint is reached", async || {
            let failure = renew(&a, "e", &first).await.unwrap_err();
            matches!(failure, Failure::NoQuorum(_))
        })
        .await;
        place.server.revive().await;
        wait_until("it is renewed", async || {
            renew(&a, "e", &first).await.is_ok()
        })
        .await;
        resign(&a, "e", &first).await.unwrap();
        watch
            .wait_for(|view| view.lease.is_none() && view.version > 0)
            .await
            .unwrap();
        let second = take(&b, lease_request("e", "b", 2)).await.unwrap();
        watch
            .wait_for(|view| view.lease.as_ref() == Some(&second.lease))
            .await
            .unwrap();
    });
}

#[test]
fn an_unresponsive_endpoint_is_skipped() {
    run::<Store>(async |place| {
        let mut config = Store::config(&place.server);
        config
            .endpoints
            .insert(0, format!("http://127.0.0.1:{}", free_port()));
        let sidecar = Store::sidecar(&config, "c");
        let grant = take(&sidecar, lease_request("e", "c", 1)).await.unwrap();
        renew(&sidecar, "e", &grant).await.unwrap();
        wait_until("it is ready", async || sidecar.ready().is_ok()).await;
        let mut watch = sidecar.watch(&"e".into()).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
    });
}

#[test]
fn elections_are_read_again_after_a_compaction() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        place.server.freeze(true);
        wait_until("they are cut off", async || b.ready().is_err()).await;
        place.server.freeze(false);
        let mut session = 0;
        wait_until("changes are made", async || {
            session += 1;
            let result = take(&a, lease_request("e", "a", session)).await;
            if result.is_ok() {
                let now = json!({ "key": "AA==" });
                let now = place.server.request("/v3/kv/range", &now).unwrap();
                let revision = &now["header"]["revision"];
                let request = json!({ "revision": revision, "physical": true });
                place.server.request("/v3/kv/compaction", &request).unwrap();
            }
            result.is_ok()
        })
        .await;
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
    });
}

#[test]
fn keys_of_other_programs_are_ignored() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        for key in [
            "/leader-elector/x",
            "/leader-elector/e/else",
            "/leader-elector/e/queue/x",
        ] {
            let request = json!({ "key": base64(key.as_bytes()), "value": base64(b"{") });
            place.server.request("/v3/kv/put", &request).unwrap();
        }
        let broken = json!({ "key": base64(b"/leader-elector/f/leader"), "value": base64(b"?") });
        place.server.request("/v3/kv/put", &broken).unwrap();
        let view = a
            .read(&"f".into(), Consistency::Linearizable)
            .await
            .unwrap();
        assert_eq!(
            view.lease, None,
            "a record that cannot be parsed names no leader"
        );
        let e = a
            .read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        assert_eq!(e.lease, None);
        drop(watch.borrow_and_update());
    });
}

#[test]
fn a_waiting_candidate_gets_a_deleted_lease_when_it_would_have_expired() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let ttl = Duration::from_secs(5);
        let mut watch = b.watch(&"e".into()).await.unwrap();
        let first = take(
            &a,
            Acquire {
                ttl,
                ..lease_request("e", "a", 1)
            },
        )
        .await
        .unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
        let waiting = waits(&b, lease_request("e", "b", 2));
        wait_until("it waits", async || place.waiting("e").await == Some(1)).await;

        let key = json!({ "key": base64(b"/leader-elector/e/leader") });
        place.server.request("/v3/kv/deleterange", &key).unwrap();
        // A candidate that does not wait must neither take the lease nor pass it to the queue.
        let result = take(&b, lease_request("e", "c", 3)).await;
        assert!(matches!(result, Err(Failure::Held { .. })), "{result:?}");
        waiting.end().await.unwrap();
        assert!(Boottime::now() >= first.since + ttl, "two leaders at once");
    });
}

#[tokio::test]
async fn an_etcd_without_space_is_logged_once_and_fails_readiness_until_it_has_space() {
    let server = Server::start().await;
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let args = format!(
        "--backend etcd --etcd-endpoints {} --ready-needs-quorum --id a --http {api} \
         --probe-addr {probe} --admin-addr {admin} --log-format json",
        server.url()
    );
    let args: Vec<&str> = args.split_whitespace().collect();
    let child = Child::start(child::command(BINARY, &args));
    let until_readiness = |status| {
        for address in [api, probe] {
            wait::until("readiness follows etcd", || {
                http::get(address, "/readyz").is_ok_and(|response| response.status == status)
            });
        }
    };
    // etcd raises this alarm when it exceeds --quota-backend-bytes.
    let set_alarm = |action: &str| {
        let request = json!({ "action": action, "memberID": "1", "alarm": "NOSPACE" });
        server.request("/v3/maintenance/alarm", &request).unwrap();
    };
    let acquire = || http::post(api, "/becomeLeader", "").unwrap().status;
    until_readiness(200);

    set_alarm("ACTIVATE");
    for _ in 0..3 {
        assert_eq!(acquire(), 503);
    }
    until_readiness(503);

    set_alarm("DEACTIVATE");
    until_readiness(200);
    assert_eq!(acquire(), 200);
    child.logged("the application became the leader");
    let mut lines = child.log();
    lines.retain(|line| line.contains("acquiring a lease") && line.contains("space exceeded"));
    assert_eq!(lines.len(), 1, "{lines:#?}");
}

#[test]
fn tokens_begin_above_the_floor() {
    run::<Store>(async |place| {
        let mut config = Store::config(&place.server);
        config.token_floor = FencingToken(1 << 52);
        let sidecar = Store::sidecar(&config, "c");
        let grant = take(&sidecar, lease_request("e", "c", 1)).await.unwrap();
        assert!(grant.lease.token > FencingToken(1 << 52));
        assert_eq!(
            sidecar.token_highest(&"e".into()).await,
            Ok(grant.lease.token)
        );
    });
}

#[test]
fn a_waiting_candidate_survives_a_restart_of_etcd() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        let waiting = waits(&b, lease_request("e", "b", 2));
        wait_until("it waits", async || place.waiting("e").await == Some(1)).await;
        place.server.kill();
        place.server.revive().await;
        wait_until("it is resigned", async || {
            !matches!(resign(&a, "e", &first).await, Err(Failure::NoQuorum(_)))
        })
        .await;
        let second = waiting.end().await.unwrap();
        assert!(second.lease.token > first.lease.token);
    });
}

#[test]
fn a_restored_backup_is_followed_and_tokens_still_grow() {
    run::<Store>(async |place| {
        let [a, b] = place.sidecars();
        let mut watches = [
            a.watch(&"e".into()).await.unwrap(),
            b.watch(&"e".into()).await.unwrap(),
        ];
        let old = take(&a, lease_request("e", "a", 1)).await.unwrap();
        place.server.kill();
        place.server.copy("data", "backup");
        place.server.revive().await;
        wait_until("it is resigned", async || {
            resign(&a, "e", &old).await.is_ok()
        })
        .await;
        let mut newer = take(&b, lease_request("e", "b", 2)).await.unwrap();
        for session in 3..20 {
            resign(&b, "e", &newer).await.unwrap();
            newer = take(&b, lease_request("e", "b", session)).await.unwrap();
        }
        for watch in &mut watches {
            watch
                .wait_for(|view| view.lease.as_ref() == Some(&newer.lease))
                .await
                .unwrap();
        }
        place.server.kill();
        place.server.copy("backup", "data");
        place.server.revive().await;
        // If `b` read etcd only after the resignation, it would wait a whole TTL for the holder that has vanished.
        for watch in &mut watches {
            watch
                .wait_for(|view| view.lease.as_ref() == Some(&old.lease))
                .await
                .unwrap();
        }
        assert_eq!(a.rewinds(), 1);
        wait_until("it is resigned", async || {
            resign(&a, "e", &old).await.is_ok()
        })
        .await;
        let next = take(&b, lease_request("e", "c", 30)).await.unwrap();
        assert!(next.lease.token > newer.lease.token);
    });
}

#[test]
fn names_that_are_invalid_as_keys_are_refused() {
    run::<Store>(async |place| {
        let [a, _] = place.sidecars();
        for name in ["a/b", "", "a b"] {
            let result = a.acquire(lease_request(name, "a", 1), PATIENT).await;
            assert!(
                matches!(result, Err(Failure::Invalid(_))),
                "{name}: {result:?}"
            );
        }
    });
}

#[test]
fn an_existing_etcd_lease_that_is_too_short_gets_the_requested_ttl() {
    run::<Store>(async |place| {
        let [a, _] = place.sidecars();
        let there = json!({ "ID": "7", "TTL": "1" });
        place.server.request("/v3/lease/grant", &there).unwrap();
        take(&a, lease_request("e", "a", 7)).await.unwrap();
        let query = json!({ "ID": "7" });
        let lease = place
            .server
            .request("/v3/lease/timetolive", &query)
            .unwrap();
        assert_eq!(lease["grantedTTL"], LONG.as_secs().to_string());
    });
}

/// Turns etcd's authentication on, and returns the configuration of a sidecar that can log in.
fn require_authentication(server: &Server, directory: &TempDir) -> EtcdConfig {
    let requests = [
        ("user/add", json!({ "name": "root", "password": "secret" })),
        ("role/add", json!({ "name": "root" })),
        ("user/grant", json!({ "user": "root", "role": "root" })),
        ("enable", json!({})),
    ];
    for (path, body) in requests {
        server.request(&format!("/v3/auth/{path}"), &body).unwrap();
    }
    let password_file = directory.path().join("password");
    std::fs::write(&password_file, "secret\n").unwrap();
    EtcdConfig {
        login: Some(("root".to_owned(), password_file)),
        ..Store::config(server)
    }
}

#[test]
fn an_etcd_with_authentication_needs_user_and_password() {
    run::<Store>(async |place| {
        let directory = tempfile::tempdir().unwrap();
        let config = require_authentication(&place.server, &directory);

        let [anonymous, _] = place.sidecars();
        let failure = take(&anonymous, lease_request("e", "a", 1))
            .await
            .unwrap_err();
        let text = format!("{failure:?}");
        assert!(text.contains("check --etcd-user"), "{text}");

        let user = Store::sidecar(&config, "c");
        let lease = take(&user, lease_request("e", "c", 1)).await.unwrap();
        renew(&user, "e", &lease).await.unwrap();
        resign(&user, "e", &lease).await.unwrap();
    });
}

#[tokio::test]
async fn no_request_fails_when_authentication_is_disabled_and_enabled_again() {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start().await;
    let config = require_authentication(&server, &directory);
    let user = Store::sidecar(&config, "c");
    let lease = take(&user, lease_request("e", "c", 1)).await.unwrap();

    for (action, session) in [("disable", 2), ("enable", 3)] {
        let endpoint = server.url();
        let flags = ["--endpoints", &endpoint, "--user=root:secret"];
        let mut etcdctl = testing::needs::command("etcdctl");
        testing::python::checked(etcdctl.args(flags).args(["auth", action])).unwrap();

        renew(&user, "e", &lease).await.unwrap();
        let request = lease_request(action, "c", session);
        take(&user, request).await.unwrap();
    }
}

#[tokio::test]
async fn a_login_that_has_expired_is_repeated() {
    let directory = tempfile::tempdir().unwrap();
    let key = directory.path().join("key");
    std::fs::write(&key, "a key that only this test knows").unwrap();
    let key = key.display();
    let logins = format!("--auth-token=jwt,priv-key={key},sign-method=HS256,ttl=2s");
    let server = Server::with_flags(vec![logins]).await;

    let config = require_authentication(&server, &directory);
    let user = Store::sidecar(&config, "c");
    let lease = take(&user, lease_request("e", "c", 1)).await.unwrap();
    let credentials = json!({ "name": "root", "password": "secret" });
    let login = server
        .request("/v3/auth/authenticate", &credentials)
        .unwrap();
    let later_token = login["token"].as_str().unwrap();
    wait_until("the login has expired", async || {
        !server.accepts_token(later_token)
    })
    .await;
    renew(&user, "e", &lease).await.unwrap();
}

#[test]
fn a_member_of_etcd_that_refuses_everything_is_passed_over() {
    run::<Store>(async |place| {
        let sick = testing::server::Server::start(|_| {
            let refusal = json!({ "code": 15, "message": "etcdserver: corrupt cluster" });
            (500, refusal.to_string())
        });
        let mut config = Store::config(&place.server);
        config
            .endpoints
            .insert(0, format!("http://{}", sick.address));
        let sidecar = Store::sidecar(&config, "c");
        let lease = take(&sidecar, lease_request("e", "c", 1)).await.unwrap();
        renew(&sidecar, "e", &lease).await.unwrap();
        sidecar.watch(&"e".into()).await.unwrap();
        assert!(sick.requests() > 0);
    });
}
