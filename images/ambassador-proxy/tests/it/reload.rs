//! Tests that a reload under load fails no request and closes no connection, and that an invalid file changes nothing.

use std::fmt::Write as _;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::os::unix::net::UnixListener;
use std::path::Path;

use cache_protocol::Protocol;
use tempfile::TempDir;
use testing::Signal;

use crate::support::{Client, End, Proxy, Random, Server, free_port, load, request, wait_until};

const CLIENTS: usize = 50;
/// Flags that allow a reload to move all keys.
const FREELY: [&str; 2] = ["--reload-moved-max", "1"];

/// The cause of a reload.
#[derive(Clone, Copy, Debug)]
enum By {
    Request,
    Signal,
    /// The file is replaced by another one.
    File,
    /// The link to the directory of the file is replaced, as Kubernetes does it with a ConfigMap.
    Link,
}

/// A directory like that of a ConfigMap, in which the file is a link to a file in `..data`.
struct Mount {
    dir: TempDir,
    version: usize,
}

impl Mount {
    fn new(config: &str) -> Mount {
        let dir = tempfile::tempdir().unwrap();
        let mut mount = Mount { dir, version: 0 };
        mount.swap(config);
        symlink(
            "..data/nutcracker.yml",
            mount.dir.path().join("nutcracker.yml"),
        )
        .unwrap();
        mount
    }

    fn swap(&mut self, config: &str) {
        self.version += 1;
        let path = self.dir.path();
        let name = format!("..{}", self.version);
        fs::create_dir(path.join(&name)).unwrap();
        fs::write(path.join(&name).join("nutcracker.yml"), config).unwrap();
        symlink(&name, path.join("..data_tmp")).unwrap();
        fs::rename(path.join("..data_tmp"), path.join("..data")).unwrap();
    }

    fn replace(&self, config: &str) {
        replace(&self.dir.path().join("..data/nutcracker.yml"), config);
    }
}

fn replace(file: &Path, config: &str) {
    let fresh = file.with_extension("new");
    fs::write(&fresh, config).unwrap();
    fs::rename(&fresh, file).unwrap();
}

/// Writes the configuration file, and loads it.
fn reload(proxy: &Proxy, config: &str) {
    replace(&proxy.file, config);
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
}

/// A pool of these servers, with further lines of its own.
fn pool(name: &str, port: u16, lines: &[&str], entries: &[String]) -> String {
    let mut text = format!("{name}:\n  listen: 127.0.0.1:{port}\n");
    for line in lines {
        writeln!(text, "  {line}").unwrap();
    }
    text + "  servers:\n" + &entries.concat()
}

