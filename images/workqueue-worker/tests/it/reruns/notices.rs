//! The queue tells its clients when their results will not be what they expect.

use serde_json::{Value, json};
use testing::{Signal, http};

use crate::harness::{Served, assert_says};

const PIPELINE: &str = "stages: {copy: {run: [cp, '{in}', '{out}'], publish: results}}";

fn post(served: &Served, call: &str, body: &Value) -> Value {
    let response = http::post(served.at, &format!("/v1/{call}"), &body.to_string()).unwrap();
    assert_eq!(response.status, 200, "{}", response.text());
    response.json()
}

fn unused_edit(served: &Served) -> Value {
    post(served, "known", &json!({"ids": []}))["unused_edit"].clone()
}

#[test]
fn an_edit_is_reported_until_it_is_reloaded() {
    let served = Served::new(PIPELINE);
    let queue = served.start("serve", "queue", &[]);
    served
        .dir
        .write("pipeline.yaml", &format!("{PIPELINE} # a comment"));
    assert_eq!(unused_edit(&served), Value::Null);

    served
        .dir
        .write("pipeline.yaml", &PIPELINE.replace("publish", "pubish"));
    queue.signal(Signal::SIGHUP);
    testing::wait::until("the edit is rejected", || {
        unused_edit(&served)["rejected"] == true
    });

    served
        .dir
        .write("pipeline.yaml", &PIPELINE.replace("copy", "backup"));
    assert_eq!(unused_edit(&served)["rejected"], false);
    queue.signal(Signal::SIGHUP);
    queue.logged("configuration reloaded");
    assert_eq!(unused_edit(&served), Value::Null);
}

#[test]
fn a_watched_file_is_read_before_a_submission_and_after_a_refusal() {
    let served = Served::new(PIPELINE);
    let _queue = served.start("serve", "queue", &["--watch-interval", "1h"]);
    served
        .dir
        .write("pipeline.yaml", &PIPELINE.replace("copy", "backup"));
    post(
        &served,
        "items",
        &json!({"items": [{"id": "a", "files": [{"name": "a", "text": ""}]}]}),
    );
    assert_eq!(served.items()["a"]["stage"], "backup");

    served.dir.write("pipeline.yaml", PIPELINE);
    assert_eq!(unused_edit(&served)["rejected"], true);
    post(&served, "cancel", &json!({"stage": "backup"}));
    assert_eq!(unused_edit(&served), Value::Null);
}

#[test]
fn submit_warns_of_results_in_the_container_of_a_worker() {
    let served = Served::new(PIPELINE);
    let _queue = served.start("serve", "queue", &[]);
    served.dir.write("in/a", "a");
    let input = served.dir.path("in").display().to_string();
    served.ask(&["submit", &input]);

    let claimed = post(&served, "claim", &json!({"worker": "w", "max": 1}));
    let item = &claimed["items"][0];
    post(
        &served,
        "beat",
        &json!([{"id": item["id"], "epoch": item["epoch"], "ephemeral": true}]),
    );
    post(
        &served,
        "complete",
        &json!([{"id": item["id"], "epoch": item["epoch"]}]),
    );
    assert_says(
        &served.ask(&["submit", "--wait", &input]),
        "results, which is in the worker's container",
    );
}
