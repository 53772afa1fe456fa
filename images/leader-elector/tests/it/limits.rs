//! Tests of the limits, and of requests with random bytes.

use leader_elector::api::ApiConfig;
use testing::Rng;

use crate::support::{Sidecar, Store, config, one, one_with, wait_until};

#[tokio::test]
async fn one_watcher_too_many_is_refused_and_may_come_later() {
    let (_store, sidecar) = one_with(ApiConfig {
        watchers_max: 2,
        ..ApiConfig::default()
    })
    .await;
    let path = "/v1/elections/jobs/watch";
    let mut watchers = Vec::new();
    for _ in 0..2 {
        watchers.push(sidecar.events(path, &[]).await);
    }
    let reply = sidecar.get(path).await;
    assert_eq!((reply.status, reply.error().as_str()), (429, "limit"));
    assert!(reply.json()["retry_after_ms"].as_u64().unwrap() > 0);
    let accept = [("Accept", "text/event-stream")];
    let mut bound = sidecar.connect().await;
    let reply = bound.call("POST", "/becomeLeader", &accept, "").await;
    assert_eq!((reply.status, reply.error().as_str()), (429, "limit"));
    assert!(
        !sidecar.leads("jobs").await,
        "a refused client does not hold the lease"
    );
    watchers.pop();
    wait_until("there is a place", async || sidecar.api.watchers() == 1).await;
    sidecar.connect().await.events("GET", path, &[], "").await;
}

#[tokio::test]
async fn at_the_connection_limit_an_idle_connection_is_closed_but_no_watcher() {
    let store = Store::start();
    let config = config("a");
    let api = ApiConfig::default();
    let sidecar = Sidecar::crowded(store.single.clone(), config, api, 2).await;
    let mut watcher = sidecar.events("/v1/elections/jobs/watch", &[]).await;
    for _ in 0..5 {
        let mut silent = sidecar.connect().await;
        silent.raw(b"GET / HT").await;
        assert_eq!(sidecar.get("/").await.status, 200);
    }
    sidecar.lead("jobs", "").await;
    assert!(watcher.event().await.is_some());
}

#[tokio::test]
async fn a_body_in_chunks_is_limited_like_any_other() {
    let (_store, sidecar) = one().await;
    let head =
        "POST /becomeLeader HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
    let mut connection = sidecar.connect().await;
    connection
        .raw(format!("{head}6\r\n{{\"ttl_\r\nd\r\nms\":5000    }}\r\n0\r\n\r\n").as_bytes())
        .await;
    assert_eq!(connection.reply().await.json()["ttl_ms"], 5000);
    let mut connection = sidecar.connect().await;
    let chunk = format!("1000\r\n{}\r\n", " ".repeat(0x1000));
    connection
        .raw(format!("{head}{chunk}{chunk}{chunk}").as_bytes())
        .await;
    let reply = connection.reply().await;
    assert_eq!((reply.status, reply.error().as_str()), (413, "too_large"));
}

#[tokio::test]
async fn random_bodies_cause_no_server_error_and_no_malformed_error() {
    let (_store, sidecar) = one().await;
    let mut random = Rng::from_environment();
    let calls = ["acquire", "renew", "resign", "check"];
    let mut paths: Vec<_> = calls
        .iter()
        .map(|it| format!("/v1/elections/jobs/{it}"))
        .collect();
    for plain in ["/v1/renew", "/becomeLeader", "/renewLeadership", "/resign"] {
        paths.push(plain.to_owned());
    }
    for _ in 0..2000 {
        let path = random.pick(&paths).clone();
        let body = body(&mut random);
        let reply = sidecar.post(&path, &body).await;
        assert!(
            reply.status < 500,
            "{path} {body}: {} {}",
            reply.status,
            reply.body
        );
        if reply.status != 200 {
            reply.error();
        }
    }
}

#[tokio::test]
async fn a_witness_never_leads() {
    let store = Store::start();
    let other = Sidecar::start(store.single.clone(), "b").await;
    let mut config = config("w");
    config.witness = true;
    let witness = Sidecar::with(store.single.clone(), config, ApiConfig::default()).await;
    let (_, renewal) = other.lead("mail", "").await;
    let accept = [("Accept", "text/event-stream")];
    for path in ["/v1/elections/jobs/acquire", "/becomeLeader"] {
        for headers in [&[][..], &accept] {
            let reply = witness
                .connect()
                .await
                .call("POST", path, headers, "")
                .await;
            assert_eq!(
                (reply.status, reply.error().as_str()),
                (422, "invalid"),
                "{path}"
            );
        }
    }
    // A renewal through the witness would make it the holder.
    let reply = witness.post("/v1/elections/mail/renew", &renewal).await;
    assert_eq!((reply.status, reply.error().as_str()), (422, "invalid"));
    assert!(!witness.leads("jobs").await && !witness.leads("mail").await);
    assert!(other.leads("mail").await);
    assert_eq!(
        witness
            .post("/v1/elections/mail/resign", &renewal)
            .await
            .status,
        200
    );
}

/// Creates a body that is almost valid.
fn body(random: &mut Rng) -> String {
    let names =
        "session token ttl_ms wait_ms holder metadata request_id successor renewals election x";
    let values = r#"0 1 -1 1.5 1e999 18446744073709551615 18446744073709551616 null true "" "a"
        "00000000000000ff" "\u0000" "\ud800" [] {} [[[[[[]]]]]] {"a":{"b":[1,2]}} 5000 "a/b"
        [{"election":"e","session":"0000000000000001","token":1}] ä ""#;
    let names: Vec<_> = names.split(' ').collect();
    let values: Vec<_> = values.split_whitespace().chain([""]).collect();
    let fields: Vec<_> = (0..random.below(5))
        .map(|_| {
            let name = *random.pick(&names);
            // A long wait would make the test slow.
            let value = if name == "wait_ms" {
                "1"
            } else {
                *random.pick(&values)
            };
            format!("\"{name}\":{value}")
        })
        .collect();
    let mut text = format!("{{{}}}", fields.join(","));
    if random.below(4) == 0 && !text.is_empty() {
        let mut end = random.below(text.len());
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
    }
    if random.below(8) == 0 {
        text = format!("[{text}]");
    }
    text
}
