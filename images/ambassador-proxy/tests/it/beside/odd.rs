//! Tests the commands of memcached with unusual arguments and keys. A friendly pool must reply as a real memcached, and
//! a strict pool as nutcracker.

use std::fmt::Write as _;
use std::io::Read as _;

use cache_protocol::Protocol;

use super::{REPLY_TIMEOUT, shown};
use crate::support::{Client, End, Nutcracker, Outcome, Proxy, Server, free_port};

/// Values that replace `#` in the lines below. `|` ends a line.
const NUMBERS: &str = "0 5 007 +1 -1 -0 4294967296 -2147483649 9223372036854775807 \
    9223372036854775808 -9223372036854775808 -9223372036854775809 18446744073709551615 \
    18446744073709551616 -18446744073709551615 1x x 1.5 0x1 -5x +-1 \t1 1\t 1\tx";
const WITH_NUMBER: &[&str] = &[
    "set q # 0 1|x",
    "set q 0 # 1|x",
    "append q # # 1|x",
    "incr q #",
    "decr q #",
    "touch q #",
    "gat # q",
    "delete q #",
    "verbosity #",
    "flush_all #",
    "cas q 0 0 1 #|x",
];
/// Lengths that all versions of memcached read in the same way. `refusals.rs` tests the others.
const LENGTHS: &str = "01 1x -1 x 1.0 -18446744073709551615";
const WITH_LENGTH: &[&str] = &["set q 0 0 #|x", "ms q #|x"];
const WORDS: &[&str] = &[
    "x",
    "0",
    "noreply",
    "NOREPLY",
    "noreplyx",
    "x noreply",
    "0 noreply",
    "noreply x",
    "noreply noreply",
    "0 0 noreply",
    "0 0 0 0",
    "",
];
const WITH_WORDS: &[&str] = &[
    "set q 0 0 1 #|x",
    "set q x 0 1 #|x",
    "cas q 0 0 1 1 #|x",
    "incr q 1 #",
    "incr q #",
    "incr #",
    "touch q 0 #",
    "touch q #",
    "delete q #",
    "delete #",
    "version #",
    "quit #",
    "flush_all #",
    "verbosity #",
    "verbosity 1 #",
    "mn #",
    "get q #",
    "get #",
    "gat 0 q #",
    "mg q #",
    "mg #",
    "md #",
    "ma #",
    "  get  q #",
    "GET q #",
];
/// Lines with too few words, and with keys that are one byte too long.
const OTHERS: &[&str] = &[
    "set q 0 0 noreply|x",
    "set q 0 0|x",
    "cas q 0 0 1|x",
    "cas q 0 0 1 noreply|x",
    "ms q|x",
    "me",
    "get K",
    "set K 0 0 1|x",
    "set K 0 0 1 noreply|x",
    "incr K 1",
    "incr K 1 noreply",
    "touch K 0",
    "delete K",
    "delete K noreply",
    "gat 0 K",
    "mg K",
    "md K",
    "ms K 1|x",
];
/// Requests for a key with an unusual byte.
const WITH_KEY: &str =
    "set K 1 0 1|x|get K|get K q K|incr K 1|set K 0 0 1|5|incr K 1|touch K 0|delete K|get K";

/// Last request of each session. No other request has this reply. It is the same after `flush_all -1`, which makes all
/// stored values expire.
const LAST: &[u8] = b"set last 0 0 4\r\nlast\r\nincr last -1\r\n";
const LAST_REPLY: &[u8] = b"STORED\r\nCLIENT_ERROR invalid numeric delta argument\r\n";

struct Stage {
    memcached: Server,
    /// The ports of nutcracker, a strict pool and a friendly pool.
    ports: [u16; 3],
    _nutcracker: Nutcracker,
    _proxy: Proxy,
}

impl Stage {
    fn start() -> Stage {
        let memcached = Server::memcached(&[]);
        let ports: [u16; 3] = std::array::from_fn(|_| free_port());
        let pool = |name: &str, port: u16, keys: &str| {
            let server = memcached.entry("a");
            format!("{name}:\n  listen: 127.0.0.1:{port}\n{keys}  servers:\n{server}")
        };
        let [theirs, strict, friendly] = ports;
        let ours = pool("strict", strict, "  compat: strict\n")
            + &pool("friendly", friendly, "  flush_all: true\n");
        let nutcracker = Nutcracker::start(&pool("theirs", theirs, ""));
        let proxy = Proxy::start(&ours, &["--workers", "1"]);
        Stage {
            memcached,
            ports,
            _nutcracker: nutcracker,
            _proxy: proxy,
        }
    }

