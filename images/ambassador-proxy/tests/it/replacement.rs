//! Replaces a shard by editing its address.

mod retries;

use std::fs;

use cache_protocol::Protocol;

use crate::support::{Client, Proxy, Server, entry, free_port, wait_until};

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
        let taken = "a, use an address that no other server";
        for (servers, remedy) in [
            (new.entry("renamed") + &second, "a, keep its name"),
            (
                new.entry("a").replace(":1 a", ":2 a") + &second,
                "a, keep its weight of 1",
            ),
            (other.entry("a") + &second, taken),
            (
                other.entry("a").replace("127.0.0.1", "localhost") + &second,
                taken,
            ),
            (entry(free_port(), "a") + &second, "a, start the new server"),
            (new.entry("a") + &spare.entry("b"), "b, stop the old server"),
        ] {
            let response = reload(servers.clone()).text();
            assert!(response.contains("would move"), "{servers}{response}");
            assert!(response.contains(remedy), "{servers}{response}");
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

#[test]
fn the_remedies_in_the_status_lead_to_the_replacement_of_an_unnamed_server() {
    let [mut old, mut new] = std::array::from_fn(|_| Server::redis(&[]));
    let port = free_port();
    let config = |server: &str| {
        format!("p: {{listen: '127.0.0.1:{port}', redis: true, servers: ['{server}']}}")
    };
    let old_address = format!("127.0.0.1:{}", old.port);
    let new_address = format!("127.0.0.1:{}", new.port);
    let flags = ["--watch-interval", "100ms"];
    let proxy = Proxy::start(&config(&format!("{old_address}:1")), &flags);
    assert_eq!(Client::query_once(port, &["SET", "k", "old"]), "+OK\r\n");
    old.kill();
    new.kill();

    fs::write(&proxy.file, config(&format!("{new_address}:1"))).unwrap();
    proxy.wait_for_status(&[&format!("`HOST:PORT:1 {old_address}`")]);

    fs::write(
        &proxy.file,
        config(&format!("{new_address}:1 {old_address}")),
    )
    .unwrap();
    proxy.wait_for_status(&[&format!("start the new server at {new_address}")]);
    let status = proxy.ctl("status").stdout;
    assert!(!status.contains("correct the file"), "{status}");

    new.revive();
    assert_eq!(proxy.ctl("reload").code, Some(0));
    assert_eq!(Client::query_once(port, &["SET", "k", "new"]), "+OK\r\n");
}
