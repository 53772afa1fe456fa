//! Tests with a simulated API server.

mod late_token;
mod outages;

use std::sync::Arc;
use std::time::{Duration, Instant};

use leader_elector::backend::kubernetes::{Kubernetes, KubernetesConfig};
use leader_elector::backend::{Acquire, Backend, Consistency, Failure};
use raft_leases::{Boottime, FencingToken};
use serde_json::json;
use testing::{Child, Signal, child, free_address, wait};
use tokio::time::{sleep, timeout};

use crate::conformance::{
    BackgroundRequest, Deployment, LONG, conformance, lease_request, renew, resign, run,
    short_request, take, waits,
};
use crate::support::apiserver::{ApiServer, Faults};
use crate::support::wait_until;

struct Cluster {
    server: ApiServer,
    sidecars: [Arc<dyn Backend>; 2],
}

impl Cluster {
    fn config(server: &ApiServer) -> KubernetesConfig {
        KubernetesConfig {
            kubeconfig: None,
            url: server.url(),
            namespace: "ns".to_owned(),
            token_file: None,
            ca: None,
            late_account: None,
            token_floor: FencingToken::UNSET,
            ttl: Duration::from_secs(5),
        }
    }

    fn sidecar(config: &KubernetesConfig, name: &str) -> Arc<dyn Backend> {
        Arc::new(Kubernetes::start(config, name.into(), "default".into()).unwrap())
    }
}

impl Deployment for Cluster {
    async fn start() -> Self {
        let server = ApiServer::start();
        let sidecars = ["a", "b"].map(|name| Self::sidecar(&Self::config(&server), name));
        Self { server, sidecars }
    }

    fn sidecars(&self) -> [Arc<dyn Backend>; 2] {
        self.sidecars.clone()
    }

    async fn cut(&mut self, off: bool) {
        self.server.fault(|faults| faults.silent = off);
    }
}

conformance!(Cluster);

/// Checks that the server has got at most `per_second` requests a second since `start`. A slow machine only makes the
/// rate lower.
#[track_caller]
fn assert_rate(requests: usize, start: Instant, per_second: f64) {
    let seconds = start.elapsed().as_secs_f64();
    assert!(
        requests as f64 <= per_second * seconds,
        "{requests} requests in {seconds:.1} s"
    );
}

// === behaviour that only Kubernetes has ===

#[test]
fn other_programs_can_read_the_lease() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let first = take(&a, lease_request("e", "pod-a", 1)).await.unwrap();
        let lease = place.server.lease("e").unwrap();
        assert_eq!(lease["spec"]["holderIdentity"], "pod-a");
        assert_eq!(lease["spec"]["leaseDurationSeconds"], LONG.as_secs());
        assert_eq!(lease["spec"]["leaseTransitions"], 0);
        let token = lease["metadata"]["annotations"]["leader-elector/token"].as_str();
        assert_eq!(token, Some(&*first.lease.token.to_string()));
        renew(&a, "e", &first).await.unwrap();
        assert_ne!(
            place.server.lease("e").unwrap()["spec"]["renewTime"],
            lease["spec"]["renewTime"]
        );
        resign(&a, "e", &first).await.unwrap();
        assert_eq!(
            place.server.lease("e").unwrap()["spec"]["holderIdentity"],
            ""
        );
        take(&b, lease_request("e", "pod-b", 2)).await.unwrap();
        assert_eq!(
            place.server.lease("e").unwrap()["spec"]["leaseTransitions"],
            1
        );
    });
}

#[test]
fn a_lease_object_of_a_newer_version_is_refused_by_name() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let election = Arc::from("e");
        let grant = take(&a, lease_request("e", "a", 1)).await.unwrap();
        let mut lease = place.server.lease("e").unwrap();
        let format = &mut lease["metadata"]["annotations"]["leader-elector/format"];
        assert_eq!(*format, "1");
        *format = json!("2");
        place
            .server
            .store(|store| store.replace("e", lease))
            .unwrap();
        let version = place.server.store(|store| store.version());

        let refused = |result: Result<(), Failure>, call: &str| {
            let text = result.expect_err(call).to_string();
            let parts = ["Lease object e in format 2", "reads format 1", "upgrade"];
            let is_complete = parts.iter().all(|part| text.contains(part));
            assert!(is_complete, "{call}: {text}");
        };
        refused(renew(&a, "e", &grant).await.map(drop), "renew");
        refused(resign(&a, "e", &grant).await, "resign");
        refused(
            take(&b, lease_request("e", "b", 2)).await.map(drop),
            "acquire",
        );
        refused(b.token_highest(&election).await.map(drop), "highest");
        let read = b.read(&election, Consistency::Linearizable).await;
        refused(read.map(drop), "linearizable read");
        let read = b.read(&election, Consistency::Local).await;
        refused(read.map(drop), "local read");
        refused(b.watch(&election).await.map(drop), "watch");
        let elections = b.list().await.unwrap();
        assert!(elections.iter().all(|(name, _)| *name != election));
        let is_unchanged = place.server.store(|store| store.version()) == version;
        assert!(is_unchanged, "something has changed the Lease object");
    });
}