#[test]
fn reloads_under_load_fail_no_request() {
    // Each way to reload has its turn among 20.
    let reloads = testing::rng::amount(20, 1000);
    let mut random = Random::from_environment();
    let redis: Vec<Server> = (0..3).map(|_| Server::redis(&[])).collect();
    let caches: Vec<Server> = (0..2).map(|_| Server::memcached(&[])).collect();
    let [redis_port, cache_port] = [free_port(), free_port()];
    let mut config = |turn: usize| {
        let mut entries = |servers: &[Server]| {
            let mut entries: Vec<String> = servers
                .iter()
                .enumerate()
                .map(|(at, server)| {
                    let weight = 1 + random.below(4);
                    server
                        .entry(&format!("s{at}"))
                        .replacen(":1 ", &format!(":{weight} "), 1)
                })
                .collect();
            random.shuffle(&mut entries);
            entries.truncate(1 + random.below(servers.len()));
            entries
        };
        let (redis, caches) = (entries(&redis), entries(&caches));
        // Because of the timeout, each file is different. No request takes that long.
        let timeout = format!("timeout: {}", 15_000 + turn);
        let connections = format!("server_connections: {}", 1 + random.below(2) * turn % 3);
        pool("redis", redis_port, &["redis: true", &timeout], &redis)
            + &pool("cache", cache_port, &[&timeout, &connections], &caches)
    };
    let mut mount = Mount::new(&config(0));
    let file = mount.dir.path().join("nutcracker.yml");
    let flags = [&FREELY[..], &["--watch-interval", "20ms"]].concat();
    let proxy = Proxy::start_on(tempfile::tempdir().unwrap(), file, &flags);
    let load = load(CLIENTS, redis_port, cache_port);
    for turn in 1..=reloads {
        let by = match turn % 20 {
            0 => By::Link,
            10 => By::File,
            1 | 5 | 9 | 13 | 17 => By::Signal,
            _ => By::Request,
        };
        let from = proxy.child.log().len();
        let config = config(turn);
        if matches!(by, By::Link) {
            mount.swap(&config)
        } else {
            mount.replace(&config)
        }
        let cause = match by {
            By::Request => {
                let response = proxy.post("/mgmt/v1/reload");
                assert_eq!(response.status, 200, "{}", response.text());
                continue;
            }
            By::Signal => {
                proxy.child.signal(Signal::SIGUSR1);
                "cause=\"SIGUSR1\""
            }
            By::File | By::Link => "cause=\"file changed\"",
        };
        wait_for_reload(&proxy, from, cause);
    }
    load.wait_for_rounds(CLIENTS as u64);
    let served = load.finish().replies;
    let log = proxy.log();
    assert!(!log.contains("not reloaded"), "{log}");
    assert!(proxy.metric("mgmt_reloads_total{outcome=\"success\"}") >= reloads as f64);
    for pool in ["redis", "cache"] {
        let errors = format!("ambassador_proxy_pool_forward_error_total{{pool=\"{pool}\"}}");
        assert!(proxy.metric(&errors) == 0.0, "{pool}");
    }
    println!("{served} requests served during {reloads} reloads");
}

/// Waits for the log, from line `from` on, to report a reload with that cause.
fn wait_for_reload(proxy: &Proxy, from: usize, cause: &str) {
    wait_until("the reload is logged", || {
        proxy.has_logged(from, &["configuration reloaded", cause])
    });
}

#[test]
fn a_refused_reload_changes_nothing() {
    let servers = [Server::redis(&[]), Server::redis(&[])];
    let port = free_port();
    let config = |server: &Server| pool("p", port, &["redis: true"], &[server.entry("one")]);
    let proxy = Proxy::start(&config(&servers[0]), &["--watch-interval", "0s"]);
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SET", "k", "first"]), "+OK\r\n");

    let wrong = [
        ("", "nutcracker.yml:1"),
        (
            "p:\n  listen: 127.0.0.1:1\n  redis: true\n  servers:\n   - x\n",
            "nutcracker.yml:5",
        ),
        (
            "p:\n  listen: 127.0.0.1:1\n  hash: sha1\n  servers:\n   - h:1:1\n",
            "hash",
        ),
    ];
    for (text, named) in wrong {
        replace(&proxy.file, text);
        let response = proxy.post("/mgmt/v1/reload");
        assert_eq!(response.status, 422, "{}", response.text());
        assert!(
            response.text().contains(named),
            "{} does not name {named}",
            response.text()
        );
        assert_eq!(client.query(&["GET", "k"]), "$5\r\nfirst\r\n");
    }

    // With this file, all keys would have another server.
    replace(&proxy.file, &config(&servers[1]));
    let response = proxy.post("/mgmt/v1/reload");
    assert_eq!(response.status, 422);
    assert!(
        response.text().contains("more than the limit"),
        "{}",
        response.text()
    );
    assert_eq!(client.query(&["GET", "k"]), "$5\r\nfirst\r\n");
    let response = proxy.post("/mgmt/v1/reload?force=1");
    assert_eq!((response.status, response.text().as_str()), (200, FORCED));
    assert_eq!(client.query(&["GET", "k"]), "$-1\r\n");

    // Another program uses this port.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let other = pool(
        "q",
        taken.local_addr().unwrap().port(),
        &[],
        &[servers[0].entry("q")],
    );
    replace(&proxy.file, &(config(&servers[1]) + &other));
    let response = proxy.post("/mgmt/v1/reload");
    assert_eq!(response.status, 422);
    assert!(
        response.text().contains("cannot listen"),
        "{}",
        response.text()
    );
    assert_eq!(client.query(&["SET", "k", "second"]), "+OK\r\n");
    assert_eq!(proxy.metric("mgmt_reloads_total{outcome=\"failure\"}"), 5.0);
    assert_eq!(proxy.metric("mgmt_reloads_total{outcome=\"success\"}"), 1.0);
}

