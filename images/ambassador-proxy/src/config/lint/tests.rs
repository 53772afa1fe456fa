//! Tests the findings with their figures.

use std::path::Path;

use expect_test::expect;

use super::lint;

fn findings(keys: &str, servers: &[String]) -> String {
    let mut text = format!("alpha:\n  listen: 127.0.0.1:6379\n{keys}  servers:\n");
    for server in servers {
        text.push_str(&format!("    - {server}\n"));
    }
    let parsed = crate::config::parse_pools(Path::new("nutcracker.yml"), &text).unwrap();
    lint(&parsed.pools.0[0])
        .iter()
        .map(|finding| format!("{finding}\n"))
        .collect()
}

fn ten() -> Vec<String> {
    (1..=10).map(|n| format!("10.0.0.{n}:6379:1")).collect()
}

#[test]
fn hash_functions_that_spread_keys_badly_cause_a_warning() {
    let hash = |name: &str| format!("  timeout: 400\n  hash: {name}\n");
    expect![[r#"
        1: alpha: warning: the hash crc32 spreads keys unevenly: the busiest of 10 servers gets 10.0 times its share with the distribution ketama, measured with 20000 keys such as "1"; the other servers get none; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
    "#]]
    .assert_eq(&findings(&hash("crc32"), &ten()));
    expect![[r#"
        1: alpha: warning: the hash fnv1_64 spreads keys unevenly: the busiest of 10 servers gets 2.3 times its share with the distribution ketama, measured with 20000 keys such as "1"; 1 server gets no keys; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        1: alpha: note: the hash fnv1_64 puts 100 % of the keys on the same server as the key with the next number (by chance 10 %), measured with 20000 keys such as "user:1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
    "#]]
    .assert_eq(&findings(&hash("fnv1_64"), &ten()));
    expect![[r#"
        1: alpha: warning: the hash fnv1a_64 spreads keys unevenly: the busiest of 10 servers gets 1.5 times its share with the distribution ketama, measured with 20000 keys such as "1"; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        1: alpha: note: the hash fnv1a_64 puts 98 % of the keys on the same server as the key with the next number (by chance 10 %), measured with 20000 keys such as "1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
    "#]]
    .assert_eq(&findings(&hash("fnv1a_64"), &ten()));
    expect![[r#"
        1: alpha: note: the hash crc16 puts 95 % of the keys on the same server as the key with the next number (by chance 10 %), measured with 20000 keys such as "user:1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
    "#]]
    .assert_eq(&findings(&hash("crc16"), &ten()));
    expect![[r#"
        1: alpha: note: the hash fnv1_32 puts 91 % of the keys on the same server as the key with the next number (by chance 10 %), measured with 20000 keys such as "1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
    "#]]
    .assert_eq(&findings(&hash("fnv1_32"), &ten()));
}

#[test]
fn hashes_that_spread_well_are_not_mentioned() {
    for hash in [
        "md5",
        "murmur",
        "jenkins",
        "one_at_a_time",
        "hsieh",
        "crc32a",
        "fnv1a_32",
    ] {
        assert_eq!(
            findings(&format!("  timeout: 400\n  hash: {hash}\n"), &ten()),
            ""
        );
    }
}

#[test]
fn a_server_without_points_is_found() {
    let servers = [
        "127.0.0.1:11212:100000".to_owned(),
        "127.0.0.1:11213:1".to_owned(),
    ];
    expect![[r#"
        7: alpha: warning: server "127.0.0.1:11213" gets no keys: its weight 1 is too small compared with those of the other servers (it has 0 of 316 points on the ketama ring)
    "#]]
    .assert_eq(&findings("  timeout: 400\n  hash: hsieh\n", &servers));
}

#[test]
fn auto_eject_causes_a_warning_if_it_moves_many_keys_or_loses_writes() {
    let eject = "  auto_eject_hosts: true\n  hash: murmur\n";
    let timeout = format!("{eject}  timeout: 400\n");
    expect![[r#"
        1: alpha: warning: `distribution: modula` with `auto_eject_hosts: true` moves 90 % of all keys to other servers when one server is ejected, and back when it works again; use `distribution: ketama` or `eject_mode: fail_fast`
    "#]]
    .assert_eq(&findings(&format!("{timeout}  distribution: modula\n"), &ten()));
    expect![[r#"
        1: alpha: warning: `auto_eject_hosts: true` in a Redis pool can lose writes: while a server is ejected, its keys are written to other servers, and they are not copied back when it works again; set `eject_mode: fail_fast` unless the pool is only a cache
    "#]]
    .assert_eq(&findings(&format!("{timeout}  redis: true\n"), &ten()));
    let fail_fast = format!("{timeout}  redis: true\n  eject_mode: fail_fast\n");
    assert_eq!(findings(&fail_fast, &ten()), "");
    expect![[r#"
        1: alpha: note: `server_failure_limit: 0` means the same as 1: a server is ejected after one failure
    "#]]
    .assert_eq(&findings(
        &format!("{timeout}  server_failure_limit: 0\n"),
        &ten(),
    ));
    expect![[r#"
        1: alpha: warning: the pool has no timeout: a server that hangs is never ejected, and requests to it wait forever; set one, such as `timeout: 400` (milliseconds)
    "#]]
    .assert_eq(&findings(eject, &ten()));
    expect![[r#"
        1: alpha: warning: the pool has no timeout: requests to a server that hangs wait forever; set one, such as `timeout: 400` (milliseconds)
        1: alpha: note: `eject_mode` has no effect without `auto_eject_hosts: true`
    "#]]
    .assert_eq(&findings(
        "  timeout: 0\n  eject_mode: fail_fast\n  hash: md5\n",
        &ten(),
    ));
}

#[test]
fn unusual_settings_and_servers_cause_notes_and_warnings() {
    let keys = "  timeout: 400\n  distribution: random\n  server_connections: 40\n  \
        client_connections: 9\n";
    expect![[r#"
        1: alpha: warning: `distribution: random` sends each request to any server, so a value that was written may not be found again; use it only if all servers hold the same data, for example if they are proxies
        1: alpha: note: `server_connections: 40` allows 400 connections to the 10 servers of the pool
        1: alpha: note: `client_connections: 9` limits the number of clients; nutcracker ignores this key
    "#]]
    .assert_eq(&findings(keys, &ten()));
    let servers = [
        "cache1:11211:1".to_owned(),
        "cache2:11211:1 two".to_owned(),
        "cache2:11211:1 three".to_owned(),
        "10.0.0.300:11211:1".to_owned(),
        "10::0::1:11212:1".to_owned(),
    ];
    expect![[r#"
        9: alpha: warning: host "10.0.0.300" looks like an IPv4 address, but is not a valid one
        10: alpha: warning: host "10::0::1" looks like an IPv6 address, but is not a valid one
        6: alpha: note: 2 servers on port 11211 without a name, such as "cache1": if the port changes, keys move to other servers; to prevent that, add a name: "cache1:11211:1 cache1"
        8: alpha: note: server "three" has the same address as the server on line 7: cache2:11211
    "#]]
    .assert_eq(&findings("  timeout: 400\n  hash: md5\n", &servers));
}
