//! Tests what happens after a refused request. The next requests must have the effect that the client expects, or none,
//! and each reply must belong to its request.

use std::io::Write as _;
use std::time::Duration;

use cache_protocol::Protocol;

use crate::support::{
    Client, End, LaterMemcached, Proxy, Server, entry, free_port, request, wait_until,
};

/// After this time without new bytes, the tests assume that no more replies will come.
const REPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// A proxy with one pool, and one connection to its server.
fn proxy(lines: &str, server: u16) -> (Proxy, u16) {
    let port = free_port();
    let config = format!(
        "pool:\n  listen: 127.0.0.1:{port}\n{lines}  servers:\n{}",
        entry(server, "a")
    );
    (Proxy::start(&config, &["--workers", "1"]), port)
}

fn requests(lines: &[&str]) -> Vec<Vec<u8>> {
    let words = |line: &&str| request(&line.split(' ').collect::<Vec<_>>());
    lines.iter().map(words).collect()
}

// === Redis ===

/// Sends a transaction, in one write or request by request. Returns the replies.
fn send_transaction(client: &mut Client, lines: &[&str], at_once: bool) -> Vec<String> {
    if at_once {
        client.send(&requests(lines).concat());
    }
    let mut replies = Vec::new();
    for request in requests(lines) {
        if !at_once {
            client.send(&request);
        }
        replies.push(String::from_utf8(client.resp().unwrap()).unwrap());
    }
    replies
}

/// The test also sends the transactions to Redis itself, which must give the same replies.
#[test]
fn transactions_are_executed_as_redis_does_it() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let large = format!("SET k {}", "x".repeat(400_000));
    let transactions: &[&[&str]] = &[
        &["MULTI", "INCR k", "INCR k", "EXEC"],
        &[
            "multi",
            "SET k 1",
            "MSET k 1 l 2",
            "DEL other",
            "MGET k l",
            "exec",
        ],
        &["MULTI", &large, "STRLEN k", "EXEC"],
        &[
            "MULTI",
            "EVAL return(redis.call('SET',KEYS[1],1)) 1 k",
            "PING",
            "EXEC",
        ],
        &["MULTI", "SET k text", "INCR k", "SET k 1", "EXEC"],
        &["MULTI", "SET k 1", "DISCARD"],
        &["MULTI", "EXEC"],
    ];
    for transaction in transactions {
        for at_once in [true, false] {
            let mut direct = redis.client();
            direct.query(&["FLUSHALL"]);
            let expected = send_transaction(&mut direct, transaction, at_once);
            let expected_value = direct.query(&["GET", "k"]);

            direct.query(&["FLUSHALL"]);
            let mut client = Client::connect(port);
            let replies = send_transaction(&mut client, transaction, at_once);
            assert_eq!(replies, expected, "{:.60?}", &transaction[..2]);
            assert_eq!(client.query(&["GET", "k"]), expected_value);
        }
    }
}

#[test]
fn nothing_of_a_refused_transaction_is_executed() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let transactions: &[&[&str]] = &[
        &["WATCH", "MULTI", "SET k 1", "EXEC"],
        &["MULTI", "SET k 1", "SELECT 0", "HSET k f v", "EXEC"],
        &["MULTI", "NOSUCH", "SET k 1", "EXEC"],
        &["MULTI", "SET k 1", "GET", "EXEC"],
        &["MULTI", "SET k 1", "SET k", "EXEC"],
        &["MULTI", "SET k 1", "SUBSCRIBE c", "EXEC"],
        &["MULTI", "SET k 1", "FLUSHDB", "EXEC"],
    ];
    for transaction in transactions {
        for at_once in [true, false] {
            let mut client = Client::connect(port);
            let replies = send_transaction(&mut client, transaction, at_once);
            let last = replies.last().unwrap();
            assert!(
                last.starts_with("-EXECABORT "),
                "{transaction:?}: {replies:?}"
            );
            assert_eq!(
                redis.client().query(&["DBSIZE"]),
                ":0\r\n",
                "{transaction:?}"
            );
            assert_eq!(client.query(&["GET", "k"]), "$-1\r\n", "it serves again");
        }
    }
}

