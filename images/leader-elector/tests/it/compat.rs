//! The responses that clients of the Kubernetes leader-elector and of its successors parse.
//!
//! Forms as published: `kubernetes-retired/contrib` `election/example/main.go` (`/`, `/isLeader`),
//! `nais/elector` `pkg/election/official/official.go` (`/sse`).

use expect_test::expect;

use leader_elector::api::ApiConfig;

use crate::support::{Fault, Faulty, Sidecar, Store, config, wait_until};

#[tokio::test]
async fn the_original_paths_have_the_original_responses() {
    let store = Store::start();
    let sidecar = Sidecar::start(store.single.clone(), "app-0").await;
    let other = Sidecar::start(store.single.clone(), "app-1").await;
    expect![[r#"{"name":""}"#]].assert_eq(&sidecar.get("/").await.body);
    expect![[r#"{"isLeader": false}"#]].assert_eq(&sidecar.get("/isLeader").await.body);
    let (_, renewal) = sidecar.lead("jobs", "").await;
    for each in [&sidecar, &other] {
        let reply = each.get("/").await;
        assert_eq!(
            (reply.status, reply.header("content-type")),
            (200, Some("application/json"))
        );
        expect![[r#"{"name":"app-0"}"#]].assert_eq(&reply.body);
    }
    expect![[r#"{"isLeader": true}"#]].assert_eq(&sidecar.get("/isLeader").await.body);
    expect![[r#"{"isLeader": false}"#]].assert_eq(&other.get("/isLeader").await.body);
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
    expect![[r#"{"name":""}"#]].assert_eq(&other.get("/").await.body);
}

#[tokio::test]
async fn with_names_only_every_path_returns_the_name() {
    let store = Store::start();
    let sidecar = Sidecar::start(store.single.clone(), "app-0").await;
    let api = ApiConfig {
        names_only: true,
        loopback: false,
        ..ApiConfig::default()
    };
    let original = Sidecar::with(store.single.clone(), config("app-1"), api).await;
    sidecar.lead("jobs", "").await;
    for path in ["/", "/anything", "/v1/elections/jobs", "/healthz"] {
        expect![[r#"{"name":"app-0"}"#]].assert_eq(&original.get(path).await.body);
    }
    assert_eq!(
        original.post("/v1/elections/mail/acquire", "").await.body,
        r#"{"name":"app-0"}"#
    );
    assert!(sidecar.get("/v1/elections/mail").await.json()["leader"].is_null());
}

#[tokio::test]
async fn the_name_of_an_unconfirmed_leader_is_empty() {
    let store = Store::start();
    let sidecar = Sidecar::start(store.single.clone(), "app-0").await;
    let faulty = Faulty::new(store.single.clone());
    let cut_off = Sidecar::start(faulty.clone(), "app-1").await;
    let (_, renewal) = sidecar.lead("jobs", r#"{"ttl_ms":2000}"#).await;
    faulty.set(Fault::NoQuorum);
    // The other member renews the lease, but this one is cut off and cannot know that.
    wait_until("the name is gone", async || {
        assert_eq!(
            sidecar
                .post("/v1/elections/jobs/renew", &renewal)
                .await
                .status,
            200
        );
        cut_off.get("/").await.body == r#"{"name":""}"#
    })
    .await;
    expect![[r#"{"name":"app-0"}"#]].assert_eq(&sidecar.get("/").await.body);
    faulty.set(Fault::None);
    expect![[r#"{"name":"app-0"}"#]].assert_eq(&cut_off.get("/").await.body);
}

#[tokio::test]
async fn a_leader_cut_off_past_its_deadline_does_not_name_itself() {
    let store = Store::start();
    let faulty = Faulty::new(store.single.clone());
    let sidecar = Sidecar::start(faulty.clone(), "app-0").await;
    sidecar.lead("jobs", r#"{"ttl_ms":1000}"#).await;
    faulty.set(Fault::NoQuorum);
    wait_until("its time is over", async || !sidecar.leads("jobs").await).await;
    expect![[r#"{"name":""}"#]].assert_eq(&sidecar.get("/").await.body);
    expect![[r#"{"isLeader": false}"#]].assert_eq(&sidecar.get("/isLeader").await.body);
}

#[tokio::test]
async fn names_are_streamed_with_the_time_they_were_known() {
    let store = Store::start();
    let sidecar = Sidecar::start(store.single.clone(), "app-0").await;
    let mut events = sidecar.events("/sse", &[]).await;
    let mut names = Vec::new();
    let first = events.event().await.unwrap();
    // The format is `2024-08-21T00:00:00Z`. The value depends on the wall clock.
    let form: String = first.json()["last_update"]
        .as_str()
        .unwrap()
        .chars()
        .map(|it| if it.is_ascii_digit() { '0' } else { it })
        .collect();
    assert_eq!(form, "0000-00-00T00:00:00Z");
    let shown = first
        .data
        .replace(first.json()["last_update"].as_str().unwrap(), "TIME");
    expect![[r#"{"name":"","last_update":"TIME"}"#]].assert_eq(&shown);
    assert_eq!((first.name.as_str(), first.id), ("", None));
    let (_, renewal) = sidecar.lead("jobs", "").await;
    names.push(events.event().await.unwrap().json()["name"].clone());
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/renew", &renewal)
            .await
            .status,
        200
    );
    assert_eq!(
        sidecar
            .post("/v1/elections/jobs/resign", &renewal)
            .await
            .status,
        200
    );
    names.push(events.event().await.unwrap().json()["name"].clone());
    assert_eq!(names, ["app-0", ""]);
}
