//! Processes of one queue that have different settings, or cannot reach each other.

use testing::redis::Redis;
use testing::{Child, free_address, http, wait};

use super::{
    COPY, QUEUE_KEY, SERVES, add_process, count, metrics, readiness, serve_command, stderr, stop,
    submit, try_to_serve,
};
use crate::harness::Served;

/// Writes the pipeline for the next start or reload.
fn configure(served: &Served, pipeline: &str) {
    served.dir.write("pipeline.yaml", pipeline);
}

fn reload(process: &Child) -> http::Response {
    let admin = process.address("admin");
    http::call(admin, "POST", "/mgmt/v1/reload", &[("X-Mgmt", "1")], "").unwrap()
}

fn assert_start_is_refused(served: &Served, store: &[&str], remedy: &str) {
    let output = try_to_serve(served, store);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(stderr(&output).contains(remedy), "{output:?}");
}

#[test]
fn a_process_of_another_queue_does_not_start() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let owner = served.start("serve", "owner", &store);

    let blobs = served.dir.path("elsewhere");
    let other_name = format!("pipeline: invoices\n{COPY}");
    let other_blobs = format!("{COPY}\nblobs: {{url: 'file://{}'}}", blobs.display());
    for (pipeline, remedy) in [
        (other_name.as_str(), "--redis-prefix"),
        ("stages: {invoices: {run: [cat]}}", "--redis-prefix"),
        (other_blobs.as_str(), "set `blobs` to the same store"),
    ] {
        configure(&served, pipeline);
        assert_start_is_refused(&served, &store, remedy);
    }

    // A stopped queue keeps its name, unless its last owner starts with another one.
    stop(owner);
    configure(&served, &other_name);
    assert_start_is_refused(&served, &store, "--redis-prefix");
    let _renamed = served.start("serve", "owner", &store);
    assert_eq!(served.get("status")["pipeline"], "invoices");
}

#[test]
fn the_pipeline_that_was_loaded_last_stays_in_use() {
    let pipeline = |program: &str| format!("stages: {{copy: {{run: [{program}]}}}}");
    let command =
        |served: &Served| served.get("pipeline")["stages"][0]["run"]["command"][0].clone();
    let redis = Redis::start(&[]);
    let mut served = Served::new(&pipeline("cat"));
    let store = ["--store", &redis.url()];
    let (first, _) = add_process(&mut served, "serve", "first", &store);
    let (second, _) = add_process(&mut served, "serve", "second", &store);

    // A takeover does not undo the reload of the last owner.
    configure(&served, &pipeline("tac"));
    assert_eq!(reload(&first).status, 200);
    stop(first);
    second.logged(SERVES);
    assert_eq!(command(&served), "tac");
    assert!(metrics(&second).contains("workqueue_worker_differing_settings 1"));
    wait::until("the status names the difference", || {
        let (status, text) = readiness(&second);
        status == 200 && text.contains("which was loaded later")
    });

    // A rolling change, here back to the first version, takes effect when a new process takes over.
    configure(&served, &pipeline("cat"));
    let (third, _) = add_process(&mut served, "serve", "third", &store);
    wait::until("the new process is ready", || readiness(&third).0 == 200);
    let report = reload(&third).text();
    assert!(report.contains("until this process takes over"), "{report}");
    assert_eq!(command(&served), "tac");
    stop(second);
    third.logged(SERVES);
    assert_eq!(command(&served), "cat");
    assert!(metrics(&third).contains("workqueue_worker_differing_settings 0"));
}

#[test]
fn a_process_with_a_blob_directory_of_its_own_takes_only_small_files() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (_first, first_address) = add_process(&mut served, "serve", "first", &store);
    let (_second, address) = add_process(&mut served, "serve", "second", &store);
    assert_eq!(submit(address, 0).status, 200);

    let path = "/v1/blobs/submitted/1/large";
    let refusal = http::call(address, "PUT", path, &[], "content").unwrap();
    assert_eq!(refusal.status, 503);
    assert!(refusal.text().contains("set `blobs`"), "{}", refusal.text());

    // A worker would fail its item if the response were that the blob does not exist.
    let stored = http::call(first_address, "PUT", path, &[], "content").unwrap();
    assert_eq!(stored.status, 201);
    assert_eq!(http::get(address, path).unwrap().status, 503);
}

#[test]
fn a_process_that_cannot_use_the_owner_is_not_ready() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    served.dir.write("tokens", "admin secret\n");
    let tokens = served.dir.path("tokens").display().to_string();
    let url = redis.url();
    let nowhere = format!("http://{}", free_address());

    for (prefix, flag, remedy) in [
        ("address", ["--advertise-url", &nowhere], "--advertise-url"),
        (
            "tokens",
            ["--token-file", &tokens],
            "its own --redis-prefix",
        ),
    ] {
        let store = ["--store", &url, "--redis-prefix", prefix];
        let _owner = add_process(&mut served, "serve", "owner", &[&store[..], &flag].concat());
        let second = Child::start(serve_command(&served, "second", &store));
        wait::until("the process says why it is not ready", || {
            let (status, text) = readiness(&second);
            status == 503 && text.contains(remedy)
        });
    }
}

#[test]
fn the_pipeline_of_an_owner_that_stores_no_settings_is_compared_too() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(&format!("pipeline: photos\n{COPY}"));
    let store = ["--store", &redis.url()];
    let (_owner, owner_address) = add_process(&mut served, "serve", "owner", &store);
    // Older binaries do not write this field.
    redis.query(&["hdel", QUEUE_KEY, "described_by"]);

    configure(&served, &format!("pipeline: invoices\n{COPY}"));
    let (_second, address) = add_process(&mut served, "serve", "second", &store);
    let refusal = submit(address, 0);
    assert_eq!(refusal.status, 503);
    assert!(
        refusal.text().contains("--redis-prefix"),
        "{}",
        refusal.text()
    );
    assert_eq!(count(owner_address, "ready"), Some(0));
}

#[test]
fn a_request_that_is_meant_for_another_queue_is_refused() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let _owner = served.start(
        "serve",
        "owner",
        &["--store", &redis.url(), "--redis-prefix", "photos"],
    );
    let status = |queue| {
        http::call(served.at, "GET", "/v1/status", &[("WQ-Queue", queue)], "")
            .unwrap()
            .status
    };
    assert_eq!([status("photos"), status("invoices")], [200, 421]);
}
