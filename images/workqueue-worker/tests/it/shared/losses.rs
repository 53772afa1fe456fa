//! A Redis server that comes back older, empty or with other settings, while further events happen.

use std::fs;

use testing::redis::Redis;
use testing::{Signal, http, wait};

use super::{COPY, QUEUE_KEY, add_process, assert_whole, count, metrics, readiness, stop, submit};
use crate::harness::{Served, program, summary};

#[test]
fn the_owner_restores_a_snapshot_from_before_its_takeover() {
    let mut redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let first = served.start("serve", "first", &store);
    assert_eq!(submit(served.at, 0).status, 200);
    // Older binaries write only some fields of the description.
    redis.query(&[
        "hdel",
        QUEUE_KEY,
        "described_by",
        "history",
        "latest",
        "settings",
    ]);
    assert_eq!(redis.query(&["save"]), "OK");
    assert_eq!(submit(served.at, 1).status, 200);
    stop(first);

    let second = served.start("serve", "second", &store);
    assert_eq!(submit(served.at, 2).status, 200);
    redis.restart();
    wait::until("the queue takes new items", || {
        submit(served.at, 3).status == 200
    });
    assert!(metrics(&second).contains("workqueue_worker_transactions_lost_total 0"));
    stop(second);

    let _third = served.start("serve", "third", &store);
    assert_whole(&served, 4);
}

#[test]
fn a_process_that_has_created_an_empty_queue_gives_way_and_finds_the_blobs() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let blobs = served.dir.path("blobs");
    let pipeline = format!("{COPY}\nblobs: {{url: 'file://{}'}}", blobs.display());
    served.dir.write("pipeline.yaml", &pipeline);
    let store = ["--store", &redis.url()];
    let (owner, address) = add_process(&mut served, "serve", "owner", &store);
    assert_eq!(submit(address, 0).status, 200);

    owner.freeze();
    redis.query(&["flushall"]);
    let (newcomer, second_address) = add_process(&mut served, "serve", "newcomer", &store);
    assert_eq!(count(second_address, "ready"), Some(0));
    owner.signal(Signal::SIGCONT);
    wait::until("the item is back", || {
        count(second_address, "ready") == Some(1)
    });
    wait::until(
        "the new process has changed its directory for blobs",
        || {
            let log = newcomer.log().into_iter();
            log.filter(|line| line.contains("called blobs, in this directory"))
                .count()
                == 2
        },
    );

    let path = "/v1/blobs/submitted/1/large";
    let stored = http::call(second_address, "PUT", path, &[], "content").unwrap();
    assert_eq!(stored.status, 201, "{}", stored.text());
    assert_eq!(http::get(address, path).unwrap().text(), "content");
}

#[test]
fn a_copy_is_kept_in_a_file_if_another_process_has_gone_on_without_it() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let (owner, address) = add_process(&mut served, "serve", "owner", &store);
    for id in 0..3 {
        assert_eq!(submit(address, id).status, 200);
    }

    owner.freeze();
    redis.query(&["flushall"]);
    let (_newcomer, second_address) = add_process(&mut served, "serve", "newcomer", &store);
    assert_eq!(submit(second_address, 3).status, 200);
    owner.signal(Signal::SIGCONT);
    wait::until("the first process passes requests on", || {
        count(address, "ready") == Some(1)
    });

    let text = metrics(&owner);
    assert!(text.contains("workqueue_worker_kept_copies 1"), "{text}");
    assert!(
        !text.contains("workqueue_worker_transactions_lost_total 0"),
        "{text}"
    );
    let file = fs::read_dir(served.dir.path("owner"))
        .unwrap()
        .map(|entry| entry.unwrap().path().display().to_string())
        .find(|path| path.contains("kept-queue-"))
        .unwrap();
    wait::until("the status names the file", || {
        readiness(&owner).1.contains(&file)
    });
    assert!(owner.log().iter().any(|line| line.contains(&file)));

    let rescued = format!("redb:{}", served.dir.path("rescued").display());
    let output = program(&["import", &file, "--store", &rescued])
        .output()
        .unwrap();
    assert_eq!(
        summary(&output),
        ("items=3".to_owned(), Some(0)),
        "{output:?}"
    );
    fs::remove_file(file).unwrap();
    assert!(metrics(&owner).contains("workqueue_worker_kept_copies 0"));
}

#[test]
fn a_server_that_begins_to_evict_keys_is_not_used_and_the_copy_outlives_its_process() {
    let redis = Redis::start(&[]);
    let mut served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let mut queue = served.start("serve", "queue", &store);
    for id in 0..5 {
        assert_eq!(submit(served.at, id).status, 200);
    }

    redis.query(&["config", "set", "maxmemory-policy", "allkeys-lru"]);
    wait::until("the process says why it is not ready", || {
        let (status, text) = readiness(&queue);
        status == 503 && text.contains("maxmemory-policy")
    });
    let refusal = submit(served.at, 5);
    assert_eq!(refusal.status, 503);
    assert!(
        refusal.text().contains("maxmemory-policy"),
        "{}",
        refusal.text()
    );

    // The server evicts the records, and keeps the description.
    let evict = "for number = 0, 255 do redis.call('DEL', '{workqueue}:records:' .. number) end";
    redis.query(&["eval", evict, "0"]);
    queue.kill();
    // The test need not wait for the end of the lease.
    redis.query(&["hset", QUEUE_KEY, "until_ms", "1"]);
    redis.query(&["config", "set", "maxmemory-policy", "volatile-lru"]);

    // Another process comes first, and finds that records are missing.
    let (newcomer, address) = add_process(&mut served, "serve", "newcomer", &store);
    wait::until("the log names the loss", || {
        newcomer
            .log()
            .into_iter()
            .any(|line| line.contains("has evicted records"))
    });
    assert!(!metrics(&newcomer).contains("workqueue_worker_transactions_lost_total 0"));

    let (restarted, _) = add_process(&mut served, "serve", "queue", &store);
    stop(restarted);
    wait::until("the items are back", || count(address, "ready") == Some(5));
    served.at = address;
    assert_whole(&served, 5);
}
