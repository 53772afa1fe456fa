//! Tests of watches: server-sent events that continue after a disconnection, long polls, and many
//! or slow clients.

use std::time::Duration;

use crate::support::{
    Connection, Event, Fault, Sidecar, Store, config, one, one_faulty, wait_until,
};

const WATCH: &str = "/v1/elections/jobs/watch";

/// Reads events until one is suitable, and checks that versions do not decrease.
async fn until(events: &mut Connection, fits: impl Fn(&Event) -> bool) -> Event {
    let mut version = 0;
    loop {
        let event = events.event().await.expect("the stream goes on");
        let id = event.id.unwrap();
        assert!(id >= version, "{id} after {version}");
        assert_eq!(event.json()["version"].as_u64(), Some(id));
        version = id;
        if fits(&event) {
            return event;
        }
    }
}

fn holder(event: &Event) -> Option<String> {
    event.json()["leader"]["holder"].as_str().map(str::to_owned)
}

#[tokio::test]
async fn a_stream_begins_with_the_state_and_shows_its_changes() {
    let (_store, sidecar) = one().await;
    let mut events = sidecar.events(WATCH, &[]).await;
    let free = events.event().await.unwrap();
    assert_eq!((holder(&free), free.name.as_str()), (None, ""));
    let (lease, renewal) = sidecar
        .lead(
            "jobs",
            r#"{"metadata":{
        "a": 1}}"#,
        )
        .await;
    let led = until(&mut events, |event| event.json()["is_leader"] == true).await;
    assert_eq!(holder(&led).as_deref(), Some("a"));
    assert_eq!(led.json()["leader"]["token"], lease["token"]);
    assert_eq!(
        led.json()["leader"]["metadata"]["a"],
        1,
        "line ends in metadata break no event"
    );
    assert!(led.json()["valid_for_ms"].as_u64().unwrap() > 0);
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
    let free = until(&mut events, |event| holder(event).is_none()).await;
    assert_eq!(free.json()["is_leader"], false);
}

#[tokio::test]
async fn a_stream_resumes_by_the_id_of_its_last_event() {
    let (_store, sidecar) = one().await;
    sidecar.lead("jobs", "").await;
    let mut events = sidecar.events(WATCH, &[]).await;
    let last = events.event().await.unwrap().id.unwrap();
    drop(events);
    let id = last.to_string();
    let mut events = sidecar.events(WATCH, &[("Last-Event-ID", &id)]).await;
    let resumed = events.event().await.unwrap();
    assert_eq!(
        (resumed.id, holder(&resumed).as_deref()),
        (Some(last), Some("a"))
    );
    // The header is newer than the query, which has the version from the beginning.
    let mut events = sidecar.connect().await;
    let path = format!("{WATCH}?since=0");
    events
        .events("GET", &path, &[("Last-Event-ID", &id)], "")
        .await;
    assert_eq!(events.event().await.unwrap().id, Some(last));
}

#[tokio::test]
async fn a_client_that_knows_a_lost_group_sees_the_current_one() {
    let (_store, faulty, sidecar) = one_faulty().await;
    sidecar.lead("jobs", "").await;
    let mut events = sidecar.events(WATCH, &[("Last-Event-ID", "1000000")]).await;
    assert_eq!(holder(&events.event().await.unwrap()).as_deref(), Some("a"));
    // A sidecar that cannot query the group cannot determine whether it knows less than the client.
    faulty.set(Fault::NoQuorum);
    let reply = sidecar.get(&format!("{WATCH}?since=1000000")).await;
    assert_eq!((reply.status, reply.error().as_str()), (503, "no_quorum"));
}

#[tokio::test]
async fn a_long_poll_returns_at_the_next_change() {
    let (_store, sidecar) = one().await;
    let now = sidecar.get(&format!("{WATCH}?wait_ms=60000")).await.json();
    assert!(
        now["leader"].is_null(),
        "without a version there is nothing to wait for"
    );
    let version = now["version"].as_u64().unwrap();
    let mut poll = sidecar.connect().await;
    poll.send(
        "GET",
        &format!("{WATCH}?since={version}&wait_ms=60000"),
        &[],
        "",
    )
    .await;
    sidecar.lead("jobs", "").await;
    let changed = poll.reply().await.json();
    assert_eq!(changed["leader"]["holder"], "a");
    let behind = sidecar
        .get(&format!("{WATCH}?since={version}&wait_ms=60000"))
        .await
        .json();
    assert_eq!(
        behind["version"], changed["version"],
        "a version missed is no reason to wait"
    );
}