#[test]
fn a_lease_of_another_program_is_not_taken() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let theirs = json!({
            "metadata": { "name": "e", "labels": { "theirs": "yes" } },
            "spec": { "holderIdentity": "client-go", "leaseDurationSeconds": 1,
                "renewTime": "1999-01-01T00:00:00.000000Z", "leaseTransitions": 3 },
        });
        place.server.store(|store| store.create(theirs)).unwrap();
        // The clock of the other program is decades behind, which must not matter.
        let Err(Failure::Held { leader, .. }) = take(&a, lease_request("e", "a", 1)).await else {
            panic!()
        };
        assert_eq!(
            (&*leader.holder, leader.token),
            ("client-go", FencingToken::UNSET)
        );
        wait_until("it counts as gone", async || {
            let view = a
                .read(&"e".into(), Consistency::Linearizable)
                .await
                .unwrap();
            view.lease.is_none()
        })
        .await;
        let stored = place.server.lease("e").unwrap();
        assert_eq!(
            stored["spec"]["holderIdentity"], "client-go",
            "only its own program clears this lease"
        );
        let grant = waits(&a, lease_request("e", "a", 1)).end().await.unwrap();
        assert!(grant.lease.token > FencingToken::UNSET);
        let lease = place.server.lease("e").unwrap();
        assert_eq!(lease["metadata"]["labels"]["theirs"], "yes");
        assert_eq!(lease["spec"]["leaseTransitions"], 4);
    });
}

#[test]
fn a_deleted_lease_does_not_take_tokens_back() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
        place.server.store(|store| store.delete("e"));
        watch.wait_for(|view| view.lease.is_none()).await.unwrap();
        let view = b.read(&"e".into(), Consistency::Linearizable).await;
        assert_eq!(view.unwrap().lease, None);
        assert!(matches!(
            renew(&a, "e", &first).await,
            Err(Failure::Lost(None))
        ));
        // This sidecar has not seen the holder, so it need not wait.
        let c = Cluster::sidecar(&Cluster::config(&place.server), "c");
        let second = take(&c, lease_request("e", "c", 2)).await.unwrap();
        assert!(
            second.lease.token > first.lease.token,
            "within the same second"
        );
        let view = b.read(&"e".into(), Consistency::Linearizable).await;
        assert_eq!(view.unwrap().lease, Some(second.lease));
        assert_eq!((a.rewinds(), b.rewinds()), (0, 0));
    });
}

#[test]
fn a_waiting_candidate_gets_a_deleted_lease_when_it_would_have_expired() {
    for no_watch in [false, true] {
        run::<Cluster>(async |place| {
            place.server.fault(|faults| faults.no_watch = no_watch);
            let [a, b] = place.sidecars();
            let ttl = Duration::from_secs(3);
            let first = take(
                &a,
                Acquire {
                    ttl,
                    ..lease_request("e", "a", 1)
                },
            )
            .await
            .unwrap();
            b.read(&"e".into(), Consistency::Local).await.unwrap();
            let waiting = waits(&b, lease_request("e", "b", 2));
            place.server.store(|store| store.delete("e"));
            let second = waiting.end().await.unwrap();
            assert!(second.since >= first.since + ttl, "two leaders at once");
        });
    }
}

