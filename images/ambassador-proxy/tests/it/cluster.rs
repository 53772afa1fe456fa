//! Tests that a plain client can use a real Redis Cluster of six nodes while the cluster changes.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use routing::slots::slot_of;
use testing::redis::Redis;

use crate::support::{Client, Cluster, Node, Proxy, free_port, request, wait_until};

/// Keys with the first of these tags are on the first node at the start. The others are on the second and third.
const TAGS: [&str; 3] = ["b", "c", "a"];
const LISTS_PER_TAG: usize = 4;

/// A client that appends the number of each round to all lists, with pipelines.
#[derive(Default)]
struct Writer {
    rounds: AtomicUsize,
    must_stop: AtomicBool,
}

#[test]
fn redis_cluster_under_load() {
    changes_cause_no_errors_and_no_loss(Redis::start);
}

#[test]
fn valkey_cluster_under_load() {
    changes_cause_no_errors_and_no_loss(Redis::valkey);
}

fn changes_cause_no_errors_and_no_loss(start: fn(&[&str]) -> Redis) {
    // The test begins the failover itself, so a busy machine cannot cause one.
    let options = [
        "--cluster-node-timeout",
        "120000",
        "--enable-debug-command",
        "yes",
    ];
    let mut cluster = Cluster::start(start, 3, 3, None, &options);
    let port = free_port();
    let keys = "  split_transactions: true\n  keyspace_commands: true\n";
    let proxy = Proxy::start(&cluster.pool(port, keys), &[]);
    let mut client = Client::connect(port);
    let mut blocked = Client::connect(port);
    blocked.send(&request(&["BLPOP", "{b}jobs", "0"]));

    let writer = Writer::default();
    writer.run_during(port, || {
        move_slot(&cluster, TAGS[0], 0, 1, &writer);
        let added = cluster.add_node();
        move_slot(&cluster, TAGS[2], 2, added, &writer);
    });
    assert!(proxy.metric("ambassador_proxy_redirects_total") > 0.0);
    assert_eq!(client.query(&["RPUSH", "{b}jobs", "j"]), ":1\r\n");
    assert_eq!(blocked.resp().unwrap(), request(&["{b}jobs", "j"]));

    // The replica has to have all writes, because Redis loses the others.
    let digest = |node: usize| cluster.nodes[node].redis.query(&["debug", "digest"]);
    wait_until("the replica has all writes", || digest(1) == digest(4));
    wait_until("all nodes know which slots have moved", || {
        let knows = |node: &Node| {
            let slots = node.redis.query(&["cluster", "slots"]);
            let moved = [TAGS[0], TAGS[2]].map(|tag| slot_of(tag.as_bytes()).to_string());
            moved
                .iter()
                .all(|slot| slots.lines().any(|line| line == slot))
        };
        cluster.nodes.iter().all(knows)
    });
    cluster.nodes[1].redis.kill();
    assert!(client.query(&["LLEN", "{c}0"]).starts_with("-ERR "));
    cluster.nodes[4].order(&["cluster", "failover", "takeover"]);
    wait_until("the replica serves the slots", || {
        client.query(&["LLEN", "{c}0"]).starts_with(':')
    });
    // With the long timeout, no node would notice in time that this one has failed.
    let killed = cluster.nodes.remove(1);
    for node in &cluster.nodes {
        wait_until("the node knows of the failover", || {
            !node.redis.query(&["cluster", "slots"]).contains(&killed.id)
        });
    }
    for node in &cluster.nodes {
        // The reply is an error if another node has passed the order on already.
        node.redis.query(&["cluster", "forget", &killed.id]);
    }
    wait_until("the proxy forgets it too", || {
        client.query(&["DBSIZE"]).starts_with(':')
    });
    writer.run_during(port, || writer.wait_for_rounds());

    let rounds: Vec<String> = (0..writer.rounds.load(SeqCst))
        .map(|round| round.to_string())
        .collect();
    let rounds: Vec<&str> = rounds
        .iter()
        .flat_map(|round| [round.as_str(); 2])
        .collect();
    for list in lists() {
        let found = client.query(&["LRANGE", &list, "0", "-1"]);
        assert!(found.as_bytes() == request(&rounds), "{list}: {found:?}");
    }
    assert_eq!(scan(&mut client, "{?}[0-9]"), lists());
}

