//! Tests that the proxy follows the primary that real Sentinels name.

mod permissions;

use std::fs;
use std::net::TcpListener;

use tempfile::TempDir;
use testing::redis::{GROUP, Redis, Sentinel};
use testing::{Child, child};

use crate::support::{Authority, Client, Proxy, free_port, wait_until};

/// A Sentinel that is alone and never starts a failover, so a test decides what it believes.
pub(crate) struct LoneSentinel {
    pub(crate) port: u16,
    process: Child,
    _dir: TempDir,
}

impl LoneSentinel {
    fn wait_for_replica(&self) {
        wait_until("the Sentinel knows a working replica", || {
            Client::query_once(self.port, &["SENTINEL", "REPLICAS", GROUP]).contains("\r\nok\r\n")
        });
    }

    /// Starts a Sentinel that names `primary`, as the result of the failover `epoch`. `lines` are further settings.
    pub(crate) fn start(name: &str, primary: &str, epoch: u32, lines: &str) -> LoneSentinel {
        let port = free_port();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("sentinel.conf");
        let config = format!(
            "bind 127.0.0.1\nport {port}\nsentinel resolve-hostnames yes\nsentinel announce-hostnames yes\n\
             sentinel monitor {name} {primary} 9\nsentinel config-epoch {name} {epoch}\n{lines}"
        );
        fs::write(&file, config).unwrap();
        let arguments = [file.to_str().unwrap(), "--sentinel"];
        let process = Child::start(child::command("redis-server", &arguments));
        wait_until("the Sentinel accepts connections", || {
            Client::try_connect(port).is_ok()
        });
        LoneSentinel {
            port,
            process,
            _dir: dir,
        }
    }
}

fn pool(listen: u16, sentinels: &[u16], keys: &str) -> String {
    let servers: Vec<String> = sentinels
        .iter()
        .map(|port| format!("127.0.0.1:{port}"))
        .collect();
    let servers = servers.join(", ");
    format!(
        "db:\n  listen: 127.0.0.1:{listen}\n  redis: true\n  sentinel: {GROUP}\n  servers: [{servers}]\n{keys}"
    )
}

/// Makes the Sentinel on this port watch a further primary, for which it never starts a failover by itself.
pub(crate) fn monitor(sentinel: u16, name: &str, primary: &Redis) {
    let port = primary.port.to_string();
    let command = ["SENTINEL", "MONITOR", name, "127.0.0.1", &port, "9"];
    assert_eq!(Client::query_once(sentinel, &command), "+OK\r\n");
}

pub(crate) fn local(redis: &Redis) -> String {
    format!("127.0.0.1 {}", redis.port)
}

/// Sets the key `first`. Only on a machine so busy that the first discovery has failed may this take several attempts.
fn assert_first_request_works(proxy: &Proxy, client: &mut Client) {
    let mut set = || client.query(&["SET", "first", "1"]) == "+OK\r\n";
    if !set() {
        proxy.wait_for_log(&["primary discovery failed"]);
        wait_until("the primary is found", set);
    }
}

#[test]
fn a_client_that_waits_for_a_frozen_primary_is_disconnected_at_the_failover() {
    let group = Sentinel::start(None);
    let hanging = TcpListener::bind("127.0.0.1:0").unwrap();
    let sentinels = [
        free_port(),
        hanging.local_addr().unwrap().port(),
        group.port,
    ];
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &sentinels, ""), &[]);
    let mut client = Client::connect(port);
    assert_first_request_works(&proxy, &mut client);
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    assert_eq!(client.query(&["GET", "first"]), "$1\r\n1\r\n");

    group.primary.process().freeze();
    client.send(b"GET first\r\n");
    let labels = format!(
        "{{pool=\"db\",server=\"127.0.0.1:{}\"}}",
        group.primary.port
    );
    wait_until("the request is sent", || {
        proxy.metric(&format!("ambassador_proxy_server_out_queue{labels}")) == 1.0
    });
    wait_until("the failover has begun", || {
        group.replica.is_primary() || group.fail_over()
    });
    assert!(client.is_closed());

    let mut client = Client::connect(port);
    assert_eq!(client.query(&["SET", "second", "2"]), "+OK\r\n");
    assert_eq!(group.replica.query(&["get", "second"]), "2");
    assert_eq!(
        proxy.metric(r#"mgmt_reloads_total{outcome="success"}"#),
        1.0
    );
}

