//! Tests Sentinel users with few permissions.

use std::fs;

use tempfile::NamedTempFile;
use testing::redis::{GROUP, Redis};

use super::{LoneSentinel, assert_first_request_works, local, pool};
use crate::support::{Client, Proxy, free_port, wait_until};

const MANUAL: &str = include_str!("../../../../../docs/ambassador-proxy/servers.md");

struct Setup {
    _primary: Redis,
    replica: Redis,
    sentinel: LoneSentinel,
    proxy: Proxy,
    port: u16,
    _password: NamedTempFile,
}

impl Setup {
    /// Starts a pool whose user has the manual's ACL, without the rule `missing`.
    fn start(missing: &str) -> Setup {
        let user = MANUAL
            .lines()
            .find(|line| line.starts_with("user proxy "))
            .unwrap();
        let primary = Redis::start(&[]);
        let replica = primary.replica(&[]);
        let sentinel = LoneSentinel::start(GROUP, &local(&primary), 0, &user.replace(missing, ""));
        sentinel.wait_for_replica();

        let password = NamedTempFile::new().unwrap();
        fs::write(&password, "PASSWORD").unwrap();
        let keys = format!(
            "  read_from_replicas: true\n  sentinel_user: proxy\n  sentinel_password_file: {}\n",
            password.path().display()
        );
        let port = free_port();
        let proxy = Proxy::start(&pool(port, &[sentinel.port], &keys), &[]);
        assert_first_request_works(&proxy, &mut Client::connect(port));
        Setup {
            _primary: primary,
            replica,
            sentinel,
            proxy,
            port,
            _password: password,
        }
    }

    /// Checks that the proxy follows a promotion that the Sentinel never sees confirmed, and so never names.
    fn assert_follows_promotion(&self) {
        // `INFO` is how Sentinel learns that the promotion has succeeded.
        self.replica.query(&["acl", "setuser", "default", "-info"]);
        assert_eq!(
            Client::query_once(self.sentinel.port, &["SENTINEL", "FAILOVER", GROUP]),
            "+OK\r\n"
        );
        wait_until("the replica is promoted", || self.replica.is_primary());
        wait_until("writes reach the new primary", || {
            Client::query_once(self.port, &["SET", "second", "2"]);
            self.replica.query(&["get", "second"]) == "2"
        });
    }
}

#[test]
fn the_acl_of_the_manual_is_complete() {
    let setup = Setup::start("");
    wait_until("the proxy listens", || {
        Client::query_once(setup.sentinel.port, &["CLIENT", "LIST"]).contains(" sub=3 ")
    });
    setup
        .proxy
        .wait_for_status(&[&format!("replica:127.0.0.1:{}", setup.replica.port)]);
    assert!(!setup.proxy.log().contains("NOPERM"));
    setup.assert_follows_promotion();
}

#[test]
fn without_a_subscription_the_proxy_warns_and_polls() {
    for missing in ["+subscribe", "&+promoted-slave"] {
        let setup = Setup::start(missing);
        setup
            .proxy
            .wait_for_status(&["WARNING", "refuses `SUBSCRIBE", "NOPERM"]);
        setup.assert_follows_promotion();
    }
}

#[test]
fn a_refused_query_is_named() {
    for (missing, command) in [
        ("+sentinel|replicas", "SENTINEL REPLICAS"),
        ("+sentinel|master", "SENTINEL MASTER"),
    ] {
        let setup = Setup::start(missing);
        setup.proxy.wait_for_log(&[command, "NOPERM"]);
        setup.proxy.wait_for_status(&[command, "NOPERM"]);
    }
}