/// Some libraries send each pipeline as a transaction, also if it has very many commands.
#[test]
fn a_transaction_may_have_many_commands() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let count = 20_000;
    let mut lines = vec!["MULTI"];
    lines.extend(vec!["INCR k"; count]);
    lines.push("EXEC");

    let mut client = Client::connect(port);
    let replies = send_transaction(&mut client, &lines, true);
    let last = &replies[count + 1];
    assert!(last.starts_with("*20000\r\n:1\r\n:2\r\n") && last.ends_with(":20000\r\n"));
}

/// The clients share one connection to the server.
#[test]
fn transactions_of_many_clients_do_not_mix() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let clients: Vec<_> = (0..8)
        .map(|number| {
            std::thread::spawn(move || {
                let mut client = Client::connect(port);
                for round in 0..200 {
                    let value = format!("{number}-{round}");
                    let set = format!("SET shared {value}");
                    let lines = ["MULTI", &set, "INCR count", "GET shared", "EXEC"];
                    let replies = send_transaction(&mut client, &lines, round % 2 == 0);
                    let last = &replies[4];
                    let end = format!("${}\r\n{value}\r\n", value.len());
                    assert!(
                        last.starts_with("*3\r\n+OK\r\n:") && last.ends_with(&end),
                        "{last}"
                    );
                }
            })
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }
    assert_eq!(redis.client().query(&["GET", "count"]), "$4\r\n1600\r\n");
}

/// Each of these commands would change the effect of the next requests.
#[test]
fn no_request_is_executed_after_a_refusal_that_changes_its_meaning() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let refused = [
        "SCAN x",
        "CLIENT REPLY OFF",
        "client reply skip",
        "SCRIPT DEBUG YES",
    ];
    for line in refused {
        let mut client = Client::connect(port);
        client.send(&requests(&["PING", line, "SET k v", "GET k"]).concat());
        let replies = String::from_utf8(client.rest()).unwrap();
        let errors = replies
            .strip_prefix("+PONG\r\n")
            .unwrap_or_else(|| panic!("{line}: {replies}"));
        assert!(
            errors.starts_with("-ERR ") && errors.lines().count() == 1,
            "{line}: {replies}"
        );
        assert_eq!(redis.client().query(&["DBSIZE"]), ":0\r\n", "{line}");
    }
}

/// phpredis ignores the reply to `SELECT`, and connects again if its connection was closed.
#[test]
fn nothing_is_written_for_another_database() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let mut client = Client::connect(port);
    for index in ["1", "15", "x", "-1"] {
        assert!(
            client.query(&["SELECT", index]).starts_with("-ERR "),
            "{index}"
        );
        for line in [
            "SET k v",
            "MSET k v l v",
            "GET k",
            "PING",
            "MULTI",
            "INCR k",
            "EXEC",
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            let reply = client.query(&words);
            assert!(reply.contains("SELECT"), "{index}, {line}: {reply}");
        }
        assert_eq!(redis.client().query(&["DBSIZE"]), ":0\r\n", "{index}");
    }
    assert_eq!(client.query(&["SELECT", "0"]), "+OK\r\n");
    assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
}

#[test]
fn other_refusals_leave_the_connection_open() {
    let redis = Server::redis(&[]);
    let (_proxy, port) = proxy("  redis: true\n", redis.port);
    let refused = [
        "EXEC",
        "DISCARD",
        "WATCH",
        "FLUSHALL",
        "MONITOR",
        "READONLY",
        "ASKING",
        "HELLO 4",
        "CLIENT TRACKING ON",
        "SCRIPT KILL",
        "FLUSHDB",
    ];
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SELECT", "0"]), "+OK\r\n");
    assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
    for line in refused {
        let words: Vec<&str> = line.split(' ').collect();
        let reply = client.query(&words);
        assert!(reply.starts_with('-'), "{line}: {reply}");
        assert_eq!(client.query(&["GET", "k"]), "$1\r\nv\r\n", "{line}");
    }
}

// === HTTP ===

