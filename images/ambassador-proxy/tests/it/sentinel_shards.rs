//! Tests pools whose shards each have a primary that a real Sentinel manages.

use std::fs;

use testing::redis::Redis;

use crate::sentinel::{LoneSentinel, local, monitor};
use crate::support::{Client, Nutcracker, Proxy, free_port, run, wait_until};

/// The order of the names differs from that of the file and from that of the primaries.
const SHARDS: &str = "'one:3 zulu', two, 'three:2 alpha'";
const NAMES: [&str; 3] = ["zulu", "two", "alpha"];
const WEIGHTS: [u32; 3] = [3, 1, 2];

struct Shards {
    primaries: [Redis; 3],
    /// Follows the first primary.
    replica: Redis,
    sentinel: LoneSentinel,
    /// The port of the pool.
    port: u16,
}

impl Shards {
    fn start() -> Shards {
        let primaries = [(); 3].map(|()| Redis::start(&[]));
        let replica = primaries[0].replica(&[]);
        let sentinel = LoneSentinel::start("one", &local(&primaries[0]), 0, "");
        monitor(sentinel.port, "two", &primaries[1]);
        monitor(sentinel.port, "three", &primaries[2]);
        Shards {
            primaries,
            replica,
            sentinel,
            port: free_port(),
        }
    }

    fn pool(&self, shards: &str, lines: &str) -> String {
        format!(
            "db:\n  listen: 127.0.0.1:{}\n  redis: true\n  servers: [127.0.0.1:{}]\n  \
             sentinel_shards: [{shards}]\n{lines}",
            self.port, self.sentinel.port
        )
    }

    /// Replaces all data by the [`keys`], as nutcracker places them.
    fn fill(&self, lines: &str) {
        let mut servers = Vec::new();
        for ((primary, name), weight) in self.primaries.iter().zip(NAMES).zip(WEIGHTS) {
            primary.query(&["flushall"]);
            servers.push(format!("   - 127.0.0.1:{}:{weight} {name}\n", primary.port));
        }
        let port = free_port();
        let servers = servers.concat();
        let config =
            format!("db:\n  listen: 127.0.0.1:{port}\n  redis: true\n{lines}  servers:\n{servers}");
        let _nutcracker = Nutcracker::start(&config);
        let mut client = Client::connect(port);
        for key in keys() {
            assert_eq!(client.query(&["SET", &key, "1"]), "+OK\r\n");
        }
    }

    fn key_on(&self, shard: usize) -> String {
        self.primaries[shard].query(&["randomkey"])
    }

    fn assert_all_keys_are_found(&self) {
        let mut client = Client::connect(self.port);
        for key in keys() {
            assert_eq!(client.query(&["EXISTS", &key]), ":1\r\n", "{key}");
        }
    }

    /// Promotes the replica, and calls `meanwhile` until that gets the writes of its shard.
    fn fail_over(&self, key: &str, mut meanwhile: impl FnMut()) {
        wait_until("the failover begins", || {
            Client::query_once(self.sentinel.port, &["SENTINEL", "FAILOVER", "one"]) == "+OK\r\n"
        });
        wait_until("the new primary gets the writes", || {
            meanwhile();
            self.replica.is_primary()
                && Client::query_once(self.port, &["SET", key, "new"]) == "+OK\r\n"
                && self.replica.query(&["get", key]) == "new"
        });
    }

    fn wait_for_replication(&self) {
        wait_until("the replica has all keys", || {
            self.replica.query(&["dbsize"]) == self.primaries[0].query(&["dbsize"])
        });
    }
}

fn keys() -> impl Iterator<Item = String> {
    (0..300).map(|number| format!("{number}:{{{}:user}}", number * 7919))
}

