//! Tests `read_from_replicas`. The statistics of the real servers show which of them has served a read.

use std::time::{Duration, Instant};

use cache_protocol::commands;
use testing::Signal;
use testing::redis::Redis;

use crate::own_connections::query;
use crate::sentinel::{LoneSentinel, local, monitor};
use crate::support::{Client, Cluster, Proxy, free_port, wait_until};

/// With these options, a server can reload its data slowly, and replies meanwhile.
const OPTIONS: [[&str; 2]; 3] = [
    ["--enable-debug-command", "yes"],
    ["--loading-process-events-interval-bytes", "1024"],
    ["--rdbcompression", "no"],
];
const KINDS: [Kind; 3] = [Kind::Sentinel, Kind::SentinelShards, Kind::Cluster];
/// With two shards, each has one of these keys.
const KEYS: [&str; 2] = ["a", "b"];
/// Long enough for several health checks, each of which could wrongly return to a replica.
const OUTAGE: Duration = Duration::from_secs(3);
const VALUE: &str = "$1\r\n1\r\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Sentinel,
    SentinelShards,
    Cluster,
}

/// A pool without a timeout that has the [`KEYS`]. Replica `n` follows primary `n`.
struct Setting {
    primaries: Vec<Redis>,
    replicas: Vec<Redis>,
    client: Client,
    port: u16,
    sentinel: Option<LoneSentinel>,
    _proxy: Proxy,
}

impl Setting {
    /// Returns when all replicas serve reads.
    fn start(kind: Kind) -> Setting {
        println!("{kind:?}");
        let options = OPTIONS.as_flattened();
        let mut primaries: Vec<Redis>;
        let replicas;
        let mut sentinel = None;
        if kind == Kind::Cluster {
            // `CLUSTER SLOTS` lists a replica only after it has received something.
            let timing = ["--repl-ping-replica-period", "1"];
            let cluster = Cluster::start(Redis::start, 2, 2, None, &[options, &timing].concat());
            primaries = cluster.nodes.into_iter().map(|node| node.redis).collect();
            replicas = primaries.split_off(2);
            wait_until("the cluster lists the replicas", || {
                primaries[0]
                    .query(&["cluster", "slots"])
                    .matches("127.0.0.1")
                    .count()
                    == 4
            });
        } else {
            let shards = if kind == Kind::Sentinel { 1 } else { 2 };
            primaries = (0..shards).map(|_| Redis::start(options)).collect();
            replicas = primaries.iter().map(|it| it.replica(options)).collect();
            sentinel = Some(start_sentinel(&primaries));
        }

        let seed = sentinel.as_ref().map_or(primaries[0].port, |it| it.port);
        let keys = match kind {
            Kind::Sentinel => "sentinel: one",
            Kind::SentinelShards => "sentinel_shards: [one, two], distribution: modula",
            Kind::Cluster => "cluster: true",
        };
        let port = free_port();
        let config = format!(
            "db: {{listen: '127.0.0.1:{port}', redis: true, servers: ['127.0.0.1:{seed}'], {keys}, \
             read_from_replicas: true, keyspace_commands: true}}"
        );
        let proxy = Proxy::start(&config, &[]);
        let mut client = Client::connect(port);
        for key in KEYS {
            assert_eq!(client.query(&["SET", key, "1"]), "+OK\r\n");
        }
        let mut setting = Setting {
            primaries,
            replicas,
            client,
            port,
            sentinel,
            _proxy: proxy,
        };
        setting.wait_for_replication();
        setting.read_until_replicas_serve();
        setting
    }

    fn wait_for_replication(&self) {
        for (primary, replica) in self.primaries.iter().zip(&self.replicas) {
            wait_until("the replica has all keys", || {
                replica.query(&["dbsize"]) == primary.query(&["dbsize"])
            });
        }
    }

