//! Runs redis-py, Celery and RQ through a restart, a crash and a planned failover, directly and through the proxy.
//!
//! CI runs the first case, the slow tier adds those for `disconnect_on_server_loss`, and `cargo xtask soak` runs all.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use testing::redis::{Cluster, GROUP, Redis, Sentinel, take_over};

use crate::applications::python;
use crate::sentinel::monitor;
use crate::support::{Client, Proxy, free_port, wait_until};

const ALL_CLIENTS: &str = "rq celery redis-py";
/// RQ needs all keys on one server.
const SHARDED_CLIENTS: &str = "celery redis-py counting";
/// Celery cannot use a cluster or shards directly.
const LIBRARY_CLIENTS: &str = "counting";
const DISCONNECTING: &str = "split_transactions: true, disconnect_on_server_loss: true";
const PASSTHROUGH: &str = "passthrough: true";
const SHARED: &str = "split_transactions: true";
/// How long a restarted server is down, so that the first attempts to reconnect fail.
const DOWNTIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    OneServer,
    Sentinel,
    Shards,
    SentinelShards,
    Cluster,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    Restart,
    Crash,
    PlannedFailover,
}

enum Servers {
    Plain(Vec<Redis>),
    Sentinel(Box<Sentinel>),
    /// The group has the clients' keys, and its Sentinel also watches the other shard.
    SentinelShards {
        group: Box<Sentinel>,
        _other: Redis,
    },
    Cluster(Cluster),
}

struct Outcome {
    /// The names of the clients that still work.
    survivors: String,
    /// How many errors redis-py got with its default retries.
    errors: u32,
}

impl Servers {
    fn start(kind: Kind) -> Servers {
        let start = |_| Redis::start(&["--appendonly", "yes"]);
        match kind {
            Kind::OneServer => Servers::Plain((0..1).map(start).collect()),
            Kind::Shards => Servers::Plain((0..3).map(start).collect()),
            Kind::Sentinel => Servers::Sentinel(Box::new(Sentinel::start(None))),
            Kind::SentinelShards => {
                let group = Box::new(Sentinel::start(None));
                let other = Redis::start(&[]);
                monitor(group.port, "other", &other);
                Servers::SentinelShards {
                    group,
                    _other: other,
                }
            }
            Kind::Cluster => Servers::Cluster(Cluster::start()),
        }
    }

    fn direct_url(&self) -> String {
        match self {
            Servers::Plain(servers) => servers[0].url(),
            Servers::Sentinel(group) | Servers::SentinelShards { group, .. } => {
                format!("sentinel://127.0.0.1:{}", group.port)
            }
            Servers::Cluster(cluster) => format!("cluster://127.0.0.1:{}", cluster.nodes[0].port),
        }
    }

    fn pool(&self, listen: u16, keys: &str) -> String {
        let ports_of = |servers: &[Redis]| servers.iter().map(|it| it.port).collect();
        let (ports, kind): (Vec<u16>, _) = match self {
            Servers::Plain(servers) => (ports_of(servers), "hash_tag: '{}'".to_owned()),
            Servers::Sentinel(group) => (vec![group.port], format!("sentinel: {GROUP}")),
            Servers::SentinelShards { group, .. } => {
                let shards = format!("sentinel_shards: [{GROUP} b, other a]");
                (
                    vec![group.port],
                    format!("hash_tag: '{{}}', distribution: modula, {shards}"),
                )
            }
            Servers::Cluster(cluster) => (ports_of(&cluster.nodes), "cluster: true".to_owned()),
        };
        let servers: Vec<String> = ports.iter().map(|it| format!("127.0.0.1:{it}:1")).collect();
        format!(
            "db: {{listen: '127.0.0.1:{listen}', redis: true, servers: {servers:?}, {kind}, {keys}}}"
        )
    }

    /// Disturbs the server that has the clients' keys, and waits until a primary has them again.
    fn disturb(&mut self, event: Event) {
        const KEY: &str = "{celery}counter";
        match self {
            Servers::Plain(servers) => {
                let owner = servers
                    .iter_mut()
                    .find(|it| it.query(&["exists", KEY]) == "1");
                restart(owner.unwrap(), event);
            }
            Servers::Sentinel(group) | Servers::SentinelShards { group, .. } => {
                assert_eq!(group.primary.query(&["exists", KEY]), "1");
                match event {
                    Event::Restart => return restart(&mut group.primary, event),
                    Event::Crash => group.primary.kill(),
                    Event::PlannedFailover => {
                        wait_until("the failover begins", || group.fail_over())
                    }
                }
                wait_for_takeover(&group.primary, &group.replica);
            }
            Servers::Cluster(cluster) => {
                let primary = cluster.primary_of(KEY);
                let replica = cluster.replica_of(primary);
                match event {
                    Event::Restart => restart(&mut cluster.nodes[primary], event),
                    Event::Crash => cluster.nodes[primary].kill(),
                    Event::PlannedFailover => take_over(cluster.nodes[replica].port, || ()),
                }
                if event != Event::Restart {
                    wait_for_takeover(&cluster.nodes[primary], &cluster.nodes[replica]);
                }
            }
        }
    }
}

fn restart(server: &mut Redis, event: Event) {
    if event == Event::Restart {
        server.query(&["shutdown", "save"]);
    }
    server.kill();
    let stopped = Instant::now();
    wait_until("the downtime is over", || stopped.elapsed() > DOWNTIME);
    server.restart();
}