    /// The replies to these lines. The server has a value for the key `q`.
    fn play(&self, port: u16, lines: &[u8]) -> Outcome {
        let mut server = Client::connect(self.memcached.port);
        assert_eq!(server.query_memcache("flush_all\r\n"), "OK\r\n");
        assert_eq!(server.query_memcache("set q 0 0 1\r\n5\r\n"), "STORED\r\n");
        let mut client = Client::connect(port);
        client.send(&[lines, LAST].concat());
        let mut bytes = Vec::new();
        let mut piece = [0; 4096];
        while !bytes.ends_with(LAST_REPLY) {
            match client.stream.read(&mut piece) {
                Ok(length @ 1..) => bytes.extend_from_slice(&piece[..length]),
                _ => {
                    return Outcome {
                        bytes,
                        end: End::Closed,
                    };
                }
            }
        }
        bytes.truncate(bytes.len() - LAST_REPLY.len());
        Outcome {
            bytes,
            end: End::Open,
        }
    }
}

/// Replaces `#` in all forms by each of these values.
fn fill(forms: &[&str], with: &[&str]) -> Vec<String> {
    forms
        .iter()
        .flat_map(|form| with.iter().map(|with| form.replace('#', with)))
        .collect()
}

/// The bytes of a line, or of several.
fn bytes(line: &str, key: &[u8]) -> Vec<u8> {
    let line = line.replace('|', "\r\n") + "\r\n";
    let pieces: Vec<&[u8]> = line.split('K').map(str::as_bytes).collect();
    pieces.join(key)
}

#[test]
fn unusual_arguments_are_handled_as_by_memcached_and_nutcracker() {
    let stage = Stage::start();
    let [theirs, strict, friendly] = stage.ports;
    let split = |text: &'static str| text.split(' ').collect::<Vec<_>>();
    let mut lines = fill(WITH_NUMBER, &split(NUMBERS));
    lines.extend(fill(WITH_LENGTH, &split(LENGTHS)));
    lines.extend(fill(WITH_WORDS, WORDS));
    lines.extend(fill(OTHERS, &[""]));
    let mut surprises = String::new();
    for line in &lines {
        let sent = bytes(line, &[b'k'; 251]);
        let server = stage.play(stage.memcached.port, &sent);
        let [strict, friendly] = [strict, friendly].map(|port| stage.play(port, &sent));
        // If memcached refuses a storage command, it reads the value as a command. The proxy skips the value.
        let refused = server
            .bytes
            .strip_suffix(b"ERROR\r\n")
            .filter(|_| line.contains('|'));
        if friendly != server && refused != Some(&friendly.bytes) {
            let (server, friendly) = (shown(&server), shown(&friendly));
            writeln!(
                surprises,
                "{line:?}: memcached {server}\n  friendly {friendly}"
            )
            .unwrap();
        }
        let nutcracker = if refused.is_some() && strict.end == End::Open {
            // nutcracker takes the reply to the value for the reply to the next request.
            let mut client = Client::connect(theirs);
            client.send(&sent);
            client.outcome(Protocol::Memcache, 1, REPLY_TIMEOUT)
        } else {
            stage.play(theirs, &sent)
        };
        if strict != nutcracker {
            let (nutcracker, strict) = (shown(&nutcracker), shown(&strict));
            writeln!(
                surprises,
                "{line:?}: nutcracker {nutcracker}\n  strict {strict}"
            )
            .unwrap();
        }
    }
    assert!(surprises.is_empty(), "{surprises}");
    println!("{} lines compared", lines.len());
}

#[test]
fn every_byte_in_a_key_is_taken_as_by_memcached_and_nutcracker() {
    let stage = Stage::start();
    let [theirs, strict, friendly] = stage.ports;
    // A space ends the key, and LF ends the line. The zero byte is an intended difference.
    for byte in (1..=255).filter(|byte| !b" \n".contains(byte)) {
        let sent = bytes(WITH_KEY, &[b'a', byte, b'z']);
        let [server, theirs, strict, friendly] =
            [stage.memcached.port, theirs, strict, friendly].map(|port| stage.play(port, &sent));
        assert_eq!(server, friendly, "byte {byte}, memcached and friendly");
        assert_eq!(theirs, strict, "byte {byte}, nutcracker and strict");
    }
}
