//! Breaks a shard of the pools that the manual's page about memcached prints.

mod libraries;

use std::fs;

use crate::support::{Client, Proxy, Server, free_port, keys_of, run, wait_until};

const PAGE: &str = include_str!("../../../../docs/ambassador-proxy/memcached.md");

/// A printed pool with its three servers.
struct Pool {
    name: &'static str,
    port: u16,
    servers: [Server; 3],
}

impl Pool {
    fn new(name: &'static str) -> Pool {
        Pool {
            name,
            port: free_port(),
            servers: std::array::from_fn(|_| Server::memcached(&[])),
        }
    }

    /// The printed text, with the addresses of this test.
    fn config(&self) -> String {
        let name = self.name;
        let block = PAGE
            .split("```yaml\n")
            .find(|it| it.starts_with(name))
            .unwrap();
        let (text, _) = block.split_once("```").unwrap();
        let listen = text.lines().find(|it| it.contains("listen:")).unwrap();
        let mut text = text.replace(listen, &format!("  listen: 127.0.0.1:{}", self.port));
        for (index, server) in self.servers.iter().enumerate() {
            let printed = format!("{name}-{index}:11211");
            assert!(text.contains(&printed), "{text}");
            text = text.replace(&printed, &format!("127.0.0.1:{}", server.port));
        }
        text
    }

    fn config_with_timeout(&self, timeout: &str) -> String {
        let config = self.config();
        let line = config.lines().find(|it| it.starts_with("  timeout:"));
        config.replace(line.unwrap(), &format!("  timeout: {timeout}"))
    }

    /// Starts a proxy whose timeout a healthy server meets even on an overloaded machine.
    fn start_patient_proxy(&self) -> Proxy {
        Proxy::start(&self.config_with_timeout("1h"), &["--workers", "4"])
    }

    fn key_on(&self, index: usize) -> String {
        keys_of(&self.config(), self.name, &format!("{}-{index}", self.name)).remove(0)
    }

    /// All replies to `requests`, on a new connection.
    fn query(&self, requests: &str) -> String {
        let mut client = Client::connect(self.port);
        client.send(format!("{requests}\r\nquit\r\n").as_bytes());
        String::from_utf8(client.rest()).unwrap()
    }
}