const FORCED: &str = r#"{"added":[],"moved_share":[["p",1.0]],"removed":[]}"#;

#[test]
fn the_report_has_the_share_of_keys_that_move() {
    let servers: Vec<Server> = (0..4).map(|_| Server::redis(&[])).collect();
    let entries: Vec<String> = (0..4)
        .map(|at| servers[at].entry(&format!("s{at}")))
        .collect();
    let port = free_port();
    let config = |count: usize| pool("p", port, &["redis: true"], &entries[..count]);
    let proxy = Proxy::start(&config(4), &["--watch-interval", "0s"]);
    replace(&proxy.file, &config(3));
    let response = proxy.post("/mgmt/v1/reload");
    assert_eq!(response.status, 200);
    let report: serde_json::Value = response.json();
    let share = report["moved_share"][0][1].as_f64().unwrap();
    assert!((0.15..0.35).contains(&share), "{report}");
}

#[test]
fn a_reload_adds_and_removes_pools() {
    let servers = [Server::redis(&[]), Server::memcached(&[])];
    let ports = [free_port(), free_port()];
    let stays = pool(
        "stays",
        ports[0],
        &["redis: true"],
        &[servers[0].entry("a")],
    );
    let goes = pool("goes", ports[1], &[], &[servers[1].entry("b")]);
    let proxy = Proxy::start(&stays, &["--watch-interval", "0s"]);
    let mut client = Client::connect(ports[0]);
    client.query(&["SET", "k", "v"]);

    replace(&proxy.file, &(stays.clone() + &goes));
    let response = proxy.post("/mgmt/v1/reload");
    let report = r#"{"added":["goes"],"moved_share":[["stays",0.0]],"removed":[]}"#;
    assert_eq!((response.status, response.text().as_str()), (200, report));
    let mut cached = Client::connect(ports[1]);
    assert_eq!(cached.query_memcache("set k 0 0 1\r\nv\r\n"), "STORED\r\n");

    // The server has not replied to the last request when the pool is removed. The client must still get the reply.
    servers[1].freeze();
    cached.send(b"get k\r\n");
    let waiting = r#"ambassador_proxy_server_requests_total{pool="goes",server="b"}"#;
    wait_until("the request is on its way", || proxy.metric(waiting) == 2.0);
    replace(&proxy.file, &stays);
    let response = proxy.post("/mgmt/v1/reload");
    let report = r#"{"added":[],"moved_share":[["stays",0.0]],"removed":["goes"]}"#;
    assert_eq!((response.status, response.text().as_str()), (200, report));
    assert!(
        Client::try_connect(ports[1]).is_err(),
        "the pool that is gone still accepts"
    );
    servers[1].thaw();
    assert_eq!(cached.memcache().unwrap(), b"VALUE k 0 1\r\nv\r\nEND\r\n");
    assert!(cached.is_closed());
    assert_eq!(client.query(&["GET", "k"]), "$1\r\nv\r\n");
}

#[test]
fn a_pool_added_during_a_drain_does_not_listen_yet() {
    let server = Server::redis(&[]);
    let ports = [free_port(), free_port()];
    let [old, new] = ports.map(|port| {
        pool(
            &format!("p{port}"),
            port,
            &["redis: true"],
            &[server.entry("a")],
        )
    });
    let proxy = Proxy::start(&old, &["--watch-interval", "0s"]);
    assert_eq!(proxy.post("/mgmt/v1/lifecycle/drain").status, 202);
    wait_until("the proxy refuses connections", || {
        Client::try_connect(ports[0]).is_err()
    });
    reload(&proxy, &(old + &new));
    assert!(
        Client::try_connect(ports[1]).is_err(),
        "the new pool accepts while drained"
    );
    assert_eq!(proxy.post("/mgmt/v1/lifecycle/undrain").status, 202);
    wait_until("both accept", || {
        ports.iter().all(|port| Client::try_connect(*port).is_ok())
    });
}

