//! Tests that a shutdown fails no request of clients that disconnect within the grace.

use std::io::Write;
use std::time::{Duration, Instant};

use testing::{Signal, http};

use crate::support::{self, Client, Load, Proxy, Server, free_port, request, wait_until};

/// A grace period that no test waits for, so it is never the reason why a process exits.
const ENDLESS: &str = "1h";

struct Setting {
    servers: [Server; 2],
    ports: [u16; 2],
    proxy: Proxy,
}

/// A proxy that waits for its clients to leave.
fn setting(grace: &str) -> Setting {
    let servers = [Server::redis(&[]), Server::memcached(&[])];
    let ports = [free_port(), free_port()];
    let config = format!(
        "redis:\n  listen: 127.0.0.1:{}\n  redis: true\n  servers:\n{}\
         cache:\n  listen: 127.0.0.1:{}\n  servers:\n{}",
        ports[0],
        servers[0].entry("a"),
        ports[1],
        servers[1].entry("b"),
    );
    let proxy = Proxy::start(&config, &["--grace", grace, "--close-busy-clients=false"]);
    Setting {
        servers,
        ports,
        proxy,
    }
}

fn load(setting: &Setting, clients: usize) -> Load {
    support::load(clients, setting.ports[0], setting.ports[1])
}

#[test]
fn sigterm_under_load_fails_no_request() {
    let mut setting = setting(ENDLESS);
    let load = load(&setting, 20);
    setting.proxy.child.signal(Signal::SIGTERM);
    wait_until("it is not ready", || setting.proxy.ready_status() == 503);
    wait_until("the proxy refuses connections", || {
        Client::try_connect(setting.ports[0]).is_err()
    });
    // The clients still send requests, and disconnect within the grace.
    load.wait_for_rounds(1000);
    assert!(setting.proxy.child.is_running());
    let served = load.finish().replies;
    assert_eq!(setting.proxy.child.end().code(), Some(0));
    println!("{served} requests served");
}

#[test]
fn a_client_that_pauses_is_served_until_it_leaves() {
    let mut setting = setting(ENDLESS);
    let mut client = Client::connect(setting.ports[0]);
    assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
    setting.proxy.child.signal(Signal::SIGTERM);
    let signalled_at = Instant::now();
    wait_until("the client has paused for two seconds", || {
        signalled_at.elapsed() > Duration::from_secs(2) || !setting.proxy.child.is_running()
    });

    assert_eq!(client.query(&["GET", "k"]), "$1\r\nv\r\n");

    drop(client);
    assert_eq!(setting.proxy.child.end().code(), Some(0));
}

/// Applications keep idle connections in a pool, and Docker waits only ten seconds for a process to end.
#[test]
fn idle_connections_do_not_delay_the_shutdown() {
    let mut setting = setting(ENDLESS);
    let mut idle: Vec<Client> = (0..5).map(|_| Client::connect(setting.ports[0])).collect();
    idle[0].query(&["SET", "k", "v"]);
    setting.proxy.child.signal(Signal::SIGTERM);
    assert_eq!(setting.proxy.child.end().code(), Some(0));
    assert!(idle.iter_mut().all(Client::is_closed));
}

#[test]
fn idle_clients_are_disconnected_when_the_grace_is_over() {
    for signal in [Signal::SIGTERM, Signal::SIGINT] {
        let mut setting = setting("2s");
        let mut idle: Vec<Client> = setting
            .ports
            .iter()
            .cycle()
            .take(10)
            .map(|port| Client::connect(*port))
            .collect();
        idle[0].query(&["SET", "k", "v"]);
        idle[1].query_memcache("get k\r\n");
        let start = Instant::now();
        setting.proxy.child.signal(signal);
        assert_eq!(setting.proxy.child.end().code(), Some(0));
        assert!(start.elapsed() > Duration::from_secs(1), "{signal:?}");
        for client in &mut idle {
            assert!(client.is_closed());
        }
    }
}

#[test]
fn unanswered_requests_end_when_the_grace_is_over() {
    let mut setting = setting("2s");
    setting.servers[0].freeze();
    let mut client = Client::connect(setting.ports[0]);
    client.send(&request(&["GET", "k"]));
    let sent = r#"ambassador_proxy_server_requests_total{pool="redis",server="a"}"#;
    wait_until("the request is on its way", || {
        setting.proxy.metric(sent) == 1.0
    });
    let start = Instant::now();
    setting.proxy.child.signal(Signal::SIGTERM);
    assert_eq!(setting.proxy.child.end().code(), Some(0));
    assert!(
        start.elapsed() > Duration::from_secs(1),
        "it waited for nothing"
    );
    assert!(client.is_closed());
    assert!(
        setting.proxy.log().contains("unfinished work in_flight=1"),
        "{}",
        setting.proxy.log()
    );
}

