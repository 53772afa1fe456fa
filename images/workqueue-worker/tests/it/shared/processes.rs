//! Several processes that serve one queue.

use std::fs;

use serde_json::json;
use testing::redis::{Redis, Sentinel};
use testing::{Signal, http, wait};

use super::{
    COPY, SERVES, add_process, assert_whole, count, expected_results, readiness, submit,
    write_files,
};
use crate::harness::{Served, summary};

#[test]
fn each_process_serves_the_whole_queue() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (_first, first_address) = add_process(&mut served, "serve", "first", &store);
    let (second, second_address) = add_process(&mut served, "serve", "second", &store);
    let probes = second.address("probe");
    wait::until("the second process is ready", || {
        http::get(probes, "/readyz").unwrap().status == 200
    });

    assert_eq!(submit(first_address, 0).status, 200);
    assert_eq!(submit(second_address, 1).status, 200);
    let paths = [
        "/scale/copy?slots=2",
        "/scale/unknown",
        "/v1/items?state=ready&limit=1",
        "/v1/items/unknown",
        "/v1/causes",
        "/v1/runs",
        "/v1/pipeline",
    ];
    for path in paths {
        let [first, second] =
            [first_address, second_address].map(|at| http::get(at, path).unwrap());
        assert_eq!(
            (first.status, first.text()),
            (second.status, second.text()),
            "{path}"
        );
    }

    // A worker of the user's own reports several items in one request.
    let claimed = http::post(
        second_address,
        "/v1/claim",
        r#"{"worker": "mine", "max": 2}"#,
    )
    .unwrap();
    let items = claimed.json()["items"].as_array().unwrap().clone();
    let reports = items
        .iter()
        .map(|item| json!({"id": item["id"], "epoch": item["epoch"]}));
    let reports = json!(reports.collect::<Vec<_>>()).to_string();
    let response = http::post(second_address, "/v1/complete", &reports).unwrap();
    assert_eq!(response.json(), json!({"held": [true, true]}));
    assert_eq!(count(first_address, "done"), Some(2));
    assert_whole(&served, 2);

    let metrics = http::get(probes, "/metrics").unwrap().text();
    assert!(!metrics.contains("workqueue_worker_items{"), "{metrics}");
}

#[test]
fn a_process_that_passes_requests_on_checks_their_tokens() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    served
        .dir
        .write("tokens", "submit little-token\nadmin mighty-token\n");
    let tokens = served.dir.path("tokens");
    let flags = [
        "--store",
        &redis.url(),
        "--token-file",
        tokens.to_str().unwrap(),
    ];
    let _first = add_process(&mut served, "serve", "first", &flags);
    // The owner does not have the last token of the second process yet.
    let more_tokens = "submit little-token\nadmin mighty-token\nadmin new-token\n";
    served.dir.write("more-tokens", more_tokens);
    let tokens = served.dir.path("more-tokens");
    let flags = [&flags[..3], &[tokens.to_str().unwrap()]].concat();
    let (_second, address) = add_process(&mut served, "serve", "second", &flags);

    for (token, status) in [("wrong", 401), ("little-token", 403), ("mighty-token", 200)] {
        let header = ("Authorization", &*format!("Bearer {token}"));
        let response = http::call(address, "POST", "/v1/resume", &[header], "{}").unwrap();
        assert_eq!(response.status, status, "{}", response.text());
    }
}

#[test]
fn a_process_with_the_address_of_the_living_owner_names_the_flags_to_set() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let flags = ["--store", &redis.url(), "--advertise-url", &served.url()];
    let _first = served.start("serve", "first", &flags);
    let (second, _) = add_process(&mut served, "serve", "second", &flags);
    wait::until("the check names the remedy", || {
        readiness(&second).1.contains("--listen :8650")
    });
}

#[test]
fn another_process_goes_on_when_the_first_one_is_killed() {
    let redis = Redis::start(&["--appendonly", "yes"]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url(), "--jobs", "4"];
    let (mut first, _) = add_process(&mut served, "serve", "first", &store);
    // The worker of this process has items while the queue changes hands.
    let (second, address) = add_process(&mut served, "run", "second", &store);

    let files = write_files(&served, 40);
    let _ = served.ask(&["submit", &files, "--run", "all"]);
    wait::until("some files are done", || count(address, "done") > Some(5));
    first.kill();

    // A request that is forwarded on a connection to the dead owner gets 503. Any other waits for the takeover, so the
    // retries need no pause.
    let status = (0..5)
        .map(|_| submit(address, 40).status)
        .find(|status| *status != 503);
    assert_eq!(status, Some(200));
    second.logged(SERVES);
    wait::until("all files are done", || count(address, "done") == Some(41));
    let expected = "done=40 dead=0 cancelled=0 left=0".to_owned();
    assert_eq!(summary(&served.ask(&["wait", "all"])), (expected, Some(0)));
    assert_eq!(served.dir.files("results"), expected_results(41));
    assert_whole(&served, 41);
}

