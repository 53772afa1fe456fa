//! The status leaves `ok` while servers fail, or while the proxy rejects requests that a setting would allow.

mod discovery;

use std::net::SocketAddr;

use serde_json::Value;
use testing::http;
use testing::verdict::{self, Fault, Scene, VARIABLES};

use crate::support::{Client, Proxy, Server, free_port, wait_until};

struct Cache {
    proxy: Proxy,
    servers: [Server; 1],
    port: u16,
}

fn config(port: u16, keys: &str, servers: &[Server]) -> String {
    let entries: Vec<String> = servers
        .iter()
        .enumerate()
        .map(|(index, it)| format!("127.0.0.1:{}:1 s{index}", it.port))
        .collect();
    format!("p: {{listen: \"127.0.0.1:{port}\", hash: md5, servers: {entries:?}, {keys}}}\n")
}

fn reload(proxy: &Proxy, config: &str) {
    std::fs::write(&proxy.file, config).unwrap();
    proxy.post("/mgmt/v1/reload");
}

fn service(proxy: &Proxy) -> Value {
    http::get(proxy.admin, "/mgmt/v1/status").unwrap().json()["service"].take()
}

impl Cache {
    const KEYS: &str = "redis: true, timeout: 2000";

    fn start() -> Self {
        let servers = [Server::redis(&[])];
        let port = free_port();
        let proxy = Proxy::with_variables(&config(port, Self::KEYS, &servers), &VARIABLES);
        Self {
            proxy,
            servers,
            port,
        }
    }

    fn set(&self, key: &str) {
        let keys = format!("{}, {key}", Self::KEYS);
        reload(&self.proxy, &config(self.port, &keys, &self.servers));
    }
}

impl Scene for Cache {
    fn admin(&self) -> SocketAddr {
        self.proxy.admin
    }

    fn job_works(&mut self) -> bool {
        let mut client = Client::connect(self.port);
        client.send(&testing::cache::request(&["XADD", "stream", "*", "a", "1"]));
        client.resp().is_ok_and(|reply| reply.starts_with(b"$"))
    }

    fn disturb(&mut self) {
        for words in [
            &["GET"][..],
            &["GET", "stream"],
            &["NONSENSE"],
            &["CLIENT", "MAINT_NOTIFICATIONS", "on"],
        ] {
            assert!(Client::connect(self.port).query(words).starts_with('-'));
        }
    }
}

#[test]
fn the_level_follows_the_faults() {
    let faults: &[Fault<Cache>] = &[
        Fault {
            name: "server is down",
            stops_job: true,
            finding: "server s0",
            inject: |cache| cache.servers[0].kill(),
            repair: |cache| cache.servers[0].revive(),
        },
        Fault {
            name: "server hangs",
            stops_job: true,
            finding: "server s0",
            inject: |cache| cache.servers[0].freeze(),
            repair: |cache| cache.servers[0].thaw(),
        },
        Fault {
            name: "server is a replica",
            stops_job: true,
            finding: "READONLY",
            inject: |cache| {
                let nobody = free_port().to_string();
                let mut admin = cache.servers[0].client();
                admin.query(&["REPLICAOF", "127.0.0.1", &nobody]);
            },
            repair: |cache| {
                cache.servers[0].client().query(&["REPLICAOF", "NO", "ONE"]);
            },
        },
        Fault {
            name: "wrong database",
            stops_job: true,
            finding: "server s0",
            inject: |cache| cache.set("redis_db: 99"),
            repair: |cache| cache.set(""),
        },
        Fault {
            name: "missing password",
            stops_job: true,
            finding: "server_password_file",
            inject: |cache| {
                let mut admin = cache.servers[0].client();
                admin.query(&["CONFIG", "SET", "requirepass", "secret"]);
                admin.query(&["CLIENT", "KILL", "TYPE", "normal"]);
            },
            repair: |cache| {
                let file = cache.proxy.file.with_file_name("password");
                std::fs::write(&file, "secret").unwrap();
                cache.set(&format!("server_password_file: {file:?}"));
            },
        },
        Fault {
            name: "strict pool",
            stops_job: true,
            finding: "compat: friendly",
            inject: |cache| cache.set("compat: strict"),
            repair: |cache| cache.set(""),
        },
        Fault {
            name: "invalid file",
            stops_job: false,
            finding: "timeuot",
            inject: |cache| cache.set("timeuot: 1"),
            repair: |cache| cache.set(""),
        },
    ];
    verdict::check(Cache::start, faults);
}