#[test]
fn a_lease_that_is_deleted_or_created_anew_stays_held() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        for (election, is_created_anew) in [("deleted", false), ("anew", true)] {
            let first = take(&a, lease_request(election, "a", 1)).await.unwrap();
            take(&b, lease_request(election, "b", 2)).await.unwrap_err();
            place.server.store(|store| {
                store.delete(election);
                if is_created_anew {
                    let empty = json!({ "metadata": { "name": election, "uid": "new" } });
                    store.create(empty).unwrap();
                }
            });
            let result = take(&b, lease_request(election, "b", 2)).await;
            let is_held =
                matches!(&result, Err(Failure::Held { leader, .. }) if *leader == first.lease);
            assert!(is_held, "{election}: {result:?}");
        }
    });
}

#[test]
fn a_lease_that_is_deleted_after_a_resignation_is_free() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        resign(&a, "e", &first).await.unwrap();
        place.server.store(|store| store.delete("e"));
        take(&a, lease_request("e", "b", 2)).await.unwrap();
    });
}

#[test]
fn a_lease_is_read_again_when_its_watch_is_too_old() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
        place.server.store(|store| store.compact());
        resign(&a, "e", &first).await.unwrap();
        watch.wait_for(|view| view.lease.is_none()).await.unwrap();
        take(&a, lease_request("e", "c", 3)).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
    });
}

#[test]
fn get_create_and_update_are_enough() {
    run::<Cluster>(async |place| {
        place.server.fault(|faults| faults.no_watch = true);
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
        resign(&a, "e", &first).await.unwrap();
        take(&a, short_request("e", "a", 3)).await.unwrap();
        let second = waits(&b, lease_request("e", "b", 2)).end().await.unwrap();
        watch
            .wait_for(|view| view.lease.as_ref() == Some(&second.lease))
            .await
            .unwrap();
        assert!(
            b.list()
                .await
                .unwrap()
                .iter()
                .any(|(name, _)| &**name == "e")
        );
        assert_eq!(b.ready(), Ok(()));
    });
}

#[test]
fn a_missing_role_is_named() {
    run::<Cluster>(async |place| {
        place.server.fault(|faults| faults.forbidden = true);
        let [a, _] = place.sidecars();
        let failure = take(&a, lease_request("e", "a", 1)).await.unwrap_err();
        let Failure::AccessDenied(reason) = failure else {
            panic!("{failure:?}")
        };
        assert!(
            reason.contains("403") && reason.contains("is forbidden"),
            "{reason}"
        );
        assert_eq!(a.ready().unwrap_err().0, reason);
    });
}

#[test]
fn a_change_succeeds_although_its_response_was_lost() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        place.server.fault(|faults| faults.lost_responses = 1);
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        place.server.fault(|faults| faults.lost_responses = 1);
        let renewed_grant = renew(&a, "e", &first).await.unwrap();
        assert_eq!(renewed_grant.lease, first.lease);
        place.server.fault(|faults| faults.lost_responses = 1);
        resign(&a, "e", &first).await.unwrap();
        let view = b
            .read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        assert_eq!(view.lease, None);
    });
}

#[test]
fn a_server_error_gives_an_unknown_outcome_and_keeps_the_lease() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        place.server.fault(|faults| faults.errors = 1000);
        let failure = renew(&a, "e", &first).await.unwrap_err();
        assert!(matches!(failure, Failure::Unknown(_)), "{failure:?}");
        place.server.fault(|faults| faults.errors = 0);
        assert_eq!(renew(&a, "e", &first).await.unwrap().lease, first.lease);
    });
}

/// Starts a sidecar with its own token file.
fn with_token(place: &Cluster, token: &str) -> (tempfile::NamedTempFile, Arc<dyn Backend>) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, token).unwrap();
    let mut config = Cluster::config(&place.server);
    config.token_file = Some(file.path().to_owned());
    (file, Cluster::sidecar(&config, "c"))
}

#[test]
fn a_token_that_is_renewed_is_read_at_once_and_kept_while_its_file_is_away() {
    // Kubernetes writes no line break at the end of the file, but editors do.
    for (line_end, session) in [("\n", 1), ("", 2)] {
        run::<Cluster>(async |place| {
            let (file, sidecar) = with_token(place, &format!("one{line_end}"));
            place
                .server
                .fault(|faults| faults.token = Some("one".to_owned()));
            let grant = take(&sidecar, lease_request("e", "c", session))
                .await
                .unwrap();
            place
                .server
                .fault(|faults| faults.token = Some("two".to_owned()));
            std::fs::write(&file, format!("two{line_end}")).unwrap();
            renew(&sidecar, "e", &grant).await.unwrap();
            file.close().unwrap();
            renew(&sidecar, "e", &grant).await.unwrap();
            place
                .server
                .fault(|faults| faults.token = Some("three".to_owned()));
            let failure = renew(&sidecar, "e", &grant).await.unwrap_err();
            assert!(matches!(failure, Failure::AccessDenied(reason) if reason.contains("401")));
        });
    }
}

