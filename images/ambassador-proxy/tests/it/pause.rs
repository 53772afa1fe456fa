//! Tests that a pause holds requests, and that all of them get replies afterwards.

use std::time::Duration;

use cache_protocol::Protocol;
use testing::{Signal, http};

use crate::support::{self, Client, End, Proxy, Server, free_port, listen_to, request, wait_until};

struct Setting {
    redis: Server,
    _memcached: Server,
    redis_port: u16,
    memcached_port: u16,
    proxy: Proxy,
}

impl Setting {
    fn start(timeout_ms: u32) -> Setting {
        let redis = Server::redis(&[]);
        let memcached = Server::memcached(&[]);
        let redis_port = free_port();
        let memcached_port = free_port();
        let config = format!(
            "redis:\n  listen: 127.0.0.1:{redis_port}\n  redis: true\n  timeout: {timeout_ms}\n  servers:\n{}\
             cache:\n  listen: 127.0.0.1:{memcached_port}\n  timeout: {timeout_ms}\n  servers:\n{}",
            redis.entry("a"),
            memcached.entry("b"),
        );
        Setting {
            redis,
            _memcached: memcached,
            redis_port,
            memcached_port,
            proxy: Proxy::start(&config, &[]),
        }
    }

    /// Pauses the proxy, and waits until the workers have received the command.
    fn pause(&self) {
        self.end_pause_in("10m");
        wait_until("the pause has begun", || {
            self.proxy.has_logged(0, &["paused: no new work"])
        });
        assert_eq!(self.proxy.ready_status(), 503);
    }

    fn end_pause_in(&self, time: &str) {
        let path = format!("/mgmt/v1/lifecycle/pause?for={time}");
        assert_eq!(self.proxy.post(&path).status, 202);
    }

    fn resume(&self) {
        assert_eq!(self.proxy.post("/mgmt/v1/lifecycle/resume").status, 202);
    }

    fn wait_for_forwarded_request(&self) {
        let series = r#"ambassador_proxy_server_requests_total{pool="redis",server="a"}"#;
        wait_until("the request is forwarded", || {
            self.proxy.metric(series) > 0.0
        });
    }
}

/// Checks that a client gets no reply for a moment, and that its connection stays open.
fn assert_held(client: &mut Client) {
    let outcome = client.outcome(Protocol::Redis, 1, Duration::from_millis(200));
    assert_eq!((outcome.end, outcome.bytes), (End::Hung, Vec::new()));
    let timeout = Some(support::WAIT_MAX);
    client.stream.set_read_timeout(timeout).unwrap();
}

#[test]
fn a_pause_that_is_longer_than_the_timeout_fails_no_request_and_ends_by_itself() {
    let setting = Setting::start(3000);
    let load = support::load(8, setting.redis_port, setting.memcached_port);
    load.wait_for_rounds(100);
    let mut old_client = Client::connect(setting.redis_port);
    assert_eq!(old_client.query(&["PING"]), "+PONG\r\n");

    setting.pause();
    let mut new_client = Client::connect(setting.redis_port);
    // These are more requests than a client may have without a reply.
    old_client.send(&request(&["INCR", "old"]).repeat(1500));
    new_client.send(&request(&["INCR", "new"]).repeat(1500));
    assert_held(&mut old_client);
    assert_held(&mut new_client);
    assert_eq!(
        setting.redis.client().query(&["EXISTS", "old", "new"]),
        ":0\r\n"
    );
    assert!(
        listen_to(setting.proxy.stats)
            .unwrap()
            .contains("\"redis\"")
    );
    assert_eq!(
        http::get(setting.proxy.probe, "/livez").unwrap().status,
        200
    );

    setting.end_pause_in("4s");
    for client in [&mut old_client, &mut new_client] {
        for count in 1..=1500 {
            assert_eq!(client.resp().unwrap(), format!(":{count}\r\n").as_bytes());
        }
    }
    wait_until("the proxy is ready", || setting.proxy.ready_status() == 200);
    load.wait_for_rounds(100);
    load.finish();
}

