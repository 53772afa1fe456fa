//! Replaces a shard by editing its address.

use std::fs;

use cache_protocol::Protocol;

use crate::support::{Client, Proxy, Server, free_port, wait_until};

#[test]
fn only_the_replacement_of_a_dead_server_is_exempt_from_the_limit() {
    for protocol in [Protocol::Memcache, Protocol::Redis] {
        let [mut old, other, new, spare] = std::array::from_fn(|_| Server::start(protocol, &[]));
        let port = free_port();
        let redis = protocol == Protocol::Redis;
        let config = |servers: &str| {
            format!(
                "p:\n  listen: 127.0.0.1:{port}\n  redis: {redis}\n  hash: murmur\n  servers:\n{servers}"
            )
        };
        let second = other.entry("b");
        let flags = ["--watch-interval", "0s", "--reload-moved-max", "0.1"];
        let proxy = Proxy::start(&config(&(old.entry("a") + &second)), &flags);
        let reload = |servers: String| {
            fs::write(&proxy.file, config(&servers)).unwrap();
            proxy.post("/mgmt/v1/reload")
        };

        old.freeze();
        assert_eq!(reload(new.entry("a") + &second).status, 422);
        old.kill();
        for servers in [
            new.entry("renamed") + &second,
            new.entry("a").replace(":1 a", ":2 a") + &second,
            other.entry("a") + &second,
            other.entry("a").replace("127.0.0.1", "localhost") + &second,
            crate::support::entry(free_port(), "a") + &second,
            new.entry("a") + &spare.entry("b"),
        ] {
            let response = reload(servers.clone()).text();
            assert!(response.contains("would move"), "{servers}{response}");
        }

        wait_until("the replacement is accepted", || {
            reload(new.entry("a") + &second).status == 200
        });
        proxy.wait_for_status(&[&format!("127.0.0.1:{}", new.port)]);
    }
}

#[test]
fn a_reload_reports_the_share_of_the_automatic_one_before_it() {
    let [mut old, new] = std::array::from_fn(|_| Server::redis(&[]));
    let port = free_port();
    let config = |server: &Server| {
        format!(
            "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers:\n{}",
            server.entry("a")
        )
    };
    let proxy = Proxy::start(&config(&old), &["--watch-interval", "100ms"]);
    assert_eq!(Client::query_once(port, &["SET", "k", "old"]), "+OK\r\n");
    new.client().query(&["SET", "k", "new"]);

    old.kill();
    fs::write(&proxy.file, config(&new)).unwrap();
    proxy.wait_for_log(&["configuration reloaded"]);
    assert_eq!(Client::query_once(port, &["GET", "k"]), "$3\r\nnew\r\n");

    let report: serde_json::Value =
        serde_json::from_str(&proxy.ctl("reload --json").stdout).unwrap();
    assert_eq!(report["moved_share"][0][1], 0.0);
    assert_eq!(report["earlier_moved_share"][0][1], 1.0);
}
