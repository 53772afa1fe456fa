//! Tests servers that hang, fail and work again.

use std::time::Duration;

use cache_protocol::Protocol;
use testing::http;

use crate::support::{
    Client, Nutcracker, Proxy, Server, entry, free_port, keys_of, request, wait_until,
};

const REFUSED: &str = "-ERR Connection refused\r\n";
const HOST_DOWN: &str = "-ERR Host is down\r\n";

/// A pool with two servers, `a` and `b`.
struct Pair {
    servers: [Server; 2],
    port: u16,
    config: String,
}

impl Pair {
    fn new(protocol: Protocol, lines: &[&str]) -> Pair {
        let servers = [Server::start(protocol, &[]), Server::start(protocol, &[])];
        let port = free_port();
        let redis = protocol == Protocol::Redis;
        let mut config = format!("p:\n  listen: 127.0.0.1:{port}\n  redis: {redis}\n");
        for line in lines {
            config += &format!("  {line}\n");
        }
        config = config + "  servers:\n" + &servers[0].entry("a") + &servers[1].entry("b");
        Pair {
            servers,
            port,
            config,
        }
    }

    fn key(&self, label: &str) -> String {
        keys_of(&self.config, "p", label).remove(0)
    }

    fn live(proxy: &Proxy, label: &str) -> bool {
        let series = "ambassador_proxy_server_live{pool=\"p\",server=";
        proxy.metric(&format!("{series}\"{label}\"}}")) == 1.0
    }
}