#[test]
fn a_promoted_replica_gets_the_writes_before_sentinel_names_it() {
    let primary = Redis::start(&[]);
    let replica = primary.replica(&[]);
    let sentinel = LoneSentinel::start(GROUP, &local(&primary), 0, "");
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &[sentinel.port], ""), &[]);
    let mut client = Client::connect(port);
    assert_first_request_works(&proxy, &mut client);

    let mut operator = Client::connect(sentinel.port);
    wait_until("the proxy listens", || {
        operator
            .query(&["CLIENT", "LIST"])
            .contains("cmd=subscribe")
    });
    wait_until("the replica is promoted", || {
        let is_promoted = replica.is_primary();
        if !is_promoted {
            operator.query(&["SENTINEL", "FAILOVER", GROUP]);
        }
        is_promoted
    });
    // After this reply, the Sentinel has also sent the messages that it had published before.
    operator.query(&["PING"]);
    sentinel.process.freeze();

    wait_until("writes reach the new primary", || {
        Client::query_once(port, &["SET", "second", "2"]);
        replica.query(&["get", "second"]) == "2"
    });
}

#[test]
fn sentinels_that_are_stale_or_lack_the_name_are_not_believed() {
    let primary = Redis::start(&[]);
    let replica = Redis::start(&["--replicaof", "127.0.0.1", &free_port().to_string()]);
    let sentinels = [
        LoneSentinel::start("other", &local(&replica), 9, ""),
        LoneSentinel::start(GROUP, &local(&replica), 9, ""),
        LoneSentinel::start(GROUP, &local(&primary), 2, "requirepass watcher\n"),
    ];
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    fs::write(&password, "watcher\n").unwrap();
    let ports = sentinels.each_ref().map(|sentinel| sentinel.port);
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &ports, ""), &[]);

    let mut client = Client::connect(port);
    let reply = client.query(&["SET", "key", "1"]);
    assert!(
        reply.contains("no Sentinel has named the primary"),
        "{reply}"
    );
    proxy.wait_for_log(&["knows no primary with the name"]);
    proxy.wait_for_log(&["set sentinel_password_file"]);
    wait_until("the health check has the reason", || {
        proxy
            .servers_error()
            .contains("reports that it is not a primary")
    });

    let keys = format!("  sentinel_password_file: {}\n", password.display());
    fs::write(&proxy.file, pool(port, &ports, &keys)).unwrap();
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    wait_until("the primary is found", || {
        client.query(&["SET", "key", "1"]) == "+OK\r\n"
    });
    assert_eq!(primary.query(&["get", "key"]), "1");
}

#[test]
fn the_most_recent_failover_counts_if_two_servers_claim_to_be_the_primary() {
    let [former, present] = [(); 2].map(|()| Redis::start(&[]));
    let stale = LoneSentinel::start(GROUP, &local(&former), 1, "");
    let recent = LoneSentinel::start(GROUP, &local(&present), 2, "");
    let port = free_port();
    let _proxy = Proxy::start(&pool(port, &[stale.port, recent.port], ""), &[]);

    wait_until("writes reach the present primary", || {
        Client::query_once(port, &["SET", "key", "1"]);
        present.query(&["get", "key"]) == "1"
    });
}

#[test]
fn sentinel_and_primary_work_with_tls_a_host_name_and_one_password() {
    let authority = Authority::new();
    let [primary_port, sentinel_port] = [free_port(), free_port()];
    let certificate = authority.sign("localhost");
    let port_text = primary_port.to_string();
    let options = ["--tls-port", &port_text, "--requirepass", "secret"];
    let _primary = Redis::start(&[&options[..], &authority.redis_options(&certificate)].concat());

    let own = authority.sign("127.0.0.1");
    let lines = format!(
        "tls-port {sentinel_port}\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n\
         tls-replication yes\nrequirepass secret\nsentinel auth-pass {GROUP} secret\n",
        own.cert, own.key, authority.ca
    );
    let _sentinel = LoneSentinel::start(GROUP, &format!("localhost {primary_port}"), 0, &lines);
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    fs::write(&password, "secret").unwrap();
    let keys = format!(
        "  tls: {}\n  server_password_file: {}\n",
        authority.pool_value(),
        password.display()
    );
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &[sentinel_port], &keys), &[]);

    assert_first_request_works(&proxy, &mut Client::connect(port));
}

#[test]
fn a_sentinel_with_a_lower_epoch_is_believed_when_the_known_primary_is_gone() {
    let [mut former, present] = [(); 2].map(|()| Redis::start(&[]));
    let old = LoneSentinel::start(GROUP, &local(&former), 5, "");
    let new = LoneSentinel::start(GROUP, &local(&present), 0, "");
    new.process.freeze();
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &[old.port, new.port], ""), &[]);
    assert_first_request_works(&proxy, &mut Client::connect(port));

    drop(old);
    former.kill();
    new.process.signal(testing::Signal::SIGCONT);
    wait_until("writes reach the present primary", || {
        Client::query_once(port, &["SET", "key", "1"]) == "+OK\r\n"
    });
}

