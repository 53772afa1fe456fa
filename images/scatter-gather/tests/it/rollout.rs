//! Leaves and merge containers that a rolling update replaces.

use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use testing::dns::NameServer;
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
    names.set_hosts(&[("refusing.test", free_port()), ("silent.test", silent_port)]);

    let server = leaf();
    let moved = "url: 'http://_moved._tcp.test/'";
    let fixed = format!("url: 'http://{}/'", server.address);
    let routes = [
        format!("path: /leaf, shards: 2, leaf: {{{moved}}}, merge: first"),
        format!("path: /merge, shards: 1, leaf: {{{fixed}}}, merge: {{{moved}}}"),
        format!("path: /stream, shards: 1, leaf: {{{fixed}}}, merge: {{{moved}, format: ndjson}}"),
    ];
    let routes = routes.each_ref().map(String::as_str);
    let root = Root::start_as(&routes, &[], |command| names.asked_by(&command));
    wait::until("all routes know the old addresses", || {
        let log = root.child.log().join("\n");
        log.matches(&format!("127.0.0.1:{silent_port}")).count() >= routes.len()
    });

    let stream_server = lines(Arc::default());
    for (path, server) in [
        ("/leaf", &server),
        ("/merge", &server),
        ("/stream", &stream_server),
    ] {
        names.set_hosts(&[("new.test", server.address.port())]);
        let answer = root.get(path);
        assert_eq!(answer.status, 200, "{path}: {}", answer.text());
    }
}
