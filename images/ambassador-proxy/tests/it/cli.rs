//! Tests the command line beside that of the real nutcracker, and also signals and statistics.

mod background;
mod statistics;

use std::fs;
use std::path::Path;

use expect_test::{Expect, expect};

use crate::support::{Finished, Proxy, free_port, nutcracker_checks, run};

const GOOD: &str = "\
cache:
  listen: 127.0.0.1:7401
  timeout: 400
  servers:
   - 127.0.0.1:7411:1 one
   - 127.0.0.1:7412:3 two
   - 127.0.0.1:7413:1
sessions:
  listen: 127.0.0.1:7402
  distribution: modula
  hash_tag: \"{}\"
  redis: true
  timeout: 400
  servers:
   - 127.0.0.1:7414:1 one
   - 127.0.0.1:7415:2 two
";

/// Runs the binary with a configuration file, checks its exit code, and returns its output.
fn ran(config: &str, arguments: &str, code: i32) -> String {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file.yml"), config).unwrap();
    let Finished {
        code: found,
        stdout,
        stderr,
    } = run(arguments, dir.path());
    assert_eq!(found, Some(code), "{arguments}: {stdout}{stderr}");
    [stdout, stderr]
        .into_iter()
        .filter(|text| !text.is_empty())
        .collect::<Vec<_>>()
        .join("stderr:\n")
}