#[test]
fn a_server_that_wants_a_pause_gets_few_requests_until_it_accepts_one() {
    run::<Cluster>(async |place| {
        let (_file, sidecar) = with_token(place, "ours");
        let grant = take(&sidecar, lease_request("e", "c", 1)).await.unwrap();
        place.server.fault(|faults| faults.busy = Some(3600));
        renew(&sidecar, "e", &grant).await.unwrap_err();

        let start = Instant::now();
        let before = place.server.requests_with("ours");
        let renewals = (0..30).map(|_| renew(&sidecar, "e", &grant));
        for renewed in futures_util::future::join_all(renewals).await {
            assert!(matches!(renewed, Err(Failure::NoQuorum(_))), "{renewed:?}");
        }
        let requests = place.server.requests_with("ours") - before;
        assert_rate(requests, start, 2.0);

        place.server.fault(|faults| faults.busy = None);
        // The server has requested a pause of an hour, which would cost the lease.
        wait_until("the lease is renewed", async || {
            renew(&sidecar, "e", &grant).await.is_ok()
        })
        .await;
    });
}

#[test]
fn a_missing_namespace_is_named() {
    run::<Cluster>(async |place| {
        place.server.fault(|faults| faults.no_namespace = true);
        let [a, _] = place.sidecars();
        let result = take(&a, lease_request("e", "a", 1)).await;
        assert_eq!(
            result,
            Err(Failure::NoNamespace(
                "the Kubernetes namespace ns does not exist; set --election-namespace".to_owned()
            ))
        );
        a.read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        assert!(a.ready().unwrap_err().0.contains("namespace ns"));

        place.server.fault(|faults| faults.no_namespace = false);
        take(&a, lease_request("e", "a", 1)).await.unwrap();
        assert_eq!(a.ready(), Ok(()));
    });
}

#[test]
fn after_a_restored_backup_tokens_still_grow() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let old = take(&a, lease_request("e", "a", 1)).await.unwrap();
        let backup = place.server.store(|store| store.clone());
        resign(&a, "e", &old).await.unwrap();
        let newer = take(&b, lease_request("e", "b", 2)).await.unwrap();
        let seen = a
            .read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        place.server.store(|store| *store = backup);
        let view = a
            .read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        assert_eq!(view.lease.as_ref(), Some(&old.lease), "what the store says");
        assert!(view.version > seen.version);
        assert_eq!(a.rewinds(), 1);
        resign(&a, "e", &old).await.unwrap();
        let next = waits(&a, lease_request("e", "c", 3)).end().await.unwrap();
        assert!(next.lease.token > newer.lease.token);
    });
}

#[test]
fn unused_watches_end_when_there_are_too_many() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        for number in 0..1_010 {
            let name = format!("e-{number}").into();
            // On a busy machine, a thousand connections delay a request beyond its timeout.
            let read = async || a.read(&name, Consistency::Local).await.is_ok();
            wait_until("the election can be read", read).await;
        }
    });
}

#[test]
fn invalid_names_of_objects_are_refused() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        for name in ["A", "a_b", "a/b", "", "-a", "a..b"] {
            let result = take(&a, lease_request(name, "a", 1)).await;
            assert!(
                matches!(result, Err(Failure::Invalid(_))),
                "{name}: {result:?}"
            );
        }
    });
}

// === faults of the API server and of the network ===

#[test]
fn an_api_server_that_is_away_is_tested_by_one_request_at_a_time() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let elections = Vec::from_iter((0..50).map(|number| Arc::from(format!("e-{number}"))));
        for election in &elections {
            a.read(election, Consistency::Local).await.unwrap();
        }
        place.server.fault(|faults| faults.away = true);
        place.server.store(|_| ());
        wait_until("the outage is noticed", async || a.ready().is_err()).await;
        let start = Instant::now();
        let before = place.server.requests();
        sleep(Duration::from_secs(3)).await;
        let requests = place.server.requests() - before;
        assert_rate(requests, start, 7.0);

        place.server.fault(|faults| faults.away = false);
        wait_until("a lease is granted", async || {
            take(&a, lease_request("e-0", "a", 1)).await.is_ok()
        })
        .await;
    });
}

