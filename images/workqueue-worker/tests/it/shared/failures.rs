//! A single Redis server that crashes, is away, is full, or loses keys.

use serde_json::json;
use testing::redis::Redis;
use testing::{Child, Signal, http, wait};

use super::{COPY, assert_whole, count, expected_results, metrics, stderr, stop, submit};
use crate::harness::Served;

const LOST: &str = "workqueue_worker_transactions_lost_total";

/// Stops a process, and starts another one, which only has what is on the server.
fn replace(process: Child, served: &Served, store: &[&str]) -> Child {
    stop(process);
    served.start("serve", "successor", store)
}

/// The server comes back with an older state, as when a replica takes over that has not received everything.
#[test]
fn transactions_that_the_server_has_lost_are_written_again_after_a_long_outage() {
    let mut redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let queue = served.start("serve", "queue", &store);
    for id in 0..5 {
        assert_eq!(submit(served.at, id).status, 200);
        if id == 1 {
            assert_eq!(redis.query(&["save"]), "OK");
        }
    }

    redis.kill();
    // An autoscaler must never read 0 for a queue that cannot be asked.
    wait::until("the queue reports the outage", || {
        let response = http::get(served.at, "/scale/copy").unwrap();
        assert!(response.status == 503 || response.json()["desired"] == 5);
        response.status == 503
    });
    let probes = queue.address("probe");
    assert_eq!(http::get(probes, "/livez").unwrap().status, 200);
    wait::until("the process is not ready", || {
        http::get(probes, "/readyz").unwrap().status == 503
    });

    redis.restart();
    wait::until("the queue is back", || count(served.at, "ready").is_some());
    assert!(metrics(&queue).contains(&format!("{LOST} 0")));
    let _successor = replace(queue, &served, &store);
    assert_whole(&served, 5);
}

#[test]
fn a_full_server_refuses_new_items_and_lets_the_others_finish() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let queue = served.start("serve", "queue", &store);
    for id in 0..5 {
        assert_eq!(submit(served.at, id).status, 200);
    }

    redis.query(&["config", "set", "maxmemory", "1"]);
    let refusal = submit(served.at, 5);
    assert_eq!(refusal.status, 503);
    assert!(refusal.text().contains("maxmemory"), "{}", refusal.text());

    let _successor = replace(queue, &served, &store);
    let _worker = served.start("work", "worker", &[]);
    wait::until("all items are done", || count(served.at, "done") == Some(5));
    assert_eq!(served.dir.files("results"), expected_results(5));

    redis.query(&["config", "set", "maxmemory", "0"]);
    assert_eq!(submit(served.at, 5).status, 200);
}

#[test]
fn fsck_restores_records_that_another_program_has_changed() {
    let redis = Redis::start(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &redis.url()];
    let queue = served.start("serve", "queue", &store);
    for id in 0..20 {
        assert_eq!(submit(served.at, id).status, 200);
    }
    let items = served.items();

    let hashes = redis.query(&["keys", "{workqueue}:records:*"]);
    let hashes: Vec<&str> = hashes.lines().collect();
    let deleted: u64 = redis.query(&["hlen", hashes[0]]).parse().unwrap();
    redis.query(&["del", hashes[0]]);
    // The fields are binary, so a script chooses one.
    let overwrite = "redis.call('HSET', KEYS[1], redis.call('HKEYS', KEYS[1])[1], 'damaged')";
    redis.query(&["eval", overwrite, "1", hashes[1]]);
    // Only one of the hashes is the right one for this record.
    let add = "for number = 0, 255 do redis.call('HSET', '{workqueue}:records:' .. number, 'istray', '{}') end";
    redis.query(&["eval", add, "0"]);

    let output = served.ask(&["fsck", "--json"]);
    let result: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(
        result,
        json!({"items": 20, "problems": [], "mended": deleted + 2})
    );
    assert!(stderr(&output).contains("were restored"), "{output:?}");

    let _successor = replace(queue, &served, &store);
    assert_eq!(served.items(), items);
    assert_eq!(stderr(&served.ask(&["fsck"])), "");
}

#[test]
fn with_waitaof_a_crash_of_valkey_and_the_queue_loses_nothing() {
    let mut valkey = Redis::valkey(&["--appendonly", "yes", "--appendfsync", "everysec"]);
    let served = Served::new(COPY);
    let store = ["--store", &valkey.url(), "--redis-durability", "waitaof"];
    let mut queue = served.start("serve", "queue", &store);
    for id in 0..3 {
        // A busy disk may take longer than the queue waits.
        wait::until("an item is confirmed", || {
            submit(served.at, id).status == 200
        });
    }
    assert!(
        valkey
            .query(&["info", "commandstats"])
            .contains("cmdstat_waitaof")
    );

    queue.kill();
    valkey.restart();
    let _again = served.start("serve", "queue", &store);
    assert_whole(&served, 3);
}

#[test]
fn with_wait_nothing_is_confirmed_that_no_replica_has() {
    let primary = Redis::start(&[]);
    let replica = primary.replica(&[]);
    let served = Served::new(COPY);
    let store = ["--store", &primary.url(), "--redis-durability", "wait:1"];
    let _queue = served.start("serve", "queue", &store);

    replica.process().freeze();
    // The primary has the item after the first request. The second one must not take that for a confirmation.
    for _ in 0..2 {
        assert_eq!(submit(served.at, 0).status, 503);
    }
    replica.process().signal(Signal::SIGCONT);
    wait::until("the item is confirmed", || {
        submit(served.at, 0).status == 200
    });
    assert_whole(&served, 1);
}
