//! The 49 test cases of twemproxy, rewritten under their names. Each runs with the real nutcracker, with a strict pool
//! and with a friendly one.

mod play;

use std::collections::BTreeSet;

use cache_protocol::Protocol;
use testing::Signal;

use crate::beside::Part::{self, Friendly, Nutcracker, Strict};
use crate::support::{self, Client, End, Proxy, WAIT_MAX, free_port, request, wait_until};
use play::{Play, shown};

/// Makes a test of each case. The modules have the names of the files in twemproxy.
macro_rules! suite {
    ($($file:ident { $($name:ident $parts:tt $protocol:ident $flags:tt $lines:literal $play:expr;)* })*) => {
        $(mod $file {
            use super::*;
            $(#[test]
            fn $name() {
                for part in $parts {
                    let play: fn(Play) = $play;
                    play(Play::start(part, Protocol::$protocol, &$flags, $lines));
                }
            })*
        })*
    };
}

const ALL: [Part; 3] = [Nutcracker, Strict, Friendly];
const OURS: [Part; 2] = [Strict, Friendly];
const PASSWORD: [&str; 2] = ["--requirepass", "right"];

suite! {
    test_commands {
        test_linsert ALL Redis [] "" |mut play| play.check("
            RPUSH l Hello World => :2
            LINSERT l BEFORE World There => :3
            LRANGE l 0 -1 => *3 $5 Hello $5 There $5 World");
        test_exists ALL Redis [] "" |mut play| play.check("
            SET here foo => +OK
            EXISTS here => :1
            EXISTS gone => :0");
        test_lpush_lrange ALL Redis [] "" |mut play| play.check("
            LRANGE l 0 -1 => *0
            LPUSH l 1 2 3 => :3
            LRANGE l 0 -1 => *3 $1 3 $1 2 $1 1");
        test_hscan ALL Redis [] "" |mut play| play.check("
            HMSET a k1 v1 k2 v2 => +OK
            HSCAN a 0 => *2 $1 0 *4 $2 k1 $2 v1 $2 k2 $2 v2
            HSCAN a 0 MATCH k2 => *2 $1 0 *2 $2 k2 $2 v2");
        test_hscan_large ALL Redis [] "" scan_a_large_hash;
        test_zscan ALL Redis [] "" |mut play| play.check("
            ZADD a 1 a 2 b 3 c => :3
            ZSCAN a 0 => *2 $1 0 *6 $1 a $1 1 $1 b $1 2 $1 c $1 3
            ZSCAN a 0 MATCH a => *2 $1 0 *2 $1 a $1 1");
        test_sscan ALL Redis [] "" |mut play| play.check("
            SADD a 1 2 3 => :3
            SSCAN a 0 => *2 $1 0 *3 $1 1 $1 2 $1 3
            SSCAN a 0 MATCH 1 => *2 $1 0 *1 $1 1");
    }
    test_basic {
        test_setget ALL Redis [] "" |mut play| play.check("
            SET k v => +OK
            GET k => $1 v");
        test_msetnx ALL Redis [] "" |mut play| {
            play.refuse("MSETNX a 1 b 2", "-ERR 'msetnx' is not supported by the proxy");
        };
        test_null_key ALL Redis [] "" |mut play| play.check("
            SET _ v => +OK
            GET _ => $1 v
            SET _ _ => +OK
            GET _ => $0
            MSET _ val k v => +OK
            GET _ => $3 val");
        test_ping_quit ALL Redis [] "" |mut play| {
            play.check("PING => +PONG");
            play.quit();
        };
        test_slow_req_lua ALL Redis [] "timeout: 400" |mut play| {
            play.check("EVAL while\ttrue\tdo\tend 1 t => -ERR Connection timed out");
        };
        test_fast_req_lua ALL Redis [] "" |mut play| play.check(
            "EVAL local\tx=0;for\ti=1,100,1\tdo\tx=x+i;end;return\tx 1 t => :5050");
        test_signal ALL Redis [] "" signals_are_logged;
        test_nc_stats ALL Redis [] "" statistics_count_requests;
        test_issue_323 ALL Redis [] "" |mut play| play.check(
            "EVAL return{1,redis.call('set','x','1')} 1 t => *2 :1 +OK");
    }
    test_mget_mset {
        test_mget_mset ALL Redis [] "" |mut play| play.mget_mset(10, 5, 5);
        test_mget_mset_on_key_not_exist ALL Redis [] "" |mut play| {
            play.check("
                MSET k1 a k2 b k3 c => +OK
                MGET x1 k3 x2 k1 k2 x3 => *6 $-1 $1 c $-1 $1 a $1 b $-1
                DEL x1 k3 x2 k1 k2 x3 => :3
                MGET k1 k2 k3 => *3 $-1 $-1 $-1");
        };
        test_mget_mset_large ALL Redis [] "" |mut play| {
            (171..1000).step_by(171).for_each(|count| play.mget_mset(count, 7, 7));
        };
        test_mget_special_key ALL Redis [] "" |mut play| play.mget_mset(5, 463, 3);
        test_mget_special_key_2 ALL Redis [] "" |mut play| play.mget_mset(5, 462, 27);
        test_mget_on_backend_down ALL Redis [] "timeout: 5000" |mut play| {
            play.fail_with_servers(&["MGET @a", "GET @a"], "MGET @a @b @a1");
        };
        test_mset_on_backend_down ALL Redis [] "timeout: 5000" |mut play| {
            play.fail_with_servers(&["SET @a 1"], "MSET @a 1 @b 2");
        };
        test_mget_pipeline ALL Redis [] "" |mut play| {
            let requests: Vec<Vec<u8>> = (0..1000)
                .flat_map(|n| [format!("SET k{n} v{n}"), format!("MGET k{n} k0 x")])
                .map(|line| request(&line.split(' ').collect::<Vec<_>>()))
                .collect();
            play.client.send(&requests.concat());
            for number in 0..1000 {
                assert_eq!(play.client.resp().unwrap(), b"+OK\r\n");
                let (value, length) = (format!("v{number}"), format!("v{number}").len());
                let reply = format!("*3 ${length} {value} $2 v0 $-1");
                assert_eq!(shown(&play.client.resp().unwrap()), reply);
            }
        };
        test_multi_delete_normal ALL Redis [] "" |mut play| play.mget_mset(100, 8, 8);
        test_multi_delete_on_readonly ALL Redis [] "" |mut play| {
            let reply = play.servers[0].client().query(&["REPLICAOF", "127.0.0.1", "1"]);
            assert!(reply.starts_with("+OK"), "{reply}");
            let refused = "-READONLY You can't write against a read only replica.";
            let split = if play.part == Friendly { refused } else { "-ERR Invalid argument" };
            play.check(&format!("DEL @a => {refused}\nDEL @b => :0\nDEL @a @b => {split}"));
        };
        test_multi_delete_on_backend_down ALL Redis [] "timeout: 5000" |mut play| {
            play.fail_with_servers(&["DEL @a"], "DEL @a @b @a1");
        };
        test_multi_delete_20140525 ALL Redis [] "" |mut play| {
            let keys: Vec<String> = (0..126).map(|n| format!("key-{n}")).collect();
            let line = |name: &str| format!("{name} {}", keys.join(" "));
            play.check(&format!("{} => *126{}\n{} => :0", line("MGET"), " $-1".repeat(126), line("DEL")));
        };
    }
    test_mget_large_binary {
        test_mget_mset ALL Redis [] "" |mut play| play.mget_mset(10, 5, 0);
        test_mget_binary_value ALL Redis [] "" |mut play| play.mget_mset(5, 5, testing::rng::amount(1, 16) * 1024 * 1025);
    }
    test_pipeline {
        test_pipeline ALL Redis [] "" |mut play| play.check_at_once("
            SET a a1 => +OK
            GET a => $2 a1
            ZADD z 1 z1 => :1
            ZADD z 4 z2 => :1
            ZINCRBY z 1 z1 => $1 2
            ZRANGE z 0 5 WITHSCORES => *4 $2 z1 $1 2 $2 z2 $1 4");
        test_invalid_pipeline ALL Redis [] "" |mut play| play.check_at_once("
            SET a 1 => +OK
            SET b 2 => +OK
            LPUSH a 3 => -WRONGTYPE Operation against a key holding the wrong kind of value
            SET d 4 => +OK
            GET a => $1 1");
        test_parse_error_raised ALL Redis [] "" |mut play| play.check_at_once("
            SET a 1 => +OK
            ZREM b => -ERR wrong number of arguments for 'zrem' command
            SET b 2 => +OK");
    }
    test_protocol {
        test_slow ALL Redis [] "" |mut play| {
            for byte in request(&["PING"]) {
                play.client.send(&[byte]);
            }
            assert_eq!(play.client.resp().unwrap(), b"+PONG\r\n");
        };
        test_pingpong ALL Redis [] "" |mut play| {
            play.check("PING => +PONG");
            assert_eq!(play.statistics()["client_err"], 0);
        };
        test_quit ALL Redis [] "" |mut play| play.quit();
        test_quit_without_recv ALL Redis [] "" |mut play| {
            play.client.send(&request(&["QUIT"]));
            play.client = Client::connect(play.port);
            wait_until("it is gone", || play.statistics()["client_connections"] == 1);
            assert_eq!(play.statistics()["client_err"], 0);
        };
        test_badreq ALL Redis [] "" bad_requests_end_the_connection;
        test_wrong_argc ALL Redis [] "" |mut play| {
            play.refuse("GET", "-ERR wrong number of arguments for 'get' command");
        };
    }
    test_auth {
        test_auth_basic ALL Redis PASSWORD "redis_auth: right" |mut play| play.check("
            PING => -NOAUTH Authentication required
            SET k v => -NOAUTH Authentication required
            AUTH wrong => -ERR invalid password
            AUTH right => +OK
            SET k v => +OK
            PING => +PONG
            GET k => $1 v
            AUTH wrong => -ERR invalid password
            GET k => -NOAUTH Authentication required");
        test_nopass_on_proxy ALL Redis PASSWORD "" |mut play| {
            play.check("PING => +PONG\nSET k v => -NOAUTH Authentication required.");
            let refusal = if play.part == Friendly {
                "the proxy cannot forward a client's password, and no password is set in its pool; \
                 set redis_auth or server_password_file in a configuration file"
            } else {
                "Client sent AUTH, but no password is set"
            };
            play.check(&format!("AUTH any => -ERR {refusal}"));
        };
        test_badpass_on_proxy ALL Redis PASSWORD "redis_auth: wrong" |mut play| {
            play.check("GET k => -NOAUTH Authentication required\nAUTH wrong => +OK\nPING => +PONG");
            let theirs = play.part == Nutcracker;
            let refused = if theirs { "-NOAUTH Authentication required." } else {
                "-ERR the server refused the password, user or database of its pool"
            };
            play.check(&format!("GET k => {refused}"));
        };
    }
    test_gets {
        test_basic ALL Memcache [] "" |mut play| play.check("
            set k 0 0 1|v => STORED
            get k => VALUE k 0 1 v END
            incr k 1 => CLIENT_ERROR cannot increment or decrement non-numeric value
            delete k => DELETED
            get k => END");
        test_mget_mset ALL Memcache [] "" |mut play| play.multiget(10);
        test_mget_mset_large ALL Memcache [] "" |mut play| {
            (179..1000).step_by(179).for_each(|count| play.multiget(count));
        };
        test_mget_mset_key_not_exists ALL Memcache [] "" |mut play| play.check("
            set k 0 0 1|v => STORED
            get x k => VALUE k 0 1 v END
            delete k => DELETED
            get x k => END");
    }
    // nutcracker cannot reload its configuration, but its test cases describe what a reload should do.
    test_reload {
        test_reload_with_old_conf OURS Redis [] "" |mut play| {
            play.check("SET k v => +OK");
            play.reload(|config| config.to_owned());
            play.check("GET k => $1 v");
        };
        test_new_port OURS Redis [] "" |mut play| {
            play.check("SET k v => +OK");
            let (old, new) = (play.port, free_port());
            play.reload(|config| config.replace(&old.to_string(), &new.to_string()));
            assert!(Client::try_connect(old).is_err(), "the old port is still open");
            play.client = Client::connect(new);
            play.check("GET k => $1 v");
        };
        test_pool_add_del OURS Redis [] "" |mut play| {
            play.check("SET k v => +OK");
            let (first, second) = (play.port, free_port());
            let other = |config: &str| {
                config.replace("ntest", "other").replace(&first.to_string(), &second.to_string())
            };
            play.reload(|config| config.to_owned() + &other(config));
            play.check("GET k => $1 v");
            play.client = Client::connect(second);
            play.check("GET k => $1 v");
            play.reload(other);
            play.check("GET k => $1 v");
            assert!(Client::try_connect(first).is_err(), "the pool that is gone still listens");
        };
    }
}

// === Longer cases ===

fn scan_a_large_hash(mut play: Play) {
    let mut words = vec!["HMSET".to_owned(), "a".to_owned()];
    for number in 0..1000 {
        words.extend([
            format!("{}kkk-{number}", "x".repeat(100)),
            format!("vvv-{number}"),
        ]);
    }
    play.client.send(&request(&words));
    assert_eq!(play.next(), "+OK");
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    loop {
        let reply = play.client.query(&["HSCAN", "a", &cursor, "COUNT", "10"]);
        found.extend(
            reply
                .lines()
                .filter(|line| line.contains("kkk-"))
                .map(str::to_owned),
        );
        reply.lines().nth(2).unwrap().clone_into(&mut cursor);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found.len(), 1000);
}

/// nutcracker also logs `SEGV`, which terminates it. With this proxy, only the kernel and the orchestrator report that
/// signal.
fn signals_are_logged(mut play: Play) {
    for (signal, name) in [
        (Signal::SIGHUP, "hup"),
        (Signal::SIGTTIN, "ttin"),
        (Signal::SIGTTOU, "ttou"),
    ] {
        match (&play.nutcracker, &play.proxy) {
            (Some(nutcracker), _) => nutcracker.child.signal(signal),
            (_, proxy) => proxy.as_ref().unwrap().child.signal(signal),
        }
        wait_until("the signal is logged", || {
            let log = play
                .nutcracker
                .as_ref()
                .map(support::Nutcracker::log)
                .or(play.proxy.as_ref().map(Proxy::log))
                .unwrap();
            log.to_lowercase().contains(name)
        });
    }
    play.check("PING => +PONG");
}

fn statistics_count_requests(mut play: Play) {
    for number in 0..10 {
        play.check(&format!(
            "SET kkk-{number} v => +OK\nGET kkk-{number} => $1 v"
        ));
    }
    let sum = |play: &Play, name: &str| {
        let pool = play.statistics();
        ["a", "b"]
            .map(|server| pool[server][name].as_u64().unwrap())
            .iter()
            .sum::<u64>()
    };
    // nutcracker updates its statistics at intervals.
    wait_until("20 requests", || {
        sum(&play, "requests") == 20 && sum(&play, "responses") == 20
    });
    let keys: Vec<String> = (0..10).map(|number| format!("kkk-{number}")).collect();
    play.check(&format!(
        "MGET {} => *10{}",
        keys.join(" "),
        " $1 v".repeat(10)
    ));
    wait_until("one more for each server", || sum(&play, "requests") == 22);
}

fn bad_requests_end_the_connection(mut play: Play) {
    let pairs = |count: usize| {
        format!(
            "*{}\r\n$4\r\nMSET\r\n{}",
            count + 1,
            "$1\r\nA\r\n".repeat(count)
        )
    };
    let requests = ["\r\n", "*3\r\n*abcde\r\n", &pairs(3), &pairs(1)];
    for (number, bad) in requests.iter().enumerate() {
        play.client = Client::connect(play.port);
        play.client.send(bad.as_bytes());
        if play.part != Friendly {
            assert_eq!(play.client.rest(), b"", "{bad:?}, {:?}", play.part);
            continue;
        }
        // Redis ignores an empty line, and replies with an error to a wrong number of arguments.
        play.client.send(&request(&["PING"]));
        let replies = if number == 0 { 1 } else { 2 };
        let outcome = play.client.outcome(Protocol::Redis, replies, WAIT_MAX);
        assert_eq!(outcome.end == End::Closed, number == 1, "{bad:?}");
    }
}
