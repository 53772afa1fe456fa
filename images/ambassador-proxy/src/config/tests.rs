//! Tests which pools are read from a file, and the errors for files that are not valid.

use std::path::Path;
use std::time::Duration;

use expect_test::expect;
use management::settings::{FileValue, key_names};
use proptest::prelude::*;
use routing::config::Listen;

use super::keys::PoolKeys;
use super::*;

const HEAD: &str = "alpha:\n  listen: 127.0.0.1:6379\n";
const SERVERS: &str = "  servers:\n   - h:6379:1\n";

fn parse(text: &str) -> Result<Config, ConfigError> {
    parse_pools(Path::new("nutcracker.yml"), text)
}

fn pool(keys: &str) -> PoolConfig {
    let parsed = parse(&format!("{HEAD}{SERVERS}{keys}")).unwrap_or_else(|e| panic!("{e}"));
    parsed.pools.0.into_iter().next().unwrap()
}

fn refusal(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

#[test]
fn defaults_are_those_of_nutcracker() {
    expect![[r#"
        PoolConfig {
            name: "alpha",
            line: 1,
            listen: Tcp {
                host: "127.0.0.1",
                port: 6379,
            },
            protocol: Memcache,
            rules: Rules {
                hash: Fnv1a64,
                key_bytes: Signed,
                hash_tag: None,
                distribution: Ketama,
            },
            timeout: None,
            backlog: 512,
            client_connections: 0,
            tcpkeepalive: true,
            reuseport: false,
            preconnect: false,
            redis_auth: None,
            client_passwords: [],
            redis_user: None,
            redis_db: 0,
            server_connections: 1,
            auto_eject_hosts: false,
            server_retry_timeout: 30s,
            server_failure_limit: 2,
            servers: [
                ServerConfig {
                    label: "h:6379",
                    name_given: false,
                    address: Tcp {
                        host: "h",
                        port: 6379,
                    },
                    weight: 1,
                    line: 4,
                },
            ],
            compat: Friendly,
            eject_mode: Remap,
            resp3: true,
            flush_all: false,
            miss_on_read_error: false,
            request_max: 1073741824,
            own_connections: 4096,
            split_transactions: false,
            keyspace_commands: false,
            passthrough: false,
            disconnect_on_server_loss: false,
            drop_abandoned_requests: true,
            cluster: false,
            slots: [],
            sentinel: None,
            sentinel_shards: [],
            read_from_replicas: false,
            replica_of: [],
            sentinel_user: None,
            sentinel_password_file: None,
            tls: None,
            server_user: None,
            server_password_file: None,
            open_to_network: false,
        }
    "#]]
    .assert_debug_eq(&pool(""));
}

#[test]
fn every_documented_key_is_read_and_its_default_changes_nothing() {
    let keys = config_docs::keys::<PoolKeys>();
    for key in &keys {
        if let Some(default) = &key.default {
            let redis = "  redis: true\n";
            let written = match key.name {
                "redis" => pool("  redis: false\n") == pool(""),
                "flush_all" => pool("  flush_all: false\n") == pool(""),
                name => {
                    let line = format!("{redis}  {name}: {default}\n");
                    pool(&line) == pool(redis)
                }
            };
            assert!(written, "{}: {default}", key.name);
        }
        assert!(key.meaning.ends_with('.'), "{}", key.name);
    }
    let error = parse(&format!("{HEAD}  nonsense: 1\n{SERVERS}"))
        .unwrap_err()
        .to_string();
    assert!(keys.iter().all(|key| error.contains(key.name)), "{error}");
}

#[test]
fn labels_follow_the_rules_of_nutcracker() {
    let text = format!(
        "{HEAD}  servers:\n   - cache1:11211:1\n   - cache1:6379:2\n   - /tmp/s.sock:3\n   \
         - '[::1]:06380:4'\n   - h:1:5 given\n   - h:1:6 b\n   - h:1:7 a\n"
    );
    let parsed = parse(&text).unwrap();
    let servers: Vec<String> = parsed.pools.0[0]
        .servers
        .iter()
        .map(|s| format!("{} {} {} line {}\n", s.label, s.address, s.weight, s.line))
        .collect();
    expect![[r#"
        a h:1 7 line 10
        b h:1 6 line 9
        given h:1 5 line 8
        cache1 cache1:11211 1 line 4
        ::1:06380 [::1]:6380 4 line 7
        cache1:6379 cache1:6379 2 line 5
        /tmp/s.sock: /tmp/s.sock 3 line 6
    "#]]
    .assert_eq(&servers.concat());
}

#[test]
fn pools_are_ordered_by_length_then_bytes() {
    let names = ["zz", "b", "abc", "a"];
    let text: String = (0..)
        .zip(names)
        .map(|(port, name)| format!("{name}:\n  listen: 127.0.0.1:{}\n{SERVERS}", 7000 + port))
        .collect();
    let order: Vec<String> = parse(&text)
        .unwrap()
        .pools
        .0
        .into_iter()
        .map(|p| p.name)
        .collect();
    assert_eq!(order, ["a", "b", "zz", "abc"]);
}

#[test]
fn values_keep_their_meaning() {
    assert_eq!(
        pool("  timeout: 0400\n").timeout,
        Some(Duration::from_millis(400))
    );
    assert_eq!(pool("  timeout: 0\n").timeout, None);
    assert_eq!(
        pool("  timeout: 2s\n").timeout,
        Some(Duration::from_secs(2))
    );
    assert_eq!(pool("  hash_tag: é\n").rules.hash_tag, Some([0xc3, 0xa9]));
    assert_eq!(pool("  request_max: 64MiB\n").request_max, 64 << 20);
    let auth = pool("  redis: true\n  redis_auth: ~\n  redis_user: app\n");
    assert_eq!(auth.redis_auth.unwrap().expose(), "~");
    let listen = |text: &str| {
        let text = format!("alpha:\n  listen: {text}\n{SERVERS}");
        parse(&text).unwrap().pools.0[0].listen.clone()
    };
    let unix = |path: &str, mode| Listen::Unix {
        path: path.into(),
        mode,
    };
    assert_eq!(listen("/tmp/a.sock"), unix("/tmp/a.sock", None));
    assert_eq!(listen("/tmp/a b 0660"), unix("/tmp/a b", Some(0o660)));
    assert_eq!(listen("/tmp/a.sock 0"), unix("/tmp/a.sock", None));
    assert_eq!(
        listen("::1:80"),
        Listen::Tcp {
            host: "::1".into(),
            port: 80
        }
    );
    assert_eq!(listen("'[::1]:80'").to_string(), "[::1]:80");
}

#[test]
fn settings_of_the_process_stand_beside_pools() {
    let text = format!("ambassador-proxy:\n  workers: 2\n  log: info\n{HEAD}{SERVERS}");
    let parsed = parse(&text).unwrap();
    assert_eq!(parsed.pools.0.len(), 1);
    let expected = FileValue {
        values: vec!["2".into()],
        line: Some(2),
    };
    assert_eq!(parsed.settings.values.get("workers"), Some(&expected));
    let pool = format!("ambassador-proxy:\n  listen: 127.0.0.1:1\n{SERVERS}");
    assert_eq!(parse(&pool).unwrap().pools.0[0].name, "ambassador-proxy");
}

#[test]
fn secrets_stay_out_of_messages() {
    let pool = pool("  redis: true\n  redis_auth: hunter2\n");
    assert!(!format!("{pool:?}").contains("hunter2"));
    let twice = format!("{HEAD}  redis_auth: hunter2\n  redis_auth: hunter2\n{SERVERS}");
    assert!(!parse(&twice).unwrap_err().to_string().contains("hunter2"));
}

#[test]
fn wrong_values_are_named_with_file_line_and_key() {
    let text = "alpha:\n  listen: 127.0.0.1\n  hash: FNV1A_64\n  hash_tag: abc\n  timeout: 1.5\n  \
         redis: yes\n  server_connections: 0\n  request_max: 1Mbit\n  distribution: ketma\n  \
         hsah: md5\n  compat: lenient\n  redis_auth:\n  redis_user: ~\n  servers:\n   - h:6379\n   - h:0:1\n   \
         - h:6379:0\n   - [a]\n   - 'h:6379:1 '\n";
    expect![[r#"
        nutcracker.yml:2: alpha.listen: found `127.0.0.1`, expected host:port with a port from 1 to 65535, or /path with an optional octal mode up to 0777
        nutcracker.yml:3: alpha.hash: found `FNV1A_64`, expected one of one_at_a_time, md5, crc16, crc32, crc32a, fnv1_64, fnv1a_64, fnv1_32, fnv1a_32, hsieh, murmur, jenkins; did you mean fnv1a_64?
        nutcracker.yml:4: alpha.hash_tag: found `abc`, expected exactly two characters, such as "{}"
        nutcracker.yml:5: alpha.timeout: found `1.5`, expected milliseconds as a whole number up to 2147483647, or with a unit: 400ms, 2s, 1m
        nutcracker.yml:6: alpha.redis: found `yes`, expected true or false
        nutcracker.yml:7: alpha.server_connections: found `0`, expected a whole number from 1 to 2147483647
        nutcracker.yml:8: alpha.request_max: found `1Mbit`, expected a number of bytes of at least 1K, such as 65536, 64K or 64MiB
        nutcracker.yml:9: alpha.distribution: found `ketma`, expected one of ketama, modula, random; did you mean ketama?
        nutcracker.yml:10: alpha: found `hsah`, expected one of listen, servers, hash, hash_tag, distribution, timeout, backlog, client_connections, tcpkeepalive, reuseport, preconnect, redis, redis_auth, redis_db, server_connections, auto_eject_hosts, server_retry_timeout, server_failure_limit, key_bytes, compat, eject_mode, redis_user, resp3, flush_all, miss_on_read_error, request_max, own_connections, split_transactions, keyspace_commands, passthrough, disconnect_on_server_loss, drop_abandoned_requests, cluster, sentinel, sentinel_shards, read_from_replicas, sentinel_user, sentinel_password_file, client_password_file, server_user, server_password_file, open_to_network, tls; did you mean hash?
        nutcracker.yml:11: alpha.compat: found `lenient`, expected strict or friendly
        nutcracker.yml:12: alpha.redis_auth: found nothing, expected one value
        nutcracker.yml:15: alpha.servers[0]: found `h:6379`, expected host:port:weight or /path:weight, with an optional name after a space
        nutcracker.yml:16: alpha.servers[1]: found `h:0:1`, expected a port from 1 to 65535 (host:port:weight or /path:weight, with an optional name after a space)
        nutcracker.yml:17: alpha.servers[2]: found `h:6379:0`, expected a weight from 1 to 2147483647 (host:port:weight or /path:weight, with an optional name after a space)
        nutcracker.yml:18: alpha.servers[3]: found a list, expected host:port:weight or /path:weight, with an optional name after a space
        nutcracker.yml:19: alpha.servers[4]: found `h:6379:1 `, expected a name after the space, or no space at the end"#]]
    .assert_eq(&refusal(text));
}

#[test]
fn errors_describe_a_wrong_structure() {
    expect!["nutcracker.yml:1: found no pool, expected at least one pool"].assert_eq(&refusal(""));
    expect!["nutcracker.yml:1: found `alpha`, expected a mapping of pool names to pools"]
        .assert_eq(&refusal("alpha\n"));
    let without_indentation = expect![
        "nutcracker.yml:1: alpha: found nothing, expected the settings of a pool, such as listen and servers, on the next lines and indented by two spaces"
    ];
    without_indentation.assert_eq(&refusal("alpha:\n"));
    without_indentation.assert_eq(&refusal("alpha:\nlisten: 127.0.0.1:1\nservers:\n- a:1:1\n"));
    expect![[r#"
        nutcracker.yml:1: alpha: found no "listen", expected the address on which clients connect
        nutcracker.yml:1: alpha: found no "servers", expected a list of servers"#]]
    .assert_eq(&refusal("alpha: {}\n"));
    expect!["nutcracker.yml:1: found no pool, expected at least one pool"]
        .assert_eq(&refusal("ambassador-proxy:\n  workers: 2\n"));
    expect!["nutcracker.yml:2: ambassador-proxy.workers: found a list, expected one value"]
        .assert_eq(&refusal("ambassador-proxy:\n  workers: [2]\n"));
    expect!["nutcracker.yml:2: alpha.listen: not valid YAML: unclosed bracket '['"]
        .assert_eq(&refusal("alpha:\n  listen: [\n"));
    expect![
        "nutcracker.yml:2: alpha: not valid YAML: tabs disallowed within this context (block indentation)"
    ]
    .assert_eq(&refusal("alpha:\n\tlisten: 1\n"));
    expect![
        "nutcracker.yml:2: found a YAML tag or another construct that is not supported, expected plain values, lists and mappings"
    ]
    .assert_eq(&refusal("a: !tag\n  b: c\n"));
    expect!["nutcracker.yml:3: found a second YAML document, expected one document a file"]
        .assert_eq(&refusal("a: b\n---\nc: d\n"));
    expect!["nutcracker.yml:1: found a list as the name of a key, expected a text"]
        .assert_eq(&refusal("? [a]\n: b\n"));
}

#[test]
fn errors_name_keys_that_contradict_each_other() {
    let heavy = "   - a:1:2147483647\n   - b:1:2147483647\n   - c:1:2147483647\n";
    expect![
        "nutcracker.yml:4: alpha.servers: found weights that add up to 6442450941, expected at most 4294967295"
    ]
    .assert_eq(&refusal(&format!("{HEAD}  servers:\n{heavy}")));
    let twice = format!("{HEAD}{SERVERS}{HEAD}  servers:\n   - h:1:1 x\n   - i:1:1 x\n");
    expect![[r#"
        nutcracker.yml:5: alpha: found a second value (the first is on line 1), expected this key once
        nutcracker.yml:9: alpha.servers: found the server name "x", which line 8 has already, expected a different name"#]]
    .assert_eq(&refusal(&twice));
    let shared = format!("{HEAD}{SERVERS}beta:\n  listen: 127.0.0.1:6379\n{SERVERS}");
    expect![[r#"nutcracker.yml:5: beta.listen: found "127.0.0.1:6379", on which pool "alpha" listens already, expected a different address or port for each pool"#]]
    .assert_eq(&refusal(&shared));
    let memcache = format!("{HEAD}  redis_auth: x\n  redis_user: u\n  resp3: true\n{SERVERS}");
    expect![[r#"
        nutcracker.yml:3: alpha.redis_auth: found "redis_auth" in a memcache pool, expected this key only in pools with "redis: true"
        nutcracker.yml:4: alpha.redis_user: found "redis_user" in a memcache pool, expected this key only in pools with "redis: true"
        nutcracker.yml:5: alpha.resp3: found "resp3" in a memcache pool, expected this key only in pools with "redis: true""#]]
    .assert_eq(&refusal(&memcache));
    let redis = format!("{HEAD}  redis: true\n  redis_user: u\n  flush_all: true\n{SERVERS}");
    expect![[r#"
        nutcracker.yml:4: alpha.redis_user: found "redis_user" in a redis pool, expected "redis_auth" as well, because a user needs a password
        nutcracker.yml:5: alpha.flush_all: found "flush_all" in a redis pool, expected this key only in memcached pools"#]]
    .assert_eq(&refusal(&redis));
}

#[test]
fn doubtful_settings_cause_warnings() {
    let text = format!("{HEAD}  redis_db: 3\n{SERVERS}beta:\n  listen: 0.0.0.0:6379\n{SERVERS}");
    let warnings: Vec<String> = parse(&text)
        .unwrap()
        .warnings
        .iter()
        .map(|warning| format!("{warning}\n"))
        .collect();
    expect![[r#"
        nutcracker.yml:3: alpha.redis_db: found a database number in a memcached pool, where it has no effect, expected "redis: true" as well
        nutcracker.yml:6: beta.listen: found "0.0.0.0:6379", on which pool "alpha" listens already, expected a different address or port for each pool
    "#]]
    .assert_eq(&warnings.concat());
}

#[test]
fn yaml_bombs_and_deep_nesting_are_refused() {
    let mut bomb = String::from("a: &a [x, x, x, x, x, x, x, x, x, x]\n");
    for (from, to) in ["a", "b", "c", "d", "e", "f", "g"]
        .windows(2)
        .map(|w| (w[0], w[1]))
    {
        bomb.push_str(&format!(
            "{to}: &{to} [*{from}, *{from}, *{from}, *{from}, *{from}, \
            *{from}, *{from}, *{from}, *{from}, *{from}]\n"
        ));
    }
    expect!["nutcracker.yml:6: found too many values, expected at most 262144 values"]
        .assert_eq(&refusal(&bomb));
    expect!["nutcracker.yml:1: not valid YAML: recursion limit exceeded"]
        .assert_eq(&refusal(&"[".repeat(10_000)));
    expect!["nutcracker.yml:1: found values nested too deeply, expected at most 64 levels"]
        .assert_eq(&refusal(&"- ".repeat(200)));
    expect![
        "nutcracker.yml:1: found an alias inside its own anchor, expected an alias of an earlier value"
    ]
    .assert_eq(&refusal("a: &a [*a]\n"));
    expect!["nutcracker.yml: found 5242880 bytes, expected at most 4194304 bytes"]
        .assert_eq(&refusal(&"#".repeat(5 << 20)));
    let comments = "# c\n".repeat(1_000);
    assert!(parse(&format!("{comments}{HEAD}{comments}{SERVERS}")).is_ok());
}

#[test]
fn servers_that_moved_count_as_moved_keys() {
    let named = |hosts: [&str; 2]| {
        let [a, b] = hosts;
        let text = format!("{HEAD}  servers:\n   - {a}:1:1 a\n   - {b}:1:1 b\n");
        parse(&text).unwrap().pools.0.remove(0)
    };
    let before = named(["h", "i"]);
    assert_eq!(before.moved_share(&before), 0.0);
    let share = before.moved_share(&named(["h", "j"]));
    assert!((0.4..0.6).contains(&share), "{share}");
    assert_eq!(before.moved_share(&named(["x", "y"])), 1.0);
}

proptest! {
    #[test]
    fn no_text_makes_the_reader_panic(text in "[a-c:\\[\\]{}&*!|>'\"#\\-? \n\t0-9/é,~%]{0,120}") {
        drop(parse(&text));
    }

    #[test]
    fn no_value_makes_the_reader_panic(
        key in 0..key_names::<PoolKeys>().len(),
        value in "[a-c:\\[\\]0-9/é .-]{0,30}",
    ) {
        let key = key_names::<PoolKeys>()[key];
        drop(parse(&format!("a:\n  {key}: {value:?}\n{SERVERS}")));
        drop(parse(&format!("{HEAD}  servers:\n   - {value:?}\n")));
    }
}

#[test]
fn the_default_memory_limit_follows_the_container() {
    let default_for = |mib: u64| args::default_memory_max(mib << 20);
    assert_eq!(default_for(2), "1M");
    assert_eq!(default_for(64), "16M");
    assert_eq!(default_for(2048), "512M");
    assert_eq!(default_for(1 << 30), "512M");
}