#[test]
fn a_primary_that_has_become_a_replica_gets_no_requests() {
    let primary = Redis::start(&[]);
    let sentinel = LoneSentinel::start(GROUP, &local(&primary), 0, "");
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &[sentinel.port], ""), &[]);
    let mut client = Client::connect(port);
    assert_first_request_works(&proxy, &mut client);

    primary.query(&["replicaof", "127.0.0.1", &free_port().to_string()]);
    assert_eq!(Client::query_once(port, &["SET", "first", "2"]), "");
    assert!(client.is_closed());
    assert_eq!(Client::query_once(port, &["GET", "first"]), "");
    wait_until("the health check has the reason", || {
        proxy.servers_error().contains("not a primary")
    });

    primary.query(&["replicaof", "no", "one"]);
    wait_until("the server gets requests again", || {
        Client::query_once(port, &["GET", "first"]) == "$1\r\n1\r\n"
    });
}

/// Authenticates and sends a command in one write. The reply is empty if the connection is closed instead.
fn query_with_login(port: u16, login: &str, command: &str) -> String {
    let mut client = Client::connect(port);
    client.send(format!("{login}\r\n{command}\r\n").as_bytes());
    let reply = client.resp().and_then(|_| client.resp());
    String::from_utf8(reply.unwrap_or_default()).unwrap()
}

#[test]
fn an_empty_replica_gets_no_reads_if_only_the_application_has_the_password() {
    const LOGINS: [&str; 3] = [
        "AUTH secret",
        "AUTH default secret",
        "HELLO 3 AUTH default secret",
    ];
    let mut primary = Redis::start(&["--requirepass", "secret"]);
    let sentinel = LoneSentinel::start(GROUP, &local(&primary), 0, "");
    let port = free_port();
    let _proxy = Proxy::start(&pool(port, &[sentinel.port], "  passthrough: true\n"), &[]);
    wait_until("the primary is found", || {
        query_with_login(port, LOGINS[0], "SET key 1") == "+OK\r\n"
    });
    for login in LOGINS {
        assert_eq!(query_with_login(port, login, "GET key"), "$1\r\n1\r\n");
    }
    assert!(query_with_login(port, "AUTH wrong", "GET key").starts_with("-NOAUTH"));

    primary.restart();
    let demote = format!("REPLICAOF 127.0.0.1 {}", free_port());
    for login in LOGINS {
        assert_eq!(query_with_login(primary.port, login, &demote), "+OK\r\n");
        assert_eq!(query_with_login(port, login, "GET key"), "", "{login}");

        query_with_login(primary.port, login, "REPLICAOF NO ONE");
        wait_until("the server gets requests again", || {
            query_with_login(port, login, "EXISTS key") == ":0\r\n"
        });
    }
}

/// Writes are lost from the promotion until the proxy switches, so that must not wait for the Sentinel.
#[test]
fn writes_follow_a_promotion_if_only_the_application_has_the_password() {
    let query = |port, command: &str| query_with_login(port, "AUTH secret", command);
    let primary = Redis::start(&[]);
    let replica = primary.replica(&[]);
    for server in [&primary, &replica] {
        server.query(&[
            "config",
            "set",
            "masterauth",
            "secret",
            "requirepass",
            "secret",
        ]);
    }
    let lines = format!("sentinel auth-pass {GROUP} secret\n");
    let sentinel = LoneSentinel::start(GROUP, &local(&primary), 0, &lines);
    let port = free_port();
    let _proxy = Proxy::start(&pool(port, &[sentinel.port], "  passthrough: true\n"), &[]);
    let mut operator = Client::connect(sentinel.port);
    wait_until("the proxy listens", || {
        operator
            .query(&["CLIENT", "LIST"])
            .contains("cmd=subscribe")
    });
    query(primary.port, "SET count 0");
    wait_until("the replica receives writes", || {
        query(replica.port, "EXISTS count") == ":1\r\n"
    });
    let write = || query(port, "INCR count");
    let mut idle = Client::connect(port);
    assert_eq!(idle.query(&["AUTH", "secret"]), "+OK\r\n");

    wait_until("the failover begins", || {
        operator.query(&["SENTINEL", "FAILOVER", GROUP]) == "+OK\r\n"
    });
    wait_until("the replica is promoted", || {
        write();
        query(replica.port, "ROLE").contains("master")
    });
    operator.query(&["PING"]);
    sentinel.process.freeze();

    let new_port = format!("tcp_port:{}\r", replica.port);
    wait_until("requests reach the new primary", || {
        write();
        query(port, "INFO server").contains(&new_port)
    });
    assert!(idle.is_closed());

    // The number of writes that are lost before the switch depends on timing. No later write may be lost.
    let keys: Vec<String> = (0..20).map(|number| format!("key-{number}")).collect();
    for key in &keys {
        wait_until("the write is confirmed", || {
            query(port, &format!("SET {key} 1")) == "+OK\r\n"
        });
    }
    assert_eq!(
        query(replica.port, &format!("EXISTS {}", keys.join(" "))),
        format!(":{}\r\n", keys.len()),
        "the new primary lacks writes that were confirmed after the switch"
    );
}

