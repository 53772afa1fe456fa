//! Tests of leases that are bound to a connection.

use crate::support::{Connection, Event, Fault, Sidecar, one, one_faulty, wait_until};

const ACQUIRE: &str = "/v1/elections/jobs/acquire";
const ACCEPT: [(&str, &str); 1] = [("Accept", "text/event-stream")];

async fn bind(sidecar: &Sidecar, body: &str) -> Connection {
    let mut events = sidecar.connect().await;
    events.events("POST", ACQUIRE, &ACCEPT, body).await;
    events
}

async fn next(events: &mut Connection, name: &str) -> Event {
    let event = events.event().await.expect("the stream goes on");
    assert_eq!(event.name, name, "{}", event.data);
    event
}

#[tokio::test]
async fn a_lease_ends_with_the_connection_to_which_it_is_bound() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut events = bind(&sidecar, "").await;
    let lease = next(&mut events, "elected").await.json();
    assert_eq!(
        (lease["leader"].as_bool(), lease["holder"].as_str()),
        (Some(true), Some("a"))
    );
    assert!(sidecar.leads("jobs").await);
    let reply = other.post(ACQUIRE, "").await;
    assert_eq!((reply.status, reply.error().as_str()), (409, "held"));
    drop(events);
    wait_until("the other is granted", async || {
        other.post(ACQUIRE, "").await.status == 200
    })
    .await;
    assert!(!sidecar.leads("jobs").await);
}

#[tokio::test]
async fn the_sidecar_renews_a_lease_that_is_bound_to_a_connection() {
    let (_store, sidecar) = one().await;
    let mut events = bind(&sidecar, r#"{"ttl_ms":2000}"#).await;
    let lease = next(&mut events, "elected").await.json();
    let mut deadline = lease["deadline_boottime_ns"].as_u64();
    for _ in 0..3 {
        let renewed_event = next(&mut events, "renewed").await.json();
        assert_eq!(renewed_event["token"], lease["token"]);
        assert!(renewed_event["deadline_boottime_ns"].as_u64() > deadline);
        deadline = renewed_event["deadline_boottime_ns"].as_u64();
    }
}

#[tokio::test]
async fn a_connection_that_waits_is_granted_when_the_other_ends() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut first = bind(&sidecar, "").await;
    let token = next(&mut first, "elected").await.json()["token"].as_u64();
    let mut second = bind(&other, "").await;
    drop(first);
    let lease = next(&mut second, "elected").await.json();
    assert_eq!(lease["holder"], "b");
    assert!(lease["token"].as_u64() > token);
}

#[tokio::test]
async fn a_connection_that_ends_while_it_waits_leaves_the_queue() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut first = bind(&sidecar, "").await;
    next(&mut first, "elected").await;
    drop(bind(&other, "").await);
    drop(first);
    wait_until("the election is free", async || {
        sidecar.post(ACQUIRE, "").await.status == 200
    })
    .await;
}

#[tokio::test]
async fn a_refusal_is_a_response_without_a_wait_and_an_event_after_one() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    sidecar.lead("jobs", "").await;
    let reply = other
        .connect()
        .await
        .call("POST", ACQUIRE, &ACCEPT, r#"{"wait_ms":0}"#)
        .await;
    assert_eq!((reply.status, reply.error().as_str()), (409, "held"));
    let mut events = bind(&other, r#"{"wait_ms":50}"#).await;
    let failed_event = next(&mut events, "failed").await.json();
    assert_eq!(
        (
            failed_event["error"].as_str(),
            failed_event["leader"]["holder"].as_str()
        ),
        (Some("held"), Some("a"))
    );
    assert_eq!(events.event().await, None);
}

#[tokio::test]
async fn a_lease_that_is_released_elsewhere_is_lost_here() {
    let (_store, sidecar) = one().await;
    let mut events = bind(&sidecar, "").await;
    let lease = next(&mut events, "elected").await.json();
    let renewal = format!(
        r#"{{"session":{},"token":{}}}"#,
        lease["session"], lease["token"]
    );
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
    let lost = next(&mut events, "lost").await.json();
    assert_eq!(lost["error"], "lost");
    assert_eq!(events.event().await, None);
}

#[tokio::test]
async fn a_holder_that_is_cut_off_is_notified_at_its_deadline() {
    let (_store, faulty, sidecar) = one_faulty().await;
    let mut events = bind(&sidecar, r#"{"ttl_ms":600}"#).await;
    next(&mut events, "elected").await;
    faulty.set(Fault::Unknown);
    loop {
        let event = events.event().await.expect("an event reports the end");
        if event.name == "lost" {
            break;
        }
        assert_eq!(event.name, "renewed");
    }
    assert!(!sidecar.leads("jobs").await);
}

#[tokio::test]
async fn a_stopping_sidecar_first_resigns_all_leases() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut events = bind(&sidecar, "").await;
    next(&mut events, "elected").await;
    sidecar.lead("mail", r#"{"await_resign":false}"#).await;
    sidecar.agent.stop();
    next(&mut events, "lost").await;
    wait_until("nothing is under way", async || {
        sidecar.agent.in_flight() == 0
    })
    .await;
    for election in ["jobs", "mail"] {
        let reply = other
            .post(&format!("/v1/elections/{election}/acquire"), "")
            .await;
        assert_eq!(reply.status, 200, "{}", reply.body);
    }
    let reply = sidecar.post("/v1/elections/third/acquire", "").await;
    assert_eq!((reply.status, reply.error().as_str()), (503, "no_quorum"));
    sidecar.agent.resume();
    assert_eq!(
        sidecar.post("/v1/elections/third/acquire", "").await.status,
        200
    );
}

#[tokio::test]
async fn a_connection_whose_lease_is_resigned_at_another_sidecar_is_notified() {
    let (store, sidecar) = one().await;
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut events = bind(&sidecar, "").await;
    let lease = next(&mut events, "elected").await.json();
    let renewal = format!(
        r#"{{"session":{},"token":{}}}"#,
        lease["session"], lease["token"]
    );
    assert_eq!(
        other
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
    assert_eq!(next(&mut events, "lost").await.json()["error"], "lost");
    assert!(!sidecar.leads("jobs").await);
}