#[test]
fn leases_survive_an_api_server_that_serves_few_requests_at_a_time() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let mut leases = Vec::new();
        for number in 0..100 {
            let election = format!("e-{number}");
            let grant = take(&a, lease_request(&election, "a", number + 1))
                .await
                .unwrap();
            leases.push((election, grant));
        }
        place.server.fault(|faults| faults.served_at_once = Some(2));
        let renewals = leases.into_iter().map(|(election, grant)| {
            let sidecar = Arc::clone(&a);
            BackgroundRequest::start(async move {
                while renew(&sidecar, &election, &grant).await.is_err() {
                    sleep(Duration::from_millis(500)).await;
                }
            })
        });
        for renewal in Vec::from_iter(renewals) {
            renewal.end().await;
        }
        let refused = place.server.refused();
        assert!(refused < 200, "{refused} requests refused");
    });
}

#[test]
fn a_renewal_without_a_response_is_sent_again_on_a_new_connection() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let first = take(&a, lease_request("e", "a", 1)).await.unwrap();
        place.server.hang_connections();
        let renewed_grant = renew(&a, "e", &first).await.unwrap();
        assert_eq!(renewed_grant.lease, first.lease);

        let earlier_writes = place.server.writes_without_response();
        renew(&a, "e", &first).await.unwrap();
        assert_eq!(
            place.server.writes_without_response(),
            earlier_writes,
            "the old connections are not used again"
        );
    });
}

#[test]
fn a_watch_on_a_connection_that_hangs_is_started_again() {
    run::<Cluster>(async |place| {
        let [a, b] = place.sidecars();
        let mut watch = b.watch(&"e".into()).await.unwrap();
        // This lease does not expire during the test.
        let acquire = Acquire {
            ttl: Duration::from_hours(1),
            ..lease_request("e", "a", 1)
        };
        let first = take(&a, acquire).await.unwrap();
        watch.wait_for(|view| view.lease.is_some()).await.unwrap();
        // The time between the renewals tells the sidecar when the next event is overdue.
        for _ in 0..3 {
            sleep(Duration::from_millis(200)).await;
            renew(&a, "e", &first).await.unwrap();
        }
        place.server.hang_connections();
        place.server.store(|store| store.delete("e"));
        watch.wait_for(|view| view.lease.is_none()).await.unwrap();
    });
}

#[test]
fn a_sidecar_that_was_refused_at_first_soon_knows_the_leader() {
    run::<Cluster>(async |place| {
        place.server.fault(|faults| faults.forbidden = true);
        let [a, _] = place.sidecars();
        let election = "e".into();
        let early = timeout(
            Duration::from_millis(500),
            a.read(&election, Consistency::Local),
        );
        assert!(early.await.is_err(), "nothing is known yet");
        place.server.fault(|faults| faults.forbidden = false);
        let grant = take(&a, lease_request("e", "a", 1)).await.unwrap();
        let view = a.read(&election, Consistency::Local).await.unwrap();
        assert_eq!(view.lease, Some(grant.lease));
    });
}

#[test]
fn a_waiting_candidate_sends_no_request_while_the_holder_renews() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let (_file, candidate) = with_token(place, "ours");
        let grant = take(&a, lease_request("e", "a", 1)).await.unwrap();
        let mut waiting = waits(&candidate, lease_request("e", "c", 2));
        sleep(Duration::from_secs(1)).await;
        let before = place.server.requests_with("ours");
        for _ in 0..6 {
            renew(&a, "e", &grant).await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
        let requests = place.server.requests_with("ours") - before;
        assert!(requests <= 1, "{requests} requests in 6 seconds");
        assert!(!waiting.has_ended());
        resign(&a, "e", &grant).await.unwrap();
        waiting.end().await.unwrap();
    });
}

#[test]
fn reads_do_not_hide_that_leases_cannot_be_created() {
    run::<Cluster>(async |place| {
        place.server.fault(|faults| faults.no_create = true);
        let [a, _] = place.sidecars();
        take(&a, lease_request("e", "a", 1)).await.unwrap_err();
        a.read(&"e".into(), Consistency::Linearizable)
            .await
            .unwrap();
        let reason = a.ready().unwrap_err().0;
        assert!(reason.contains("cannot create"), "{reason}");
        place.server.fault(|faults| faults.no_create = false);
        take(&a, lease_request("e", "a", 1)).await.unwrap();
        assert_eq!(a.ready(), Ok(()));
    });
}

