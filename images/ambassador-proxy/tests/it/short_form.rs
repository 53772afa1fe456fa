//! Tests servers as arguments, beside the equivalent file.

use std::fs;
use std::net::TcpStream;
use std::process::Output;

use expect_test::expect;
use testing::wait::until;
use testing::{Child, child, needs};

use crate::support::{Client, Proxy, Server, free_port};

const BINARY: &str = env!("CARGO_BIN_EXE_ambassador-proxy");

fn output(arguments: &[&str]) -> Output {
    child::command(BINARY, arguments).output().unwrap()
}

fn equivalent_file(arguments: &[&str]) -> String {
    let output = output(arguments);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts the proxy, and returns it with its port.
fn start(servers: &[&str]) -> (Child, u16) {
    let port = free_port();
    let listen = format!("--listen=127.0.0.1:{port}");
    let proxy = Child::start(child::image(BINARY, &[&["-s0", &listen], servers].concat()));
    until("the proxy listens", || {
        TcpStream::connect(("127.0.0.1", port)).is_ok()
    });
    (proxy, port)
}

fn redis_cli(port: u16, words: &str) -> String {
    let mut command = needs::command("redis-cli");
    command
        .args(["-p", &port.to_string()])
        .args(words.split(' '));
    let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
    text.trim().replace('\n', " ")
}

#[test]
fn check_prints_the_equivalent_file() {
    expect![[r#"
        default:
          listen: "127.0.0.1:6379"
          redis: true
          timeout: 10s
          passthrough: true
          servers:
            - "redis:6379:1"
    "#]]
    .assert_eq(&equivalent_file(&["check", "redis://redis/"]));
    let memcached = [
        "--listen=::",
        "memcached://a",
        "memcached://[fd00::1]:7",
        "check",
    ];
    expect![[r#"
        default:
          listen: "[::]:11211"
          redis: false
          timeout: 4s
          hash: murmur
          flush_all: true
          servers:
            - "a:11211:1"
            - "[fd00::1]:7:1"
    "#]]
    .assert_eq(&equivalent_file(&memcached));
}

#[test]
fn the_equivalent_file_finds_every_key() {
    let servers = [(); 3].map(|()| Server::redis(&[]));
    let urls = servers
        .each_ref()
        .map(|server| format!("redis://127.0.0.1:{}", server.port));
    let urls = urls.each_ref().map(String::as_str);
    let keys: Vec<String> = (0..300).map(|number| format!("key:{number}")).collect();
    let pairs: Vec<String> = keys.iter().map(|key| format!("{key} {key}")).collect();

    let (_proxy, port) = start(&urls);
    assert_eq!(redis_cli(port, &format!("mset {}", pairs.join(" "))), "OK");
    assert!(
        servers
            .iter()
            .all(|server| redis_cli(server.port, "dbsize") != "0")
    );

    let port = free_port();
    let listen = format!("--listen=127.0.0.1:{port}");
    let _from_file = Proxy::start(
        &equivalent_file(&[&["check", &listen], &urls[..]].concat()),
        &[],
    );
    assert_eq!(
        redis_cli(port, &format!("mget {}", keys.join(" "))),
        keys.join(" ")
    );
}

#[test]
fn several_servers_can_be_listed_and_emptied() {
    let urls = |scheme: &str, servers: &[Server; 2]| {
        (servers.each_ref()).map(|server| format!("{scheme}://127.0.0.1:{}", server.port))
    };

    let servers = [(); 2].map(|()| Server::redis(&[]));
    let (_proxy, port) = start(&urls("redis", &servers).each_ref().map(String::as_str));
    assert_eq!(redis_cli(port, "mset a 1 b 1 c 1 d 1 e 1 f 1"), "OK");
    assert_eq!(redis_cli(port, "dbsize"), "6");
    assert_eq!(redis_cli(port, "flushdb"), "OK");
    for server in &servers {
        assert_eq!(redis_cli(server.port, "dbsize"), "0");
    }
    assert!(redis_cli(port, "auth secret").contains("cannot forward a client's password"));

    let servers = [(); 2].map(|()| Server::memcached(&[]));
    let (_proxy, port) = start(&urls("memcached", &servers).each_ref().map(String::as_str));
    let mut client = Client::connect(port);
    for key in 'a'..='f' {
        let set = format!("set {key} 0 0 1\r\n1\r\n");
        assert_eq!(client.query_memcache(&set), "STORED\r\n");
    }
    let flush_and_get = "flush_all noreply\r\nget a b c d e f\r\n";
    assert_eq!(client.query_memcache(flush_and_get), "END\r\n");
}

#[test]
fn one_redis_server_gets_the_password_and_the_database_of_the_client() {
    let server = Server::redis(&[]);
    redis_cli(server.port, "config set requirepass secret");
    let (proxy, port) = start(&[&format!("redis://127.0.0.1:{}", server.port)]);
    assert!(redis_cli(port, "get a").contains("NOAUTH"));
    assert_eq!(redis_cli(port, "-a secret -n 3 set a 1"), "OK");
    assert_eq!(redis_cli(server.port, "-a secret -n 3 get a"), "1");

    proxy.signal(testing::Signal::SIGUSR1);
    until("the proxy has reloaded", || {
        proxy.log().concat().contains("reloaded")
    });
    assert_eq!(redis_cli(port, "-a secret -n 3 get a"), "1");
}

#[test]
fn what_needs_a_file_is_refused_without_showing_a_password() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file.yml");
    fs::write(&file, equivalent_file(&["check", "redis://a"])).unwrap();
    let config = format!("--config={}", file.display());

    for (arguments, expected) in [
        (&["redis://:hunter2@a"][..], "without user and password"),
        (&["redis://:hunter2/x@a"], "without user and password"),
        (&["redis://a/0"], "without path and query"),
        (&["redis://a?password=hunter2"], "without path and query"),
        (&["rediss://a"], "`tls` needs"),
        (&["a:6379"], "such as redis://HOST"),
        (&["redis://a:0"], "such as redis://HOST"),
        (&["redis://a\"\n"], "such as redis://HOST"),
        (&["redis://a", "memcached://b"], "one protocol"),
        (&["redis://a", "redis://a:6379"], "only once"),
        (&["redis://localhost"], "--listen"),
        (&["redis://a", &config], "remove either"),
        (&["--listen=::", &config], "only for servers as arguments"),
    ] {
        let output = output(arguments);
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(
            message.contains(expected) && !message.contains("hunter2"),
            "{message}"
        );
    }

    let mut as_in_the_image = child::command(BINARY, &["check", &config]);
    as_in_the_image.env("AMBASSADOR_PROXY_LISTEN", "::");
    assert!(as_in_the_image.output().unwrap().status.success());
}