#[test]
fn the_reply_to_an_earlier_request_is_delivered_during_the_pause() {
    let setting = Setting::start(60_000);
    let mut client = Client::connect(setting.redis_port);
    setting.redis.freeze();
    client.send(&request(&["INCR", "k"]));
    setting.wait_for_forwarded_request();

    setting.pause();
    client.send(&request(&["INCR", "k"]));
    setting.redis.thaw();
    assert_eq!(client.resp().unwrap(), b":1\r\n");
    assert_held(&mut client);

    setting.resume();
    assert_eq!(client.resp().unwrap(), b":2\r\n");
}

#[test]
fn a_large_request_that_has_begun_is_finished_during_the_pause() {
    let setting = Setting::start(60_000);
    let mut client = Client::connect(setting.redis_port);
    let large_request = request(&["SET", "k", &"v".repeat(1 << 20)]);
    let (beginning, rest) = large_request.split_at(1000);
    client.send(beginning);
    setting.wait_for_forwarded_request();

    setting.pause();
    client.send(rest);
    assert_eq!(client.resp().unwrap(), b"+OK\r\n");
}

#[test]
fn a_held_transaction_is_refused_if_its_watch_was_refused() {
    let setting = Setting::start(60_000);
    let mut client = Client::connect(setting.redis_port);
    assert!(client.query(&["WATCH"]).starts_with("-ERR"));

    setting.pause();
    setting.end_pause_in("200ms");
    assert_eq!(client.query(&["MULTI"]), "+OK\r\n");
    let reply = client.query(&["EXEC"]);
    assert!(reply.contains("the WATCH before it was refused"), "{reply}");
}

#[test]
fn a_shutdown_during_a_pause_serves_the_held_requests() {
    let mut setting = Setting::start(60_000);
    setting.pause();
    let mut client = Client::connect(setting.redis_port);
    client.send(&request(&["INCR", "k"]));
    assert_held(&mut client);

    setting.proxy.child.signal(Signal::SIGTERM);
    assert_eq!(client.resp().unwrap(), b":1\r\n");
    drop(client);
    assert_eq!(setting.proxy.child.end().code(), Some(0));
}

#[test]
fn resume_says_when_the_pause_had_expired() {
    let setting = Setting::start(3000);
    setting.pause();
    assert_eq!(setting.proxy.ctl("resume").stderr, "");

    setting.end_pause_in("100ms");
    wait_until("the pause expires", || setting.proxy.ready_status() == 200);
    let late = setting.proxy.ctl("resume");
    assert_eq!(late.stdout, "running\n");
    assert!(late.stderr.contains("had expired"), "{}", late.stderr);
}

#[test]
fn a_client_that_has_left_has_no_request_executed() {
    for extra_key in ["", "passthrough: true, "] {
        let redis = Server::redis(&[]);
        let port = free_port();
        let config = format!(
            "db: {{listen: '127.0.0.1:{port}', redis: true, {extra_key}\
             servers: ['127.0.0.1:{}:1']}}",
            redis.port
        );
        let proxy = Proxy::start(&config, &[]);
        let mut clients: [Client; 3] = std::array::from_fn(|_| Client::connect(port));
        for client in &mut clients {
            assert_eq!(client.query(&["EXISTS", "k"]), ":0\r\n");
        }
        assert_eq!(proxy.ctl("pause --for 10m").code, Some(0));
        // A reload returns when each worker has handled it, and so the pause before it.
        assert_eq!(proxy.ctl("reload").code, Some(0));

        let [mut small, mut large, mut patient] = clients;
        small.send(&request(&["INCR", "k"]));
        patient.send(&request(&["INCR", "k"]));
        // The buffers of the kernel cannot hold this request.
        large
            .stream
            .set_write_timeout(Some(support::WAIT_MAX))
            .unwrap();
        large.send(&request(&["SET", "large", &"v".repeat(16 << 20)]));
        drop(small);
        drop(large);
        wait_until("both requests are dropped", || {
            proxy.metric("ambassador_proxy_abandoned_requests_total") == 2.0
        });

        assert_eq!(proxy.ctl("resume").code, Some(0));
        assert_eq!(patient.resp().unwrap(), b":1\r\n");
        assert_eq!(patient.query(&["GET", "k"]), "$1\r\n1\r\n");
        assert_eq!(redis.client().query(&["DBSIZE"]), ":1\r\n");
    }
}