#[test]
fn a_process_that_was_paused_changes_nothing_and_joins_the_new_owner() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (first, first_address) = add_process(&mut served, "serve", "first", &store);
    let (second, second_address) = add_process(&mut served, "serve", "second", &store);
    first.freeze();
    // This request goes to the first process, and completes when the second one has taken over.
    assert_eq!(count(second_address, "ready"), Some(0));
    second.logged(SERVES);
    assert_eq!(submit(second_address, 0).status, 200);

    first.signal(Signal::SIGCONT);
    // If the first process still took itself for the owner, it would confirm the item as new.
    let response = wait::until_some("the first process responds again", || {
        let response = submit(first_address, 0);
        (response.status == 200).then(|| response.json())
    });
    assert_eq!(
        (&response["new"], &response["known"]),
        (&json!(0), &json!(1))
    );
    assert_whole(&served, 1);
}

#[test]
fn a_process_that_starts_again_does_not_wait_for_its_own_lease() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let mut first = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);
    first.kill();

    let _again = served.start("serve", "queue", &store);
    assert_whole(&served, 1);
}

#[test]
fn a_process_takes_over_although_the_clock_of_the_server_was_set_back() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (mut first, _) = add_process(&mut served, "serve", "first", &store);
    let (second, _) = add_process(&mut served, "serve", "second", &store);
    first.kill();
    // After such a change of the clock, the end of the lease is far in the future.
    redis.query(&["hset", super::QUEUE_KEY, "until_ms", "99999999999999"]);
    second.logged(SERVES);
}

#[test]
fn the_owner_restores_a_queue_that_the_server_has_lost() {
    let mut redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (mut first, address) = add_process(&mut served, "serve", "first", &store);
    let (second, _) = add_process(&mut served, "serve", "second", &store);

    assert_eq!(submit(address, 0).status, 200);
    redis.query(&["flushall"]);
    wait::until("the next item is accepted", || {
        submit(address, 1).status == 200
    });
    // The server has no files, and starts empty.
    redis.restart();
    wait::until("the next item is accepted", || {
        submit(address, 2).status == 200
    });

    first.signal(Signal::SIGTERM);
    assert!(first.end().success());
    second.logged(SERVES);
    assert_whole(&served, 3);
}

#[test]
fn a_planned_failover_of_sentinel_loses_nothing() {
    let sentinel = Sentinel::start(None);
    let mut served = Served::new(COPY);
    let store = ["--store", &sentinel.url()];
    let (mut first, address) = add_process(&mut served, "serve", "first", &store);
    let (second, _) = add_process(&mut served, "serve", "second", &store);
    wait::until("Sentinel begins the failover", || sentinel.fail_over());

    // The old primary accepts changes until Sentinel makes it a replica.
    let mut confirmed = 0;
    wait::until("the old primary follows the new one", || {
        confirmed += u32::from(submit(address, confirmed).status == 200);
        sentinel.primary.follows()
    });
    wait::until("the last item is accepted", || {
        submit(address, confirmed).status == 200
    });

    first.signal(Signal::SIGTERM);
    assert!(first.end().success());
    second.logged(SERVES);
    assert_whole(&served, confirmed + 1);
}

#[test]
fn a_process_takes_over_with_the_pipeline_that_it_has_reloaded() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (mut first, _) = add_process(&mut served, "serve", "first", &store);
    let (second, _) = add_process(&mut served, "serve", "second", &store);

    let pipeline = "stages: {renamed: {run: [cat]}}";
    fs::write(served.dir.path("pipeline.yaml"), pipeline).unwrap();
    let admin = second.address("admin");
    let response = http::call(admin, "POST", "/mgmt/v1/reload", &[("X-Mgmt", "1")], "").unwrap();
    assert_eq!(response.status, 200, "{}", response.text());

    first.signal(Signal::SIGTERM);
    assert!(first.end().success());
    second.logged(SERVES);
    assert_eq!(served.get("status")["stages"][0]["name"], "renamed");
}
