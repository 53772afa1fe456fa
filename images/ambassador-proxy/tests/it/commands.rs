//! Tests commands that the proxy learns from real servers, commands without keys, and split transactions.

use crate::own_connections::{Setting, query};
use crate::support::{Client, Proxy, Server, free_port, keys_of, wait_until};

#[test]
fn a_command_that_the_table_lacks_reaches_the_server_of_its_key() {
    let setting = Setting::start(2, "");
    for protocol in ["2", "3"] {
        let mut client = setting.client();
        client.query(&["HELLO", protocol]);
        for server in 0..2 {
            let key = setting.key_on(server);
            client.query(&["SET", &key, "v"]);
            let reply = client.query(&["MEMORY", "USAGE", &key]);
            assert!(reply.starts_with(':'), "{reply}");
        }
        let reply = query(&mut client, "MEMORY STATS");
        assert!(reply.contains("concerns all servers"), "{reply}");
        assert_eq!(
            query(&mut client, "NOSUCH k"),
            "-ERR unknown command 'NOSUCH'\r\n"
        );
    }
}

/// The server has commands under names that no table knows, as if they belonged to a module.
#[test]
fn the_flags_of_a_server_decide_how_a_command_is_served() {
    let mut flags = Vec::new();
    for (name, new_name) in [
        ("blpop", "new.pop"),
        ("zunion", "new.union"),
        ("save", "new.save"),
    ] {
        flags.extend(["--rename-command", name, new_name]);
    }
    let servers = [Server::redis(&flags), Server::redis(&flags)];
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{}{}",
        servers[0].entry("a"),
        servers[1].entry("b")
    );
    let _proxy = Proxy::start(&config, &["--workers", "1"]);
    let [a, b] = ["a", "b"].map(|label| keys_of(&config, "p", label).remove(0));

    let mut blocked = Client::connect(port);
    blocked.send(format!("NEW.POP {a} 0\r\n").as_bytes());
    wait_until("the command blocks", || {
        query(&mut servers[0].client(), "INFO clients").contains("blocked_clients:1")
    });
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["RPUSH", &a, "job"]), ":1\r\n");
    assert!(blocked.resp().unwrap().ends_with(b"job\r\n"));

    client.query(&["ZADD", &b, "1", "m"]);
    assert_eq!(client.query(&["NEW.UNION", "1", &b]), "*1\r\n$1\r\nm\r\n");
    let reply = client.query(&["NEW.UNION", "2", &a, &b]);
    assert!(reply.contains("different servers"), "{reply}");
    let reply = client.query(&["NEW.SAVE"]);
    assert!(reply.contains("manages a single server"), "{reply}");
}

#[test]
fn a_split_transaction_reports_the_error_of_each_server() {
    let setting = Setting::start(2, "  split_transactions: true\n");
    let a = setting.key_on(0);
    let b = setting.key_on(1);
    let mut client = setting.client();
    let mut run = |lines: &[String]| {
        query(&mut client, "MULTI");
        for line in lines {
            assert_eq!(query(&mut client, line), "+QUEUED\r\n");
        }
        query(&mut client, "EXEC")
    };

    let reply = run(&[
        format!("MSET {a} 1 {b} 2"),
        format!("INCR {b}"),
        format!("MGET {b} {a}"),
    ]);
    assert_eq!(reply, "*3\r\n+OK\r\n:3\r\n*2\r\n$1\r\n3\r\n$1\r\n1\r\n");

    query(&mut setting.servers[1].client(), "CONFIG SET maxmemory 1");
    let reply = run(&[format!("INCR {a}"), format!("INCR {b}")]);
    let expected = "*2\r\n:2\r\n-EXECABORT Transaction discarded because of: OOM";
    assert!(reply.starts_with(expected), "{reply}");
}

#[test]
fn keys_that_a_server_does_not_own_are_not_listed_but_flushed() {
    let setting = Setting::start(2, "  keyspace_commands: true\n");
    let key = setting.key_on(1);
    for server in &setting.servers {
        server.client().query(&["SET", &key, "v"]);
    }

    let mut client = setting.client();
    let list = format!("*1\r\n${}\r\n{key}\r\n", key.len());
    assert_eq!(query(&mut client, "KEYS *"), list);
    let first_page = query(&mut client, "SCAN 0");
    assert!(first_page.ends_with("\r\n*0\r\n"), "{first_page}");
    let cursor = first_page.lines().nth(2).unwrap();
    assert_eq!(
        query(&mut client, &format!("SCAN {cursor}")),
        format!("*2\r\n$1\r\n0\r\n{list}")
    );
    assert_eq!(query(&mut client, "DBSIZE"), ":2\r\n");
    assert_eq!(query(&mut client, "FLUSHDB"), "+OK\r\n");
    assert_eq!(query(&mut client, "DBSIZE"), ":0\r\n");
}