/// A web page can make the browser of its visitor send these lines, with any body.
#[test]
fn the_body_of_an_http_request_is_not_executed() {
    let redis = Server::redis(&[]);
    let memcached = Server::memcached(&[]);
    let (_redis_proxy, redis_port) = proxy("  redis: true\n", redis.port);
    let (_cache_proxy, cache_port) = proxy("", memcached.port);
    let long = format!("POST /{} HTTP/1.1", "a".repeat(5_000));
    let lines = [
        "POST / HTTP/1.1",
        "GET /key HTTP/1.1",
        "PUT /a?b=c HTTP/1.0",
        "OPTIONS * HTTP/1.1",
        "PRI * HTTP/2.0",
        "post /'a HTTP/1.1",
        "Host: 127.0.0.1:6379",
        "host: cache",
        &long,
    ];
    let bodies = [
        (
            redis_port,
            "SET web 1\r\n*3\r\n$3\r\nSET\r\n$3\r\nweb\r\n$1\r\n1\r\n",
        ),
        (cache_port, "set web 0 0 1\r\n1\r\n"),
    ];
    for line in lines {
        for (port, body) in bodies {
            let mut client = Client::connect(port);
            // The proxy may close the connection before everything is written.
            let _ = write!(client.stream, "{line}\r\nAccept: */*\r\n\r\n{body}");
            let replies = String::from_utf8_lossy(&client.rest()).into_owned();
            assert!(replies.lines().count() <= 1, "{line:.40}: {replies}");
        }
        assert_eq!(redis.client().query(&["DBSIZE"]), ":0\r\n", "{line:.40}");
        assert_eq!(
            memcached.client().query_memcache("get web\r\n"),
            "END\r\n",
            "{line:.40}"
        );
    }
    // These lines are Redis commands, although they end like a line of HTTP.
    let mut client = Client::connect(redis_port);
    client.send(b"SET post HTTP/1.1\r\nGET post\r\n");
    let replies = [client.resp().unwrap(), client.resp().unwrap()].concat();
    assert_eq!(replies, b"+OK\r\n$8\r\nHTTP/1.1\r\n");
    assert_eq!(
        Client::connect(cache_port).query_memcache("get a HTTP/1.1\r\n"),
        "END\r\n"
    );
}

// === memcached ===

/// pymemcache sends `flush_all noreply`, and reads no error.
#[test]
fn a_refused_flush_all_without_a_reply_closes_the_connection() {
    let memcached = Server::memcached(&[]);
    let (proxy, port) = proxy("", memcached.port);
    let mut client = Client::connect(port);
    let refusal = client.query_memcache("flush_all\r\n");
    assert!(refusal.starts_with("CLIENT_ERROR"), "{refusal}");
    client.send(b"flush_all noreply\r\nget k\r\n");
    assert!(client.is_closed());
    let message = "a client has sent flush_all, which is turned off; the pool needs the setting flush_all: true";
    let count = || {
        let log = proxy.child.log();
        log.iter().filter(|line| line.contains(message)).count()
    };
    wait_until("the message is logged", || count() > 0);
    assert_eq!(count(), 1);
}

/// Lines that some versions of memcached refuse and others accept. The value of each line follows after `|`.
fn odd_lines() -> Vec<String> {
    let lengths = [
        "1",
        "01",
        "0000000001",
        "00000000001",
        "000000000001",
        "+1",
        "-1",
        "+-1",
        "\t1",
        "1\t",
        "1\tx",
        "1\r",
        "\x0b1",
        "1x",
        "x",
        "1.0",
        "0x1",
        "S1",
    ];
    let forms = [
        "set k 0 0 #|x",
        "add k 0 0 #|x",
        "replace k 0 0 #|x",
        "append k 0 0 #|x",
        "prepend k 0 0 #|x",
        "cas k 0 0 # 1|x",
        "set k 0 0 # noreply|x",
        "ms k #|x",
        "ms k # T0|x",
        "ms k # q|x",
    ];
    let mut lines: Vec<String> = forms
        .iter()
        .flat_map(|form| lengths.iter().map(|length| form.replace('#', length)))
        .collect();
    for flag in (33..127_u8).map(char::from).filter(|flag| *flag != '|') {
        lines.push(format!("ms k 1 {flag}|x"));
        lines.push(format!("ms k 1 T0 {flag}1|x"));
    }
    for indent in [" ", "  ", "\t"] {
        for line in [
            "set k 0 0 1|x",
            "set k 0 0 1 noreply|x",
            "ms k 1|x",
            "ms k 1 q|x",
            "get k",
            "get k noreply",
            "get a b noreply",
            "delete k",
            "incr k 1",
            "mg k v",
            "version",
        ] {
            lines.push(format!("{indent}{line}"));
        }
    }
    let others = [
        "delete noreply",
        "delete noreply ",
        "delete noreply 0",
        "delete k 0 noreply",
        "touch noreply 0",
        "incr noreply 1",
        "get noreply",
        "get k noreply",
        "set noreply 0 0 1|x",
        "set k 0 0 1 x|x",
        "set k 0 0 1 noreply x|x",
        "set k 0 0 1 x noreply|x",
        "cas k 0 0 1 noreply|x",
        "set k 0 0 -0|",
        "ms k S1|x",
        "ms k T0 S1|x",
        "ms k|x",
        "ms Zm9v 1 b|x",
    ];
    lines.extend(others.map(str::to_owned));
    lines
}