#[test]
fn a_listen_path_that_is_in_use_is_not_replaced() {
    let server = Server::redis(&[]);
    let dir = tempfile::tempdir().unwrap();
    let (file, socket) = (dir.path().join("notes"), dir.path().join("socket"));
    fs::write(&file, "mine").unwrap();
    let listener = UnixListener::bind(&socket).unwrap();
    let port = free_port();
    let stays = pool("stays", port, &["redis: true"], &[server.entry("a")]);
    let proxy = Proxy::start(&stays, &["--watch-interval", "0s"]);
    for path in [&file, &socket] {
        let servers = server.entry("a");
        let listen = path.display();
        let taken = format!("taken:\n  listen: {listen}\n  redis: true\n  servers:\n{servers}");
        replace(&proxy.file, &(stays.clone() + &taken));
        let refused = proxy.post("/mgmt/v1/reload");
        assert_eq!(refused.status, 422, "{}", refused.text());
    }
    assert_eq!(fs::read_to_string(&file).unwrap(), "mine");
    drop(listener);
    assert_eq!(
        proxy.post("/mgmt/v1/reload").status,
        200,
        "its owner is dead"
    );
}

#[test]
fn connections_to_servers_that_stay_are_kept() {
    let servers = [Server::redis(&[]), Server::redis(&[])];
    let entries = [servers[0].entry("a"), servers[1].entry("b")];
    let port = free_port();
    let config = |timeout: u32, count: usize| {
        let timeout = format!("timeout: {timeout}");
        let lines = ["redis: true", "preconnect: true", &timeout];
        pool("p", port, &lines, &entries[..count])
    };
    let flags = [&FREELY[..], &["--watch-interval", "0s"]].concat();
    let proxy = Proxy::start(&config(5000, 2), &flags);
    // Without the connection that requests this list.
    let connected = |server: &Server| -> Vec<String> {
        let list = server.client().query(&["CLIENT", "LIST"]);
        list.lines()
            .filter(|line| line.starts_with("id=") && !line.contains("|list"))
            .filter_map(|line| line.split(' ').next().map(ToOwned::to_owned))
            .collect()
    };
    let mut client = Client::connect(port);
    wait_until("the proxy has queried the version", || {
        !client.query(&["INFO"]).contains("redis_version:7.0.0\r\n")
    });
    // Each of the two workers has a connection.
    wait_until("the connections are there", || {
        servers.iter().all(|server| connected(server).len() == 2)
    });
    let before = servers.each_ref().map(connected);
    for turn in 0..20 {
        reload(&proxy, &config(6000 + turn, 2));
        assert_eq!(client.query(&["SET", &format!("k{turn}"), "v"]), "+OK\r\n");
    }
    assert_eq!(servers.each_ref().map(connected), before);

    reload(&proxy, &config(7000, 1));
    wait_until("the connections to the removed server close", || {
        connected(&servers[1]).is_empty()
    });
    assert_eq!(connected(&servers[0]), before[0]);
}

/// Whether the kernel sends keep-alive probes for a connection of the proxy.
fn is_kept_alive(port: u16) -> bool {
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["PING"]), "+PONG\r\n");
    let ends = format!(
        " 0100007F:{port:04X} 0100007F:{:04X} ",
        client.stream.local_addr().unwrap().port()
    );
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let line = table
        .lines()
        .find_map(|line| line.split_once(&ends))
        .unwrap()
        .1;
    // After the state and the queues follows the kind of the timer. 2 means `SO_KEEPALIVE`.
    line.split_whitespace().nth(2).unwrap().starts_with("02:")
}

