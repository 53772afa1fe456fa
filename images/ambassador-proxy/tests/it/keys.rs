//! Tests commands with several keys: the proxy finds the same keys as a real server, and sends a command only to a
//! server that owns all of them.

use std::collections::BTreeSet;

use cache_protocol::commands::{self, Route};
use cache_protocol::keys::Arguments;
use cache_protocol::resp::RequestScan;

use crate::support::{Client, Proxy, Server, free_port, keys_of, request};

/// Valid commands with the keys `A` and `B`. Some arguments look like options or keys, and are neither.
const COMMANDS: &[&str] = &[
    "BITOP AND A A B",
    "BITOP NOT A B",
    "COPY A B REPLACE",
    "EVAL return(1) 2 A B other",
    "EVAL_RO return(1) 3 A A B",
    "EVALSHA 00 2 A B",
    "EVALSHA_RO 00 2 A B 1",
    "FCALL f 2 A B other",
    "FCALL_RO f 2 A B",
    "GEORADIUS A 0 0 1 km COUNT 1 store B",
    "GEORADIUS A 0 0 1 km STOREDIST B",
    "GEORADIUSBYMEMBER A store 1 km STORE B",
    "GEORADIUSBYMEMBER A m 1 km ASC STOREDIST B",
    "GEOSEARCHSTORE A B FROMLONLAT 0 0 BYRADIUS 1 km STOREDIST",
    "LCS A B LEN",
    "LMOVE A B LEFT RIGHT",
    "LMPOP 2 A B LEFT COUNT 1",
    "MSETNX A other B other",
    "PFCOUNT A B",
    "PFMERGE A A B",
    "RENAME A B",
    "RENAMENX A B",
    "RPOPLPUSH A B",
    "SDIFF A B",
    "SDIFFSTORE A A B",
    "SINTER A A B",
    "SINTERCARD 2 A B LIMIT 1",
    "SINTERSTORE A B",
    "SMOVE A B other",
    "SORT A BY nosort LIMIT 0 1 GET store GET # ALPHA STORE B",
    "SUNION A B",
    "SUNIONSTORE B A",
    "XREAD COUNT 1 STREAMS A B 0 0",
    "XREADGROUP GROUP streams block NOACK STREAMS A B > >",
    "XREADGROUP COUNT 1 GROUP streams c STREAMS A B > >",
    "ZDIFF 2 A B WITHSCORES",
    "ZDIFFSTORE A 1 B",
    "ZINTER 2 A B WEIGHTS 1 2",
    "ZINTERCARD 2 A B LIMIT 1",
    "ZINTERSTORE A 2 A B AGGREGATE MAX",
    "ZMPOP 2 A B MIN",
    "ZRANGESTORE A B 0 -1",
    "ZUNION 2 A B",
    "ZUNIONSTORE B 1 A WEIGHTS 2",
];

/// Valid commands with the keys `A` and `B` that wait for an element.
const BLOCKING_COMMANDS: &[&str] = &[
    "BLMOVE A B LEFT RIGHT 1",
    "BLMPOP 1 2 A B LEFT",
    "BLPOP A B 1",
    "BRPOP A B 1",
    "BRPOPLPUSH A B 1",
    "BZMPOP 1 2 A B MIN",
    "BZPOPMAX A B 1",
    "BZPOPMIN A B 1",
];

/// The keys that the proxy finds in a command.
fn keys_of_proxy(words: &[&str]) -> BTreeSet<String> {
    let frame = request(words);
    let mut scanner = RequestScan::default();
    scanner.scan(&frame).unwrap();
    let args = Arguments {
        frame: &frame,
        spans: &scanner.args,
    };
    let keys = commands::lookup(words[0].as_bytes()).unwrap().keys(args);
    keys.iter()
        .map(|key| key.span.of(&frame).to_vec())
        .map(|name| String::from_utf8(name).unwrap())
        .collect()
}

/// The keys that a server finds in a command. `None` if the server does not accept the command, or finds no key.
fn keys_of_server(server: &mut Client, words: &[&str]) -> Option<BTreeSet<String>> {
    let reply = server.query(&[&["COMMAND", "GETKEYS"], words].concat());
    let keys: BTreeSet<String> = reply
        .strip_prefix('*')?
        .lines()
        .skip(2)
        .step_by(2)
        .map(str::to_owned)
        .collect();
    (!keys.is_empty()).then_some(keys)
}

#[test]
fn the_keys_of_valid_commands_are_those_that_a_server_finds() {
    let redis = Server::redis(&[]);
    let mut server = redis.client();
    let expected = BTreeSet::from(["A".to_owned(), "B".to_owned()]);
    for line in [COMMANDS, BLOCKING_COMMANDS].concat() {
        let words: Vec<&str> = line.split(' ').collect();
        assert_eq!(keys_of_proxy(&words), expected, "{line}");
        // Redis looks for the word `STREAMS` from the fifth argument on, but also accepts this order.
        if !line.starts_with("XREADGROUP COUNT") {
            let found = keys_of_server(&mut server, &words);
            assert_eq!(found.as_ref(), Some(&expected), "{line}");
        }
    }
    // Only Redis 8.4 and later know this command.
    let msetex = ["MSETEX", "2", "A", "1", "B", "2", "EX", "10"];
    assert_eq!(keys_of_proxy(&msetex), expected);
}