#[test]
fn failed_reads_equal_real_misses_and_are_counted() {
    let mut pool = Pool::new("cache");
    let proxy = pool.start_patient_proxy();
    let [lost, kept] = [0, 1].map(|index| pool.key_on(index));
    assert_eq!(pool.query(&format!("set {kept} 0 0 1\r\nv")), "STORED\r\n");
    let reads = [
        "get #",
        "gets # $ #",
        "mg # v f",
        "mg # v Oab k",
        "mg # v k q\r\nmg $ v k q\r\nmn",
    ]
    .map(|read| read.replace('#', &lost).replace('$', &kept));
    let real_misses = reads.each_ref().map(|read| pool.query(read));

    pool.servers[0].kill();
    assert_eq!(reads.each_ref().map(|read| pool.query(read)), real_misses);
    assert_eq!(
        proxy.metric(r#"ambassador_proxy_pool_forward_error_total{pool="cache"}"#),
        5.0
    );
    wait_until("reads alone eject the server", || {
        assert_eq!(pool.query(&reads[1]), real_misses[1]);
        proxy.has_logged(0, &["server ejected"])
    });
    proxy.wait_for_status(&["1 of 3 failing"]);

    for write in [
        "set # 0 0 1\r\nv",
        "delete #",
        "incr # 1",
        "touch # 1",
        "gat 1 #",
        "gats 1 # $",
        "mg # v T1",
        "mg # v q N1",
        "mg # v q R1",
        "ms # 1 q\r\nv",
        "md # q",
        "ma # q",
        "flush_all",
    ] {
        let reply = pool.query(&write.replace('#', &lost).replace('$', &kept));
        assert!(reply.starts_with("SERVER_ERROR"), "{write}: {reply}");
    }
    let failures = || proxy.metric(r#"ambassador_proxy_pool_forward_error_total{pool="cache"}"#);
    for write in [
        format!("delete {lost} noreply"),
        "flush_all noreply".to_owned(),
    ] {
        let previous_failures = failures();
        assert_eq!(pool.query(&write), "");
        wait_until("the dropped request is counted", || {
            failures() == previous_failures + 1.0
        });
    }

    let binary_read = "mg AAE= b v k Oab";
    let real_miss = pool.query(binary_read);
    assert_eq!(
        real_miss,
        pool.servers[1]
            .client()
            .query_memcache(&format!("{binary_read}\r\n"))
    );
    pool.servers[1..].iter_mut().for_each(Server::kill);
    assert_eq!(pool.query(binary_read), real_miss);
}

#[test]
fn without_the_key_only_quiet_reads_miss() {
    let mut pool = Pool::new("sessions");
    let _proxy = pool.start_patient_proxy();
    let [lost, kept] = [0, 1].map(|index| pool.key_on(index));
    pool.query(&format!("set {kept} 0 0 1\r\nv"));
    pool.servers[0].kill();

    assert_eq!(
        pool.query(&format!("mg {lost} v q\r\nmg {kept} v q\r\nmn")),
        "VA 1\r\nv\r\nMN\r\n"
    );
    for read in [format!("get {kept} {lost}"), format!("mg {lost} v")] {
        assert!(pool.query(&read).starts_with("SERVER_ERROR"), "{read}");
    }
}

#[test]
fn printed_pools_confirm_no_delete_for_a_frozen_shard() {
    for name in ["cache", "sessions"] {
        let pool = Pool::new(name);
        let proxy = Proxy::start(&pool.config_with_timeout("400"), &[]);
        let check = run("check -c nutcracker.yml", proxy.file.parent().unwrap());
        assert!(
            check.stdout.starts_with("nutcracker.yml: ok"),
            "{}",
            check.stdout
        );
        let key = pool.key_on(0);
        pool.servers[0]
            .client()
            .query_memcache(&format!("set {key} 0 0 1\r\nv\r\n"));

        pool.servers[0].freeze();
        wait_until("the server is ejected", || {
            pool.query(&format!("get {key}"));
            proxy.has_logged(0, &["server ejected", &format!("{name}-0")])
        });
        let delete_fails = || {
            pool.query(&format!("delete {key}"))
                .starts_with("SERVER_ERROR")
        };
        assert!(delete_fails());

        pool.servers[0].thaw();
        wait_until("the delete succeeds", || !delete_fails());
        assert_eq!(
            pool.servers[0]
                .client()
                .query_memcache(&format!("get {key}\r\n")),
            "END\r\n"
        );
    }
}

#[test]
fn version_works_while_any_server_does() {
    for survivor in 0..3 {
        let mut pool = Pool::new("sessions");
        let _proxy = pool.start_patient_proxy();
        let version = pool.servers[survivor]
            .client()
            .query_memcache("version\r\n");
        pool.servers[(survivor + 1) % 3].kill();
        pool.servers[(survivor + 2) % 3].freeze();
        assert_eq!(pool.query("version"), version);

        pool.servers[survivor].kill();
        pool.servers[(survivor + 2) % 3].kill();
        assert!(pool.query("version").starts_with("SERVER_ERROR"));
    }
}

#[test]
fn stats_covers_all_workers() {
    let pool = Pool::new("cache");
    let _proxy = pool.start_patient_proxy();
    let read = format!("get {}\r\n", pool.key_on(0));
    let mut clients: Vec<_> = (0..20).map(|_| Client::connect(pool.port)).collect();
    for client in &mut clients {
        client.query_memcache(&read);
    }

    for client in &mut clients {
        let stats = client.query_memcache("stats\r\n");
        for field in ["curr_connections", "cache-0:requests", "cache-0:responses"] {
            assert!(stats.contains(&format!("STAT {field} 20\r\n")), "{stats}");
        }
    }
}

#[test]
fn the_status_has_the_manuals_settings_for_binary_clients() {
    let pool = Pool::new("sessions");
    let proxy = pool.start_patient_proxy();
    let mut client = Client::connect(pool.port);
    client.send(&[0x80]);
    client.rest();

    let settings = [
        "memcached.sess_binary_protocol=Off",
        ":meta",
        "binary=False",
    ];
    proxy.wait_for_status(&settings);
    assert!(settings.iter().all(|setting| PAGE.contains(setting)));
}

#[test]
fn a_redis_pool_refuses_the_key() {
    let dir = tempfile::tempdir().unwrap();
    let pool = "db: {listen: '127.0.0.1:1', redis: true, miss_on_read_error: true, servers: ['127.0.0.1:2:1']}";
    fs::write(dir.path().join("pool.yml"), pool).unwrap();
    let check = run("check -c pool.yml", dir.path());
    assert!(
        check.stderr.contains("only in memcached pools"),
        "{}",
        check.stderr
    );
}