#[test]
fn tcpkeepalive_applies_at_the_start_and_after_reloads_and_drains() {
    let server = Server::redis(&[]);
    let port = free_port();
    let config =
        |keepalive: &str| pool("p", port, &["redis: true", keepalive], &[server.entry("a")]);
    let proxy = Proxy::start(&config("timeout: 10s"), &["--watch-interval", "0s"]);
    assert!(is_kept_alive(port), "at the start");
    for (keepalive, expected) in [("false", false), ("true", true)] {
        reload(&proxy, &config(&format!("tcpkeepalive: {keepalive}")));
        assert_eq!(is_kept_alive(port), expected, "after a reload");
    }
    assert_eq!(proxy.post("/mgmt/v1/lifecycle/drain").status, 202);
    // A reset only shows that one worker has closed its listener. The others may still accept clients.
    wait_until("the proxy refuses connections", || {
        Client::try_connect(port).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    });
    assert_eq!(proxy.post("/mgmt/v1/lifecycle/undrain").status, 202);
    wait_until("it accepts again", || Client::try_connect(port).is_ok());
    assert!(is_kept_alive(port), "after a drain that was undone");
}

#[test]
fn an_ejected_server_of_a_strict_pool_returns_after_a_reload() {
    let mut server = Server::redis(&[]);
    let port = free_port();
    let config = |timeout: &str| {
        let lines = [
            "redis: true",
            "compat: strict",
            "auto_eject_hosts: true",
            "server_failure_limit: 1",
            "server_retry_timeout: 200",
            timeout,
        ];
        pool("p", port, &lines, &[server.entry("a")])
    };
    let (first, second) = (config("timeout: 5000"), config("timeout: 5001"));
    let proxy = Proxy::start(&first, &["--watch-interval", "0s"]);
    server.kill();
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["GET", "k"]), "-ERR Connection refused\r\n");
    reload(&proxy, &second);
    server.revive();
    wait_until("the server is taken back", || {
        client.query(&["GET", "k"]) == "$-1\r\n"
    });
}

#[test]
fn a_pool_with_a_new_address_closes_its_clients_after_their_replies() {
    let server = Server::redis(&[]);
    let [old, new] = [free_port(), free_port()];
    let config = |port: u16| pool("p", port, &["redis: true"], &[server.entry("a")]);
    let proxy = Proxy::start(&config(old), &["--watch-interval", "0s"]);
    let mut client = Client::connect(old);
    client.query(&["SET", "k", "v"]);
    reload(&proxy, &config(new));
    assert!(client.is_closed());
    assert!(Client::try_connect(old).is_err());
    let mut client = Client::connect(new);
    client.send(&request(&["GET", "k"]));
    let outcome = client.outcome(Protocol::Redis, 1, std::time::Duration::from_secs(5));
    assert_eq!(
        (outcome.bytes.as_slice(), outcome.end),
        (&b"$1\r\nv\r\n"[..], End::Open)
    );
}

#[test]
fn the_limit_guards_only_a_pool_whose_server_has_replied() {
    let mut server = Server::redis(&[]);
    let port = free_port();
    let config = |server: u16| {
        format!(
            "db: {{listen: '127.0.0.1:{port}', redis: true, servers: ['127.0.0.1:{server}:1']}}"
        )
    };
    let proxy = Proxy::start(&config(free_port()), &[]);
    fs::write(&proxy.file, config(server.port)).unwrap();
    assert_eq!(proxy.ctl("reload").code, Some(0));
    assert_eq!(Client::query_once(port, &["SET", "a", "1"]), "+OK\r\n");
    assert!(Client::query_once(port, &["INFO"]).contains("\r\narch_bits:64\r\n"));

    server.kill();
    fs::write(&proxy.file, config(free_port())).unwrap();
    assert!(proxy.ctl("reload").stderr.contains("ctl reload --force"));
    assert_eq!(proxy.ctl("reload --force").code, Some(0));
}