#[test]
fn a_request_in_flight_is_served_before_the_process_exits() {
    let mut setting = setting(ENDLESS);
    setting.servers[0].freeze();
    let mut client = Client::connect(setting.ports[0]);
    client.send(&request(&["SET", "k", "v"]));
    let sent = r#"ambassador_proxy_server_requests_total{pool="redis",server="a"}"#;
    wait_until("the request is on its way", || {
        setting.proxy.metric(sent) == 1.0
    });
    setting.proxy.child.signal(Signal::SIGTERM);
    wait_until("it is not ready", || setting.proxy.ready_status() == 503);
    setting.servers[0].thaw();
    assert_eq!(client.resp().unwrap(), b"+OK\r\n");
    drop(client);
    assert_eq!(setting.proxy.child.end().code(), Some(0));
}

#[test]
fn the_third_signal_stops_the_process_at_once() {
    let mut setting = setting(ENDLESS);
    let busy = load(&setting, 2);
    for expected in ["drain", "drain", "abort"] {
        let from = setting.proxy.log().matches("signal received").count();
        assert!(setting.proxy.child.is_running(), "before {expected}");
        setting.proxy.child.signal(Signal::SIGTERM);
        wait_until("the signal is seen", || {
            setting.proxy.log().matches("signal received").count() > from
                || !setting.proxy.child.is_running()
        });
        if expected == "drain" {
            busy.wait_for_rounds(10);
        }
    }
    assert_eq!(setting.proxy.child.end().code(), Some(1));
    busy.end();
}

#[test]
fn a_drain_can_be_undone() {
    let setting = setting(ENDLESS);
    let load = load(&setting, 4);
    let [redis, cache] = setting.ports;
    for _ in 0..3 {
        assert_eq!(setting.proxy.post("/mgmt/v1/lifecycle/drain").status, 202);
        wait_until("it is not ready", || setting.proxy.ready_status() == 503);
        for port in [redis, cache] {
            wait_until("the proxy refuses connections", || {
                Client::try_connect(port).is_err()
            });
        }
        assert_eq!(
            http::get(setting.proxy.probe, "/livez").unwrap().status,
            200
        );
        load.wait_for_rounds(40);
        assert_eq!(setting.proxy.post("/mgmt/v1/lifecycle/drain").status, 200);
        assert_eq!(setting.proxy.post("/mgmt/v1/lifecycle/undrain").status, 202);
        wait_until("it is ready", || setting.proxy.ready_status() == 200);
        wait_until("it accepts again", || Client::try_connect(cache).is_ok());
        let mut client = Client::connect(redis);
        assert_eq!(client.query(&["SET", "k", "v"]), "+OK\r\n");
    }
    load.finish();
}

#[test]
fn the_admin_interface_starts_a_shutdown() {
    let mut setting = setting(ENDLESS);
    assert_eq!(
        setting.proxy.post("/mgmt/v1/lifecycle/shutdown").status,
        202
    );
    assert_eq!(setting.proxy.child.end().code(), Some(0));
}

#[test]
fn busy_clients_are_closed_with_a_reply_for_each_executed_request() {
    for passthrough in [false, true] {
        let server = Server::redis(&[]);
        let port = free_port();
        let config = format!(
            "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  passthrough: {passthrough}\n  servers:\n{}",
            server.entry("a")
        );
        let mut proxy = Proxy::start(&config, &["--grace", ENDLESS]);
        let mut blocked = Client::connect(port);
        blocked.send(&request(&["BLPOP", "list", "0"]));
        let mut subscriber = Client::connect(port);
        subscriber.query(&["SUBSCRIBE", "news"]);
        let mut busy = Client::connect(port);
        let mut last_reply = busy.query(&["INCR", "k"]).into_bytes();

        proxy.child.signal(Signal::SIGTERM);
        let signalled_at = Instant::now();
        while let Ok(reply) = busy
            .stream
            .write_all(&request(&["INCR", "k"]))
            .and_then(|()| busy.resp())
        {
            assert!(
                signalled_at.elapsed() < Duration::from_secs(30),
                "the client stays connected"
            );
            last_reply = reply;
        }
        assert_eq!(proxy.child.end().code(), Some(0));
        println!("the proxy exited after {:?}", signalled_at.elapsed());
        assert_eq!(
            server.client().query(&["INCRBY", "k", "0"]).as_bytes(),
            last_reply
        );
    }
}
