//! Compares a pool with `passthrough: true` with a direct connection.

use std::fs;

use testing::redis::Redis;
use testing::{Signal, http};

use crate::support::{Authority, Client, Proxy, Server, free_port, request, run, wait_until};

const OK: &str = "+OK\r\n";
const PASSTHROUGH: &str = "passthrough: true";

fn pool(listen: u16, server: u16, keys: &str) -> String {
    format!(
        "db: {{listen: '127.0.0.1:{listen}', redis: true, servers: ['127.0.0.1:{server}:1'], {keys}}}"
    )
}

#[test]
fn a_session_has_the_same_bytes_as_on_a_direct_connection() {
    let redis = Redis::start(&[]);
    redis.query(&["acl", "setuser", "reader", "on", ">word", "~*", "+get"]);
    let port = free_port();
    let proxy = Proxy::start(&pool(port, redis.port, PASSTHROUGH), &[]);

    let large = "x".repeat(3_000_000);
    let commands = [
        "FLUSHALL",
        "SET k zero",
        "SELECT 1",
        "GET k",
        &format!("SET k {large}"),
        "GET k",
        "INFO keyspace",
        "WAIT 0 0",
        "CLIENT TRACKING ON",
        "CLIENT TRACKINGINFO",
        "CLIENT REPLY SKIP",
        "PING",
        "SUBSCRIBE a b",
        "RESET",
        "AUTH reader word",
        "GET k",
        "DEL k",
        "QUIT",
        "PING",
    ];
    let requests = commands.map(|command| request(&command.split(' ').collect::<Vec<_>>()));
    let [direct, proxied] = [redis.port, port].map(|port| {
        let mut client = Client::connect(port);
        client.send(&requests.concat());
        String::from_utf8(client.rest())
            .unwrap()
            .replace(&large, "LARGE")
    });

    assert!(
        direct.contains("db1:keys=1") && direct.contains("-NOPERM"),
        "{direct}"
    );
    assert_eq!(proxied, direct);
    assert_eq!(proxy.servers_error(), "");
}

#[test]
fn tracking_reset_and_a_half_close_work_with_tls_and_a_password_file() {
    let authority = Authority::new();
    let certificate = authority.sign("127.0.0.1");
    let tls_port = free_port();
    let options = ["--tls-port", &tls_port.to_string()];
    let redis = Redis::start(&[&options[..], &authority.redis_options(&certificate)].concat());
    redis.query(&["acl", "setuser", "app", "on", ">secret", "~*", "+@all"]);
    let password = tempfile::NamedTempFile::new().unwrap();
    fs::write(&password, "secret\n").unwrap();
    let keys = format!(
        "{PASSTHROUGH}, tls: {}, server_user: app, server_password_file: {}",
        authority.pool_value(),
        password.path().display()
    );
    let port = free_port();
    let _proxy = Proxy::start(&pool(port, tls_port, &keys), &[]);

    let mut client = Client::connect(port);
    assert!(client.query(&["HELLO", "3"]).starts_with('%'));
    assert_eq!(client.query(&["CLIENT", "TRACKING", "ON"]), OK);
    assert_eq!(client.query(&["GET", "k"]), "_\r\n");
    redis.query(&["set", "k", "1"]);
    assert!(
        client
            .resp()
            .unwrap()
            .starts_with(b">2\r\n$10\r\ninvalidate")
    );

    client.send(b"RESET\r\nACL WHOAMI\r\nBLPOP jobs 0\r\n");
    let has_blocked_client = || redis.query(&["info"]).contains("blocked_clients:1");
    wait_until("the client is blocked", has_blocked_client);
    client.half_close();
    assert_eq!(client.rest(), b"+RESET\r\n$3\r\napp\r\n");
    assert!(!has_blocked_client());
}

#[test]
fn a_shutdown_waits_for_a_slow_command_but_not_for_blocked_clients() {
    let redis = Redis::start(&[]);
    let port = free_port();
    let proxy = Proxy::start(&pool(port, redis.port, PASSTHROUGH), &["--grace", "1h"]);
    redis.query(&["client", "pause", "600000", "write"]);
    let mut slow = Client::connect(port);
    slow.send(&request(&["INCR", "k"]));
    let [mut blocked, mut subscriber] = [(); 2].map(|()| Client::connect(port));
    blocked.send(b"BLPOP jobs 0\r\n");
    subscriber.query(&["SUBSCRIBE", "news"]);

    proxy.child.signal(Signal::SIGTERM);
    assert!(blocked.is_closed() && subscriber.is_closed());
    redis.query(&["client", "unpause"]);
    assert_eq!(slow.rest(), b":1\r\n");
    wait_until("the proxy has exited", || proxy.child.log_ended());
}

