//! The queue tells its clients when their results will not be what they expect.

use std::fs;
use std::os::unix::fs::MetadataExt;

use serde_json::{Value, json};
use testing::{Child, Signal, child, http, needs};

use crate::harness::{Served, assert_says, program};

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

#[test]
fn a_worker_in_another_container_publishes_only_to_a_volume() {
    needs::namespaces(&["-rmu"]);
    needs::program("mount");
    for (flags, state) in [(&[][..], "delayed"), (&["--publish-in-container"], "done")] {
        let served = Served::new(PIPELINE);
        let _queue = served.start("serve", "queue", &[]);
        let [root, worker] =
            ["root", "worker"].map(|name| served.dir.path(name).display().to_string());
        let work =
            program(&[&["work", "--state", &worker, "--url", &served.url()], flags].concat());
        // The worker gets a host name of its own, Podman's marker, and a root that has the directory of the results.
        let script = r#"mkdir "$0" && mount --rbind / "$0" && mount -t tmpfs none "$0/run" &&
            touch "$0/run/.containerenv" && hostname other && exec chroot "$0" "$@""#;
        let mut work = child::through(&["unshare", "-rmu", "sh", "-c", script, &root], &work);
        work.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
        let _worker = Child::start(work);
        served.dir.write("in/a", "a");
        served.submit("in", &[]);

        let is_on_root =
            served.dir.path("").metadata().unwrap().dev() == fs::metadata("/").unwrap().dev();
        let state = if is_on_root { state } else { "done" };
        served.until_count(state, 1);
        if state == "delayed" {
            assert_says(&served.ask(&["status"]), "results is on no volume");
            assert!(served.dir.files("results").is_empty());
        }
    }
}