/// After each line, the client reads a value that it knows. It must get exactly this value.
fn check_odd_lines(server: u16) {
    let (proxy, port) = proxy("  timeout: 2000\n", server);
    let mut surprises = Vec::new();
    for (number, line) in odd_lines().iter().enumerate() {
        let mark = format!("VALUE mark 0 6\r\n{number:06}\r\nEND\r\n");
        let line_bytes = format!("{}\r\n", line.replace('|', "\r\n"));
        let mut client = Client::connect(port);
        client
            .send(format!("set mark 0 0 6\r\n{number:06}\r\n{line_bytes}get mark\r\n").as_bytes());
        // First comes the reply to `set`. Then at most one reply to the line, and one to a value without a valid
        // length.
        let mut replies = String::new();
        while !replies.ends_with(&mark) {
            let outcome = client.outcome(Protocol::Memcache, 1, REPLY_TIMEOUT);
            replies += &String::from_utf8_lossy(&outcome.bytes);
            if outcome.end != End::Open {
                replies += &format!("{:?}", outcome.end);
                break;
            }
        }
        // The other client shares the connection to the server.
        let other = Client::connect(port).query_memcache("get mark\r\n");
        if !replies.ends_with(&mark) || other != mark {
            surprises.push(format!("{line:?}: {replies:?}, another client {other:?}"));
        }
        if surprises.len() == 5 {
            break;
        }
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
    let strays = proxy.metric("ambassador_proxy_stray_replies_total");
    assert_eq!(strays, 0.0, "unsolicited replies");
}

#[test]
fn odd_lines_do_not_shift_the_replies_of_memcached() {
    check_odd_lines(Server::memcached(&[]).port);
}

#[test]
fn odd_lines_do_not_shift_the_replies_of_later_versions_of_memcached() {
    check_odd_lines(LaterMemcached::start().port);
}

/// memcached before version 1.6.10 refuses `ms` in its present form, and reads the value as commands.
#[test]
fn an_old_memcached_gets_no_meta_commands_that_it_misunderstands() {
    let query = |port: u16, lines: &str| Client::connect(port).query_memcache(lines);
    let refusal = "SERVER_ERROR the memcached server of this key is too old for meta commands\r\n";
    let large = format!("ms k 300000\r\n{}\r\n", "x".repeat(300_000));
    for (version, refuses_set, refuses_all) in [
        ("1.4.25 Ubuntu", true, true),
        ("1.6.9", true, false),
        ("1.6.10", false, false),
        ("1.6.45", false, false),
    ] {
        let (proxy, port) = proxy("", LaterMemcached::start_as(version).port);
        if refuses_set {
            // The proxy queries the version of a server while the first requests may already be sent.
            wait_until("`ms` is refused", || {
                query(port, "ms k 1\r\nx\r\n") == refusal
            });
        }
        assert_eq!(query(port, &large) == refusal, refuses_set, "{version}");
        assert_eq!(query(port, "md k\r\n") == refusal, refuses_all, "{version}");
        assert_eq!(
            query(port, "set k 0 0 1\r\nx\r\n"),
            "STORED\r\n",
            "{version}"
        );
        let strays = proxy.metric("ambassador_proxy_stray_replies_total");
        assert_eq!(strays, 0.0, "{version}");
    }
}