#[test]
fn a_hung_server_is_told_from_a_blocked_client_and_a_refused_login() {
    let [hung, healthy] = std::array::from_fn(|_| {
        let server = Server::redis(&["--requirepass", "secret"]);
        let port = free_port();
        let proxy = Proxy::start(
            &pool(port, server.port, &format!("{PASSTHROUGH}, timeout: 30s")),
            &[],
        );
        let mut client = Client::connect(port);
        assert!(client.query(&["AUTH", "wrong"]).starts_with('-'));
        assert_eq!(client.query(&["AUTH", "secret"]), OK);
        client.send(b"BLPOP jobs 0\r\n");
        (server, proxy, client)
    });

    let (server, proxy, _client) = hung;
    server.freeze();
    proxy.wait_for_status(&["1 of 1 failing", "timed out"]);
    server.thaw();
    proxy.wait_for_log(&["server recovered"]);

    let (server, proxy, mut client) = healthy;
    let mut direct = server.client();
    direct.query(&["AUTH", "secret"]);
    wait_until("the silent server was checked", || {
        direct
            .query(&["INFO", "commandstats"])
            .contains("cmdstat_ping")
    });
    direct.query(&["RPUSH", "jobs", "one"]);
    assert!(client.resp().unwrap().ends_with(b"one\r\n"));
    assert!(!proxy.has_logged(0, &["failing"]), "{}", proxy.log());
}

#[test]
fn without_passthrough_errors_and_warnings_recommend_it() {
    let redis = Redis::start(&[]);
    let port = free_port();
    let proxy = Proxy::start(&pool(port, redis.port, "redis_db: 1"), &[]);
    let status = || http::get(proxy.admin, "/mgmt/v1/status").unwrap().text();
    assert!(Client::query_once(port, &["SELECT", "2"]).contains(PASSTHROUGH));
    assert!(Client::query_once(port, &["CLIENT", "TRACKING", "ON"]).contains(PASSTHROUGH));

    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SELECT", "1"]), OK);
    assert_eq!(client.query(&["SET", "k", "1"]), OK);
    assert!(!status().contains("databases 0 and 1"));

    // Libraries send no `SELECT` for database 0.
    assert_eq!(Client::query_once(port, &["SET", "k", "0"]), OK);
    proxy.wait_for_log(&["databases 0 and 1", PASSTHROUGH]);
    assert!(status().contains("databases 0 and 1"), "{}", status());
}

#[test]
fn pools_that_cannot_pass_commands_through_are_refused() {
    let directory = tempfile::tempdir().unwrap();
    for keys in [
        "servers: ['a:1:1']",
        "redis: true, servers: ['a:1:1', 'b:1:1']",
        "redis: true, cluster: true, servers: ['a:1']",
        "redis: true, compat: strict, servers: ['a:1:1']",
    ] {
        let config = format!("db: {{listen: '127.0.0.1:1', {PASSTHROUGH}, {keys}}}");
        fs::write(directory.path().join("pool.yml"), config).unwrap();
        let checked = run("check -c pool.yml", directory.path());
        assert_ne!(checked.code, Some(0), "{keys}");
        assert!(checked.stderr.contains("passthrough"), "{}", checked.stderr);
    }
}

/// Counts the local ports that closed connections to this port of 127.0.0.1 still occupy.
fn time_waits_towards(port: u16) -> usize {
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    // The state follows the remote address.
    table.matches(&format!(" 0100007F:{port:04X} 06 ")).count()
}

#[test]
fn short_connections_lose_no_request_and_leave_no_port_in_use() {
    let redis = Redis::start(&[]);
    let port = free_port();
    let proxy = Proxy::start(&pool(port, redis.port, PASSTHROUGH), &[]);
    let before = time_waits_towards(redis.port);

    for _ in 0..200 {
        assert!(Client::query_once(port, &["INCR", "awaited"]).starts_with(':'));
        // This client leaves without its reply.
        Client::connect(port).send(&request(&["INCR", "abandoned"]));
    }
    let mut client = Client::connect(port);
    wait_until("all requests are executed", || {
        client.query(&["MGET", "awaited", "abandoned"]) == "*2\r\n$3\r\n200\r\n$3\r\n200\r\n"
    });
    // A server that is slow on a busy machine gets a half-close, which leaves a port.
    let waiting = time_waits_towards(redis.port).saturating_sub(before);
    assert!(waiting < 100, "{waiting} ports\n{}", proxy.log());
}
