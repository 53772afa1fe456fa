//! A queue on a Redis Cluster whose nodes fail and hand over their keys, while items are submitted and processed.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::thread;

use testing::redis::Cluster;
use testing::{Signal, wait};

use super::{COPY, QUEUE_KEY, assert_whole, count, expected_results, submit};
use crate::harness::Served;

/// The client waits while this number of items is unfinished.
const UNFINISHED_MAX: u64 = 10;

/// A client that submits one item after the other, and repeats each until it is confirmed.
#[derive(Default)]
struct Client {
    confirmed: AtomicU32,
    must_stop: AtomicBool,
}

/// Stops the client when the faults are over, also after a panic.
struct StopOnDrop<'a>(&'a Client);

impl Client {
    fn run(&self, served: &Served) {
        while !self.must_stop.load(Ordering::Relaxed) {
            let id = self.confirmed.load(Ordering::Relaxed);
            wait::until("an item is confirmed", || {
                let has_room =
                    count(served.at, "ready").is_some_and(|ready| ready < UNFINISHED_MAX);
                has_room && submit(served.at, id).status == 200
            });
            self.confirmed.store(id + 1, Ordering::Relaxed);
        }
    }

    /// Waits until the queue has confirmed further items.
    fn wait_for_progress(&self, after: &str) {
        let before = self.confirmed.load(Ordering::Relaxed);
        wait::until(&format!("items are confirmed after {after}"), || {
            self.confirmed.load(Ordering::Relaxed) > before + 3
        });
    }
}

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.must_stop.store(true, Ordering::Relaxed);
    }
}

/// Kills the primary of the queue while its replica lags, and lets it come back as a replica.
fn kill_primary(cluster: &mut Cluster) {
    cluster.wait_until_whole();
    let primary = cluster.primary_of(QUEUE_KEY);
    let replica = cluster.replica_of(primary);

    // A paused replica would still find the latest changes in its socket, so its connection is closed.
    cluster.nodes[replica].process().freeze();
    cluster.nodes[primary].query(&["client", "kill", "type", "replica"]);
    let version = |cluster: &Cluster| cluster.nodes[primary].query(&["hget", QUEUE_KEY, "version"]);
    let replicated = version(cluster);
    wait::until("the primary is ahead of its replica", || {
        // With `wait:1`, the queue has stopped if its last transaction has already missed the replica.
        let is_waiting = cluster.nodes[primary]
            .query(&["client", "list"])
            .contains("flags=b");
        is_waiting || version(cluster) != replicated
    });

    cluster.nodes[primary].kill();
    cluster.nodes[replica].process().signal(Signal::SIGCONT);
    assert_eq!(cluster.primary_of(QUEUE_KEY), replica);
    cluster.nodes[primary].restart();
}

fn fail_over(cluster: &Cluster) {
    cluster.wait_until_whole();
    let replica = &cluster.nodes[cluster.replica_of(cluster.primary_of(QUEUE_KEY))];
    testing::redis::take_over(replica.port, || ());
}

fn survives_all_faults(durability: &str) {
    let mut cluster = Cluster::start();
    let served = Served::new(COPY);
    let store = ["--store", &cluster.url(), "--redis-durability", durability];
    let mut queue = served.start("serve", "queue", &store);
    let _worker = served.start("work", "worker", &["--jobs", "2"]);
    let cut_off = served.start("work", "cut-off", &["--jobs", "1"]);

    let client = Client::default();
    thread::scope(|scope| {
        scope.spawn(|| client.run(&served));
        let _stop = StopOnDrop(&client);
        client.wait_for_progress("the start");

        cut_off.freeze();
        cluster.move_slot(QUEUE_KEY);
        client.wait_for_progress("the keys have moved");

        for node in &cluster.nodes {
            assert_eq!(node.query(&["script", "flush"]), "OK");
        }
        client.wait_for_progress("the scripts were removed");

        fail_over(&cluster);
        client.wait_for_progress("a planned failover");

        let primary = &cluster.nodes[cluster.primary_of(QUEUE_KEY)];
        primary.query(&["config", "set", "maxmemory", "1"]);
        wait::until("the items finish while the memory is full", || {
            count(served.at, "ready") == Some(0)
        });
        primary.query(&["config", "set", "maxmemory", "0"]);
        client.wait_for_progress("the memory was full");

        kill_primary(&mut cluster);
        cut_off.signal(Signal::SIGCONT);
        client.wait_for_progress("the primary was killed");
    });

    let confirmed = client.confirmed.into_inner();
    wait::until("all confirmed items are done", || {
        count(served.at, "done") == Some(confirmed.into())
    });
    assert_eq!(served.dir.files("results"), expected_results(confirmed));

    // Another process only has what is in the cluster.
    queue.signal(Signal::SIGTERM);
    queue.end();
    let _successor = served.start("serve", "successor", &store);
    wait::until("the next process serves the queue", || {
        count(served.at, "done") == Some(confirmed.into())
    });
    assert_whole(&served, confirmed);
    for node in &cluster.nodes {
        assert!(!node.query(&["info", "errorstats"]).contains("CROSSSLOT"));
    }
}

#[test]
fn nothing_is_lost_if_a_replica_confirms_each_change() {
    survives_all_faults("wait:1");
}

#[test]
fn changes_that_a_replica_has_missed_are_written_again() {
    survives_all_faults("async");
}