#[tokio::test]
async fn a_long_poll_without_a_change_returns_the_current_state() {
    let (_store, sidecar) = one().await;
    sidecar.lead("jobs", "").await;
    let version = sidecar.get("/v1/elections/jobs").await.json()["version"].clone();
    let same = sidecar
        .get(&format!("{WATCH}?since={version}&wait_ms=20"))
        .await;
    assert_eq!(
        (same.status, same.json()["version"].clone()),
        (200, version)
    );
}

#[tokio::test]
async fn invalid_versions_are_refused() {
    let (_store, sidecar) = one().await;
    for query in [
        "since=x",
        "since=-1",
        "since=",
        "since=+1",
        "wait_ms=x",
        "since=99999999999999999999",
    ] {
        let reply = sidecar.get(&format!("{WATCH}?{query}")).await;
        assert_eq!(
            (reply.status, reply.error().as_str()),
            (400, "bad_request"),
            "{query}"
        );
    }
    let header = [("Last-Event-ID", "x")];
    let reply = sidecar
        .connect()
        .await
        .call("GET", WATCH, &header, "")
        .await;
    assert_eq!((reply.status, reply.error().as_str()), (400, "bad_request"));
    let reply = sidecar.get(&format!("{WATCH}?wait_ms=3600001")).await;
    assert_eq!((reply.status, reply.error().as_str()), (422, "invalid"));
}

#[tokio::test]
async fn watchers_see_that_a_holder_that_is_cut_off_stops_leading() {
    let (_store, faulty, sidecar) = one_faulty().await;
    sidecar.lead("jobs", r#"{"ttl_ms":2000}"#).await;
    let mut events = sidecar.events(WATCH, &[]).await;
    assert_eq!(events.event().await.unwrap().json()["is_leader"], true);
    faulty.set(Fault::Unknown);
    until(&mut events, |event| event.json()["is_leader"] == false).await;
}

#[tokio::test]
async fn a_thousand_watchers_see_the_last_state() {
    raise_file_limit();
    let (_store, sidecar) = one().await;
    let mut watchers = Vec::new();
    for _ in 0..1000 {
        watchers.push(sidecar.events(WATCH, &[]).await);
    }
    assert_eq!(sidecar.api.watchers(), 1000);
    for _ in 0..5 {
        let (_, renewal) = sidecar.lead("jobs", "").await;
        assert_eq!(
            sidecar
                .post("/v1/elections/jobs/resign", &renewal)
                .await
                .status,
            200
        );
    }
    let (lease, _) = sidecar.lead("jobs", "").await;
    let token = &lease["token"];
    for events in &mut watchers {
        let last = |event: &Event| {
            event.json()["leader"]["token"] == *token && event.json()["is_leader"] == true
        };
        until(events, last).await;
    }
    drop(watchers);
    wait_until("all places are free", async || sidecar.api.watchers() == 0).await;
}

/// Both ends of every connection are in this process.
fn raise_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).unwrap();
}

#[tokio::test]
async fn a_slow_reader_delays_no_other_client_and_gets_the_last_state() {
    let store = Store::start();
    let mut narrow = config("a");
    narrow.ttl = Duration::from_secs(60);
    let sidecar = Sidecar::with(store.single.clone(), narrow, Default::default()).await;
    let mut slow = Connection::open_narrow(sidecar.addr).await;
    slow.events("GET", WATCH, &[], "").await;
    let metadata = format!(r#"{{"metadata":"{}"}}"#, "x".repeat(3000));
    let mut connection = sidecar.connect().await;
    for _ in 0..500 {
        let lease = connection
            .call("POST", "/becomeLeader", &[], &metadata)
            .await;
        assert_eq!(lease.status, 200);
        assert_eq!(
            connection.call("POST", "/resign", &[], "").await.status,
            200
        );
    }
    let (lease, _) = sidecar.lead("jobs", "").await;
    let token = &lease["token"];
    until(&mut slow, |event| event.json()["leader"]["token"] == *token).await;
}
