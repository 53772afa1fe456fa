//! Tests of all calls and of their error codes.

mod lease_body;
mod others;

use std::time::Duration;

use raft_leases::Boottime;
use raft_leases::election::METADATA_BYTES_MAX;

use crate::support::{Fault, Sidecar, Store, TOKEN_BASE, one, one_faulty, two_wait, wait_until};

#[tokio::test]
async fn acquire_returns_the_lease_and_its_deadline() {
    let (_store, sidecar) = one().await;
    let before = Boottime::now();
    let (lease, _) = sidecar.lead("jobs", r#"{"ttl_ms":9000}"#).await;
    let after = Boottime::now();
    let fields: Vec<_> = lease
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str)
        .collect();
    let expected = "deadline_boottime_ns election holder leader renew_after_ms session token \
        ttl_ms valid_for_ms";
    assert_eq!(fields.join(" "), expected);
    assert_eq!(lease["leader"], true);
    assert_eq!(lease["election"], "jobs");
    assert_eq!(lease["holder"], "a");
    assert_eq!(lease["ttl_ms"], 9000);
    assert_eq!(lease["renew_after_ms"], 3000);
    let session = lease["session"].as_str().unwrap();
    assert!(session.len() == 16 && session.bytes().all(|b| b"0123456789abcdef".contains(&b)));
    let token = lease["token"].as_u64().unwrap();
    assert!(token > TOKEN_BASE && token < 1 << 53, "{token}");
    assert!(lease["valid_for_ms"].as_u64().unwrap() <= 8100);
    let share = Duration::from_millis(8100);
    let deadline = lease["deadline_boottime_ns"].as_u64().unwrap();
    let range = (before + share).as_nanos()..=(after + share).as_nanos();
    assert!(range.contains(&deadline), "{deadline} is not in {range:?}");
}

#[tokio::test]
async fn acquire_uses_the_fields_of_the_request() {
    let (_store, sidecar) = one().await;
    let body = r#"{"holder":"ns/app-0","ttl_ms":5000,"metadata":{"zone":"b", "port":1},
        "request_id":"r-1","session":"00000000000000ff","wait_ms":0}"#;
    let (lease, _) = sidecar.lead("jobs", body).await;
    assert_eq!(lease["holder"], "ns/app-0");
    assert_eq!(lease["session"], "00000000000000ff");
    let state = sidecar.get("/v1/elections/jobs").await;
    assert_eq!(state.json()["leader"]["metadata"]["zone"], "b");
    assert!(
        state.body.contains(r#""metadata":{"zone":"b", "port":1}"#),
        "kept as it was given"
    );
    assert!(
        !state.body.contains("session"),
        "the session is the holder's alone"
    );
}

#[tokio::test]
async fn a_held_election_is_refused_with_its_leader() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let (lease, _) = sidecar.lead("jobs", "").await;
    let reply = other.post("/v1/elections/jobs/acquire", "{}").await;
    assert_eq!((reply.status, reply.error().as_str()), (409, "held"));
    let json = reply.json();
    assert_eq!(json["leader"]["holder"], "a");
    assert_eq!(json["leader"]["token"], lease["token"]);
    let retry = json["retry_after_ms"].as_u64().unwrap();
    assert!((1..=30_000).contains(&retry), "{retry}");

    let again = sidecar.post("/v1/elections/jobs/acquire", "").await;
    assert_eq!(
        (again.status, again.error().as_str()),
        (409, "duplicate_id")
    );
}