#[test]
fn a_sentinel_that_missed_a_failover_does_not_lead_back_to_the_deposed_primary() {
    let [deposed, mut present] = [(); 2].map(|()| Redis::start(&[]));
    let stale = LoneSentinel::start(GROUP, &local(&deposed), 0, "");
    let informed = [(); 2].map(|()| LoneSentinel::start(GROUP, &local(&present), 1, ""));
    let ports = [stale.port, informed[0].port, informed[1].port];
    let port = free_port();
    let _proxy = Proxy::start(&pool(port, &ports, "  passthrough: true\n"), &[]);
    wait_until("writes reach the present primary", || {
        Client::query_once(port, &["SET", "key", "1"]);
        present.query(&["get", "key"]) == "1"
    });

    // The Sentinel counts the denials of this optional command, which each round of discovery sends once.
    let mut operator = Client::connect(stale.port);
    assert_eq!(
        operator.query(&["ACL", "SETUSER", "default", "-sentinel|master"]),
        "+OK\r\n"
    );
    let mut write_after_a_whole_round = || {
        for _ in 0..2 {
            operator.query(&["ACL", "LOG", "RESET"]);
            wait_until("a round of discovery begins", || {
                // A new subscription causes a round.
                operator.query(&["CLIENT", "KILL", "TYPE", "pubsub"]);
                operator.query(&["ACL", "LOG"]).contains("sentinel|master")
            });
        }
        Client::query_once(port, &["INCR", "count"])
    };

    for sentinel in &informed {
        sentinel.process.freeze();
    }
    assert_eq!(write_after_a_whole_round(), ":1\r\n");
    assert_eq!(present.query(&["get", "count"]), "1");

    for sentinel in &informed {
        sentinel.process.signal(testing::Signal::SIGCONT);
    }
    present.kill();
    write_after_a_whole_round();
    assert_eq!(deposed.query(&["exists", "count"]), "0");
}

#[test]
fn a_primary_that_no_reachable_sentinel_names_is_trouble() {
    let servers = [Redis::start(&[]), Redis::start(&[])];
    let sentinel = LoneSentinel::start(GROUP, &local(&servers[0]), 3, "");
    let port = free_port();
    let proxy = Proxy::start(&pool(port, &[sentinel.port, free_port()], ""), &[]);
    assert_first_request_works(&proxy, &mut Client::connect(port));

    Client::query_once(sentinel.port, &["SENTINEL", "REMOVE", GROUP]);
    monitor(sentinel.port, GROUP, &servers[1]);
    let [current, named] = servers
        .each_ref()
        .map(|it| format!("127.0.0.1:{}", it.port));
    proxy.wait_for_status(&[
        "TROUBLE",
        &format!("writes to {current}"),
        &named,
        "restart the proxy",
    ]);
    assert_eq!(Client::query_once(port, &["EXISTS", "first"]), ":1\r\n");
}

#[test]
fn a_replica_serves_reads_under_any_name_of_its_primary_but_not_for_another_primary() {
    // Sentinel connects only to the first address of `localhost`, which may be `::1`.
    let primary = Redis::start(&["--bind", "127.0.0.1", "-::1"]);
    let other = Redis::start(&[]);
    primary.query(&["set", "key", "1"]);
    let replica = primary.replica(&[]);
    let sentinel = LoneSentinel::start(GROUP, &format!("localhost {}", primary.port), 0, "");
    sentinel.wait_for_replica();
    let start = || {
        let port = free_port();
        (
            Proxy::start(
                &pool(port, &[sentinel.port], "  read_from_replicas: true\n"),
                &[],
            ),
            port,
        )
    };
    let read = |port| assert_eq!(Client::query_once(port, &["EXISTS", "key"]), ":1\r\n");
    let (proxy, port) = start();
    wait_until("the replica serves reads", || {
        read(port);
        replica
            .query(&["info", "commandstats"])
            .contains("cmdstat_exists")
    });

    replica.query(&["replicaof", "127.0.0.1", &other.port.to_string()]);
    proxy.wait_for_status(&[&format!("follows 127.0.0.1:{}", other.port)]);
    read(port);
    let (_restarted, port) = start();
    read(port);
}