fn ejecting(limit: u32, more: &[&'static str]) -> Vec<String> {
    let mut lines = vec![
        "auto_eject_hosts: true".to_owned(),
        "server_retry_timeout: 300".to_owned(),
        format!("server_failure_limit: {limit}"),
    ];
    lines.extend(more.iter().map(ToString::to_string));
    lines
}

fn pair(limit: u32, more: &[&'static str]) -> Pair {
    let lines = ejecting(limit, more);
    Pair::new(
        Protocol::Redis,
        &lines.iter().map(String::as_str).collect::<Vec<_>>(),
    )
}

#[test]
fn a_late_reply_fails_only_its_own_request() {
    let pair = Pair::new(Protocol::Redis, &["timeout: 1000"]);
    let proxy = Proxy::start(&pair.config, &["--workers", "1"]);
    let (a, b) = (pair.key("a"), pair.key("b"));
    let mut client = Client::connect(pair.port);
    for key in [&a, &b] {
        assert_eq!(client.query(&["SET", key, key]), "+OK\r\n");
    }
    // Only the connections for requests of clients. The proxy has others to query the version.
    let connections = || {
        let list = pair.servers[1].client().query(&["CLIENT", "LIST"]);
        let is_used = |line: &&str| line.contains(" cmd=set ") || line.contains(" cmd=get ");
        list.lines()
            .filter(is_used)
            .map(|line| line.split(' ').next().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    let before = connections();
    pair.servers[1].freeze();
    client.send(&[request(&["GET", &b]), request(&["GET", &a])].concat());
    assert_eq!(client.resp().unwrap(), b"-ERR Connection timed out\r\n");
    pair.servers[1].thaw();
    assert_eq!(
        client.resp().unwrap(),
        format!("${}\r\n{a}\r\n", a.len()).as_bytes()
    );
    assert_eq!(
        client.query(&["GET", &b]),
        format!("${}\r\n{b}\r\n", b.len())
    );
    assert_eq!(
        connections(),
        before,
        "the connection to the server was closed"
    );
    assert_eq!(proxy.metric("ambassador_proxy_late_replies_total"), 1.0);
    let timed_out = r#"ambassador_proxy_server_timedout_total{pool="p",server="b"}"#;
    assert_eq!(proxy.metric(timed_out), 1.0);
}

#[test]
fn keys_of_an_ejected_server_move_and_return_without_an_error() {
    let mut pair = pair(2, &[]);
    let proxy = Proxy::start(&pair.config, &[]);
    let b = pair.key("b");
    let mut client = Client::connect(pair.port);
    assert_eq!(client.query(&["SET", &b, "1"]), "+OK\r\n");
    pair.servers[1].kill();
    let mut errors = 0;
    wait_until("the key moves", || {
        let reply = client.query(&["GET", &b]);
        let known = [
            REFUSED,
            "-ERR unknown\r\n",
            "-ERR Connection reset by peer\r\n",
            "$-1\r\n",
        ];
        assert!(known.contains(&reply.as_str()), "{reply}");
        errors += u32::from(reply.starts_with('-'));
        reply == "$-1\r\n"
    });
    assert!(errors >= 1, "ejected without a failure");
    assert!(!Pair::live(&proxy, "b"));
    assert_eq!(client.query(&["SET", &b, "2"]), "+OK\r\n");
    let ejects = r#"ambassador_proxy_pool_server_ejects_total{pool="p"}"#;
    assert_eq!(proxy.metric(ejects), 1.0);

    // Several retry timeouts pass, and no request of a client goes to the ejected server.
    let start = std::time::Instant::now();
    wait_until("three retry timeouts are over", || {
        assert_eq!(client.query(&["GET", &b]), "$1\r\n2\r\n");
        start.elapsed() > Duration::from_millis(1000)
    });
    pair.servers[1].revive();
    wait_until("the key is back", || {
        let reply = client.query(&["GET", &b]);
        assert!(reply == "$1\r\n2\r\n" || reply == "$-1\r\n", "{reply}");
        reply == "$-1\r\n"
    });
    assert!(Pair::live(&proxy, "b"));
}

#[test]
fn fail_fast_keeps_keys_where_they_are() {
    let mut pair = pair(1, &["eject_mode: fail_fast"]);
    let proxy = Proxy::start(&pair.config, &[]);
    let (a, b) = (pair.key("a"), pair.key("b"));
    let mut client = Client::connect(pair.port);
    assert_eq!(client.query(&["MSET", &a, "1", &b, "1"]), "+OK\r\n");
    pair.servers[1].kill();
    wait_until("the server is ejected", || {
        client.query(&["GET", &b]) == HOST_DOWN
    });
    assert_eq!(client.query(&["SET", &b, "2"]), HOST_DOWN);
    assert_eq!(client.query(&["MGET", &a, &b]), HOST_DOWN);
    assert_eq!(client.query(&["GET", &a]), "$1\r\n1\r\n");
    let found = pair.servers[0].client().query(&["EXISTS", &b]);
    assert_eq!(found, ":0\r\n", "a key moved");
    pair.servers[1].revive();
    wait_until("the server is back", || {
        let reply = client.query(&["GET", &b]);
        assert!(reply == HOST_DOWN || reply == "$-1\r\n", "{reply}");
        reply == "$-1\r\n"
    });
    assert!(Pair::live(&proxy, "b"));
}

/// Counts how many errors in a row a client gets each time the server is tried.
#[test]
fn strict_pools_fail_as_many_requests_as_nutcracker_before_an_ejection() {
    let mut pair = pair(3, &["compat: strict"]);
    pair.servers[1].kill();
    let b = pair.key("b");
    let count = |port: u16| -> Vec<usize> {
        let mut client = Client::connect(port);
        let (mut rows, mut errors) = (Vec::new(), 0);
        wait_until("the server was tried three times", || {
            match client.query(&["GET", &b]).as_str() {
                REFUSED => errors += 1,
                "$-1\r\n" if errors > 0 => rows.push(std::mem::take(&mut errors)),
                reply => assert_eq!(reply, "$-1\r\n"),
            }
            rows.len() == 3
        });
        rows
    };
    {
        let _nutcracker = Nutcracker::start(&pair.config.replace("  compat: strict\n", ""));
        assert_eq!(count(pair.port), [3, 3, 3], "nutcracker");
    }
    let _proxy = Proxy::start(&pair.config, &["--workers", "1"]);
    assert_eq!(count(pair.port), [3, 3, 3]);
}

#[test]
fn without_any_server_requests_are_refused() {
    let dead = [free_port(), free_port()];
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  {}\n  servers:\n{}{}",
        ejecting(1, &[]).join("\n  "),
        entry(dead[0], "a"),
        entry(dead[1], "b")
    );
    let proxy = Proxy::start(&config, &[]);
    let mut client = Client::connect(port);
    wait_until("both servers are ejected", || {
        for key in ["a", "b", "c", "d", "e", "f"] {
            assert_eq!(client.query(&["GET", key]), REFUSED);
        }
        !Pair::live(&proxy, "a") && !Pair::live(&proxy, "b")
    });
    assert_eq!(client.query(&["GET", "k"]), REFUSED);
    assert_eq!(client.query(&["MGET", "k", "l", "m"]), REFUSED);
    assert_eq!(client.query(&["PING"]), "+PONG\r\n");
    // The proxy stays ready, because a restart would not help.
    wait_until("the check fails", || {
        let ready = http::get(proxy.probe, "/readyz").unwrap();
        assert_eq!(ready.status, 200, "{}", ready.text());
        ready.text().contains("all servers of pool p are ejected")
    });
}

#[test]
fn a_server_that_was_restarted_is_connected_to_again() {
    for protocol in [Protocol::Redis, Protocol::Memcache] {
        let mut pair = Pair::new(protocol, &["timeout: 5000"]);
        let proxy = Proxy::start(&pair.config, &["--workers", "1"]);
        let b = pair.key("b");
        let mut client = Client::connect(pair.port);
        let mut get = || match protocol {
            Protocol::Redis => client.query(&["GET", &b]),
            Protocol::Memcache => client.query_memcache(&format!("get {b}\r\n")),
        };
        let nothing = get();
        assert!(
            ["$-1\r\n", "END\r\n"].contains(&nothing.as_str()),
            "{nothing}"
        );
        pair.servers[1].kill();
        let connections = r#"ambassador_proxy_server_connections{pool="p",server="b"}"#;
        wait_until("the proxy notices", || proxy.metric(connections) == 0.0);
        pair.servers[1].revive();
        assert_eq!(get(), nothing);
    }
}

#[test]
fn the_status_names_a_failing_server_of_a_pool_that_never_ejects() {
    let mut pair = Pair::new(Protocol::Redis, &["auto_eject_hosts: false"]);
    let proxy = Proxy::start(&pair.config, &[]);
    let key = pair.key("b");
    let mut client = Client::connect(pair.port);
    let mut service_after_request = || {
        client.query(&["GET", &key]);
        http::get(proxy.admin, "/mgmt/v1/status").unwrap().json()["service"].take()
    };

    pair.servers[1].kill();
    wait_until("the status shows trouble", || {
        service_after_request()["level"] == "trouble"
    });
    let service = service_after_request();
    assert_eq!(service["facts"][0]["value"], "1 of 2 failing");
    assert_eq!(service["tables"][0]["rows"][0]["cells"][0], "b");

    pair.servers[1].revive();
    wait_until("the trouble is over", || {
        service_after_request()["level"] == "ok"
    });
}

#[test]
fn the_remedy_has_the_address_of_an_unnamed_server_once() {
    let [listen, server] = std::array::from_fn(|_| testing::free_address());
    let config = format!("p: {{listen: '{listen}', redis: true, servers: ['{server}:1']}}");
    let proxy = Proxy::start(&config, &[]);

    let remedy = format!("check server {server} and the settings of pool p");
    proxy.wait_for_status(&[&remedy, "Connection refused"]);
}

#[test]
fn requests_in_flight_fail_when_their_server_dies() {
    let mut pair = Pair::new(Protocol::Memcache, &[]);
    let proxy = Proxy::start(&pair.config, &["--workers", "1"]);
    let (a, b) = (pair.key("a"), pair.key("b"));
    let mut client = Client::connect(pair.port);
    assert_eq!(client.query_memcache(&format!("get {b}\r\n")), "END\r\n");
    pair.servers[1].freeze();
    client.send(format!("get {a}\r\nget {b}\r\nget {a}\r\nget {a} {b}\r\nget {a}\r\n").as_bytes());
    assert_eq!(client.memcache().unwrap(), b"END\r\n");
    let sent = r#"ambassador_proxy_server_requests_total{pool="p",server="b"}"#;
    wait_until("the requests are on their way", || {
        proxy.metric(sent) == 3.0
    });
    pair.servers[1].kill();
    let replies: Vec<String> = (0..4)
        .map(|_| String::from_utf8(client.memcache().unwrap()).unwrap())
        .collect();
    let reset = "SERVER_ERROR Connection reset by peer\r\n";
    assert_eq!(replies, [reset, "END\r\n", reset, "END\r\n"]);
}

#[test]
fn servers_are_found_by_name() {
    let server = Server::redis(&[]);
    let port = free_port();
    let config = format!(
        "p:\n  listen: localhost:{port}\n  redis: true\n  servers:\n   - localhost:{}:1\n",
        server.port
    );
    let _proxy = Proxy::start(&config, &[]);
    assert_eq!(Client::connect(port).query(&["SET", "k", "v"]), "+OK\r\n");
}

/// All requests to such a server fail, although the server replies.
#[test]
fn a_refused_password_fails_a_health_check() {
    let redis = Server::redis(&["--requirepass", "right"]);
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  redis_auth: wrong\n  servers:\n{}",
        entry(redis.port, "a")
    );
    let proxy = Proxy::start(&config, &[]);
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["AUTH", "wrong"]), "+OK\r\n");
    assert!(
        client
            .query(&["GET", "k"])
            .starts_with("-ERR the server refused")
    );

    wait_until("the check fails", || {
        let ready = http::get(proxy.probe, "/readyz").unwrap().json();
        let error = ready["checks"]["servers"]["error"].as_str();
        error.is_some_and(|error| error.contains("server a refuses the password"))
    });

    // Each request tries to log in again, and the log has the reason once.
    for _ in 0..10 {
        client.query(&["GET", "k"]);
    }
    let log = proxy.child.log();
    let refusals = log
        .iter()
        .filter(|line| line.contains("a server refused the pool's password"));
    assert_eq!(refusals.count(), 1, "{log:#?}");
}