#[tokio::test]
async fn values_past_their_limits_are_refused() {
    let (_store, sidecar) = one().await;
    let metadata = format!(r#"{{"metadata":"{}"}}"#, "x".repeat(METADATA_BYTES_MAX));
    let request_id = format!(r#"{{"request_id":"{}"}}"#, "x".repeat(129));
    let holder = format!(r#"{{"holder":"{}"}}"#, "x".repeat(254));
    let invalid = [
        r#"{"ttl_ms":199}"#,
        r#"{"ttl_ms":3600001}"#,
        r#"{"ttl_ms":-1}"#,
        r#"{"wait_ms":3600001}"#,
        r#"{"session":"00000000000000FF"}"#,
        r#"{"session":"ff"}"#,
        r#"{"session":255}"#,
        r#"{"holder":""}"#,
        r#"{"holder":"a b"}"#,
        r#"{"request_id":""}"#,
        r#"{"request_id":"a b"}"#,
        r#"{"surprise":1}"#,
        r#"[1]"#,
        "null",
        &metadata,
        r#"{"metadata":"\ud800"}"#,
        &request_id,
        &holder,
    ];
    for body in invalid {
        let reply = sidecar.post("/v1/elections/jobs/acquire", body).await;
        assert_eq!(
            (reply.status, reply.error().as_str()),
            (422, "invalid"),
            "{body}"
        );
    }
    for body in ["{", "x", "{}{}", "{\"ttl_ms\":}", "\u{0}"] {
        let reply = sidecar.post("/v1/elections/jobs/acquire", body).await;
        assert_eq!(
            (reply.status, reply.error().as_str()),
            (400, "bad_request"),
            "{body}"
        );
    }
    for call in ["renew", "resign", "check"] {
        let reply = sidecar
            .post(&format!("/v1/elections/jobs/{call}"), "{}")
            .await;
        assert_eq!(
            (reply.status, reply.error().as_str()),
            (422, "invalid"),
            "{call}"
        );
        let reply = sidecar
            .post(&format!("/v1/elections/jobs/{call}"), "")
            .await;
        assert_eq!(
            (reply.status, reply.error().as_str()),
            (422, "invalid"),
            "{call}"
        );
    }
    assert!(!sidecar.leads("jobs").await);
}

#[tokio::test]
async fn a_repeated_request_gets_the_same_lease() {
    let (_store, sidecar) = one().await;
    let body = r#"{"request_id":"once"}"#;
    let (first, _) = sidecar.lead("jobs", body).await;
    let (second, _) = sidecar.lead("jobs", body).await;
    assert_eq!(first["token"], second["token"]);
    assert_eq!(first["session"], second["session"]);
}

#[tokio::test]
async fn a_waiting_candidate_gets_a_resigned_lease() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let (lease, renewal) = sidecar.lead("jobs", "").await;
    let mut waiting = other.connect().await;
    waiting
        .send(
            "POST",
            "/v1/elections/jobs/acquire",
            &[],
            r#"{"wait_ms":60000}"#,
        )
        .await;
    // The candidate may or may not be in the queue yet. The response is the same.
    let reply = sidecar.post("/v1/elections/jobs/resign", &renewal).await;
    assert_eq!(
        (reply.status, reply.body.as_str()),
        (200, r#"{"leader":false}"#)
    );
    let reply = waiting.reply().await;
    assert_eq!(reply.status, 200, "{}", reply.body);
    assert_eq!(reply.json()["holder"], "b");
    assert!(reply.json()["token"].as_u64() > lease["token"].as_u64());
    assert!(!sidecar.leads("jobs").await);
}

#[tokio::test]
async fn a_wait_without_success_ends_with_a_refusal() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    sidecar.lead("jobs", "").await;
    let reply = other
        .post("/v1/elections/jobs/acquire", r#"{"wait_ms":50}"#)
        .await;
    assert_eq!((reply.status, reply.error().as_str()), (409, "held"));
}

#[tokio::test]
async fn a_client_that_disconnects_while_it_waits_leaves_the_queue() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let (_, renewal) = sidecar.lead("jobs", "").await;
    let mut waiting = other.connect().await;
    waiting
        .send(
            "POST",
            "/v1/elections/jobs/acquire",
            &[],
            r#"{"wait_ms":60000}"#,
        )
        .await;
    drop(waiting);
    let reply = sidecar.post("/v1/elections/jobs/resign", &renewal).await;
    assert_eq!(reply.status, 200);
    wait_until("the election is free", async || {
        sidecar.post("/v1/elections/jobs/acquire", "").await.status == 200
    })
    .await;
}

#[tokio::test]
async fn a_client_that_disconnects_before_the_response_leaves_no_lease() {
    let (store, faulty, sidecar) = one_faulty().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    faulty.set(Fault::Stuck);
    let leader = async || other.get("/v1/elections/jobs").await.json()["leader"].clone();
    for headers in [&[][..], &[("Accept", "text/event-stream")]] {
        let mut requester = sidecar.connect().await;
        requester
            .send("POST", "/v1/elections/jobs/acquire", headers, "")
            .await;
        wait_until("it is granted", async || !leader().await.is_null()).await;
        drop(requester);
        wait_until("the election is free", async || leader().await.is_null()).await;
    }
    // A client whose request has an id may repeat the request to get the lease.
    let named = r#"{"request_id":"once"}"#;
    let mut requester = sidecar.connect().await;
    requester
        .send("POST", "/v1/elections/jobs/acquire", &[], named)
        .await;
    wait_until("it is granted", async || !leader().await.is_null()).await;
    let token = leader().await["token"].clone();
    drop(requester);
    faulty.set(Fault::None);
    assert_eq!(sidecar.lead("jobs", named).await.0["token"], token);
}

#[tokio::test]
async fn renew_extends_a_lease_and_reports_its_loss() {
    let (_store, sidecar) = one().await;
    let (lease, renewal) = sidecar.lead("jobs", "").await;
    let reply = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!(reply.status, 200);
    assert_eq!(reply.json()["token"], lease["token"]);
    let deadline = |json: &serde_json::Value| json["deadline_boottime_ns"].as_u64().unwrap();
    assert!(deadline(&reply.json()) > deadline(&lease));

    let wrong = r#"{"session":"0000000000000001","token":1}"#;
    let lost = sidecar.post("/v1/elections/jobs/renew", wrong).await;
    assert_eq!((lost.status, lost.error().as_str()), (409, "lost"));
    assert_eq!(lost.json()["leader"]["holder"], "a");
    let wrong_token = format!(r#"{{"session":{},"token":1}}"#, lease["session"]);
    let lost = sidecar.post("/v1/elections/jobs/renew", &wrong_token).await;
    assert_eq!((lost.status, lost.error().as_str()), (409, "lost"));
    let lost = sidecar.post("/v1/elections/mail/renew", wrong).await;
    assert_eq!((lost.status, lost.error().as_str()), (409, "lost"));
    assert!(
        sidecar.leads("jobs").await,
        "another's failure changes nothing"
    );
}

#[tokio::test]
async fn a_renewal_gets_a_response_before_its_lease_has_ended() {
    let (_store, faulty, sidecar) = one_faulty().await;
    let (_, renewal) = sidecar.lead("jobs", r#"{"ttl_ms":1000}"#).await;
    faulty.set(Fault::Stuck);
    let reply = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!(
        (reply.status, reply.json()["valid_for_ms"].as_u64()),
        (503, Some(0))
    );
    // A sidecar that knows nothing about the lease does not wait for the whole time to live either.
    let again = Sidecar::start(faulty, "a").await;
    let reply = again.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!(
        (reply.status, reply.json()["valid_for_ms"].as_u64()),
        (503, Some(0))
    );
}

#[tokio::test]
async fn token_0_stands_for_any_token_of_the_session() {
    let (_store, faulty, sidecar) = one_faulty().await;
    let (lease, _) = sidecar.lead("jobs", "").await;
    let session = &lease["session"];
    let body = format!(r#"{{"session":{session},"token":0}}"#);

    let renewed = sidecar.post("/v1/elections/jobs/renew", &body).await;
    assert_eq!(renewed.json()["token"], lease["token"]);
    let renewals =
        format!(r#"{{"renewals":[{{"election":"jobs","session":{session},"token":0}}]}}"#);
    let renewed = sidecar.post("/v1/renew", &renewals).await;
    assert_eq!(renewed.json()["results"][0]["token"], lease["token"]);

    faulty.set(Fault::NoQuorum);
    let not_renewed = sidecar.post("/v1/elections/jobs/renew", &body).await;
    assert!(not_renewed.json()["valid_for_ms"].as_u64() > Some(0));
    faulty.set(Fault::None);

    let other_session = r#"{"session":"0000000000000001","token":0}"#;
    for (call, body, error) in [
        ("renew", other_session, "lost"),
        ("resign", other_session, "not_holder"),
        ("check", r#"{"token":0}"#, "stale"),
    ] {
        let reply = sidecar
            .post(&format!("/v1/elections/jobs/{call}"), body)
            .await;
        assert_eq!((reply.status, reply.error().as_str()), (409, error));
    }
    assert!(sidecar.leads("jobs").await);

    for _ in 0..2 {
        let resigned = sidecar.post("/v1/elections/jobs/resign", &body).await;
        assert_eq!(resigned.status, 200, "{}", resigned.body);
        assert!(!sidecar.leads("jobs").await);
    }
    assert!(sidecar.get("/v1/elections/jobs").await.json()["leader"].is_null());
}

#[tokio::test]
async fn a_lease_that_expired_is_lost() {
    let (_store, sidecar) = one().await;
    let (_, renewal) = sidecar.lead("jobs", r#"{"ttl_ms":200}"#).await;
    wait_until("the election is free", async || {
        sidecar.get("/v1/elections/jobs").await.json()["leader"].is_null()
    })
    .await;
    let lost = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!((lost.status, lost.error().as_str()), (409, "lost"));
    assert!(!sidecar.leads("jobs").await);
}

#[tokio::test]
async fn a_holder_that_is_cut_off_leads_only_until_its_deadline() {
    let (_store, faulty, sidecar) = one_faulty().await;
    let (lease, renewal) = sidecar.lead("jobs", r#"{"ttl_ms":1000}"#).await;
    faulty.set(Fault::NoQuorum);
    let reply = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!((reply.status, reply.error().as_str()), (503, "not_renewed"));
    assert!(reply.json()["valid_for_ms"].as_u64().unwrap() <= 900);
    wait_until("it stops leading", async || !sidecar.leads("jobs").await).await;
    assert!(Boottime::now().as_nanos() >= lease["deadline_boottime_ns"].as_u64().unwrap());
    let reply = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!(
        (reply.status, reply.json()["valid_for_ms"].as_u64()),
        (503, Some(0))
    );
    let state = sidecar.get("/v1/elections/jobs").await.json();
    assert_eq!(
        (state["is_leader"].as_bool(), state["valid_for_ms"].as_u64()),
        (Some(false), Some(0))
    );
}

#[tokio::test]
async fn resign_can_be_repeated_and_is_the_holders_alone() {
    let (_store, sidecar) = one().await;
    let (lease, renewal) = sidecar.lead("jobs", "").await;
    let session = r#"{"session":"0000000000000001","token":1}"#;
    let reply = sidecar.post("/v1/elections/jobs/resign", session).await;
    assert_eq!((reply.status, reply.error().as_str()), (409, "not_holder"));
    assert_eq!(reply.json()["leader"]["token"], lease["token"]);
    for _ in 0..2 {
        assert_eq!(
            sidecar
                .post("/v1/elections/jobs/resign", &renewal)
                .await
                .status,
            200
        );
    }
    let lost = sidecar.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!((lost.status, lost.error().as_str()), (409, "lost"));
}

#[tokio::test]
async fn a_successor_comes_before_candidates_that_waited_longer() {
    let (store, sidecar) = one().await;
    let (_, renewal) = sidecar.lead("jobs", "").await;
    let mut waiting = two_wait(&store).await;
    let body = renewal.replace('}', r#","successor":"c"}"#);
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/resign", &body)
            .await
            .status,
        200
    );
    let first = waiting.join_next().await.unwrap().unwrap().unwrap();
    assert_eq!(&*first.lease.holder, "c");
}

#[tokio::test]
async fn an_application_goes_on_after_its_sidecar_was_restarted() {
    let store = Store::start();
    let before = Sidecar::start(store.single.clone(), "a").await;
    let (lease, renewal) = before.lead("jobs", "").await;
    drop(before);
    let after = Sidecar::start(store.single.clone(), "a").await;
    assert!(
        !after.leads("jobs").await,
        "it knows nothing of the lease yet"
    );
    let reply = after.post("/v1/elections/jobs/renew", &renewal).await;
    assert_eq!(
        (reply.status, &reply.json()["token"]),
        (200, &lease["token"])
    );
    assert!(after.leads("jobs").await);
    assert_eq!(
        after
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
}