    /// Checks a pipeline of reads, on the lasting connection and on a new one.
    fn read(&mut self) {
        let both = format!("*2\r\n{VALUE}{VALUE}");
        for client in [&mut self.client, &mut Client::connect(self.port)] {
            client.send(b"GET a\r\nMGET a b\r\nGET b\r\n");
            for expected in [VALUE, &both, VALUE] {
                assert_eq!(String::from_utf8(client.resp().unwrap()).unwrap(), expected);
            }
        }
    }

    fn read_until_replicas_serve(&mut self) {
        wait_until("only the replicas serve reads", || {
            let primary_calls = calls(&self.primaries, "get");
            let replica_calls = calls(&self.replicas, "get");
            self.read();
            calls(&self.primaries, "get") == primary_calls
                && calls(&self.replicas, "get") > replica_calls
        });
    }

    fn read_during_outage(&mut self) {
        let started = Instant::now();
        wait_until("the outage is over", || {
            self.read();
            started.elapsed() > OUTAGE
        });
    }
}

fn start_sentinel(primaries: &[Redis]) -> LoneSentinel {
    let sentinel = LoneSentinel::start("one", &local(&primaries[0]), 0, "");
    if let Some(second) = primaries.get(1) {
        monitor(sentinel.port, "two", second);
    }
    wait_until("the Sentinel knows the replicas", || {
        Client::query_once(sentinel.port, &["INFO", "sentinel"])
            .matches("slaves=1")
            .count()
            == primaries.len()
    });
    sentinel
}

fn number_after(info: &str, prefix: &str) -> u64 {
    info.lines()
        .find_map(|line| line.strip_prefix(prefix))
        .map_or(0, |it| it.split(',').next().unwrap().parse().unwrap())
}

/// How often these servers have executed a command.
fn calls(servers: &[Redis], command: &str) -> u64 {
    let prefix = format!("cmdstat_{command}:calls=");
    servers
        .iter()
        .map(|it| Client::query_once(it.port, &["INFO", "commandstats"]))
        .map(|info| number_after(&info, &prefix))
        .sum()
}

fn assert_only_plain_reads_reach_replicas(kind: Kind) {
    let mut setting = Setting::start(kind);
    let client = &mut setting.client;
    for (line, reply) in [
        ("MULTI", "+OK\r\n"),
        ("STRLEN a", "+QUEUED\r\n"),
        ("EXEC", "*1\r\n:1\r\n"),
        ("WATCH a", "+OK\r\n"),
        ("STRLEN a", ":1\r\n"),
        ("STRLEN b", ":1\r\n"),
        ("UNWATCH", "+OK\r\n"),
    ] {
        assert_eq!(query(client, line), reply, "{line}");
    }
    client.send(b"SET a 1\r\nSTRLEN a\r\n");
    assert_eq!(client.resp().unwrap(), b"+OK\r\n");
    assert_eq!(client.resp().unwrap(), b":1\r\n");
    assert_eq!(calls(&setting.replicas, "strlen"), 0);
    query(client, "STRLEN a");
    assert_eq!(calls(&setting.replicas, "strlen"), 1);

    let mut cursor = "0".to_owned();
    let mut found = 0;
    wait_until("the scan ends", || {
        let page = client.query(&["SCAN", &cursor]);
        found += page.lines().filter(|line| KEYS.contains(line)).count();
        page.lines().nth(2).unwrap().clone_into(&mut cursor);
        cursor == "0"
    });
    assert_eq!(found, KEYS.len());
    assert!(query(client, "KEYS *").starts_with("*2\r\n"));
    assert_eq!(query(client, "DBSIZE"), ":2\r\n");
    assert_eq!(query(client, "FLUSHDB"), "+OK\r\n");
    assert_eq!(query(client, "DBSIZE"), ":0\r\n");
    for command in ["scan", "keys"] {
        assert_eq!(calls(&setting.replicas, command), 0);
    }
}

#[test]
fn only_plain_reads_reach_the_replicas_that_a_sentinel_names() {
    assert_only_plain_reads_reach_replicas(Kind::Sentinel);
    assert_only_plain_reads_reach_replicas(Kind::SentinelShards);
}