fn lists() -> Vec<String> {
    let names = |tag| (0..LISTS_PER_TAG).map(move |number| format!("{{{tag}}}{number}"));
    let mut lists: Vec<String> = TAGS.into_iter().flat_map(names).collect();
    lists.sort();
    lists
}

/// Moves the slot of a tag key by key, as `redis-cli --cluster reshard` does.
fn move_slot(cluster: &Cluster, tag: &str, from: usize, to: usize, writer: &Writer) {
    let slot = slot_of(tag.as_bytes()).to_string();
    let source = &cluster.nodes[from];
    let target = &cluster.nodes[to];
    target.order(&["cluster", "setslot", &slot, "importing", &source.id]);
    source.order(&["cluster", "setslot", &slot, "migrating", &target.id]);

    let port = target.port.to_string();
    let keys = source
        .redis
        .query(&["cluster", "getkeysinslot", &slot, "100"]);
    let (values, lists): (Vec<&str>, Vec<&str>) = keys.lines().partition(|key| key.contains('v'));
    let migrate = |key| source.order(&["migrate", "127.0.0.1", &port, key, "0", "60000"]);
    for list in lists {
        migrate(list);
        writer.wait_for_rounds();
    }
    // Between these two, the writer's `MSET` finds its keys on two nodes, and has to wait.
    for value in values {
        migrate(value);
    }

    for node in [target, source] {
        node.order(&["cluster", "setslot", &slot, "node", &target.id]);
    }
    writer.wait_for_rounds();
}

/// All keys that match a pattern, sorted.
fn scan(client: &mut Client, pattern: &str) -> Vec<String> {
    let mut keys = Vec::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = client.query(&["SCAN", &cursor, "MATCH", pattern, "COUNT", "3"]);
        let mut strings = reply.lines().filter(|line| !line.starts_with(['*', '$']));
        cursor = strings.next().unwrap().to_owned();
        keys.extend(strings.map(str::to_owned));
        if cursor == "0" {
            keys.sort();
            keys.dedup();
            return keys;
        }
    }
}

impl Writer {
    fn run_during(&self, port: u16, changes: impl FnOnce()) {
        self.must_stop.store(false, SeqCst);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut client = Client::connect(port);
                while !self.must_stop.load(SeqCst) {
                    self.write_round(&mut client);
                }
            });
            let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                self.wait_for_rounds();
                changes();
            }));
            self.must_stop.store(true, SeqCst);
            result.unwrap();
        });
    }

    /// Appends the number of the round twice to each list: alone, and in a transaction over all slots.
    fn write_round(&self, client: &mut Client) {
        let round = self.rounds.load(SeqCst).to_string();
        let append = |list: &String| request(&["RPUSH", list, &round]);
        let appends: Vec<Vec<u8>> = lists().iter().map(append).collect();

        let mut pipeline = appends.clone();
        pipeline.push(request(&[
            "MSET", "{b}v1", &round, "{a}v1", &round, "{b}v2", &round,
        ]));
        pipeline.push(request(&["MGET", "{b}v2", "{a}v1"]));
        client.send(&pipeline.concat());
        for _ in 0..pipeline.len() - 1 {
            let reply = client.resp().unwrap();
            assert!(reply[0] != b'-', "{}", reply.escape_ascii());
        }
        assert_eq!(client.resp().unwrap(), request(&[&round, &round]));

        // One list of each tag is in each transaction, because keys of one slot would wait for the end of its move.
        for number in 0..LISTS_PER_TAG {
            assert_eq!(client.query(&["MULTI"]), "+OK\r\n");
            for tag in TAGS {
                let list = format!("{{{tag}}}{number}");
                assert_eq!(client.query(&["RPUSH", &list, &round]), "+QUEUED\r\n");
            }
            let reply = client.query(&["EXEC"]);
            assert_eq!(reply.matches("\n:").count(), TAGS.len(), "{reply:?}");
        }
        self.rounds.fetch_add(1, SeqCst);
    }

    /// Waits until a whole round has begun and ended.
    fn wait_for_rounds(&self) {
        let enough = self.rounds.load(SeqCst) + 2;
        wait_until("the writer goes on", || self.rounds.load(SeqCst) >= enough);
    }
}
