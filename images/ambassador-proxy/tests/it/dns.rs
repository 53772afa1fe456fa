//! Tests servers with host names. The tests have their own name server.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::process::Command;

use socket2::{Domain, Socket, Type};
use testing::dns::NameServer;

use crate::support::{Client, PROGRAM, Proxy, Random, Server, free_port, keys_of, wait_until};

/// Starts the proxy with the name server of the test.
fn start(names: &NameServer, config: &str, interval: &str) -> Proxy {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("nutcracker.yml");
    fs::write(&file, config).unwrap();
    let command = names.used_by(&Command::new(PROGRAM));
    Proxy::start_as(command, dir, file, &["--dns-interval", interval])
}

#[test]
fn connections_follow_a_dns_change_without_failed_requests() {
    let mut random = Random::from_environment();
    let Some(names) = NameServer::start(&mut random) else {
        return;
    };
    let [old, new] = [Ipv4Addr::new(127, 0, 0, 1), Ipv4Addr::new(127, 0, 0, 2)];
    // One server with two addresses, so that the old address still works.
    let server = Server::redis(&["--bind", "127.0.0.1", "127.0.0.2"]);
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  timeout: 5000\n  servers:\n   \
         - cache.test:{}:1 a\n",
        server.port
    );
    names.set_addresses(&[old]);
    let _proxy = start(&names, &config, "1s");
    let mut clients: Vec<Client> = (0..10).map(|_| Client::connect(port)).collect();
    let mut increment = || {
        for client in &mut clients {
            assert_eq!(client.query(&["INCR", "k"]).as_bytes()[0], b':');
        }
    };
    // The connections of the proxy, by id, with the address they lead to.
    let connections = || -> Vec<(String, bool)> {
        let list = server.client().query(&["CLIENT", "LIST"]);
        let lines = list.lines().filter(|line| line.contains(" cmd=incr "));
        let is_new = |line: &str| line.contains(&format!(" laddr={new}:"));
        lines
            .map(|line| (line.split(' ').next().unwrap().to_owned(), is_new(line)))
            .collect()
    };
    increment();
    let before = connections();
    assert!(
        !before.is_empty() && before.iter().all(|(_, is_new)| !is_new),
        "{before:?}"
    );

    // The proxy keeps its address while the name server still returns it.
    for addresses in [[new, old], [old, new], [new, old]] {
        names.set_addresses(&addresses);
        let previous_queries = names.questions();
        wait_until("the name is looked up twice", || {
            names.questions() >= previous_queries + 4
        });
        increment();
        assert_eq!(connections(), before);
    }
    names.set_addresses(&[new]);
    wait_until("all connections lead to the new address", || {
        increment();
        connections().iter().all(|(_, is_new)| *is_new)
    });
}

#[test]
fn a_key_never_goes_to_an_address_that_another_server_has_taken() {
    let Some(names) = NameServer::start(&mut Random::from_environment()) else {
        return;
    };
    let [first, second] = [1, 2].map(|host| Ipv4Addr::new(127, 0, 0, host));
    let mut server = Server::redis(&["--bind", "127.0.0.1", "127.0.0.2"]);
    let port = free_port();
    let config = format!(
        "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  timeout: 5000\n  \
         servers: [a.test:{0}:1 a, b.test:{0}:1 b]\n",
        server.port
    );
    let key = &keys_of(&config, "p", "a")[0];
    names.set_records(&[("a.test", first), ("b.test", second)]);
    let proxy = start(&names, &config, "1h");
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SET", key, "1"]), "+OK\r\n");

    // The addresses are swapped. Then DNS is down. Then only `b` is back, at the address of `a`.
    for (records, expected) in [
        (&[("a.test", second), ("b.test", first)][..], Some(second)),
        (&[], Some(second)),
        (&[("b.test", second)], None),
    ] {
        server.kill();
        proxy.wait_for_no_connections();
        names.set_records(records);
        server.revive();

        let reply = client.query(&["SET", key, "1"]);
        let list = server.client().query(&["CLIENT", "LIST"]);
        let writer = list.lines().find(|line| line.contains(" cmd=set "));
        let is_used =
            |it: &Ipv4Addr| writer.is_some_and(|line| line.contains(&format!("laddr={it}:")));
        assert_eq!(
            [first, second].into_iter().find(is_used),
            expected,
            "{records:?}: {reply}"
        );
    }
}