fn wait_for_takeover(primary: &Redis, replica: &Redis) {
    wait_until("the replica is promoted", || replica.is_primary());
    wait_until("the former primary has stepped down", || {
        !primary.is_primary()
    });
}

/// Runs the clients through the event, behind a pool with these `keys` or else on a direct connection.
/// `None` if the clients cannot be installed.
fn run(kind: Kind, event: Event, keys: Option<&str>) -> Option<Outcome> {
    let mut python = python("failover.py")?;
    let mut servers = Servers::start(kind);
    let port = free_port();
    let proxy = keys.map(|keys| Proxy::start(&servers.pool(port, keys), &[]));
    let url = match proxy {
        Some(_) => format!("redis://127.0.0.1:{port}"),
        None => servers.direct_url(),
    };
    let names = match kind {
        Kind::OneServer | Kind::Sentinel => ALL_CLIENTS,
        _ if proxy.is_some() => SHARDED_CLIENTS,
        _ => LIBRARY_CLIENTS,
    };
    let mut clients = python
        .env("REDIS_URL", url)
        .env("SENTINEL_NAME", GROUP)
        .env("CLIENTS", names)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(clients.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "ready");

    servers.disturb(event);

    // This closes the standard input of the script.
    assert!(clients.wait().unwrap().success());
    let survivors = lines.next().unwrap().unwrap();
    let errors = lines.next().unwrap().unwrap().parse().unwrap();
    println!(
        "{kind:?}, {event:?}, {}: {errors} errors, survivors: {survivors}",
        keys.unwrap_or("direct")
    );
    Some(Outcome { survivors, errors })
}

#[test]
fn clients_that_survive_directly_survive_behind_the_proxy() {
    let cases = [
        (Kind::OneServer, Event::Restart, &[PASSTHROUGH][..]),
        (Kind::OneServer, Event::Crash, &[PASSTHROUGH]),
        (Kind::Sentinel, Event::Restart, &[PASSTHROUGH, SHARED]),
        (Kind::Sentinel, Event::Crash, &[PASSTHROUGH, SHARED]),
        (
            Kind::Sentinel,
            Event::PlannedFailover,
            &[PASSTHROUGH, SHARED],
        ),
    ];
    for &(kind, event, pools) in &cases[..testing::rng::amount(1, cases.len())] {
        let Some(direct) = run(kind, event, None).map(|it| it.survivors) else {
            return;
        };
        assert_ne!(direct, "", "the comparison needs a survivor");
        for keys in pools {
            let proxied = run(kind, event, Some(keys)).unwrap().survivors;
            let is_as_good = direct.split(' ').all(|name| proxied.contains(name));
            assert!(
                is_as_good,
                "{kind:?}, {event:?}, {keys}: {proxied} instead of {direct}"
            );
        }
    }
}

/// Compares a pool that has `disconnect_on_server_loss` with the cluster client or Sentinel client of redis-py.
fn compare_with_library(kind: Kind, event: Event) {
    let Some(direct) = run(kind, event, None) else {
        return;
    };
    let proxied = run(kind, event, Some(DISCONNECTING)).unwrap();

    assert_eq!(proxied.survivors, SHARDED_CLIENTS);
    // The length of an outage and the pauses of redis-py are random, so its retries can run out once more.
    let tolerance = u32::from(event != Event::PlannedFailover);
    assert!(proxied.errors <= direct.errors + tolerance);
}

#[test]
fn disconnecting_shards_keep_clients_through_a_restart_and_a_crash() {
    for event in [Event::Restart, Event::Crash] {
        if let Some(outcome) = run(Kind::Shards, event, Some(DISCONNECTING)) {
            assert_eq!(outcome.survivors, SHARDED_CLIENTS);
        }
    }
}

#[test]
fn disconnecting_cluster_matches_the_library_in_a_restart() {
    compare_with_library(Kind::Cluster, Event::Restart);
}

#[test]
fn disconnecting_cluster_matches_the_library_in_a_crash() {
    compare_with_library(Kind::Cluster, Event::Crash);
}

#[test]
fn disconnecting_cluster_matches_the_library_in_a_failover() {
    compare_with_library(Kind::Cluster, Event::PlannedFailover);
}

#[test]
fn disconnecting_sentinel_shards_match_the_library_in_a_restart() {
    compare_with_library(Kind::SentinelShards, Event::Restart);
}

#[test]
fn disconnecting_sentinel_shards_match_the_library_in_a_crash() {
    compare_with_library(Kind::SentinelShards, Event::Crash);
}

#[test]
fn disconnecting_sentinel_shards_match_the_library_in_a_failover() {
    compare_with_library(Kind::SentinelShards, Event::PlannedFailover);
}

/// Celery exits if one of its connections works again and the next one fails.
#[test]
fn a_restarted_server_is_back_for_all_workers_at_once() {
    let mut servers = Servers::start(Kind::OneServer);
    let port = free_port();
    let _proxy = Proxy::start(&servers.pool(port, DISCONNECTING), &["--workers", "4"]);
    let works = || Client::query_once(port, &["INCR", "{celery}counter"]).starts_with(':');
    assert!(works());

    std::thread::scope(|scope| {
        scope.spawn(|| servers.disturb(Event::Crash));
        wait_until("the server is down", || !works());
        wait_until("the server is back", works);
        assert_eq!((0..20).filter(|_| !works()).count(), 0);
    });
}