#[test]
fn keys_are_served_and_located_where_nutcracker_stores_them() {
    let shards = Shards::start();
    for lines in [
        "",
        "  distribution: modula\n",
        "  hash: murmur\n  hash_tag: '{}'\n",
    ] {
        shards.fill(lines);
        let proxy = Proxy::start(&shards.pool(SHARDS, lines), &[]);
        shards.assert_all_keys_are_found();

        for (primary, name) in shards.primaries.iter().zip(NAMES) {
            let keys = primary.query(&["keys", "*"]).replace('\n', " ");
            let arguments = format!("locate -c nutcracker.yml --pool db --json {keys}");
            let output = run(&arguments, proxy.file.parent().unwrap()).stdout;
            let located = output.matches(&format!("\"label\":\"{name}\"")).count();
            assert_eq!(located.to_string(), primary.query(&["dbsize"]), "{output}");
        }
    }
}

#[test]
fn a_failover_moves_no_key_and_spares_the_clients_of_other_shards() {
    for lines in ["", "  disconnect_on_server_loss: true\n"] {
        let mut shards = Shards::start();
        shards.fill("");
        shards.wait_for_replication();
        let _proxy = Proxy::start(&shards.pool(SHARDS, lines), &[]);
        let [failing_key, key, list] = [0, 1, 2].map(|shard| shards.key_on(shard));
        let [mut reader, mut watcher, mut blocked] = [(); 3].map(|()| Client::connect(shards.port));
        assert_eq!(reader.query(&["EXISTS", &failing_key]), ":1\r\n");
        assert_eq!(watcher.query(&["WATCH", &key]), "+OK\r\n");
        blocked.query(&["DEL", &list]);
        blocked.send(format!("BLPOP {list} 0\r\n").as_bytes());
        wait_until("the Sentinel knows the replica", || {
            Client::query_once(shards.sentinel.port, &["SENTINEL", "REPLICAS", "one"])
                .starts_with("*1")
        });

        shards.primaries[0].kill();
        let reply = Client::query_once(shards.port, &["GET", &failing_key]);
        assert_eq!(reply.starts_with("-ERR"), lines.is_empty(), "{reply}");
        shards.fail_over(&failing_key, || {
            assert_eq!(reader.query(&["GET", &key]), "$1\r\n1\r\n");
        });

        assert_eq!(reader.query(&["RPUSH", &list, "job", "next"]), ":2\r\n");
        assert!(blocked.resp().unwrap().ends_with(b"job\r\n"));
        watcher.query(&["MULTI"]);
        watcher.query(&["INCR", &key]);
        assert_eq!(watcher.query(&["EXEC"]), "*1\r\n:2\r\n");
        shards.assert_all_keys_are_found();
    }
}

#[test]
fn a_shard_that_a_reload_adds_is_found_and_followed() {
    let shards = Shards::start();
    shards.fill("");
    shards.wait_for_replication();
    let proxy = Proxy::start(&shards.pool("two, 'three:2 alpha'", ""), &[]);
    let key = shards.key_on(0);
    let mut client = Client::connect(shards.port);
    assert_eq!(client.query(&["EXISTS", &key]), ":0\r\n");

    fs::write(&proxy.file, shards.pool(SHARDS, "")).unwrap();
    let response = proxy.post("/mgmt/v1/reload");
    assert!(response.text().contains("would move 55.4 % of the keys"));
    assert_eq!(proxy.post("/mgmt/v1/reload?force=true").status, 200);
    assert_eq!(client.query(&["EXISTS", &key]), ":1\r\n");

    shards.fail_over(&key, || {});
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    assert_eq!(client.query(&["GET", &key]), "$3\r\nnew\r\n");
    shards.assert_all_keys_are_found();
}

#[test]
fn a_primary_that_the_sentinel_does_not_know_fails_only_its_own_keys() {
    let shards = Shards::start();
    shards.fill("");
    let proxy = Proxy::start(&shards.pool(&SHARDS.replace("three", "late"), ""), &[]);
    let mut client = Client::connect(shards.port);
    let key = shards.key_on(2);

    let reply = client.query(&["EXISTS", &key]);
    assert!(
        reply.contains("no Sentinel has named the primary"),
        "{reply}"
    );
    assert_eq!(client.query(&["EXISTS", &shards.key_on(1)]), ":1\r\n");
    proxy.wait_for_log(&["knows no primary with the name", "late"]);

    monitor(shards.sentinel.port, "late", &shards.primaries[2]);
    wait_until("the primary is found", || {
        client.query(&["EXISTS", &key]) == ":1\r\n"
    });
}