#[test]
fn only_plain_reads_reach_the_replicas_of_a_cluster() {
    assert_only_plain_reads_reach_replicas(Kind::Cluster);
}

#[test]
fn reads_survive_a_killed_replica() {
    for mut setting in KINDS.into_iter().map(Setting::start) {
        setting.replicas[0].kill();
        setting.read();
        setting.read();

        setting.replicas[0].restart();
        setting.read_until_replicas_serve();
    }
}

#[test]
fn reads_survive_a_frozen_replica() {
    for mut setting in KINDS.into_iter().map(Setting::start) {
        setting.replicas[0].process().freeze();
        setting.read();
        setting.read();

        setting.replicas[0].process().signal(Signal::SIGCONT);
        setting.read_until_replicas_serve();
    }
}

#[test]
fn reads_survive_a_loading_replica() {
    for mut setting in KINDS.into_iter().map(Setting::start) {
        let replica = &setting.replicas[0];
        assert_eq!(
            replica.query(&["debug", "populate", "3000", "filler", "1024"]),
            "OK"
        );
        assert_eq!(
            replica.query(&["config", "set", "key-load-delay", "20000"]),
            "OK"
        );
        let mut operator = Client::connect(replica.port);
        operator.send(b"DEBUG RELOAD\r\n");
        wait_until("the replica loads", || {
            replica.query(&["ping"]).contains("LOADING")
        });
        setting.read_during_outage();

        setting.replicas[0].query(&["config", "set", "key-load-delay", "0"]);
        setting.read_until_replicas_serve();
    }
}

#[test]
fn reads_survive_a_replica_that_has_never_synchronized() {
    for mut setting in KINDS.into_iter().map(Setting::start) {
        setting.primaries[0].query(&["acl", "setuser", "default", "-psync", "-sync"]);
        setting.replicas[0].restart();
        wait_until("the replica is empty", || {
            setting.replicas[0].query(&["dbsize"]) == "0"
        });
        setting.read_during_outage();

        // After `SYNC`, a replica has no offset, so a cluster would not list it.
        setting.primaries[0].query(&["acl", "setuser", "default", "+psync"]);
        setting.read_until_replicas_serve();
    }
}

#[test]
fn reads_survive_the_promotion_of_their_replica() {
    for mut setting in [Kind::SentinelShards, Kind::Cluster]
        .into_iter()
        .map(Setting::start)
    {
        if let Some(sentinel) = &setting.sentinel {
            wait_until("the failover begins", || {
                Client::query_once(sentinel.port, &["SENTINEL", "FAILOVER", "one"]) == "+OK\r\n"
            });
        } else {
            testing::redis::take_over(setting.replicas[0].port, || {
                setting.read();
            });
        }
        wait_until("the former primary follows", || {
            setting.read();
            setting.primaries[0].follows()
        });

        std::mem::swap(&mut setting.primaries[0], &mut setting.replicas[0]);
        setting.read_until_replicas_serve();
    }
}

#[test]
fn servers_mark_every_command_for_replicas_as_read_only() {
    let servers = [Redis::start(&[]), Redis::valkey(&[])];
    let mut unknown = Vec::new();
    for command in commands::all().filter(|it| it.suits_replicas) {
        let infos: Vec<String> = servers
            .iter()
            .map(|it| Client::query_once(it.port, &["COMMAND", "INFO", command.name]))
            .filter(|info| info != "*1\r\n$-1\r\n")
            .collect();
        if infos.is_empty() {
            unknown.push(command.name);
        }
        for info in infos {
            assert!(info.contains("+readonly\r\n"), "{info}");
            assert!(!info.contains("+blocking\r\n"), "{info}");
        }
    }

    // These commands need Redis 7.4 or Valkey 9.
    let recent = ["hexpiretime", "hpexpiretime", "hpttl", "httl"];
    println!("unknown to both servers: {unknown:?}");
    assert!(unknown.iter().all(|name| recent.contains(name)));
}
