//! Transactions that fail, are large, or can never succeed.

use std::net::SocketAddr;
use std::thread;

use serde_json::{Value, json};
use testing::redis::Redis;
use testing::{Signal, http, wait};

use super::{QUEUE_KEY, assert_whole, count, stop, submit};
use crate::harness::Served;

const JOIN: &str = "stages: {page: {run: ['true'], lease: 1h}, \
                    book: {kind: reduce, needs: [page], run: ['true'], lease: 1h}}\n\
                    retention: {done: 1ms}";
/// Options for a server that refuses values above 1 MB.
const SMALL_VALUES: [&str; 2] = ["--proto-max-bulk-len", "1mb"];

fn claim(queue: SocketAddr) -> Option<Value> {
    let claim = json!({"worker": "test", "max": 1});
    let response = http::post(queue, "/v1/claim", &claim.to_string()).ok()?;
    response.json()["items"].get(0).cloned()
}

/// Reports the result of an item until the queue responds.
fn complete(queue: SocketAddr, item: &Value, files: &Value) {
    let report = json!([{"id": item["id"], "epoch": item["epoch"], "outputs": files}]).to_string();
    wait::until("the report gets a response", || {
        http::post(queue, "/v1/complete", &report).is_ok_and(|response| response.status == 200)
    });
}

#[test]
fn a_failed_claim_returns_its_item_and_no_record_is_read_again() {
    let redis = Redis::start(&[]);
    let replica = redis.replica(&[]);
    let served = Served::new(JOIN);
    let store = ["--store", &redis.url(), "--redis-durability", "wait:1"];
    let _queue = served.start("serve", "queue", &store);
    wait::until("the item is stored", || submit(served.at, 0).status == 200);
    redis.query(&["config", "resetstat"]);

    replica.process().freeze();
    assert_eq!(claim(served.at), None);
    replica.process().signal(Signal::SIGCONT);

    let item = wait::until_some("the item is given out again", || claim(served.at));
    assert_eq!(item["crashes"], Value::Null);
    assert!(!redis.query(&["info", "commandstats"]).contains("hgetall"));
}

#[test]
fn a_join_may_be_larger_than_a_value_of_the_server() {
    let redis = Redis::start(&SMALL_VALUES);
    let served = Served::new(JOIN);
    let store = ["--store", &redis.url()];
    let format = || redis.query(&["hget", QUEUE_KEY, "format"]);
    let queue = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);
    let page = claim(served.at).unwrap();
    assert_eq!(format(), "1");

    let text = "y".repeat(30_000);
    let file = |number| json!({"name": format!("{number}.txt"), "text": text});
    complete(served.at, &page, &(0..50).map(file).collect());
    stop(queue);
    let _successor = served.start("serve", "successor", &store);
    // Versions that do not know pieces must refuse the queue.
    assert_eq!(format(), "2");
    assert_whole(&served, 2);

    let book = claim(served.at).unwrap();
    let files = book["files"].as_array().unwrap();
    assert_eq!(files.iter().filter(|file| file["text"] == text).count(), 50);
    complete(served.at, &book, &json!([]));
    wait::until("the last piece is removed", || {
        served.ask(&["gc"]);
        format() == "1"
    });
}

#[test]
fn a_result_that_can_never_be_stored_dead_letters_only_its_own_item() {
    let redis = Redis::start(&SMALL_VALUES);
    let served = Served::new(JOIN);
    let _queue = served.start("serve", "queue", &["--store", &redis.url()]);
    let [bad, good] = [0, 1].map(|id| {
        assert_eq!(submit(served.at, id).status, 200);
        claim(served.at).unwrap()
    });

    // The name of a file becomes part of a key, which cannot be stored in pieces.
    let files = json!([{"name": "a", "text": ""}, {"name": "b".repeat(1_100_000), "text": ""}]);
    thread::scope(|scope| {
        scope.spawn(|| complete(served.at, &bad, &files));
        complete(served.at, &good, &json!([]));
    });
    assert_eq!(count(served.at, "done"), Some(1));
    let item = &served.items()["0"];
    assert_eq!(item["state"], "dead");
    let cause = item["attempts"][0]["cause"].as_str().unwrap();
    assert!(cause.starts_with("the result cannot be stored"), "{cause}");
}

#[test]
fn a_submission_that_can_never_be_stored_is_refused_and_others_are_accepted() {
    let redis = Redis::start(&SMALL_VALUES);
    let served = Served::new(JOIN);
    let _queue = served.start("serve", "queue", &["--store", &redis.url()]);
    let final_response = |id: &str, run: &str| {
        let items = json!([{"id": id, "files": [{"name": "a", "text": ""}]}]);
        let submission = json!({"run": run, "items": items}).to_string();
        wait::until_some("the submission gets a final response", || {
            let response = http::post(served.at, "/v1/items", &submission).ok();
            response.filter(|response| response.status != 503)
        })
    };

    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(final_response("good", "short").status, 200));
        // The name of a submission becomes part of a key, which cannot be stored in pieces.
        let refusal = final_response("bad", &"r".repeat(1_100_000));
        let reason = refusal.text();
        assert_eq!(refusal.status, 422, "{reason}");
        assert!(
            reason.contains("the submission cannot be stored"),
            "{reason}"
        );
    });
    assert_eq!(Vec::from_iter(served.items().into_keys()), ["good"]);
}