#[test]
fn files_are_checked() {
    expect![[r#"
        file.yml:1: cache: note: the hash fnv1a_64 puts 99 % of the keys on the same server as the key with the next number (by chance 44 %), measured with 20000 keys such as "1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        file.yml:8: sessions: note: the hash fnv1a_64 puts 100 % of the keys on the same server as the key with the next number (by chance 56 %), measured with 20000 keys such as "1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        file.yml: ok, pools: 2, servers: 5
    "#]]
    .assert_eq(&ran(GOOD, "check -c file.yml", 0));
    let crc32 = GOOD.replace(
        "  timeout: 400\n  servers:\n   - 127.0.0.1:7411",
        "  hash: crc32\n  servers:\n   - 127.0.0.1:7411",
    );
    expect![[r#"
        file.yml:1: cache: warning: the hash crc32 spreads keys unevenly: the busiest of 3 servers gets 5.0 times its share with the distribution ketama, measured with 20000 keys such as "1"; the other servers get none; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        file.yml:1: cache: warning: the pool has no timeout: requests to a server that hangs wait forever; set one, such as `timeout: 400` (milliseconds)
        file.yml:8: sessions: note: the hash fnv1a_64 puts 100 % of the keys on the same server as the key with the next number (by chance 56 %), measured with 20000 keys such as "1", so requests for a range of numbers load one server; murmur spreads keys evenly, but changing the hash of a pool moves its keys to other servers
        file.yml: ok, pools: 2, servers: 5
    "#]]
    .assert_eq(&ran(&crc32, "-c file.yml check", 0));
}

#[test]
fn wrong_values_name_file_line_and_key() {
    let cases: [(&str, &str, Expect); 5] = [
        (
            "timeout: 400",
            "timeout: soon",
            expect![[r#"
            ambassador-proxy: file.yml:3: cache.timeout: found `soon`, expected milliseconds as a whole number up to 2147483647, or with a unit: 400ms, 2s, 1m
        "#]],
        ),
        (
            "distribution: modula",
            "distribution: random-ish",
            expect![[r#"
            ambassador-proxy: file.yml:10: sessions.distribution: found `random-ish`, expected one of ketama, modula, random
        "#]],
        ),
        (
            "127.0.0.1:7412:3 two",
            "127.0.0.1:7412 two",
            expect![[r#"
            ambassador-proxy: file.yml:6: cache.servers[1]: found `127.0.0.1:7412 two`, expected host:port:weight or /path:weight, with an optional name after a space
        "#]],
        ),
        (
            "redis: true",
            "rediss: true",
            expect![[r#"
            ambassador-proxy: file.yml:12: sessions: found `rediss`, expected one of listen, servers, hash, hash_tag, distribution, timeout, backlog, client_connections, tcpkeepalive, reuseport, preconnect, redis, redis_auth, redis_db, server_connections, auto_eject_hosts, server_retry_timeout, server_failure_limit, key_bytes, compat, eject_mode, redis_user, resp3, flush_all, miss_on_read_error, request_max, own_connections, split_transactions, keyspace_commands, passthrough, disconnect_on_server_loss, drop_abandoned_requests, cluster, sentinel, sentinel_shards, read_from_replicas, sentinel_user, sentinel_password_file, client_password_file, server_user, server_password_file, open_to_network, tls; did you mean redis?
        "#]],
        ),
        (
            "hash_tag: \"{}\"",
            "hash_tag: \"{\"",
            expect![[r#"
            ambassador-proxy: file.yml:11: sessions.hash_tag: found `{`, expected exactly two characters, such as "{}"
        "#]],
        ),
    ];
    for (right, wrong, expected) in cases {
        let config = GOOD.replacen(right, wrong, 1);
        expected.assert_eq(&ran(&config, "check -c file.yml", 2));
        expected.assert_eq(&ran(&config, "-c file.yml -s 0", 2));
    }
}

#[test]
fn wrong_settings_and_flags_are_named() {
    let settings = GOOD.to_owned() + "ambassador-proxy:\n  workers: many\n";
    expect![[r#"
        ambassador-proxy: file.yml:18: workers: found `many`, expected a number from 0 to 64
    "#]]
    .assert_eq(&ran(&settings, "check -c file.yml", 2));
    expect![[r#"
        ambassador-proxy: missing.yml: reading the file: No such file or directory (os error 2)
    "#]]
    .assert_eq(&ran(GOOD, "check -c missing.yml", 2));
    expect![[r#"
        error: invalid value '12' for '--verbose <N>': 12 is not in 0..=11

        For more information, try '--help'.
    "#]]
    .assert_eq(&ran(GOOD, "-c file.yml -v 12", 2));
    expect![[r#"
        error: invalid value 'high' for '--stats-port <PORT>': invalid digit found in string

        For more information, try '--help'.
    "#]]
    .assert_eq(&ran(GOOD, "-c file.yml -s high", 2));
}

#[test]
fn keys_are_located() {
    expect![[r#"
        key      "user:1"
        pool     cache
        hash     fnv1a_64 = 1963465963
        point    1978485579 (number 208 of 480 on the ring, counted from 0)
        server   two at 127.0.0.1:7412 (weight 3, line 6 of the file)
        why      ketama: the fnv1a_64 hash of "user:1" is 1963465963, and the next point on the ring, 1978485579, belongs to this server
        key      "user:2"
        pool     cache
        hash     fnv1a_64 = 1963466398
        point    1978485579 (number 208 of 480 on the ring, counted from 0)
        server   two at 127.0.0.1:7412 (weight 3, line 6 of the file)
        why      ketama: the fnv1a_64 hash of "user:2" is 1963466398, and the next point on the ring, 1978485579, belongs to this server
    "#]]
    .assert_eq(&ran(GOOD, "locate -c file.yml --pool cache user:1 user:2", 0));
    expect![[r#"
        key      "{user:1}:name"
        pool     sessions
        hashed   "user:1" (because of hash_tag)
        hash     fnv1a_64 = 1963465963
        slot     1 (the hash modulo 3, the sum of all weights)
        server   two at 127.0.0.1:7415 (weight 2, line 16 of the file)
        why      modula: the fnv1a_64 hash of "user:1" is 1963465963, and slot 1 of 3 belongs to this server
    "#]]
    .assert_eq(&ran(
        GOOD,
        "locate -c file.yml --pool sessions {user:1}:name",
        0,
    ));
    expect![[r#"
        {"pool":"sessions","key":"k","hashed":"k","tag_used":false,"hash":"fnv1a_64","hash_value":2248277386,"distribution":"modula","found":{"remainder":{"remainder":1,"weights":3}},"server":{"index":1,"label":"two","address":"127.0.0.1:7415","weight":2,"share":2,"line":16},"why":"the fnv1a_64 hash of \"k\" is 2248277386, and slot 1 of 3 belongs to this server"}
    "#]]
    .assert_eq(&ran(GOOD, "locate -c file.yml --pool sessions --json k", 0));
    expect![[r#"
        ambassador-proxy: there is no pool "nosuch" in the configuration file; its pools are cache, sessions
    "#]]
    .assert_eq(&ran(GOOD, "locate -c file.yml --pool nosuch k", 1));
}

#[test]
fn informational_flags_print_what_nutcracker_prints() {
    expect![[r#"
        This is nutcracker-0.5.0
        ambassador-proxy 0.1.0
    "#]]
    .assert_eq(&ran(GOOD, "-V", 0));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file.yml");
    for (config, code) in [(GOOD, 0), ("a:\n  listen: x\n", 1), ("", 1)] {
        fs::write(&file, config).unwrap();
        let theirs = nutcracker_checks(&file);
        let ours = run(&format!("-t -c {}", file.display()), dir.path());
        assert_eq!((theirs.status.code(), ours.code), (Some(code), Some(code)));
        let verdict = |text: &str| text.lines().last().map(ToOwned::to_owned);
        assert_eq!(
            verdict(&ours.stderr),
            verdict(&String::from_utf8_lossy(&theirs.stderr))
        );
    }
    let help = run("--help", dir.path());
    assert_eq!(help.code, Some(0));
    for flag in "hVtdDvocsaipm".chars() {
        assert!(
            help.stdout.contains(&format!(" -{flag}, ")),
            "no -{flag} in\n{}",
            help.stdout
        );
    }
    let described = run("-D", dir.path()).stdout;
    for name in [
        "client_eof",
        "server_ejected_at",
        "out_queue_bytes",
        "fragments",
    ] {
        assert!(
            described.contains(&format!("  {name} ")),
            "no {name} in\n{described}"
        );
    }
}

#[test]
fn short_help_leaves_out_ignored_flags() {
    let short = run("-h", Path::new("/")).stdout;
    let long = run("--help", Path::new("/")).stdout;

    assert!(short.contains("--stats-port"), "{short}");
    for text in ["--stats-interval", "--mbuf-size", "Ignored"] {
        assert!(!short.contains(text), "{text} in\n{short}");
        assert!(long.contains(text), "no {text} in\n{long}");
    }
}

#[test]
fn help_names_both_default_files() {
    let help = run("-h", Path::new("/")).stdout;

    for directory in ["/etc/ambassador-proxy", "/etc/nutcracker"] {
        let file = format!("{directory}/nutcracker.yml");
        assert!(help.contains(&file), "no {file} in\n{help}");
    }
}

/// nutcracker reads its flags with `getopt_long`, which accepts short, long and abbreviated forms.
#[test]
fn flags_are_accepted_in_every_form() {
    let (pool, stats) = (free_port(), free_port());
    let config = format!("p:\n  listen: 127.0.0.1:{pool}\n  servers:\n   - 127.0.0.1:1:1\n");
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("file.yml"), config).unwrap();
    let all = format!("--conf-file=file.yml -tv6 -s{stats} -i1 --mbuf 512 -a127.0.0.1");
    let tested = run(&all, dir.path());
    assert_eq!(tested.code, Some(0), "{}", tested.stderr);
    assert!(tested.stderr.contains("syntax is ok"));
}

#[test]
fn healthcheck_reports_liveness_and_readiness() {
    let port = free_port();
    let config = format!("p:\n  listen: 127.0.0.1:{port}\n  servers:\n   - 127.0.0.1:1:1 a\n");
    let proxy = Proxy::start(&config, &["--grace", "30s"]);
    let probe = proxy.probe;
    let expect_exit = |what: &str, code: i32| {
        let result = run(&format!("{what} --probe-addr {probe}"), Path::new("/"));
        assert_eq!(result.code, Some(code), "{what}: {}", result.stderr);
    };
    expect_exit("healthcheck live", 0);
    expect_exit("healthcheck ready", 0);
    assert_eq!(proxy.post("/mgmt/v1/lifecycle/drain").status, 202);
    expect_exit("healthcheck ready", 1);
    expect_exit("healthcheck live", 0);
    drop(proxy);
    expect_exit("healthcheck", 1);
}