/// A pool for the name `cache.test`, with the port of its clients.
fn start_pool(names: &NameServer, server: &Server, keys: &str, interval: &str) -> (Proxy, u16) {
    let port = free_port();
    let config = format!(
        "p: {{listen: '127.0.0.1:{port}', redis: true, {keys}servers: ['cache.test:{}:1']}}",
        server.port
    );
    (start(names, &config, interval), port)
}

#[test]
fn the_next_address_is_tried_if_one_refuses_or_hangs() {
    let Some(names) = NameServer::start(&mut Random::from_environment()) else {
        return;
    };
    let [refusing, hanging, working] = [2, 3, 4].map(|host| Ipv4Addr::new(127, 0, 0, host));
    let server = Server::redis(&["--bind", "127.0.0.1", "127.0.0.4"]);
    // A listener with a full queue drops further attempts to connect.
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener
        .bind(&SocketAddr::from((hanging, server.port)).into())
        .unwrap();
    listener.listen(0).unwrap();
    let _queued = TcpStream::connect((hanging, server.port)).unwrap();

    names.set_addresses(&[refusing, hanging, working]);
    let (_proxy, port) = start_pool(&names, &server, "timeout: 20s, ", "1h");
    assert_eq!(Client::connect(port).query(&["INCR", "k"]), ":1\r\n");
}

#[test]
fn a_passthrough_connection_outlives_its_address_by_one_interval() {
    let Some(names) = NameServer::start(&mut Random::from_environment()) else {
        return;
    };
    let server = Server::redis(&["--bind", "127.0.0.1", "127.0.0.2"]);
    for interval in ["1h", "1s"] {
        names.set_addresses(&[Ipv4Addr::LOCALHOST]);
        let (_proxy, port) = start_pool(&names, &server, "passthrough: true, ", interval);
        let mut client = Client::connect(port);
        assert_eq!(client.query(&["PING"]), "+PONG\r\n");

        names.set_addresses(&[Ipv4Addr::new(127, 0, 0, 2)]);
        wait_until("new clients get the new address", || {
            Client::query_once(port, &["CLIENT", "INFO"]).contains("laddr=127.0.0.2:")
        });
        if interval == "1h" {
            assert_eq!(client.query(&["PING"]), "+PONG\r\n");
        } else {
            assert!(client.is_closed());
        }
    }
}

#[test]
fn the_last_address_of_a_name_that_is_gone_gets_no_connection() {
    let Some(names) = NameServer::start(&mut Random::from_environment()) else {
        return;
    };
    let mut server = Server::redis(&[]);
    names.set_addresses(&[Ipv4Addr::LOCALHOST]);
    let (proxy, port) = start_pool(&names, &server, "", "1s");
    let mut client = Client::connect(port);
    assert_eq!(client.query(&["INCR", "k"]), ":1\r\n");

    names.set_addresses(&[]);
    proxy.wait_for_log(&["resolving a host name failed"]);
    assert_eq!(client.query(&["INCR", "k"]), ":2\r\n");
    server.kill();
    proxy.wait_for_no_connections();
    server.revive();
    assert_eq!(client.query(&["INCR", "k"]), "-ERR Host is down\r\n");

    names.set_addresses(&[Ipv4Addr::LOCALHOST]);
    wait_until("the name is used again", || {
        client.query(&["INCR", "k"]) == ":1\r\n"
    });
}