#[test]
fn reply_log_and_status_name_the_key_that_allows_a_command() {
    let servers = [Server::redis(&[]), Server::redis(&[])];
    for (count, key, commands) in [
        (2, "keyspace_commands: true", "FLUSHDB"),
        (1, "keyspace_commands: true", "MULTI;FLUSHDB;EXEC"),
        (
            2,
            "split_transactions: true",
            "MULTI;MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1;EXEC",
        ),
        (1, "passthrough: true", "CONFIG GET port"),
        (1, "passthrough: true", "CLIENT LIST"),
        (1, "passthrough: true", "SELECT 2"),
    ] {
        let port = free_port();
        let servers = &servers[..count];
        let proxy = Proxy::start(&config(port, "redis: true", servers), &[]);
        let replies = || -> String {
            let mut client = Client::connect(port);
            commands
                .split(';')
                .map(|it| client.query(&it.split(' ').collect::<Vec<_>>()))
                .collect()
        };
        for _ in 0..3 {
            assert!(replies().contains(key), "{commands}");
        }
        proxy.wait_for_log(&[key]);
        let status = service(&proxy);
        assert_eq!(status["level"], "warning");
        assert!(status["findings"].to_string().contains(key), "{status}");

        reload(
            &proxy,
            &config(port, &format!("redis: true, {key}"), servers),
        );
        assert!(!replies().contains("-ERR"), "{commands}");
        assert_eq!(service(&proxy)["level"], "ok");
        assert_eq!(
            proxy.log().matches("rejected a client's request").count(),
            1
        );
    }
}

#[test]
fn a_read_only_shard_is_named_and_keeps_serving_reads() {
    let servers = [Server::redis(&[])];
    let nobody = free_port().to_string();
    servers[0].client().query(&["SET", "apple", "red"]);
    servers[0]
        .client()
        .query(&["REPLICAOF", "127.0.0.1", &nobody]);

    for keys in [
        "redis: true, auto_eject_hosts: true, server_failure_limit: 1",
        "redis: true, passthrough: true",
    ] {
        let port = free_port();
        let proxy = Proxy::with_variables(&config(port, keys, &servers), &VARIABLES);
        let mut client = Client::connect(port);
        wait_until("the status names the shard", || {
            assert!(client.query(&["SET", "a", "1"]).starts_with("-READONLY"));
            assert_eq!(client.query(&["GET", "apple"]), "$3\r\nred\r\n");
            let findings = service(&proxy)["findings"].to_string();
            findings.contains("s0") && findings.contains("REPLICAOF NO ONE")
        });
    }
}

#[test]
fn the_remedy_for_a_rejected_script_is_a_hash_tag() {
    let servers = [Server::redis(&[]), Server::redis(&[])];
    let port = free_port();
    let proxy = Proxy::start(&config(port, "redis: true", &servers), &[]);
    let script: Vec<&str> = "EVAL return 8 a b c d e f g h".split(' ').collect();
    assert!(Client::connect(port).query(&script).starts_with("-ERR"));

    proxy.wait_for_log(&["hash tag"]);
    let findings = service(&proxy)["findings"].to_string();
    assert!(findings.contains("hash tag"), "{findings}");
    assert!(!findings.contains("strict"), "{findings}");
}

#[test]
fn rejected_memcached_requests_are_warnings_that_expire() {
    testing::needs::debug_build();
    let servers = [Server::memcached(&[])];
    let port = free_port();
    let proxy = Proxy::with_variables(&config(port, "", &servers), &VARIABLES);
    let mut binary_noop = [0; 24];
    binary_noop[..2].copy_from_slice(&[0x80, 0x0a]);
    for (request, text) in [
        (&binary_noop[..], "binary protocol"),
        (b"flush_all\r\n", "flush_all: true"),
    ] {
        let mut client = Client::connect(port);
        client.send(request);
        assert!(
            String::from_utf8(client.memcache().unwrap())
                .unwrap()
                .contains(text)
        );
        assert!(service(&proxy)["findings"].to_string().contains(text));
        proxy.wait_for_log(&[text]);
    }
    wait_until("the warnings expire", || service(&proxy)["level"] == "ok");
}

#[test]
fn a_recovered_server_is_ok_without_further_requests() {
    testing::needs::debug_build();
    let mut cache = Cache::start();
    cache.servers[0].kill();
    for _ in 0..3 {
        assert!(!cache.job_works());
    }
    cache.servers[0].revive();
    wait_until("the failures expire", || {
        service(&cache.proxy)["level"] == "ok"
    });
}

#[test]
fn one_timeout_among_many_replies_is_a_warning_that_names_the_setting() {
    let servers = [Server::redis(&[])];
    let port = free_port();
    let proxy = Proxy::start(&config(port, Cache::KEYS, &servers), &[]);
    let mut client = Client::connect(port);
    for _ in 0..50 {
        assert!(client.query(&["INCR", "a"]).starts_with(':'));
    }

    // Health checks still pass, because they write nothing.
    let mut admin = servers[0].client();
    if admin
        .query(&["CLIENT", "PAUSE", "60000", "WRITE"])
        .starts_with('-')
    {
        return testing::skip::because("it needs Redis 6.2 or later");
    }
    client.send(&testing::cache::request(&["INCR", "a"]));
    assert!(!client.resp().is_ok_and(|reply| reply.starts_with(b":")));
    assert_eq!(service(&proxy)["level"], "warning");

    admin.query(&["CLIENT", "UNPAUSE"]);
    assert!(Client::connect(port).query(&["INCR", "a"]).starts_with(':'));
    proxy.wait_for_log(&["server recovered"]);
    let status = service(&proxy);
    assert_eq!(status["level"], "warning");
    assert!(
        status["findings"].to_string().contains("`timeout`"),
        "{status}"
    );
}
