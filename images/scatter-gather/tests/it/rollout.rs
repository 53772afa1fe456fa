//! Leaves and merge containers that a rolling update replaces.

use std::io::Write;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use testing::dns::NameServer;
use testing::server::Server;
use testing::{Rng, free_port, wait};

use crate::harness::{Root, leaf};
use crate::merging::lines;

/// Opens connections until the listener's backlog is full. The port then drops packets, as a removed pod does.
fn fill_backlog(listener: &TcpListener) -> Vec<TcpStream> {
    rustix::net::listen(listener, 0).unwrap();
    let address = listener.local_addr().unwrap();
    let connect = || TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
    std::iter::from_fn(connect).collect()
}

#[test]
fn the_first_request_after_a_move_reaches_the_new_address() {
    let Some(names) = NameServer::start(&mut Rng::from_environment()) else {
        return;
    };
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let _backlog = fill_backlog(&silent);
    let silent_port = silent.local_addr().unwrap().port();
    names.set_addresses(&[Ipv4Addr::LOCALHOST]);

    let server = leaf();
    let stream_server = lines(Arc::default());
    let moved = "url: 'http://_moved._tcp.test/'";
    let fixed = format!("url: 'http://{}/'", server.address);
    let leaves = format!("path: /, shards: 2, leaf: {{{moved}}}, merge: first");
    let merge = format!("path: /, shards: 1, leaf: {{{fixed}}}, merge: {{{moved}}}");
    let stream =
        format!("path: /, shards: 1, leaf: {{{fixed}}}, merge: {{{moved}, format: ndjson}}");

    // All names have the same records. In a shared process, a route could find the server of another route.
    for (route, server) in [
        (leaves, &server),
        (merge, &server),
        (stream, &stream_server),
    ] {
        names.set_hosts(&[("refusing.test", free_port()), ("silent.test", silent_port)]);
        let root = Root::start_as(&[&route], &[], |command| names.used_by(&command));
        wait::until("the route knows the old addresses", || {
            let log = root.child.log().join("\n");
            log.contains(&format!("127.0.0.1:{silent_port}"))
        });

        names.set_hosts(&[("new.test", server.address.port())]);
        let response = root.get("/");
        assert_eq!(response.status, 200, "{route}: {}", response.text());
    }
}

#[test]
fn a_leaf_that_takes_the_address_of_another_shard_does_not_count_twice() {
    let Some(names) = NameServer::start(&mut Rng::from_environment()) else {
        return;
    };
    let server = Server::streaming(|_, stream| {
        stream.write_all(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n{}")
    });
    let unused = Ipv4Addr::new(127, 0, 0, 2);
    names.set_records(&[
        ("leaf-0.test", Ipv4Addr::LOCALHOST),
        ("leaf-1.test", unused),
    ]);
    let url = format!("http://leaf-{{shard}}.test:{}/", server.address.port());
    // With the default policy, the failure of one shard could end a request before the other one has responded.
    let route = format!(
        "path: /s, shards: 2, timeout: 5s, policy: best-effort, leaf: {{url: '{url}'}}, merge: raw"
    );
    let root = Root::start_as(&[&route], &[], |command| names.used_by(&command));
    let working_shards = || root.get("/s").json()["coverage"]["ok"].as_u64();
    wait::until("shard 0 responds", || working_shards() == Some(1));

    names.set_records(&[("leaf-1.test", Ipv4Addr::LOCALHOST)]);
    let moved = format!(
        r#""leaf-1.test:{}","addresses":"127.0.0.1"#,
        server.address.port()
    );
    wait::until("the move is known", || {
        root.get("/s");
        root.child.log().iter().any(|line| line.contains(&moved))
    });
    let responding = wait::until_some("shard 1 responds", || {
        working_shards().filter(|&count| count > 0)
    });
    assert_eq!(responding, 1);
}