#[test]
fn a_lease_that_never_existed_was_seen_when_it_was_read() {
    run::<Cluster>(async |place| {
        let [a, _] = place.sidecars();
        let start = Boottime::now();
        for consistency in [Consistency::Linearizable, Consistency::Local] {
            let view = a.read(&"e".into(), consistency).await.unwrap();
            assert!(view.observed >= start, "{view:?}");
        }
    });
}

/// Starts the binary in automatic mode, as a candidate in elections `e-0` and so on.
fn candidate(server: &ApiServer, elections: usize) -> Child {
    let [api, probe, admin] = std::array::from_fn(|_| free_address());
    let mut args = format!(
        "--backend kubernetes --kubernetes-url {} --election-namespace ns --mode auto --id a \
         --http {api} --probe-addr {probe} --admin-addr {admin} --log-format json",
        server.url()
    );
    for number in 0..elections {
        args += &format!(" --election e-{number}");
    }
    let args: Vec<&str> = args.split_whitespace().collect();
    Child::start(child::command(env!("CARGO_BIN_EXE_leader-elector"), &args))
}

#[test]
fn automatic_mode_logs_each_reason_why_acquiring_fails_once() {
    let server = ApiServer::start();
    server.fault(|faults| faults.no_namespace = true);
    let child = candidate(&server, 3);
    let times_logged = |message: &str, reason: &str| {
        child
            .log()
            .into_iter()
            .filter(|line| line.contains(message) && line.contains(reason))
            .count()
    };

    let reasons = ["namespace ns does not exist", "cannot create"];
    for reason in reasons {
        wait::until("the reason is logged and fails the check", || {
            times_logged("acquiring a lease", reason) > 0
                && times_logged("health check fails", reason) > 0
        });
        let requests = server.requests();
        wait::until("the failure is repeated", || {
            server.requests() > requests + 6
        });
        server.fault(|faults| faults.no_create = true);
    }
    for reason in reasons {
        assert_eq!(times_logged("acquiring a lease", reason), 1, "{reason}");
    }

    server.fault(|faults| *faults = Faults::default());
    child.logged("the application became the leader");
}

#[test]
fn leases_of_the_default_length_survive_short_faults() {
    run::<Cluster>(async |place| {
        let server = &place.server;
        let child = candidate(server, 20);
        for _ in 0..20 {
            child.logged("the application became the leader");
        }
        server.hang_connections();
        // Before the second fault, all leases are renewed again.
        sleep(Duration::from_secs(5)).await;
        server.fault(|faults| faults.away = true);
        sleep(Duration::from_secs(1)).await;
        server.fault(|faults| faults.away = false);
        sleep(Duration::from_secs(4)).await;
        let lines = child.log();
        let is_loss = |line: &&String| line.contains("lost its leadership");
        assert_eq!(lines.iter().filter(is_loss).count(), 0);
    });
}

#[test]
fn an_outage_and_a_stop_do_not_fill_the_log() {
    run::<Cluster>(async |place| {
        let server = &place.server;
        for number in 0..20 {
            let lease = json!({
                "metadata": { "name": format!("e-{number}") },
                "spec": { "holderIdentity": "other", "leaseDurationSeconds": 3600 },
            });
            server.store(|store| store.create(lease)).unwrap();
        }
        let child = candidate(server, 20);
        child.logged("health check passes");

        server.fault(|faults| faults.away = true);
        let failed = child.logged("health check fails");
        assert_ne!(failed["error"], "", "{failed}");
        let before = child.log().len();
        sleep(Duration::from_secs(3)).await;
        let lines = child.log().split_off(before);
        assert!(lines.len() < 5, "{lines:#?}");

        server.fault(|faults| faults.away = false);
        child.logged("health check passes");
        child.signal(Signal::SIGTERM);
        wait::until("the process has ended", || child.log_ended());
        // A request from the outage may time out until the signal arrives.
        let log = child.log();
        let stop = log.iter().position(|line| line.contains("signal received"));
        let lines = &log[stop.unwrap()..];
        let is_warning = |line: &&String| line.contains("acquiring a lease");
        assert_eq!(lines.iter().find(is_warning), None);
    });
}