/// Each argument is another number, so that any of them can be a number of keys.
#[test]
fn no_command_has_a_key_that_the_proxy_overlooks() {
    let redis = Server::redis(&[]);
    let mut server = redis.client();
    let numbers = ["2", "3", "4", "5", "6", "7", "8", "9", "10"];
    let served = commands::all().filter(|command| !matches!(command.route, Route::Refused(_)));
    let mut compared = BTreeSet::new();
    for command in served {
        for count in 1..=numbers.len() {
            let words = [&[command.name], &numbers[..count]].concat();
            let Some(keys) = keys_of_server(&mut server, &words) else {
                continue;
            };
            if command.takes(words.len()) {
                let found = keys_of_proxy(&words);
                assert!(keys.is_subset(&found), "{words:?}: {keys:?}, {found:?}");
                compared.insert(command.name);
            }
        }
    }
    assert!(compared.len() > 140, "only {compared:?}");
}

/// A proxy with two servers, and keys of each.
struct Setting {
    servers: [Server; 2],
    keys: [Vec<String>; 2],
    port: u16,
    _proxy: Proxy,
}

impl Setting {
    fn start(lines: &str) -> Setting {
        let servers = [Server::redis(&[]), Server::redis(&[])];
        let port = free_port();
        let config = format!(
            "p:\n  listen: 127.0.0.1:{port}\n  redis: true\n  hash: murmur\n  hash_tag: \"{{}}\"\n\
             {lines}  servers:\n{}{}",
            servers[0].entry("a"),
            servers[1].entry("b"),
        );
        Setting {
            keys: ["a", "b"].map(|name| keys_of(&config, "p", name)),
            _proxy: Proxy::start(&config, &[]),
            servers,
            port,
        }
    }
}

/// The words of a line of [`COMMANDS`], with these keys.
fn with_keys<'a>(line: &'a str, a: &'a str, b: &'a str) -> Vec<&'a str> {
    let replace = |word| match word {
        "A" => a,
        "B" => b,
        word => word,
    };
    line.split(' ').map(replace).collect()
}

#[test]
fn a_command_is_served_only_if_one_server_has_all_its_keys() {
    let setting = Setting::start("");
    let [first_keys, second_keys] = &setting.keys;
    let mut client = Client::connect(setting.port);
    let mut direct = setting.servers[1].client();
    for line in COMMANDS {
        let apart = with_keys(line, &first_keys[0], &second_keys[0]);
        let reply = client.query(&apart);
        assert!(reply.contains("on different servers"), "{line}: {reply}");

        assert_eq!(client.query(&["MULTI"]), "+OK\r\n");
        let reply = client.query(&apart);
        assert!(reply.contains("on another server"), "{line}: {reply}");
        assert!(client.query(&["EXEC"]).starts_with("-EXECABORT"), "{line}");
        for server in &setting.servers {
            assert_eq!(server.client().query(&["DBSIZE"]), ":0\r\n", "{line}");
        }

        let together = with_keys(line, &second_keys[0], &second_keys[1]);
        let expected = direct.query(&together);
        direct.query(&["FLUSHALL"]);
        assert_eq!(client.query(&together), expected, "{line}");
        direct.query(&["FLUSHALL"]);
        client.query(&["MULTI"]);
        assert_eq!(client.query(&together), "+QUEUED\r\n", "{line}");
        assert_eq!(
            client.query(&["EXEC"]),
            format!("*1\r\n{expected}"),
            "{line}"
        );
        direct.query(&["FLUSHALL"]);
    }
}

#[test]
fn a_strict_pool_refuses_rpoplpush_across_servers() {
    let setting = Setting::start("  compat: strict\n");
    let [source, target] = setting.keys.each_ref().map(|keys| keys[0].as_str());
    let mut client = Client::connect(setting.port);
    client.query(&["RPUSH", source, "job"]);
    let reply = client.query(&["RPOPLPUSH", source, target]);
    assert!(reply.contains("on different servers"), "{reply}");
    assert_eq!(client.query(&["EXISTS", target, source]), ":1\r\n");
}

#[test]
fn sort_reads_other_keys_only_if_their_hash_tag_is_on_its_server() {
    let setting = Setting::start("");
    let [tag, other_tag] = setting
        .keys
        .each_ref()
        .map(|keys| format!("{{{}}}", keys[0]));
    let list = format!("{tag}list");
    let mut client = Client::connect(setting.port);
    client.query(&["RPUSH", &list, "1"]);
    client.query(&["SET", &format!("{tag}name:1"), "one"]);

    let reply = client.query(&["SORT", &list, "GET", &format!("{tag}name:*")]);
    assert_eq!(reply, "*1\r\n$3\r\none\r\n");
    for name in ["SORT", "SORT_RO"] {
        for option in ["BY", "GET"] {
            for pattern in [
                "name:*",
                "{*}",
                &format!("*{tag}"),
                &format!("{other_tag}*"),
            ] {
                let reply = client.query(&[name, &list, option, pattern]);
                assert!(reply.contains("hash tag"), "{pattern}: {reply}");
            }
        }
    }
}
