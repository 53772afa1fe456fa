//! Runs redis-py, Celery and RQ through a restart, a crash and a planned failover, directly and through the proxy.
//!
//! CI runs the first case, and `cargo xtask soak` runs all of them.

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::time::{Duration, Instant};

use testing::redis::{Cluster, GROUP, Redis, Sentinel};

use crate::applications::python;
use crate::support::{Proxy, free_port, wait_until};

const ALL_CLIENTS: &str = "rq celery redis-py";
/// RQ needs all keys on one server.
const SHARDED_CLIENTS: &str = "celery redis-py";
const PASSTHROUGH: &str = "passthrough: true";
const SHARED: &str = "split_transactions: true";
/// How long a restarted server is down, so that the first attempts to reconnect fail.
const DOWNTIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    OneServer,
    Sentinel,
    Shards,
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
    Cluster(Cluster),
}

impl Servers {
    fn start(kind: Kind) -> Servers {
        let start = |_| Redis::start(&["--appendonly", "yes"]);
        match kind {
            Kind::OneServer => Servers::Plain((0..1).map(start).collect()),
            Kind::Shards => Servers::Plain((0..3).map(start).collect()),
            Kind::Sentinel => Servers::Sentinel(Box::new(Sentinel::start(None))),
            Kind::Cluster => Servers::Cluster(Cluster::start()),
        }
    }

    fn direct_url(&self) -> String {
        match self {
            Servers::Plain(servers) => servers[0].url(),
            Servers::Sentinel(group) => format!("sentinel://127.0.0.1:{}", group.port),
            Servers::Cluster(_) => unreachable!("these clients cannot use a cluster directly"),
        }
    }

    fn pool(&self, listen: u16, keys: &str) -> String {
        let ports_of = |servers: &[Redis]| servers.iter().map(|it| it.port).collect();
        let (ports, kind): (Vec<u16>, _) = match self {
            Servers::Plain(servers) => (ports_of(servers), "hash_tag: '{}'".to_owned()),
            Servers::Sentinel(group) => (vec![group.port], format!("sentinel: {GROUP}")),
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
            Servers::Sentinel(group) => {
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
                    Event::PlannedFailover => {
                        assert_eq!(cluster.nodes[replica].query(&["cluster", "failover"]), "OK");
                    }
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

/// The clients that still work after the event, behind a pool with these `keys` or else on a direct connection.
/// `None` if the clients cannot be installed.
fn survivors(kind: Kind, event: Event, keys: Option<&str>) -> Option<String> {
    let mut python = python("failover.py")?;
    let mut servers = Servers::start(kind);
    let port = free_port();
    let proxy = keys.map(|keys| Proxy::start(&servers.pool(port, keys), &[]));
    let url = match proxy {
        Some(_) => format!("redis://127.0.0.1:{port}"),
        None => servers.direct_url(),
    };
    let is_sharded = matches!(kind, Kind::Shards | Kind::Cluster);
    let mut clients = python
        .env("REDIS_URL", url)
        .env("SENTINEL_NAME", GROUP)
        .env(
            "CLIENTS",
            if is_sharded {
                SHARDED_CLIENTS
            } else {
                ALL_CLIENTS
            },
        )
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(clients.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "ready");

    servers.disturb(event);

    // This closes the standard input of the script.
    assert!(clients.wait().unwrap().success());
    let names = lines.next().unwrap().unwrap();
    println!(
        "{kind:?}, {event:?}, {}: survivors: {names}",
        keys.unwrap_or("direct")
    );
    Some(names)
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
        let Some(direct) = survivors(kind, event, None) else {
            return;
        };
        assert_ne!(direct, "", "the comparison needs a survivor");
        for keys in pools {
            let proxied = survivors(kind, event, Some(keys)).unwrap();
            let is_as_good = direct.split(' ').all(|name| proxied.contains(name));
            assert!(
                is_as_good,
                "{kind:?}, {event:?}, {keys}: {proxied} instead of {direct}"
            );
        }
    }

    // These pools reply with errors while a server is down, so their survivors are only reported.
    let reported = [
        (Kind::OneServer, Event::Restart),
        (Kind::Shards, Event::Restart),
        (Kind::Shards, Event::Crash),
        (Kind::Cluster, Event::Restart),
        (Kind::Cluster, Event::Crash),
        (Kind::Cluster, Event::PlannedFailover),
    ];
    for &(kind, event) in &reported[..testing::rng::amount(0, reported.len())] {
        survivors(kind, event, Some(SHARED));
    }
}
